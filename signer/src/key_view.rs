//! A borrowed key record of either kind: threshold or HSM.

use tally_domain::key::KeyRecord;
use tally_domain::{HsmKeyRecord, Material, Tenant};

/// The key that an intent names, as far as it is known.
#[derive(Debug, Clone, Copy)]
pub enum KeyView<'a> {
    /// The key is unknown.
    None,
    Threshold(&'a KeyRecord),
    Hsm(&'a HsmKeyRecord),
}

impl<'a> KeyView<'a> {
    pub fn tenant(self) -> Option<&'a Tenant> {
        match self {
            Self::None => None,
            Self::Threshold(record) => Some(&record.tenant),
            Self::Hsm(record) => Some(&record.tenant),
        }
    }

    pub(crate) fn is_domain(self) -> bool {
        matches!(self, Self::Hsm(record) if matches!(record.material, Material::Tokens { .. }))
    }
}
