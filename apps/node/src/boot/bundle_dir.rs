//! Loads an unsigned policy bundle from a directory.

use anyhow::{Context as _, bail};
use std::collections::BTreeMap;
use std::path::Path;
use tally_policy::Bundle;

/// Maximum number of files in a bundle, and maximum size of each. Exceeding them indicates the wrong directory.
const BUNDLE_FILES_MAX: usize = 1_000;
const BUNDLE_FILE_MAX_BYTES: u64 = tally_policy::BUNDLE_MAX_BYTES as u64;

/// Reads a bundle's directory.
///
/// # Errors
/// When it cannot be read, or is not a valid bundle: with file, line and column.
pub fn load_bundle(dir: &Path) -> anyhow::Result<Bundle> {
    let dir_name = dir.display();
    Bundle::load(&read(dir)?)
        .with_context(|| format!("the policy bundle {dir_name} is not valid (`tally policy check {dir_name}`)"))
}

/// Reads a bundle's files without loading them.
pub(super) fn read(dir: &Path) -> anyhow::Result<tally_policy::Files> {
    let mut files = BTreeMap::new();
    read_files(dir, dir, &mut files).map(|()| files)
}

fn read_files(root: &Path, dir: &Path, files: &mut BTreeMap<String, Vec<u8>>) -> anyhow::Result<()> {
    let entries = std::fs::read_dir(dir).with_context(|| {
        format!("cannot read the policy bundle {}; name the directory that contains bundle.toml", dir.display())
    })?;
    for entry in entries {
        let path = entry.context("cannot read the policy bundle")?.path();
        if path.is_dir() {
            read_files(root, &path, files)?;
            continue;
        }
        let size = path.metadata().with_context(|| format!("cannot read {}", path.display()))?.len();
        if size > BUNDLE_FILE_MAX_BYTES || files.len() >= BUNDLE_FILES_MAX {
            bail!("{} is too large for a policy bundle, or there are too many files", path.display());
        }
        let name = path.strip_prefix(root).unwrap_or(&path).to_string_lossy().into_owned();
        let content = std::fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
        files.insert(name, content);
    }
    Ok(())
}
