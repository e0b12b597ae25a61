//! The values that records hold as strings.

use crate::Invalid;
use std::fmt;
use std::str::FromStr;
use tally_domain::Digest;
use tally_domain::dsse::VerifyingKey;
use tally_domain::key::KeyRecord;
use tally_domain::passkey::{CredentialKey, PREFIX, mnemonic};

/// A digest or random ID, written as 64 hex digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct HexDigest(pub Digest);

/// Bytes, written as hex digits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HexBytes(pub Vec<u8>);

/// A key's record, written as the hex digits of the bytes that its nodes signed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyText(pub Box<KeyRecord>);

/// A participant's public key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PersonKey {
    /// A key file: `ed25519:HEX` or `p256:HEX`.
    File(Box<VerifyingKey>),
    /// A passkey: `passkey:` and the hex digits of its SubjectPublicKeyInfo.
    Passkey(CredentialKey),
}

impl PersonKey {
    /// SHA-256 of the SubjectPublicKeyInfo. One key has the same fingerprint in a file and as a passkey.
    pub fn fingerprint(&self) -> Digest {
        match self {
            Self::File(key) => CredentialKey::from((**key).clone()).fingerprint(),
            Self::Passkey(key) => key.fingerprint(),
        }
    }

    /// The fingerprint as six words, for reading aloud.
    pub fn words(&self) -> String {
        mnemonic(&self.fingerprint())
    }

    pub fn key_id(&self) -> String {
        match self {
            Self::File(key) => key.to_string(),
            Self::Passkey(key) => format!("{PREFIX}{}", key.fingerprint()),
        }
    }
}

impl From<VerifyingKey> for PersonKey {
    fn from(key: VerifyingKey) -> Self {
        Self::File(Box::new(key))
    }
}

impl FromStr for HexDigest {
    type Err = Invalid;
    fn from_str(text: &str) -> Result<Self, Invalid> {
        let digest = hex::decode(text).ok().and_then(|bytes| Digest::from_slice(&bytes));
        digest.map(Self).ok_or_else(|| Invalid("a digest is 64 hex digits".into()))
    }
}

impl FromStr for HexBytes {
    type Err = Invalid;
    fn from_str(text: &str) -> Result<Self, Invalid> {
        hex::decode(text).map(Self).map_err(|_| Invalid("expected hex digits".into()))
    }
}

impl FromStr for KeyText {
    type Err = Invalid;
    fn from_str(text: &str) -> Result<Self, Invalid> {
        let record = KeyRecord::from_bytes(&text.parse::<HexBytes>()?.0);
        record.map(|record| Self(Box::new(record))).map_err(|_| Invalid("expected the record of a key".into()))
    }
}

impl FromStr for PersonKey {
    type Err = Invalid;
    fn from_str(text: &str) -> Result<Self, Invalid> {
        let text = text.trim().to_ascii_lowercase();
        let Some(digits) = text.strip_prefix(PREFIX) else {
            let key = VerifyingKey::parse(&text).map(Self::from);
            return key.map_err(|error| Invalid(format!("{error}; a passkey begins with `{PREFIX}`")));
        };
        let key = hex::decode(digits).ok().and_then(|spki| CredentialKey::from_spki(&spki));
        key.map(Self::Passkey).ok_or_else(|| Invalid("copy the passkey unchanged from the console".into()))
    }
}

impl fmt::Display for HexDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

impl fmt::Display for HexBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(&self.0))
    }
}

impl fmt::Display for KeyText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0.to_bytes()))
    }
}

impl fmt::Display for PersonKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(key) => write!(f, "{key}"),
            Self::Passkey(key) => write!(f, "{PREFIX}{}", hex::encode(key.spki())),
        }
    }
}

macro_rules! serde_as_string {
    ($($name:ty),+) => {$(
        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                <String as serde::Deserialize>::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
            }
        }
    )+};
}

serde_as_string!(HexDigest, HexBytes, KeyText, PersonKey);
