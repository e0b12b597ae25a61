//! `tally agent`: runs the sidecar of the `tally-agent` crate.

use serde_json::json;
use std::path::PathBuf;
use tally_cli_support::output::CommandOutput;
use tally_client::Exit;

/// `tally agent`
#[derive(Debug, clap::Args)]
pub struct Agent {
    /// The configuration file. It names the profile, so --profile has no effect.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Check the configuration, its files, its keys and its token domains, and exit. The nodes must be running.
    #[arg(long)]
    check: bool,
}

impl Agent {
    /// Runs the command.
    pub async fn run(self) -> anyhow::Result<CommandOutput> {
        if self.check {
            tally_agent::check(&self.config).await?;
            return Ok(CommandOutput::success(format!("{} is valid", self.config.display()), json!({ "valid": true })));
        }
        // The agent has its own runtime.
        tokio::task::block_in_place(|| tally_agent::serve(&self.config))?;
        Ok(CommandOutput::empty(Exit::Done))
    }
}
