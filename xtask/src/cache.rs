//! The build cache: a directory outside the checkout for everything that does not depend on the code under test.
//!
//! It holds compiled dependencies (`xtask/scripts/cache`), tools, the last release's programs, and Python and npm
//! packages. It may be deleted at any time.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::ci::{execute, target_dir};

/// The environment variable with the cache's path. The Makefile sets it.
pub(crate) const VARIABLE: &str = "TALLY_CACHE";

/// Returns the cache's directory. If the variable is not set, it is `cache` in Cargo's target directory.
pub(crate) fn directory(root: &Path) -> PathBuf {
    let named = std::env::var_os(VARIABLE).filter(|path| !path.is_empty());
    named.map_or_else(|| target_dir(root).join("cache"), |path| root.join(path))
}

/// Copies the compiled dependencies into the cache, for the next new checkout.
pub(crate) fn save(root: &Path) -> anyhow::Result<()> {
    execute(root, Command::new(root.join("xtask/scripts/cache")).arg("save"))
}
