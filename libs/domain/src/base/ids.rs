//! Names and numbers that identify things. Each has its own type, so that none can be mistaken for another.

use smol_str::SmolStr;
use std::fmt;

/// Deprecated name of [`ApproverName`].
pub use self::ApproverName as PersonName;

/// Deprecated name of [`RiskProviderName`].
pub use self::RiskProviderName as SourceName;

/// Longest name of a tenant, client, node, key or cluster: fits a log line and a PKCS#11 label.
pub const NAME_MAX_BYTES: usize = 64;

/// An invalid name: empty, too long, or with a character outside `a-z A-Z 0-9 . _ -`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{given}` is not a valid {what}: use 1 to 64 characters out of a-z, A-Z, 0-9, `.`, `_`, `-`")]
pub struct BadName {
    /// The expected kind of name.
    pub what: &'static str,
    /// The input, truncated to the maximum length.
    pub given: String,
}

/// A request copies its names dozens of times, and a copy of a `SmolStr` never allocates.
fn validate_name(what: &'static str, given: &str) -> Result<SmolStr, BadName> {
    let has_valid_length = (1..=NAME_MAX_BYTES).contains(&given.len());
    let has_valid_chars = given.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-'));
    if has_valid_length && has_valid_chars {
        Ok(SmolStr::new(given))
    } else {
        Err(BadName { what, given: given.chars().take(NAME_MAX_BYTES).collect() })
    }
}

macro_rules! name {
    ($(#[$doc:meta])* $t:ident, $what:literal) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $t(SmolStr);

        impl $t {
            /// Parses the name.
            ///
            /// # Errors
            /// [`BadName`] when it is empty, longer than [`NAME_MAX_BYTES`] or has other characters.
            pub fn parse(s: &str) -> Result<Self, BadName> {
                validate_name($what, s).map(Self)
            }

            /// The name as text.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $t {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl fmt::Debug for $t {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}({})", stringify!($t), self.0)
            }
        }

        impl TryFrom<String> for $t {
            type Error = BadName;
            fn try_from(s: String) -> Result<Self, BadName> {
                Self::parse(&s)
            }
        }

        impl std::str::FromStr for $t {
            type Err = BadName;
            fn from_str(s: &str) -> Result<Self, BadName> {
                Self::parse(s)
            }
        }

        impl<'de> serde::Deserialize<'de> for $t {
            fn deserialize<D: serde::Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
                let s = <String as serde::Deserialize>::deserialize(d)?;
                Self::parse(&s).map_err(serde::de::Error::custom)
            }
        }

        impl serde::Serialize for $t {
            fn serialize<S: serde::Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
                s.serialize_str(&self.0)
            }
        }
    };
}

name!(/// The owner of a request. Request IDs are unique within a tenant.
    Tenant, "tenant");
name!(/// The service that signed an intent.
    ClientId, "client");
name!(/// One `tallyd` in one trust domain.
    NodeName, "node name");
name!(/// A key's name, unique in a cluster.
    KeyName, "key name");
name!(/// The set of nodes that work together.
    ClusterId, "cluster");
name!(/// A token domain's name, unique within a tenant.
    DomainName, "token domain");
name!(/// The tenant's ID for a customer. All card tokens of one subject can be shredded together.
    Subject, "subject");
name!(/// A route's name, unique in a bundle. A route is a request to a payment processor, with places for a card.
    RouteName, "route");
name!(/// A payment processor's name. Routes refer to it, and the home node's configuration defines it.
    ProcessorName, "processor");
name!(/// The name of a party to which cards can be exported, unique in a bundle.
    RecipientName, "recipient");
name!(/// An approver's name, unique in a bundle.
    ApproverName, "approver name");
name!(/// A limit of `limits.toml`, unique in a bundle.
    LimitId, "limit");
name!(/// A risk provider's name, unique in a bundle.
    RiskProviderName, "risk provider name");
name!(/// The version of a risk provider's model or lists.
    ModelName, "model");
name!(/// A risk provider's verdict, such as `clear`.
    VerdictName, "verdict");
