//! Locates and runs the programs that are installed with `tally`, such as `tallyd` and `hsmd`.

use crate::output::UsageError;
use anyhow::{Context as _, bail};
use std::path::{Path, PathBuf};
use std::process::Command;
use tally_domain::dsse::VerifyingKey;

/// Locates a program: at the path given with `option`, next to this program, or on the PATH. `option` is empty if the
/// command has no such option.
pub fn find(name: &str, option: &str, explicit_path: Option<&Path>) -> anyhow::Result<PathBuf> {
    if let Some(path) = explicit_path {
        let found = path.is_file().then(|| std::path::absolute(path));
        let found = found.ok_or_else(|| UsageError(format!("{} is not a file", path.display())))?;
        return found.context("cannot determine the current directory");
    }
    let sibling_path = std::env::current_exe().ok().and_then(|current_exe| Some(current_exe.parent()?.join(name)));
    let path = std::env::var_os("PATH").unwrap_or_default();
    let on_path = std::env::split_paths(&path).map(|dir| dir.join(name));
    let found = sibling_path.into_iter().chain(on_path).find(|candidate| candidate.is_file());
    let advice = if option.is_empty() { String::new() } else { format!("pass {option} PATH, or ") };
    let missing = format!(
        "the program `{name}` was not found next to `tally` or on the PATH; {advice}install the Cargo \
         package {name}"
    );
    found.ok_or_else(|| UsageError(missing).into())
}

/// Runs `tallyd` to create the identity key in the HSM, unless it already exists.
pub fn identity(tallyd: &Path, config: &Path) -> anyhow::Result<VerifyingKey> {
    #[derive(serde::Deserialize)]
    struct InitOutput {
        identity: String,
    }
    let run = Command::new(tallyd).arg("--config").arg(config).arg("--init").output();
    let output = run.with_context(|| format!("cannot run {}", tallyd.display()))?;
    if !output.status.success() {
        let why = String::from_utf8_lossy(&output.stderr);
        bail!("{} --init failed for {}: {}", tallyd.display(), config.display(), why.trim());
    }
    let message = || format!("{} --init printed no identity", tallyd.display());
    let response: InitOutput = serde_json::from_slice(&output.stdout).with_context(message)?;
    VerifyingKey::parse(&response.identity).with_context(message)
}
