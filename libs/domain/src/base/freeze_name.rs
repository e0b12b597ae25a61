//! The name and scope of a freeze.

use crate::base::digest::Digest;
use crate::base::ids::{KeyName, NodeName};
use std::fmt;

/// The scope of a freeze.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// Every key, and the creation of keys.
    All,
    /// One key.
    Key(KeyName),
}

impl Scope {
    /// Whether the freeze stops the use of this key.
    pub fn covers(&self, key: &KeyName) -> bool {
        match self {
            Self::All => true,
            Self::Key(frozen) => frozen == key,
        }
    }

    /// The scope's name in rules, responses and commands.
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::All => "all",
            Self::Key(_) => "key",
        }
    }

    /// The key, if the scope is one key.
    pub fn key(&self) -> Option<&KeyName> {
        match self {
            Self::All => None,
            Self::Key(key) => Some(key),
        }
    }

    /// The scope in messages: the key's name, or empty for everything. No key has an empty name.
    pub fn to_text(&self) -> String {
        self.key().map(ToString::to_string).unwrap_or_default()
    }

    /// Reads [`Scope::to_text`].
    pub fn from_text(text: &str) -> Option<Self> {
        match text {
            "" => Some(Self::All),
            key => KeyName::parse(key).ok().map(Self::Key),
        }
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::All => f.write_str("everything"),
            Self::Key(key) => write!(f, "key {key}"),
        }
    }
}

/// The id of a freeze. Nodes that carry out the same request choose the same id; nodes up to 0.2.0 draw a random one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FreezeId(pub [u8; 16]);

impl FreezeId {
    /// The id for the intent with this digest: its first 16 bytes.
    pub fn of_intent(intent: &Digest) -> Self {
        Self(intent.0.first_chunk().copied().unwrap_or_default())
    }

    /// The id in `bytes`, if there are exactly 16 of them.
    pub fn from_slice(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(Self)
    }
}

impl fmt::Display for FreezeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

/// The permanent identifier of a freeze. The ID alone is not unique, because another node may use it too.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FreezeName {
    /// The node that made it.
    pub by: NodeName,
    /// The ID that the node chose for the freeze.
    pub id: FreezeId,
}

impl fmt::Display for FreezeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {}", self.id, self.by)
    }
}
