//! The protobuf format of a home node's data in backup files. Times are Unix milliseconds, and states use their stored
//! numbers.

use crate::base::time::UnixMillis;
use crate::keys::hsm_key::HsmKeyRecord;
use crate::keys::hsm_object::{HomeKey, IndexKeyId, KekId, KeyCheckValue, VaultKey};
use crate::keys::kek::{KekNumber, KekState, KekVersion};
use crate::keys::token::VersionState;

/// A KEK, a token domain without its rows, or a signing key.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct KeyImage {
    /// The encoded [`HsmKeyRecord`].
    #[prost(bytes = "vec", tag = "1")]
    pub record: Vec<u8>,
    /// The client's signed intent to create the key.
    #[prost(bytes = "vec", tag = "2")]
    pub intent: Vec<u8>,
    /// The quorum certificate for its name, once it is active.
    #[prost(bytes = "vec", optional, tag = "3")]
    pub certificate: Option<Vec<u8>>,
    /// The backup copies of its keys in the HSM, where they exist.
    #[prost(message, repeated, tag = "4")]
    pub copies: Vec<KeyCopy>,
    /// The versions of a KEK.
    #[prost(message, repeated, tag = "5")]
    pub versions: Vec<VersionImage>,
    /// A token domain.
    #[prost(message, optional, tag = "6")]
    pub domain: Option<DomainImage>,
    /// The files with the domain's rows, by number.
    #[prost(message, repeated, tag = "7")]
    pub pages: Vec<PageRef>,
    /// Whether it is a signing key that is retired, and so never signs again.
    #[prost(bool, tag = "8")]
    pub retired: bool,
}

/// The backup copy of a key in the HSM, wrapped to a recovery key.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct KeyCopy {
    /// Its object ID in the HSM.
    #[prost(bytes = "vec", tag = "1")]
    pub object: Vec<u8>,
    /// The id of the recovery key.
    #[prost(bytes = "vec", tag = "2")]
    pub recovery_key: Vec<u8>,
    /// The single-use AES carrier key, wrapped under the recovery key.
    #[prost(bytes = "vec", tag = "3")]
    pub carrier: Vec<u8>,
    /// The key, wrapped under the carrier key.
    #[prost(bytes = "vec", tag = "4")]
    pub wrapped: Vec<u8>,
    /// The SubjectPublicKeyInfo of a signing key.
    #[prost(bytes = "vec", tag = "5")]
    pub public_key: Vec<u8>,
}

/// The file of a page.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PageRef {
    /// The page.
    #[prost(uint32, tag = "1")]
    pub number: u32,
    /// Digest of the file.
    #[prost(bytes = "vec", tag = "2")]
    pub digest: Vec<u8>,
}

/// A version of a KEK.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct VersionImage {
    /// Its number.
    #[prost(uint32, tag = "1")]
    pub number: u32,
    /// Its object ID in the HSM.
    #[prost(bytes = "vec", tag = "2")]
    pub object: Vec<u8>,
    /// Its check value.
    #[prost(bytes = "vec", tag = "3")]
    pub check_value: Vec<u8>,
    /// As [`KekState::as_str`].
    #[prost(string, tag = "4")]
    pub state: String,
    /// When its pending destruction is due.
    #[prost(int64, optional, tag = "5")]
    pub destroy_at: Option<i64>,
    /// When it was made.
    #[prost(int64, tag = "6")]
    pub created_at: i64,
    /// How often it has wrapped.
    #[prost(int64, tag = "7")]
    pub wraps: i64,
}

/// A token domain.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DomainImage {
    /// Its specification.
    #[prost(bytes = "vec", tag = "1")]
    pub record: Vec<u8>,
    /// A [`crate::keys::token::Reuse`].
    #[prost(uint32, tag = "2")]
    pub reuse: u32,
    /// A [`crate::keys::token::DomainState`].
    #[prost(uint32, tag = "3")]
    pub state: u32,
    /// When it was made.
    #[prost(int64, tag = "4")]
    pub created_at: i64,
    /// Versions of its KEK.
    #[prost(message, repeated, tag = "5")]
    pub keks: Vec<DomainKeyImage>,
    /// Versions of its blind-index key.
    #[prost(message, repeated, tag = "6")]
    pub index_keys: Vec<DomainKeyImage>,
    /// Versions of its data key.
    #[prost(message, repeated, tag = "7")]
    pub data_keys: Vec<DataKeyImage>,
    /// Its last rotation of each kind.
    #[prost(message, repeated, tag = "8")]
    pub rotations: Vec<RotationImage>,
}