name!(/// An event sink's name, unique in a node's configuration.
    SinkName, "sink");

/// The idempotency key of a request: 16 random bytes that the client generates.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub [u8; 16]);

impl RequestId {
    /// The id in `bytes`, if there are exactly 16 of them and they are not all zero.
    pub fn from_slice(bytes: &[u8]) -> Option<Self> {
        let id: [u8; 16] = bytes.try_into().ok()?;
        (id != [0; 16]).then_some(Self(id))
    }

    /// Reads 32 hexadecimal digits.
    pub fn from_hex(s: &str) -> Option<Self> {
        Self::from_slice(&hex::decode(s).ok()?)
    }

    /// Reads an ID as users write it: 32 hexadecimal digits, or a UUID.
    pub fn parse(text: &str) -> Option<Self> {
        let is_uuid = text.split('-').map(str::len).eq([8, 4, 4, 4, 12]);
        if is_uuid { Self::from_hex(&text.replace('-', "")) } else { Self::from_hex(text) }
    }
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RequestId({self})")
    }
}

/// Number of an attempt at a request, from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Attempt(pub u32);

impl Attempt {
    /// The highest attempt number that a node accepts. It allows about ten attempts per second for the day in which
    /// a request can be signed. A node that sends higher numbers is trying to exhaust them.
    pub const LAST: Self = Self(1_000_000);

    /// Whether an honest node can have reached this attempt.
    pub fn is_possible(self) -> bool {
        (Self(1)..=Self::LAST).contains(&self)
    }
}

/// The generation of a key's shares, from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Epoch(pub u32);

/// How many times a node has started, from 1. Once a peer has seen a newer incarnation, it rejects messages from older
/// ones (S-3.5).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Incarnation(pub u64);

/// A share-holder's number in a key, 1 to 16: the x-coordinate of its share.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
#[serde(try_from = "u8", into = "u8")]
pub struct PartyIndex(u8);

/// An index outside 1 to 16.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("party index {0} is outside 1 to 16")]
pub struct BadPartyIndex(pub u8);

impl PartyIndex {
    /// The highest index: no key has more share-holders.
    pub const MAX: u8 = 16;

    /// The index, if it is within 1 to 16.
    ///
    /// # Errors
    /// [`BadPartyIndex`] otherwise.
    pub fn new(i: u8) -> Result<Self, BadPartyIndex> {
        if (1..=Self::MAX).contains(&i) { Ok(Self(i)) } else { Err(BadPartyIndex(i)) }
    }

    /// The number.
    pub fn get(self) -> u8 {
        self.0
    }
}

impl TryFrom<u8> for PartyIndex {
    type Error = BadPartyIndex;
    fn try_from(i: u8) -> Result<Self, BadPartyIndex> {
        Self::new(i)
    }
}

impl From<PartyIndex> for u8 {
    fn from(i: PartyIndex) -> u8 {
        i.0
    }
}

impl fmt::Display for PartyIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_unsafe_for_logs_or_paths_are_rejected() {
        for bad in ["", "a b", "a/b", "ä", "a\n", &"x".repeat(65)] {
            assert!(KeyName::parse(bad).is_err(), "{bad:?}");
        }
        assert_eq!(KeyName::parse("hot-1.eu_W").unwrap().as_str(), "hot-1.eu_W");
    }

    #[test]
    fn request_id_refuses_wrong_length_and_zero() {
        assert!(RequestId::from_slice(&[1; 15]).is_none());
        assert!(RequestId::from_slice(&[0; 16]).is_none());
        assert!(RequestId::from_hex(&"01".repeat(16)).is_some());
    }

    #[test]
    fn a_request_id_may_be_written_as_a_uuid() {
        let id = RequestId::parse("1797C15E-e1eb-4a02-b147-0a85ef9d8fb3").unwrap();
        assert_eq!(RequestId::parse("1797c15ee1eb4a02b1470a85ef9d8fb3"), Some(id));
        assert_eq!(RequestId::parse("1797c15ee1eb-4a02-b147-0a85-ef9d8fb3"), None);
    }
}
