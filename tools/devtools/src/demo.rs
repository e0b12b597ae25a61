//! `tally demo`: demonstrates the features on a temporary cluster, in a sequence of steps called the tour. Each step
//! checks its own results, and the demo stops at the first failure.

mod approve;
mod behaviour;
mod ceremony;
mod checkout;
mod children;
mod collector;
mod console;
mod freeze;
mod jwt;
mod limit;
mod logs;
mod lost_node;
mod outage;
mod policy;
mod postgres;
mod proof;
mod replicas;
mod risk;
mod search;
mod sign;
mod token;
mod tour;
mod wallets;
mod wrap;

use crate::dev::cluster::NODE_LOG;
use crate::dev::up::{Keys, StopSignal, hints};
use anyhow::Context as _;
use serde_json::json;
use std::path::{Path, PathBuf};
use std::time::Instant;
use tally_cli_support::formatting::shell_quote;
use tally_cli_support::output::{CommandOutput, Printer, error_chain};
use tally_client::Exit;
use tour::{Step, Tour};

/// `tally demo`
#[derive(Debug, clap::Args)]
pub struct Demo {
    /// Create the cluster in this new directory, and leave it running after the demo.
    #[arg(long, value_name = "DIR")]
    keep: Option<PathBuf>,
    /// The path of `tallyd`. Defaults to the one next to this program, or else the one on the PATH.
    #[arg(long)]
    tallyd: Option<PathBuf>,
    /// The database in which the nodes store their state.
    ///
    /// With `postgres`, node-1 has two replicas, and the demo kills the owner replica halfway through.
    #[arg(long, value_name = "ENGINE", default_value = "sqlite", conflicts_with = "keep")]
    store: Store,
    /// Print the details of every step, such as rules, addresses and signatures.
    #[arg(long)]
    verbose: bool,
}

/// The database engines that the demo's nodes can use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Store {
    /// One SQLite file for each node.
    Sqlite,
    /// One database for each node, on a PostgreSQL server that the demo starts and stops.
    Postgres,
}

impl Demo {
    pub async fn run(self, out: Printer) -> anyhow::Result<CommandOutput> {
        let mut stop = StopSignal::listen()?;
        // Dropping the tour stops its nodes.
        tokio::select! {
            output = self.tour(out) => output,
            () = stop.requested() => anyhow::bail!("the demo was interrupted"),
        }
    }

    async fn tour(self, out: Printer) -> anyhow::Result<CommandOutput> {
        let start_time = Instant::now();
        let scratch = tempfile::Builder::new().prefix("tally-demo-").tempdir().context("cannot create a directory")?;
        let dir = self.keep.clone().unwrap_or_else(|| scratch.path().to_owned());
        let mut tour = Tour::new(dir.clone(), self.tallyd.clone(), self.store);
        let mut step_reports = Vec::new();
        let mut failed = false;
        for (number, step) in (1_u32..).zip(Step::ALL) {
            let started = Instant::now();
            let outcome = tour.run_step(*step).await;
            let seconds = started.elapsed().as_secs_f64();
            failed = outcome.is_err();
            let (verdict, lines) = match outcome {
                Ok(lines) => ("ok", lines),
                Err(error) => ("FAILED", vec![error_chain(&error)]),
            };
            out.print_line(&format!("{number:>2}  {verdict:<6}  {} ({seconds:.2} s)", step.title()));
            if self.verbose || failed {
                for line in &lines {
                    out.print_line(&format!("            {}", line.replace('\n', "\n            ")));
                }
            }
            step_reports.push(json!({ "step": number, "title": step.title(), "verdict": verdict, "seconds": seconds, "details": lines }));
            if failed {
                break;
            }
        }
        let seconds = start_time.elapsed().as_secs_f64();
        let verdict = if failed { "FAILED" } else { "ok" };
        // If no node has run, there is no log to read and no reason to keep the directory.
        let retained_dir = match self.keep {
            Some(dir) => Some(dir),
            None => (failed && any_node_ran(&dir)).then(|| scratch.keep()),
        };
        let text = match (failed, &retained_dir) {
            (true, Some(dir)) => format!("FAILED after {seconds:.1} s; the nodes' logs are in {}", dir.display()),
            (true, None) => format!("FAILED after {seconds:.1} s"),
            (false, Some(dir)) => {
                format!("all steps ok in {seconds:.1} s\n{}", tour.keep_running(|c| keep_running_hints(dir, c))?)
            }
            (false, None) => format!("all steps ok in {seconds:.1} s"),
        };
        let exit = if failed { Exit::Other } else { Exit::Done };
        let document = json!({ "verdict": verdict, "seconds": seconds, "dir": retained_dir, "steps": step_reports });
        Ok(CommandOutput::with_exit(exit, text, document))
    }
}

/// Returns whether any node in the directory has run, as shown by its log file.
fn any_node_ran(dir: &Path) -> bool {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    entries.into_iter().any(|entry| entry.path().join(NODE_LOG).exists())
}

fn keep_running_hints(dir: &Path, client: &tally_client::Client) -> String {
    format!(
        "{}\nThe nodes keep running. Stop them: tally dev down --dir {}\n\n\
         In the console, carol can freeze and unfreeze keys. A payment is pending alice's approval.\n\
         Open the console, choose \"Try as alice\", and approve it:\n  {}",
        hints(dir, client, Keys::FromDemo),
        shell_quote(dir),
        crate::dev::console::first_url(dir).unwrap_or_default()
    )
}