/// A version of a token domain's key in the HSM.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DomainKeyImage {
    /// Its number.
    #[prost(uint32, tag = "1")]
    pub number: u32,
    /// Its object ID in the HSM.
    #[prost(bytes = "vec", tag = "2")]
    pub object: Vec<u8>,
    /// A [`VersionState`].
    #[prost(uint32, tag = "3")]
    pub state: u32,
    /// When it was made.
    #[prost(int64, tag = "4")]
    pub created_at: i64,
    /// Whether it is a KEK whose data keys stay inside the HSM.
    #[prost(bool, tag = "5")]
    pub strict: bool,
}

/// A version of a domain's data key.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DataKeyImage {
    /// Its number.
    #[prost(uint32, tag = "1")]
    pub number: u32,
    /// A [`VersionState`].
    #[prost(uint32, tag = "2")]
    pub state: u32,
    /// The KEK that wraps it, unless it is destroyed.
    #[prost(uint32, optional, tag = "3")]
    pub kek_version: Option<u32>,
    /// The key under that KEK.
    #[prost(bytes = "vec", optional, tag = "4")]
    pub wrapped: Option<Vec<u8>>,
    /// The number of its encryptions whose ciphertext is no longer in any row.
    #[prost(int64, tag = "5")]
    pub spent: i64,
    /// When it was made.
    #[prost(int64, tag = "6")]
    pub created_at: i64,
}

/// The progress of a key rotation.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RotationImage {
    /// 1 for the data key, 2 for the index key.
    #[prost(uint32, tag = "1")]
    pub kind: u32,
    /// The new version.
    #[prost(uint32, tag = "2")]
    pub target: u32,
    /// 1 running, 2 paused, 3 finished.
    #[prost(uint32, tag = "3")]
    pub state: u32,
    /// The last card token processed.
    #[prost(string, optional, tag = "4")]
    pub after: Option<String>,
    /// The number of card tokens processed.
    #[prost(int64, tag = "5")]
    pub done: i64,
    /// Whether old versions are destroyed at the end.
    #[prost(bool, tag = "6")]
    pub shred: bool,
    /// The time of the last progress.
    #[prost(int64, tag = "7")]
    pub updated_at: i64,
}

/// The rows of one page.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PageImage {
    /// Card tokens.
    #[prost(message, repeated, tag = "1")]
    pub cards: Vec<CardImage>,
    /// Counts of generated card tokens.
    #[prost(message, repeated, tag = "2")]
    pub buckets: Vec<BucketImage>,
    /// Cursors of imports.
    #[prost(message, repeated, tag = "3")]
    pub imports: Vec<ImportImage>,
}

/// A card token with its encrypted card number. A deleted one has only its value, state and time.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CardImage {
    /// The card token.
    #[prost(string, tag = "1")]
    pub token: String,
    /// A [`crate::keys::token::StoredState`].
    #[prost(uint32, tag = "2")]
    pub state: u32,
    /// The version of the data key that encrypted the number.
    #[prost(uint32, optional, tag = "3")]
    pub data_key: Option<u32>,
    /// The IV.
    #[prost(bytes = "vec", optional, tag = "4")]
    pub iv: Option<Vec<u8>>,
    /// Ciphertext and tag.
    #[prost(bytes = "vec", optional, tag = "5")]
    pub sealed: Option<Vec<u8>>,
    /// A [`crate::keys::token::Brand`].
    #[prost(uint32, optional, tag = "6")]
    pub brand: Option<u32>,
    /// First digits.
    #[prost(string, optional, tag = "7")]
    pub bin: Option<String>,
    /// Last digits.
    #[prost(string, optional, tag = "8")]
    pub last4: Option<String>,
    /// How many digits the number has.
    #[prost(uint32, optional, tag = "9")]
    pub digits: Option<u32>,
    /// The customer that the card belongs to.
    #[prost(string, optional, tag = "10")]
    pub subject: Option<String>,
    /// When the card token expires.
    #[prost(int64, optional, tag = "11")]
    pub expires_at: Option<i64>,
    /// How often it may still be revealed.
    #[prost(uint32, optional, tag = "12")]
    pub uses_left: Option<u32>,
    /// When it was made.
    #[prost(int64, tag = "13")]
    pub created_at: i64,
    /// The number's fingerprints.
    #[prost(message, repeated, tag = "14")]
    pub fingerprints: Vec<FingerprintImage>,
}

