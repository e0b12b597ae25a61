//! Device-specific templates, for attributes that PKCS#11 defines but some HSMs reject.
//!
//! Only a profile or a setting can omit an attribute. The results of probing for them are reported to the operator and
//! never applied automatically, because a transient fault must not weaken a key that lives for years.
//!
//! A profile is a TOML file that describes the capabilities and quirks of an HSM model.

use cryptoki::mechanism::MechanismType;
use cryptoki::object::{Attribute, KeyType};
use serde::{Deserialize, Serialize};

/// The optional attributes that an HSM accepts in templates. Attributes that keep a key inside the HSM are not listed,
/// because every HSM must accept them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Templates {
    /// `CKA_PRIVATE = false`. Without it, public keys are visible only after login.
    pub public_objects: bool,
    /// `CKA_SIGN_RECOVER`.
    pub sign_recover: bool,
    /// `CKA_ALLOWED_MECHANISMS`. Without it, only its usage flags restrict a key.
    pub allowed_mechanisms: bool,
    /// Omits `CKA_MODIFIABLE = false`. Only the operator's setting does this, never a profile (docs/adr/0063).
    #[serde(skip)]
    pub modifiable_keys: bool,
    /// Whether the node uses a vendor's AES-KW. Wrapping keys then have no `CKA_ALLOWED_MECHANISMS`, because
    /// `cryptoki` cannot read a list with such a number.
    #[serde(skip)]
    pub vendor_kw: bool,
    /// Whether the profile names a vendor's AES-KW, so that stored keys may have been made for it.
    #[serde(skip)]
    pub names_vendor_kw: bool,
    /// The profile's setting of this name.
    #[serde(skip)]
    pub hmac_key_gen_mechanism: Option<u64>,
}

impl Default for Templates {
    fn default() -> Self {
        Self::STANDARD
    }
}

impl Templates {
    /// Accepts all optional attributes, as PKCS#11 specifies.
    pub const STANDARD: Self = Self {
        public_objects: true,
        sign_recover: true,
        allowed_mechanisms: true,
        modifiable_keys: false,
        vendor_kw: false,
        names_vendor_kw: false,
        hmac_key_gen_mechanism: None,
    };

    /// None of the optional attributes.
    pub(crate) const MINIMAL: Self =
        Self { public_objects: false, sign_recover: false, allowed_mechanisms: false, ..Self::STANDARD };

    /// Adapts a template to this HSM, preserving the order of attributes.
    pub fn adapt(self, template: impl IntoIterator<Item = Attribute>) -> Vec<Attribute> {
        let adapted = template.into_iter().filter_map(|attribute| match attribute {
            Attribute::Private(false) if !self.public_objects => Some(Attribute::Private(true)),
            Attribute::SignRecover(_) if !self.sign_recover => None,
            Attribute::AllowedMechanisms(_) if !self.allowed_mechanisms => None,
            Attribute::AllowedMechanisms(list) if self.vendor_kw && list == [MechanismType::AES_KEY_WRAP] => None,
            Attribute::Modifiable(false) if self.modifiable_keys => None,
            Attribute::KeyType(KeyType::GENERIC_SECRET) if self.hmac_key_gen_mechanism.is_some() => {
                Some(Attribute::KeyType(KeyType::SHA256_HMAC))
            }
            other => Some(other),
        });
        adapted.collect()
    }

    /// The refused attributes, by their names in the standard.
    pub fn rejected_attributes(self) -> String {
        let all = [
            (self.public_objects, "CKA_PRIVATE = false"),
            (self.sign_recover, "CKA_SIGN_RECOVER"),
            (self.allowed_mechanisms, "CKA_ALLOWED_MECHANISMS"),
        ];
        all.iter().filter(|(accepted, _)| !accepted).map(|(_, name)| *name).collect::<Vec<_>>().join(" and ")
    }
}
