//! Writes the files of a renewal (see [`tally_policy::renewal`]).

use crate::edit::Edit;
use tally_policy::internals::{BUNDLE, file_text};
use tally_policy::{BundleError, Files};

/// Starts the comment that [`superseding_files`] adds.
const SUPERSEDE_COMMENT: &str = "# Pending changes were superseded by version ";

/// The files of a renewal.
///
/// # Errors
/// [`BundleError`] if `bundle.toml` has no version.
pub fn files(active_files: Files, version: u64) -> Result<Files, BundleError> {
    Edit::Version { version }.apply(active_files)
}

/// Like [`files`], with a comment added. The result is an ordinary restrictive bundle, which supersedes pending changes
/// instead of yielding to them.
///
/// # Errors
/// As [`files`].
pub fn superseding_files(mut active_files: Files, version: u64) -> Result<Files, BundleError> {
    let lines = file_text(&active_files, BUNDLE)?.lines().filter(|line| !line.starts_with(SUPERSEDE_COMMENT));
    let text = format!("{}\n{SUPERSEDE_COMMENT}{version}.\n", lines.collect::<Vec<_>>().join("\n"));
    active_files.insert(BUNDLE.into(), text.into_bytes());
    files(active_files, version)
}
