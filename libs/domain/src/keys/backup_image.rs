//! The protobuf format of a home node's data in backup files. Times are Unix milliseconds, and states use their stored
//! numbers.
//!
//! An "image" is the backed-up copy of a key's database rows. A "copy" is an HSM key in wrapped form, which only the
//! recovery key can unwrap.

use crate::base::time::UnixMillis;
use crate::keys::hsm_key::HsmKeyRecord;
use crate::keys::hsm_object::{HomeKey, IndexKeyId, KekId, KeyCheckValue, VaultKey};
use crate::keys::kek::{KekNumber, KekState, KekVersion};
use crate::keys::token::VersionState;
pub use crate::records::{
    BucketImage, CardImage, DataKeyImage, DomainImage, DomainKeyImage, FingerprintImage, ImportImage, KeyCopy,
    KeyImage, PageImage, PageRef, RotationImage, VersionImage,
};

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

    pub fn wrapped_copy(&self, key: HomeKey) -> Option<&KeyCopy> {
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
