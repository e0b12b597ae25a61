//! Command output, as text or JSON.

use anyhow::ensure;
use serde_json::{Value, json};
use std::io::{IsTerminal as _, Write as _};
use std::path::Path;
use std::process::ExitCode;
use tally_domain::ports::hsm::HsmError;
use tally_medium::MediumError;
use tally_recovery::RecoveryError;

/// A command's result.
pub struct Answer {
    /// Whether the exit code is 0.
    pub good: bool,
    /// The human-readable output.
    pub text: String,
    /// The output for scripts.
    pub json: Value,
}

/// Prints the outcome and returns the exit code.
pub fn finish(outcome: anyhow::Result<Answer>, as_json: bool) -> ExitCode {
    let printed = match (&outcome, as_json) {
        (Ok(answer), false) => writeln!(std::io::stdout(), "{}", answer.text),
        (Ok(answer), true) => writeln!(std::io::stdout(), "{:#}", answer.json),
        (Err(error), false) => writeln!(std::io::stderr(), "error: {}", sentence(error)),
        (Err(error), true) => writeln!(std::io::stdout(), "{:#}", failure(error)),
    };
    if printed.is_ok() && outcome.is_ok_and(|answer| answer.good) { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Formats an error as text.
pub fn sentence(error: &anyhow::Error) -> String {
    format!("{error:#}{}", word(error).map(|word| format!(" ({word})")).unwrap_or_default())
}

/// Formats an error as JSON.
pub fn failure(error: &anyhow::Error) -> Value {
    json!({ "ok": false, "reason": word(error).unwrap_or("FAILED"), "message": format!("{error:#}") })
}

fn word(error: &anyhow::Error) -> Option<&'static str> {
    match error.downcast_ref::<MediumError>() {
        Some(MediumError::Content { error, .. }) => Some(error.word()),
        Some(_) => Some("FILE"),
        None if error.is::<HsmError>() => Some("HSM"),
        None => error.downcast_ref().map(RecoveryError::word),
    }
}

/// Prints a progress message if standard error is a terminal.
pub fn progress(line: &str) {
    if std::io::stderr().is_terminal() {
        // A failure to print progress is harmless.
        let _ = writeln!(std::io::stderr(), "{line}");
    }
}

/// Refuses a file that could not be written, before custodians have typed anything.
pub fn check_new(path: &Path) -> anyhow::Result<()> {
    ensure!(path.symlink_metadata().is_err(), "{} already exists and will not be overwritten", path.display());
    ensure!(folder_of(path).is_dir(), "there is no directory {}: create it first", folder_of(path).display());
    Ok(())
}

/// The directory that contains a file.
pub fn folder_of(file: &Path) -> &Path {
    file.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."))
}
