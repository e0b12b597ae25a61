//! `tally ceremony`: runs and verifies key ceremonies (`docs/operate/ceremonies.md`).
//!
//! Each command reads the run's folder, and adds whole files to it. A command that was interrupted can be run again.

mod attend;
mod close;
mod cluster;
mod dialog;
mod except;
mod next;
mod open;
mod script;
mod sign;
mod step;
mod verify;

pub use verify::check_transcripts;

use std::path::{Path, PathBuf};
use tally_ceremony::{Invalid, Run};
use tally_cli_support::ceremony::Folder;
use tally_cli_support::keyfile;
use tally_cli_support::output::{CommandOutput, Printer, UsageError};
use tally_cli_support::profile::ProfileArg;
use tally_devtools::rehearsal::Rehearse;
use tally_domain::dsse::SigningKey;

/// `tally ceremony ...`
#[derive(Debug, clap::Subcommand)]
pub enum Ceremony {
    /// Write one of the shipped scripts, and a participants file to fill in.
    Init(script::Init),
    /// Check a script, and show its digest and steps.
    Check(script::Check),
    /// Rehearse a script on a throw-away cluster on this machine.
    ///
    /// The command starts the cluster and creates a stand-in for each participant. It then shows each command of the
    /// ceremony, and runs it when you press Enter.
    Rehearse(Rehearse),
    /// Open a run, as its administrator. Requires an auditor's profile.
    Open(open::Open),
    /// Take part in a run: perform your steps and sign your records as they become due.
    ///
    /// The command shows each record, and signs it only after you confirm it at the terminal. It waits for the other
    /// participants' files until the run is closed. You can interrupt it, and run it again.
    Attend(attend::Attend),
    /// Show who does what next, with the commands.
    Next {
        /// The folder of the run.
        dir: PathBuf,
    },
    /// Sign the opening record, an exception or the closing record, with a key file or a passkey.
    Sign(sign::Sign),
    /// Perform your part of a step, and sign its record.
    Step(step::Step),
    /// Propose a deviation from the script. It takes effect when two participants, one a witness, have signed it.
    Except(except::Except),
    /// Write the closing record, as the administrator. Requires an auditor's profile.
    Close(close::Close),
    /// Verify a transcript offline against the nodes' exported audit logs.
    ///
    /// The output separates what is verified from what is only a participant's statement. The command exits with code 1
    /// if a check fails, or if the run was aborted.
    Verify(verify::Verify),
    /// Write a script or a run as one printable HTML file.
    Print(verify::Print),
}

impl Ceremony {
    pub async fn run(self, profile: &ProfileArg, out: Printer) -> anyhow::Result<CommandOutput> {
        match self {
            Self::Init(init) => init.run(),
            Self::Check(check) => check.run(),
            Self::Rehearse(rehearse) => rehearse.run(out).await,
            Self::Open(open) => open.run(profile).await,
            Self::Attend(attend) => Box::pin(attend.run(profile, out)).await,
            Self::Next { dir } => {
                let folder = Folder::read(&dir)?;
                Ok(next::after(&folder, next::status(&folder.run)))
            }
            Self::Sign(sign) => sign.run(),
            Self::Step(step) => step.run(profile).await,
            Self::Except(except) => except.run(),
            Self::Close(close) => close.run(profile).await,
            Self::Verify(verify) => verify.run(),
            Self::Print(print) => print.run(),
        }
    }
}

fn usage(Invalid(message): Invalid) -> UsageError {
    UsageError(message)
}

/// Reads a key file, which must be the administrator's.
fn administrator_key(run: &Run, path: &Path) -> Result<SigningKey, UsageError> {
    let key = keyfile::read(path)?;
    let person = run.participant_with(&key).map_err(usage)?;
    if run.administrator() != Some(person) {
        return Err(UsageError(format!(
            "only the administrator can do this, and {} is the key of {}",
            path.display(),
            person.name
        )));
    }
    Ok(key)
}

/// Refuses to write a file into a run's folder, where it would be a stray file of the transcript.
fn ensure_outside(dir: &Path, file: &Path) -> Result<(), UsageError> {
    let parent = std::path::absolute(file).ok().and_then(|path| path.parent()?.canonicalize().ok());
    if parent.is_some() && parent == dir.canonicalize().ok() {
        return Err(UsageError(format!(
            "{} would be in the run's folder, which may hold only records",
            file.display()
        )));
    }
    Ok(())
}
