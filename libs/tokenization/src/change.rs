//! A client's change to an existing token domain.
//!
//! A domain has up to three kinds of key. The data key encrypts card numbers, the KEK wraps the data key, and the
//! blind-index key computes the HMAC fingerprints by which card numbers are looked up.

use prost::Message as _;
use tally_domain::intent::{BadIntent, decode_canonical};
use tally_formats::DomainChangeBody;

/// The kind of a domain's key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RotatedKey {
    /// The KEK. Its rotation wraps the data keys again.
    Kek,
    /// The data key. Its rotation re-encrypts the card numbers.
    Data,
    /// The blind-index key. Its rotation computes the fingerprints again.
    Index,
}

/// A change to a domain: the content of an intent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DomainChange {
    /// Replace a key, and migrate all data that depends on it to the new key.
    Rotate(RotatedKey),
    /// Replace all keys and destroy the old ones. Deleted card numbers are then unreadable in old copies too.
    Shred,
    /// Pause a rotation. A KEK's rotation completes immediately.
    Pause(RotatedKey),
    /// Continue a paused rotation.
    Continue(RotatedKey),
    /// Destroy a key version that nothing depends on.
    Retire(RotatedKey, u32),
    /// Suspend the domain, so that it neither issues card tokens nor reveals card numbers.
    Suspend,
    /// Resume the suspended domain.
    Resume,
    /// Delete the domain by destroying all its keys, immediately and permanently.
    Delete,
}

impl RotatedKey {
    /// All kinds of keys.
    pub const ALL: [Self; 3] = [Self::Kek, Self::Data, Self::Index];

    /// The name used in commands, rules and logs.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Kek => "kek",
            Self::Data => "data",
            Self::Index => "index",
        }
    }

    /// Parses the name of a kind of key.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|key| key.as_str() == name)
    }

    fn number(self) -> u32 {
        match self {
            Self::Kek => 1,
            Self::Data => 2,
            Self::Index => 3,
        }
    }
}

impl DomainChange {
    /// The name used in rules and logs.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Rotate(_) => "rotate",
            Self::Shred => "shred",
            Self::Pause(_) => "pause",
            Self::Continue(_) => "continue",
            Self::Retire(..) => "retire",
            Self::Suspend => "suspend",
            Self::Resume => "resume",
            Self::Delete => "delete",
        }
    }

    /// The kind of key that the change is about, if there is one.
    pub fn key(self) -> Option<RotatedKey> {
        match self {
            Self::Rotate(key) | Self::Pause(key) | Self::Continue(key) | Self::Retire(key, _) => Some(key),
            Self::Shred | Self::Suspend | Self::Resume | Self::Delete => None,
        }
    }

    fn number(self) -> u32 {
        match self {
            Self::Rotate(_) => 1,
            Self::Shred => 2,
            Self::Pause(_) => 3,
            Self::Continue(_) => 4,
            Self::Retire(..) => 5,
            Self::Suspend => 6,
            Self::Resume => 7,
            Self::Delete => 8,
        }
    }
}

/// Describes the change for the log.
impl std::fmt::Display for DomainChange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Retire(key, number) => write!(f, "retire version {number} of the {} key", key.as_str()),
            Self::Rotate(key) => write!(f, "rotate the {} key", key.as_str()),
            Self::Pause(key) => write!(f, "pause the rotation of the {} key", key.as_str()),
            Self::Continue(key) => write!(f, "continue the rotation of the {} key", key.as_str()),
            Self::Shred | Self::Suspend | Self::Resume | Self::Delete => f.write_str(self.as_str()),
        }
    }
}

impl DomainChange {
    /// The canonical bytes that go into an intent's content.
    pub fn to_bytes(self) -> Vec<u8> {
        let version = if let Self::Retire(_, version) = self { version } else { 0 };
        DomainChangeBody { change: self.number(), key: self.key().map_or(0, RotatedKey::number), version }
            .encode_to_vec()
    }

    /// Reads an intent's content.
    ///
    /// # Errors
    /// [`BadIntent`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BadIntent> {
        let body: DomainChangeBody = decode_canonical(bytes)?;
        let invalid_field = |field| BadIntent::Field { field };
        let key = || RotatedKey::ALL.into_iter().find(|key| key.number() == body.key).ok_or(invalid_field("key"));
        let change = match body.change {
            1 => Self::Rotate(key()?),
            2 => Self::Shred,
            3 => Self::Pause(key()?),
            4 => Self::Continue(key()?),
            5 if body.version > 0 => Self::Retire(key()?, body.version),
            5 => return Err(invalid_field("version")),
            6 => Self::Suspend,
            7 => Self::Resume,
            8 => Self::Delete,
            _ => return Err(invalid_field("change")),
        };
        // Fields that the change does not use must be empty.
        if change.to_bytes() == bytes { Ok(change) } else { Err(BadIntent::NotCanonical) }
    }
}
