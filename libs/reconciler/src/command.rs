//! The commands `tally reconcile` and `tally reconcile accept`.

use crate::config::Config;
use crate::run::{Options, Signals, run};
use crate::{freeze, state};
use anyhow::{Context as _, ensure};
use serde_json::json;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tally_cli_support::output::{CommandOutput, Printer, UsageError};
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
    /// Keep running until SIGTERM, and print each alert as a line.
    #[arg(long)]
    follow: bool,
    /// Show which triggers would have fired, without freezing, reporting to the cluster or running on_alert.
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
    /// Record the explanation of a finding, so that it no longer affects the verdict.
    ///
    /// An accepted finding freezes no key. A freeze that it has already caused stays in force until `tally unfreeze`.
    /// The command also works while `tally reconcile --follow` is running.
    Accept(Accept),
}

#[derive(Debug, clap::Args)]
struct Accept {
    /// The reconciler's configuration file.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// The IDs of the findings, from the report or the alerts.
    #[arg(value_name = "FINDING", required = true)]
    findings: Vec<String>,
    /// The explanation, which the report shows.
    #[arg(long, value_name = "TEXT")]
    note: String,
}

impl Reconcile {
    /// Runs the command.
    pub async fn run(self, out: Printer) -> anyhow::Result<CommandOutput> {
        if let Some(Command::Accept(accept)) = self.command {
            return accept.run();
        }
        let config = self.config.context("give --config FILE")?;
        let (follows, is_dry_run, statements, report) = (self.follow, self.dry_run, self.statement, self.report);
        let options = Options { config, follows, is_dry_run, statements, report, out };
        let (mut terminate, mut interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
        let ((wake, woken), is_stopping) = (std::sync::mpsc::sync_channel(1), Arc::new(AtomicBool::new(false)));
        let signals = Signals { is_stopping: is_stopping.clone(), wake: wake.clone(), woken };
        let runtime = tokio::runtime::Handle::current();
        let mut running = tokio::task::spawn_blocking(move || run(options, &signals, &runtime));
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
        let (path, note) = (Config::load(&self.config)?.state, self.note.trim());
        ensure!(
            (1..=NOTE_MAX_BYTES).contains(&note.len()),
            UsageError(format!("--note must explain the finding, in at most {NOTE_MAX_BYTES} bytes"))
        );
        ensure!(path.exists(), UsageError(format!("{} does not exist; run `tally reconcile` first", path.display())));
        let db = state::connect(&path)?;
        let ids: Vec<_> = self.findings.iter().map(|id| id.to_ascii_lowercase()).collect();
        let transaction = db.unchecked_transaction()?;
        for id in &ids {
            let unknown =
                UsageError(format!("there is no finding {id:?}, so none was accepted; the report has the IDs"));
            ensure!(freeze::accept(&db, id, note)?, unknown);
        }
        transaction.commit()?;
        let text = format!("ACCEPTED {}\nA key that is frozen stays frozen until `tally unfreeze`.", ids.join(", "));
        Ok(CommandOutput::success(text, json!({ "verdict": "accepted", "findings": ids, "note": note })))
    }
}