/// A card number's fingerprint.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FingerprintImage {
    /// The version of the index key.
    #[prost(uint32, tag = "1")]
    pub index_key: u32,
    /// The HMAC.
    #[prost(bytes = "vec", tag = "2")]
    pub fingerprint: Vec<u8>,
    /// Distinguishes multiple card tokens of the same card.
    #[prost(int64, tag = "3")]
    pub sequence: i64,
}

/// The number of card tokens ever generated with the same preserved digits.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct BucketImage {
    /// The digits.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The count.
    #[prost(int64, tag = "2")]
    pub generated: i64,
}

/// The progress of an import.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ImportImage {
    /// Its id.
    #[prost(bytes = "vec", tag = "1")]
    pub import: Vec<u8>,
    /// Digest of its file.
    #[prost(bytes = "vec", tag = "2")]
    pub source: Vec<u8>,
    /// Lines that are done.
    #[prost(int64, tag = "3")]
    pub lines: i64,
    /// Lines that were refused.
    #[prost(int64, tag = "4")]
    pub rejected: i64,
    /// The time of the last progress.
    #[prost(int64, tag = "5")]
    pub updated_at: i64,
}

impl KeyImage {
    /// Returns its keys in the HSM that are not destroyed, each with its version. Returns `None` if the image is
    /// malformed.
    pub fn live_keys(&self) -> Option<Vec<(HomeKey, u32)>> {
        let record = HsmKeyRecord::from_bytes(&self.record).ok()?;
        let signing = record.public_key().filter(|_| !self.retired);
        let mut keys = Vec::from_iter(signing.map(|key| (HomeKey::Signing(record.object(), key.scheme()), 1)));
        for version in &self.versions {
            let version = version.read()?;
            if !matches!(version.state, KekState::Destroying | KekState::Destroyed) {
                keys.push((HomeKey::Kek(version.id), version.number.0));
            }
        }
        let Some(domain) = &self.domain else { return Some(keys) };
        let is_live = |key: &&DomainKeyImage| key.state != u32::from(VersionState::Destroyed.number());
        for kek in domain.keks.iter().filter(is_live) {
            let id = KekId(kek.object.as_slice().try_into().ok()?);
            keys.push((if kek.strict { HomeKey::Vault(VaultKey::Wrapping(id)) } else { HomeKey::Kek(id) }, kek.number));
        }
        for index in domain.index_keys.iter().filter(is_live) {
            let id = IndexKeyId(index.object.as_slice().try_into().ok()?);
            keys.push((HomeKey::Vault(VaultKey::Index(id)), index.number));
        }
        Some(keys)
    }

    /// The copy of one of its keys.
    pub fn copy_of(&self, key: HomeKey) -> Option<&KeyCopy> {
        self.copies.iter().find(|copy| copy.object == key.object())
    }
}

impl VersionImage {
    /// The version; `None` if the image is malformed.
    pub fn read(&self) -> Option<KekVersion> {
        Some(KekVersion {
            number: KekNumber(self.number),
            id: KekId(self.object.as_slice().try_into().ok()?),
            check_value: KeyCheckValue(self.check_value.as_slice().try_into().ok()?),
            state: KekState::parse(&self.state, self.destroy_at.map(|at| UnixMillis(at.cast_unsigned())))?,
            created_at: UnixMillis(self.created_at.cast_unsigned()),
        })
    }
}
