//! Loads a policy bundle from a directory or from a signed bundle file.

use crate::bundle;
use crate::input;
use std::path::Path;
use tally_domain::UnixMillis;
use tally_policy::{BUNDLE_MAX_BYTES, Bundle, Files, SignedBundle, Trust};
use tally_policy_tools::BundleSource;

/// A bundle with its source files and, if it was read from a signed file, its signatures.
pub struct LoadedBundle {
    pub bundle: Bundle,
    pub files: Files,
    /// The envelope, unless the bundle was read from a directory.
    pub signed: Option<SignedBundle>,
}

impl LoadedBundle {
    /// The bundle and its files.
    pub fn source(&self) -> BundleSource<'_> {
        BundleSource { bundle: &self.bundle, files: &self.files }
    }
}

/// Reads a directory or a file. The caller must check a signed bundle's signatures and validity if it relies on them.
pub fn load(path: &Path) -> anyhow::Result<LoadedBundle> {
    if path.is_dir() {
        let files = bundle::files(path)?;
        let bundle = bundle::load(path, &files)?;
        return Ok(LoadedBundle { bundle, files, signed: None });
    }
    let bytes = input::file(path, BUNDLE_MAX_BYTES as u64)?;
    from_bytes(&bytes, &path.display().to_string())
}

/// Parses a signed bundle. `name` identifies its origin in error messages.
pub fn from_bytes(bytes: &[u8], name: &str) -> anyhow::Result<LoadedBundle> {
    let with_name = |e| anyhow::anyhow!("{name}: {e}");
    let signed = SignedBundle::from_bytes(bytes).map_err(with_name)?;
    let bundle = signed.verify(Trust::PreviouslyVerified(signed.digest()), UnixMillis(0)).map_err(with_name)?;
    Ok(LoadedBundle { bundle, files: signed.files().map_err(with_name)?, signed: Some(signed) })
}

/// Reads the file of a signed bundle.
pub fn signed(path: &Path) -> anyhow::Result<SignedBundle> {
    let bytes = input::file(path, BUNDLE_MAX_BYTES as u64)?;
    SignedBundle::from_bytes(&bytes).map_err(|e| anyhow::anyhow!("{}: {e}", path.display()))
}
