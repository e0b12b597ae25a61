//! A client's request to veto a bundle: the content of an intent.

use super::BundleName;
use crate::base::ids::KeyName;
use crate::request::intent::{BadIntent, decode_canonical};
use prost::Message as _;
use tally_formats::VetoSpecBody;

/// Placeholder key name for a veto, because every intent must name a key. The content determines the intent's meaning,
/// so a real key may have this name too.
const PLACEHOLDER_KEY_NAME: &str = "policy";

/// A request to veto a bundle.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VetoParams {
    pub bundle: BundleName,
}

impl VetoParams {
    /// The canonical bytes that go into an intent's content.
    pub fn to_bytes(&self) -> Vec<u8> {
        VetoSpecBody { version: self.bundle.version, digest: self.bundle.digest.0.to_vec() }.encode_to_vec()
    }

    /// Reads an intent's content.
    ///
    /// # Errors
    /// [`BadIntent`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BadIntent> {
        let body: VetoSpecBody = decode_canonical(bytes)?;
        let bundle = BundleName::from_parts(body.version, &body.digest).ok_or(BadIntent::Field { field: "digest" })?;
        Ok(Self { bundle })
    }

    /// Returns the placeholder key name that a veto's intent carries.
    pub fn intent_key() -> Option<KeyName> {
        KeyName::parse(PLACEHOLDER_KEY_NAME).ok()
    }
}
