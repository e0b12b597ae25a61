//! Keeps the doctor's keys apart from a node's, although the same code creates and finds both.
//!
//! The scope covers a whole process and never ends, so no call in the doctor's process can name a node's key.

use cryptoki::object::Attribute;
use std::sync::OnceLock;
use tally_domain::Digest;

static SCOPE: OnceLock<Scope> = OnceLock::new();

/// Proof that this process is the doctor's.
pub struct Scope {
    label: String,
    stores_keys: bool,
}

impl Scope {
    /// From now on, every key has this label, and an ID that is derived from it.
    pub fn enter(label: &str, stores_keys: bool) -> &'static Self {
        SCOPE.get_or_init(|| Self { label: label.into(), stores_keys })
    }
}

/// `CKA_ID` of the key that a node knows by this ID.
pub fn id(id: &[u8]) -> Attribute {
    let Some(scope) = SCOPE.get() else { return Attribute::Id(id.to_vec()) };
    let digest = Digest::of(&[scope.label.as_bytes(), id].concat());
    Attribute::Id(digest.0.into_iter().take(id.len()).collect())
}

/// `CKA_LABEL` of a key that has this label in a node.
pub fn label(label: &str) -> Attribute {
    Attribute::Label(SCOPE.get().map_or(label, |scope| scope.label.as_str()).into())
}

/// `CKA_TOKEN` of a key that a node stores.
pub fn stored() -> Attribute {
    Attribute::Token(SCOPE.get().is_none_or(|scope| scope.stores_keys))
}
