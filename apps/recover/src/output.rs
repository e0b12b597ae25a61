//! Command output, as text or JSON.

use anyhow::ensure;
use serde_json::{Value, json};
use std::io::{IsTerminal as _, Write as _};
use std::path::Path;
use std::process::ExitCode;
use tally_backup_dir::BackupDirError;
use tally_backup_format::RecoveryError;
use tally_domain::next_step::NextStep;
use tally_key_file::KeyFileError;
use tally_ports::hsm::HsmError;

pub struct CommandOutput {
    /// Whether the exit code is 0.
    pub success: bool,
    /// The human-readable output.
    pub text: String,
    /// The output for scripts.
    pub json: Value,
}

impl CommandOutput {
    /// If the command succeeded, appends the next steps to the text, and adds them as the JSON member `next_steps`.
    pub fn next_steps(mut self, steps: &[NextStep]) -> Self {
        if let (true, Value::Object(members)) = (self.success, &mut self.json) {
            self.text.extend(steps.iter().map(|step| format!("\n{step}")));
            members.insert("next_steps".into(), json!(steps));
        }
        self
    }
}

/// Prints the outcome and returns the exit code.
pub fn finish(outcome: anyhow::Result<CommandOutput>, as_json: bool) -> ExitCode {
    let printed = match (&outcome, as_json) {
        (Ok(output), false) => writeln!(std::io::stdout(), "{}", output.text),
        (Ok(output), true) => writeln!(std::io::stdout(), "{:#}", output.json),
        (Err(error), false) => writeln!(std::io::stderr(), "error: {}", error_text(error)),
        (Err(error), true) => writeln!(std::io::stdout(), "{:#}", error_json(error)),
    };
    if printed.is_ok() && outcome.is_ok_and(|output| output.success) { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

pub fn error_text(error: &anyhow::Error) -> String {
    format!("{error:#}{}", error_code(error).map(|error_code| format!(" ({error_code})")).unwrap_or_default())
}

pub fn error_json(error: &anyhow::Error) -> Value {
    json!({ "ok": false, "reason": error_code(error).unwrap_or("FAILED"), "message": format!("{error:#}") })
}

fn error_code(error: &anyhow::Error) -> Option<&'static str> {
    match error.downcast_ref::<BackupDirError>() {
        Some(BackupDirError::Content { error, .. }) => Some(error.code()),
        Some(_) => Some("FILE"),
        None if error.is::<HsmError>() => Some("HSM"),
        None if error.is::<KeyFileError>() => error.downcast_ref().map(KeyFileError::code),
        None => error.downcast_ref().map(RecoveryError::code),
    }
}

/// Prints a progress message if standard error is a terminal.
pub fn progress(line: &str) {
    if std::io::stderr().is_terminal() {
        // A failure to print progress is harmless.
        let _ = writeln!(std::io::stderr(), "{line}");
    }
}

/// Fails if the output file exists or its directory does not. Call this before custodians type their recovery shares,
/// so that they do not have to type them twice.
pub fn check_new(path: &Path) -> anyhow::Result<()> {
    ensure!(path.symlink_metadata().is_err(), "{} already exists and will not be overwritten", path.display());
    ensure!(parent_dir(path).is_dir(), "there is no directory {}: create it first", parent_dir(path).display());
    Ok(())
}

/// The directory that contains a file.
pub fn parent_dir(file: &Path) -> &Path {
    file.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."))
}
