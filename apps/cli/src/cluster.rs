//! `tally cluster`: turns everybody's enrolment files into one public file, with which everybody then joins.

pub mod cards;
mod check;
mod create;
pub mod file;
pub mod fingerprint;
mod join;
mod rules;
mod sign;
mod summary;

use tally_cli_support::output::CommandOutput;
use tally_cli_support::profile::ProfileArg;

/// `tally cluster ...`
#[derive(Debug, clap::Subcommand)]
pub enum Cluster {
    /// Combine the enrolment files, their certificates and the first rules into one public cluster file.
    Create(create::Create),
    /// Check an admin's own entry in a cluster file, show the members and rules, and add the admin's signature.
    Sign(sign::Sign),
    /// Check your own entry in a cluster file, confirm its fingerprint, and install your part of it.
    Join(join::Join),
    /// Print the fingerprint that a new machine needs to join a running cluster.
    Fingerprint,
    /// Check every link in both directions, and the nodes' versions, clocks and backups.
    Check(check::Check),
}

impl Cluster {
    pub async fn run(self, profile: &ProfileArg) -> anyhow::Result<CommandOutput> {
        match self {
            Self::Create(create) => create.run(),
            Self::Sign(sign) => sign.run(),
            Self::Join(join) => join.run(),
            Self::Fingerprint => join::active_fingerprint(profile).await,
            Self::Check(check) => check.run(profile).await,
        }
    }
}
