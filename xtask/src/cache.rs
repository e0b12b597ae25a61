//! The build cache: a directory that all checkouts of a user share.
//!
//! It holds compiled dependencies (`xtask/scripts/cache`), our own compiled crates (`xtask/scripts/compile_cached.py`),
//! tools, the last release's programs, and the packages of other languages. It may be deleted between runs.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::command::{execute, target_dir};

/// The environment variable with the cache's path. The Makefile sets it.
pub(crate) const VARIABLE: &str = "TALLY_CACHE";

/// Returns the cache's directory, with the same default as the Makefile. If the variable is empty, the checkout has a
/// cache of its own in Cargo's target directory.
pub(crate) fn directory(root: &Path) -> PathBuf {
    let path = |name: &str| std::env::var_os(name).filter(|path| !path.is_empty()).map(|path| root.join(path));
    let shared = if std::env::var_os(VARIABLE).is_some() {
        path(VARIABLE)
    } else {
        path("XDG_CACHE_HOME").or_else(|| Some(path("HOME")?.join(".cache"))).map(|caches| caches.join("tigertally"))
    };
    shared.unwrap_or_else(|| target_dir(root).join("cache"))
}

/// Copies the compiled dependencies into the cache, for the next new checkout.
pub(crate) fn save(root: &Path) -> anyhow::Result<()> {
    execute(root, Command::new(root.join("xtask/scripts/cache")).arg("save"))
}
