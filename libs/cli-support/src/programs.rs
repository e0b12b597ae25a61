//! The other programs of this installation.

use crate::output::UsageError;
use anyhow::Context as _;
use std::path::{Path, PathBuf};

/// Locates a program: at the path given with `option`, next to this program, or on the PATH.
pub fn find(name: &str, option: &str, given: Option<&Path>) -> anyhow::Result<PathBuf> {
    if let Some(path) = given {
        let found = path.is_file().then(|| std::path::absolute(path));
        let found = found.ok_or_else(|| UsageError(format!("{} is not a file", path.display())))?;
        return found.context("cannot determine the current directory");
    }
    let beside = std::env::current_exe().ok().and_then(|me| Some(me.parent()?.join(name)));
    let path = std::env::var_os("PATH").unwrap_or_default();
    let on_path = std::env::split_paths(&path).map(|dir| dir.join(name));
    let found = beside.into_iter().chain(on_path).find(|candidate| candidate.is_file());
    let missing = format!(
        "the program `{name}` was not found next to `tally` or on the PATH; pass {option} PATH, or install the Cargo \
         package {name}"
    );
    found.ok_or_else(|| UsageError(missing).into())
}
