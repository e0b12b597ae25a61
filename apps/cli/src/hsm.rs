//! `tally hsm`: commands for the nodes' HSMs, and for testing an HSM before a node uses it.

pub mod doctor;
pub mod notes;
mod replicate;
mod status;

use tally_cli_support::output::CommandOutput;
use tally_cli_support::profile::ProfileArg;

/// `tally hsm ...`
#[derive(Debug, clap::Subcommand)]
pub enum Hsm {
    /// Show the HSM status of every node in the profile.
    ///
    /// Exits with code 0 if all nodes respond and every HSM works, and with code 5 otherwise.
    Status,
    Doctor(Box<doctor::Doctor>),
    Replicate(replicate::Replicate),
}

impl Hsm {
    pub async fn run(self, profile: &ProfileArg) -> anyhow::Result<CommandOutput> {
        match self {
            Self::Doctor(doctor) => doctor.run().await,
            Self::Replicate(replicate) => replicate.run(&profile.client()?).await,
            Self::Status => status::run(&profile.client()?).await,
        }
    }
}
