//! The command `tally reconcile` and its subcommands.

use crate::acceptances::{self, Shortfall};
use crate::config::Config;
use crate::run::{Options, Signals, run};
use crate::{bank, deposits, evm, freeze, state};
use anyhow::{Context as _, bail, ensure};
use rusqlite::Connection;
use serde_json::json;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tally_cli_support::output::{CommandOutput, Printer, UsageError};
use tally_reload::Reloader;
use tokio::signal::unix::{SignalKind, signal};

/// The longest explanation of a finding. Each report repeats it.
const NOTE_MAX_BYTES: usize = 1_000;

/// `tally reconcile`
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct Reconcile {
    /// The configuration file, with the profiles, chains, keys and triggers.
    #[arg(long, value_name = "FILE", required = true)]
    config: Option<PathBuf>,
    /// Keep running until SIGTERM, and print each alert as a line. SIGHUP reloads the configuration.
    #[arg(long)]
    follow: bool,
    /// Show which triggers would have fired, without freezing, reporting to the cluster, running on_alert or
    /// calling webhooks.
    ///
    /// A dry run uses a temporary state file, so it examines all logs, and all blocks after the starting blocks.
    #[arg(long)]
    dry_run: bool,
    /// A bank statement (camt.053) to import. Repeat the option for several files.
    #[arg(long, value_name = "FILE")]
    statement: Vec<PathBuf>,
    /// Write the complete report to this file, as JSON. With --follow, the file is kept up to date.
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Record the explanation of a finding or a difference, so that it no longer affects the verdict.
    ///
    /// An accepted finding freezes no key. A freeze that it has already caused stays in force until `tally unfreeze`.
    /// The command also works while `tally reconcile --follow` is running.
    Accept(Accept),
    /// List the events of customers' deposits, oldest first. Credit a deposit only when it is final.
    ///
    /// The command reads the state file, and also works while `tally reconcile --follow` is running.
    Deposits(deposits::List),
}

#[derive(Debug, clap::Args)]
struct Accept {
    /// The reconciler's configuration file.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// The IDs of the findings, from the report or the alerts, or of requests with the status `unknown`. A doubt about a
    /// bank debit also has such an ID.
    #[arg(value_name = "ID", required_unless_present = "asset", conflicts_with = "asset")]
    findings: Vec<String>,
    /// Accept past and future shortfalls of this asset, such as a token's fee or a rebase.
    #[arg(long, value_name = "SYMBOL", requires_all = ["chain", "up_to"])]
    asset: Option<String>,
    /// The asset's chain, such as eip155:1.
    #[arg(long, value_name = "CHAIN", requires = "asset", conflicts_with = "findings")]
    chain: Option<String>,
    /// The largest accepted shortfall, in percent of a payment or a balance. 0 ends the acceptance.
    #[arg(long, value_name = "PERCENT", requires = "asset", conflicts_with = "findings", value_parser = percentage)]
    up_to: Option<f64>,
    /// The explanation, which the report shows.
    #[arg(long, value_name = "TEXT")]
    note: String,
}

impl Reconcile {
    pub async fn run(self, out: Printer) -> anyhow::Result<CommandOutput> {
        match self.command {
            Some(Command::Accept(accept)) => return accept.run(),
            Some(Command::Deposits(list)) => return list.run(),
            None => {}
        }
        let config = self.config.context("give --config FILE")?;
        let follows = self.follow;
        let is_dry_run = self.dry_run;
        let statements = self.statement;
        let report = self.report;
        let options = Options { config, follows, is_dry_run, statements, report, out };
        let reloader = if follows { Reloader::with_sighup()? } else { Reloader::files_only() };
        let mut terminate = signal(SignalKind::terminate())?;
        let mut interrupt = signal(SignalKind::interrupt())?;
        let (wake, woken) = std::sync::mpsc::sync_channel(1);
        let is_stopping = Arc::new(AtomicBool::new(false));
        let signals = Signals { is_stopping: is_stopping.clone(), wake: wake.clone(), woken };
        let runtime = tokio::runtime::Handle::current();
        let mut running = tokio::task::spawn_blocking(move || run(options, reloader, &signals, &runtime));
        tokio::select! {
            result = &mut running => return result?,
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        is_stopping.store(true, Ordering::Relaxed);
        wake.try_send(()).unwrap_or_default();
        running.await?
    }
}

impl Accept {
    fn run(self) -> anyhow::Result<CommandOutput> {
        let note = self.note.trim();
        ensure!(
            (1..=NOTE_MAX_BYTES).contains(&note.len()),
            UsageError(format!("--note must explain the finding, in at most {NOTE_MAX_BYTES} bytes"))
        );
        let db = open_state(&self.config)?;
        let transaction = db.unchecked_transaction()?;
        let output = match (&self.chain, &self.asset, self.up_to) {
            (Some(chain), Some(asset), Some(percent)) => accept_asset(&db, Shortfall { chain, asset, percent }, note)?,
            _ => accept_ids(&db, &self.findings, note)?,
        };
        evm::settle_unknown_again(&db)?;
        transaction.commit()?;
        Ok(output)
    }
}

/// Opens the state file of a configuration, without the lock of a running reconciler.
pub(crate) fn open_state(config: &Path) -> anyhow::Result<Connection> {
    let path = Config::load(config)?.state;
    ensure!(path.exists(), UsageError(format!("{} does not exist; run `tally reconcile` first", path.display())));
    state::connect(&path)
}

fn accept_ids(db: &Connection, ids: &[String], note: &str) -> anyhow::Result<CommandOutput> {
    let mut findings = Vec::new();
    let mut requests = Vec::new();
    for id in ids.iter().map(|id| id.to_ascii_lowercase()) {
        bank::record_doubt_as_finding(db, &id)?;
        if freeze::accept(db, &id, note)? {
            findings.push(id);
        } else if state::is_current(db)? && acceptances::accept_request(db, &id, note)? {
            requests.push(id);
        } else {
            bail!(UsageError(format!(
                "there is no finding {id:?}, and no such request with ambiguous evidence, so nothing was accepted; run \
                 `tally reconcile` for the IDs"
            )));
        }
    }
    let text = format!("ACCEPTED {}\nA key that is frozen stays frozen until `tally unfreeze`.", ids.join(", "));
    let document = json!({ "verdict": "accepted", "findings": findings, "requests": requests, "note": note });
    Ok(CommandOutput::success(text, document))
}

fn accept_asset(db: &Connection, limit: Shortfall<'_>, note: &str) -> anyhow::Result<CommandOutput> {
    let Shortfall { chain, asset, percent } = limit;
    ensure!(
        evm::has_asset(db, chain, asset)?,
        UsageError(format!(
            "no balance of {asset:?} has been read on an EVM chain {chain:?}; check both names, and run `tally \
             reconcile` first"
        ))
    );
    limit.accept(db, note)?;
    let text = if percent > 0.0 {
        format!("ACCEPTED shortfalls of up to {percent} % for {asset} on {chain}")
    } else {
        format!("ENDED the acceptance of new shortfalls for {asset} on {chain}")
    };
    let document = json!({ "verdict": "accepted", "chain": chain, "asset": asset, "percent": percent, "note": note });
    Ok(CommandOutput::success(text, document))
}

/// The loss of everything is never a property of an asset.
fn percentage(text: &str) -> Result<f64, &'static str> {
    let number = text.trim_end_matches('%').parse().ok();
    number.filter(|number| (0.0..100.0).contains(number)).ok_or("give a number from 0 to below 100, such as 1.5")
}
