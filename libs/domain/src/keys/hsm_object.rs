//! The IDs of keys in an HSM, as key records, the audit log and backups refer to them.
//!
//! A KEK-W is the KEK of a strict token domain, whose data keys are usable only inside the HSM. A hybrid token domain
//! instead decrypts its data keys into the node's memory.

use crate::base::digest::TaggedHash;
use crate::base::exact_scheme::ExactHsmScheme;
use crate::base::ids::{KeyName, RequestId};

/// The ID of a signing key in the HSM (`CKA_ID`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct ObjectId(pub [u8; 16]);

impl ObjectId {
    /// Derives the ID for one key creation. It includes the request ID, so a retry finds the key from its first attempt
    /// and never another request's key.
    pub fn derive(key: &KeyName, request: &RequestId) -> Self {
        let d = TaggedHash::new("tally/v1/signing-key").field(key.as_str().as_bytes()).field(&request.0).finish();
        let mut id = [0; 16];
        id.iter_mut().zip(d.0).for_each(|(to, from)| *to = from);
        Self(id)
    }
}

/// The ID of a KEK in the HSM (`CKA_ID`). Each creation attempt uses a fresh random ID, so two attempts never share an
/// object, even if the first one's outcome is unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct KekId(pub [u8; 16]);

/// The check value of a KEK. It shows whether two HSMs, or an HSM and a written record, have the same KEK, and reveals
/// nothing useful about the key. docs/adr/0006 explains how it is computed and why it differs from ANSI X9.24.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct KeyCheckValue(pub [u8; 3]);

impl std::fmt::Display for KeyCheckValue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02X}"))
    }
}

/// The ID of a blind-index key in the HSM (`CKA_ID`). Each creation uses a fresh one, as for [`KekId`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct IndexKeyId(pub [u8; 16]);

/// A key of a token domain that never leaves the node's HSMs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum VaultKey {
    /// A KEK-W, used only to wrap and unwrap data keys that stay inside the HSM (AES-KW, RFC 3394).
    Wrapping(KekId),
    /// Authenticates card numbers, and has no other use: HMAC-SHA-256.
    Index(IndexKeyId),
}

/// A key in the home node's HSM that clients' data or signatures depend on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HomeKey {
    /// A version of a KEK, or the KEK of a hybrid token domain.
    Kek(KekId),
    /// Another key of a token domain.
    Vault(VaultKey),
    Signing(ObjectId, ExactHsmScheme),
}

impl HomeKey {
    /// The key's ID in the HSM (`CKA_ID`).
    pub fn object(self) -> [u8; 16] {
        match self {
            Self::Kek(id) | Self::Vault(VaultKey::Wrapping(id)) => id.0,
            Self::Vault(VaultKey::Index(id)) => id.0,
            Self::Signing(id, _) => id.0,
        }
    }
}
