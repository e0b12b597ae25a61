//! `tally dev`: a cluster for development on one machine, each node with its own directory, token and log.

pub mod cluster;
pub mod console;
pub mod files;
pub mod init;
mod pids;
pub mod ports;
mod recovery;
pub mod replace;
pub mod samples;
mod softhsm;
pub mod up;

use crate::output::{Out, Shown};
use crate::profile::ProfileArg;
use std::path::PathBuf;

/// `tally dev ...`
#[derive(Debug, clap::Subcommand)]
pub enum Dev {
    /// Make certificates, tokens, configurations, policy and a client profile.
    Init(init::Init),
    /// Run all nodes of a cluster until Ctrl-C.
    Up(up::Up),
    /// Delete one node's folder and token, and give its seat to a new machine while the others run.
    Replace(replace::Replace),
    /// Write transactions of Bitcoin or Solana for a key, over coins that are made up, to try `tally sign` without a wallet.
    Samples(samples::Samples),
    /// Stop the nodes that `dev up` or `demo --keep` left running.
    Down {
        /// The cluster's directory.
        #[arg(long)]
        dir: PathBuf,
    },
}

impl Dev {
    /// Runs it.
    pub async fn run(self, profile: &ProfileArg, out: Out) -> anyhow::Result<Shown> {
        match self {
            Self::Init(init) => init.run(),
            Self::Up(up) => up.run(out).await,
            Self::Replace(replace) => replace.run(out).await,
            Self::Samples(samples) => samples.run(profile).await,
            Self::Down { dir } => pids::down(&dir).await,
        }
    }
}
