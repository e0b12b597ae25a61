//! `tally dev`: a development cluster on one machine. Each node has its own directory, software HSM and log.

pub(crate) mod behaviour;
pub mod builder;
pub(crate) mod cards;
mod chain;
pub(crate) mod cluster;
pub(crate) mod console;
mod exchange;
pub(crate) mod files;
pub(crate) mod init;
pub mod local;
mod pids;
pub(crate) mod ports;
pub mod processor;
pub(crate) mod receiver;
mod recovery;
pub(crate) mod replace;
pub(crate) mod samples;
mod server;
mod shop;
pub mod softhsm;
pub(crate) mod up;

use std::path::PathBuf;
use tally_cli_support::output::{CommandOutput, Printer};
use tally_cli_support::profile::ProfileArg;

/// `tally dev ...`
#[derive(Debug, clap::Subcommand)]
pub enum Dev {
    /// Create a development cluster: certificates, software HSMs, configurations, a policy and a client profile.
    Init(init::Init),
    /// Run all nodes of a development cluster until you press Ctrl-C.
    Up(up::Up),
    /// Run an example shop with a card form and a test processor, until you press Ctrl-C.
    ///
    /// The first run creates a development cluster for the shop. The command needs Python 3.9 or later, and calls no real payment processor.
    Shop(shop::Shop),
    /// Replace one node with a new one while the other nodes keep running.
    ///
    /// The command deletes the old node's directory and software HSM.
    Replace(replace::Replace),
    /// Write sample EVM, Bitcoin, Solana or Tron transactions for a key.
    ///
    /// The transactions spend coins that do not exist. Use them to try `tally sign` without a wallet.
    Samples(samples::Samples),
    /// Put a test token and a batch contract on anvil, where the development policy expects USDC and Disperse.
    ///
    /// The command refuses any endpoint that is not anvil. Repeating it keeps the keys' balances.
    Chain(chain::Chain),
    /// Receive webhooks, and print each event whose signature is valid, until you press Ctrl-C.
    Receiver(receiver::Receive),
    /// Stop the nodes that `tally dev up` or `tally demo --keep` left running.
    Down {
        /// The directory of the cluster.
        #[arg(long)]
        dir: PathBuf,
    },
}

impl Dev {
    pub async fn run(self, profile: &ProfileArg, out: Printer) -> anyhow::Result<CommandOutput> {
        match self {
            Self::Init(init) => init.run(),
            Self::Up(up) => up.run(out).await,
            Self::Shop(shop) => shop.run(out).await,
            Self::Replace(replace) => replace.run(out).await,
            Self::Samples(samples) => samples.run(profile).await,
            Self::Chain(chain) => chain.run(profile).await,
            Self::Receiver(receive) => receive.run(out).await,
            Self::Down { dir } => pids::down(&dir).await,
        }
    }
}
