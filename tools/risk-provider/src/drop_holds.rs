//! `tally risk-provider drop-holds`: stops counting one client's unused attestations as outflow. It works on the state
//! file and has no HTTP call, so that the thief of a token cannot reset the outflow.

use crate::config::Config;
use crate::state;
use anyhow::{Context as _, ensure};
use serde_json::json;
use std::path::PathBuf;
use tally_cli_support::output::{CommandOutput, UsageError};
use tally_domain::{ClientId, UnixMillis};

/// `tally risk-provider drop-holds`
#[derive(Debug, clap::Args)]
pub struct DropHolds {
    /// The client whose holds to drop, for all keys.
    client: ClientId,
    /// The provider's configuration file.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Only count the holds. The provider can keep running.
    #[arg(long)]
    dry_run: bool,
}

impl DropHolds {
    pub fn run(self) -> anyhow::Result<CommandOutput> {
        let Config { state: path, callers, .. } = Config::load(&self.config)?;
        let file = path.display();
        let exists = path.try_exists().with_context(|| format!("cannot open the state file {file}"))?;
        ensure!(
            exists,
            UsageError(format!("the state file {file} does not exist; check `state` in the configuration"))
        );

        // A running provider would keep counting the holds in its memory.
        let _lock = if self.dry_run { None } else { Some(state::lock(&path)?) };
        let db = state::open_existing(&path)?;
        let client = self.client.as_str();
        let count = "SELECT count(*), max(expires_ms) FROM holds WHERE client = ?";
        let (holds, last_expiry): (i64, Option<i64>) =
            db.query_row(count, [client], |row| Ok((row.get(0)?, row.get(1)?)))?;
        let valid_until = last_expiry.map(u64::try_from).transpose()?.map(UnixMillis);

        // The holds of a removed caller still count.
        let is_known = holds > 0 || callers.iter().any(|caller| caller.client == self.client);
        ensure!(is_known, UsageError(format!("unknown client {client}: no [[caller]] names it, and it has no holds")));

        if !self.dry_run {
            db.execute("DELETE FROM holds WHERE client = ?", [client]).context("cannot drop the holds")?;
        }
        Ok(self.report(holds, valid_until))
    }

    fn report(self, holds: i64, valid_until: Option<UnixMillis>) -> CommandOutput {
        let Self { client, dry_run, .. } = self;
        let verb = if dry_run { "dry run: would drop" } else { "dropped" };
        let noun = if holds == 1 { "hold" } else { "holds" };
        let text = match valid_until {
            None => format!("{client} has no holds"),
            Some(until) => format!(
                "{verb} {holds} {noun} of {client}; signed payments still count\n\
                 nodes accept its attestations until {until}, so revoke its keys if they were stolen too"
            ),
        };

        let valid_until = valid_until.map(|until| until.to_string());
        let document = json!({ "client": client, "holds": holds, "valid_until": valid_until, "dry_run": dry_run });
        CommandOutput::success(text, document)
    }
}
