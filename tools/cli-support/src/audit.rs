//! `tally audit`: exports the nodes' audit logs and verifies them offline.
//!
//! In a report, a permit is a policy decision that allowed a request, and a release is the sending of a partial
//! signature. A finding is a fault that makes verification fail.

pub mod export;
mod export_records;
mod progress;
mod quotes;
mod render;
mod transcript;
mod verify;

pub use quotes::PinsArg;
pub use render::{counts, refusal_line};
pub use transcript::verify_transcript;
pub use verify::{Verify, verify};

use crate::output::{CommandOutput, Printer};
use crate::profile::ProfileArg;
use std::path::PathBuf;

/// `tally audit ...`
#[derive(Debug, clap::Subcommand)]
pub enum Audit {
    /// Export each node's audit log to its own subdirectory of DIR.
    ///
    /// If DIR has an earlier export, only the new entries are downloaded and appended. If some logs cannot be fetched,
    /// the command names them and exits with code 5. If a log does not extend the earlier export, it exits with code 1.
    Export {
        /// The export folder. It is created if it does not exist.
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
    /// Verify exported audit logs offline.
    ///
    /// The command checks each log separately, and then checks the logs against each other. It exits with code 1 if it
    /// finds a problem, or if an export has found a conflict. It prints the time of each log's export, and warns if the
    /// last export failed.
    Verify(Verify),
    /// Verify the proof of one signature offline.
    ///
    /// The output lists what is proven and what is not. The command exits with code 1 if the proof is not valid.
    Proof(crate::proof::CheckProof),
    /// Print the origin and verifier key of each audit log.
    ///
    /// Log witnesses need both to register a log. The output is also the list of logs for a witness policy.
    Origin,
}

impl Audit {
    pub async fn run(self, profile: &ProfileArg, printer: Printer) -> anyhow::Result<CommandOutput> {
        match self {
            Self::Export { out } => {
                // An unusable profile is a failed export too.
                tally_archive_tools::export::begin_all(&out);
                Ok(export::render(&export::export(&profile.client()?, &out).await?))
            }
            Self::Verify(verify) => verify.run(printer),
            Self::Proof(check) => check.run(),
            Self::Origin => Ok(crate::witness::origins(&profile.client()?).await),
        }
    }
}
