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
    /// Check the configuration, its files, its keys, its token domains and their rules, and exit. The nodes must be running.
    #[arg(long)]
    check: bool,
}

impl Agent {
    pub async fn run(self) -> anyhow::Result<CommandOutput> {
        if self.check {
            let warnings = tally_agent::check(&self.config).await?;
            let mut lines: Vec<_> = warnings.iter().map(|warning| format!("WARNING: {warning}")).collect();
            let verdict = if warnings.is_empty() { "is valid" } else { "has no other fault" };
            lines.push(format!("{} {verdict}", self.config.display()));
            let document = json!({ "valid": true, "warnings": warnings });
            return Ok(CommandOutput::success(lines.join("\n"), document));
        }
        // The agent has its own runtime.
        tokio::task::block_in_place(|| tally_agent::serve(&self.config))?;
        Ok(CommandOutput::empty(Exit::Done))
    }
}
