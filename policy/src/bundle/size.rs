//! The size limit of a bundle, which the command line, the console and the nodes share.

use super::{Bundle, Files};
use crate::error::BundleVerifyError;
use tally_domain::{Edition, EditionRule};

/// The maximum size of a signed bundle in any edition. It holds 100,000 Taproot addresses with names of 100 bytes.
pub const BUNDLE_MAX_BYTES: usize = 16 * 1024 * 1024;

/// The maximum size before edition 3. It fits into an audit log entry that version 0.2 can read.
const EDITION_TWO_MAX_BYTES: usize = 960 * 1024;

/// The room that an unsigned bundle must leave for each admin's signature, and for its header. A key file's signature
/// takes 150 bytes, and a passkey's about 300 for each console.
const SIGNATURE_ROOM_BYTES: usize = 1024;

/// The encoding adds at most this much to the path and content of a file.
const FILE_OVERHEAD_BYTES: usize = 12;

/// The maximum size of a signed bundle that has this edition, or that follows a bundle of this edition.
pub fn signed_bundle_max_bytes(edition: Edition) -> usize {
    if edition.has(EditionRule::LargeBundles) { BUNDLE_MAX_BYTES } else { EDITION_TWO_MAX_BYTES }
}

/// Checks the size of a signed bundle against the limit of an edition.
///
/// # Errors
/// [`BundleVerifyError::TooLarge`].
pub fn check_bundle_size(bytes: usize, edition: Edition) -> Result<(), BundleVerifyError> {
    let limit = signed_bundle_max_bytes(edition);
    if bytes <= limit { Ok(()) } else { Err(BundleVerifyError::TooLarge { bytes, limit, edition }) }
}

impl Bundle {
    /// Checks that nodes will accept the size of this bundle's `files` once they are signed, and returns that size.
    ///
    /// # Errors
    /// [`BundleVerifyError::TooLarge`].
    pub fn check_size(&self, files: &Files, previous: Option<&Self>) -> Result<usize, BundleVerifyError> {
        let previous = previous.unwrap_or(self);
        let content: usize = files.iter().map(|(path, file)| path.len() + file.len() + FILE_OVERHEAD_BYTES).sum();
        let bytes = content + (previous.admins().names().len() + 1) * SIGNATURE_ROOM_BYTES;
        check_bundle_size(bytes, self.edition().min(previous.edition())).map(|()| bytes)
    }
}
