//! `tally ceremony rehearse`: runs a script on a throw-away cluster, with a stand-in for each participant.

mod stage;

pub use stage::Stage;

use crate::dev::cluster::Cluster;
use crate::dev::files::{self, Mode};
use crate::dev::init::Init;
use crate::dev::up::StopSignal;
use anyhow::{Context as _, bail};
use serde_json::json;
use std::io::{IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};
use tally_ceremony::Script;
use tally_cli_support::ceremony::read_script;
use tally_cli_support::disk::with_suffix;
use tally_cli_support::formatting::shell_quote;
use tally_cli_support::output::{CommandOutput, Printer, Progress, UsageError, field};
use tally_cli_support::profile;

/// The name of a rehearsal's cluster.
pub const CLUSTER: &str = files::CLUSTER;

/// The name of a rehearsal's key.
const KEY: &str = "practice";

/// `tally ceremony rehearse`
#[derive(Debug, clap::Args)]
pub struct Rehearse {
    /// The script.
    script: PathBuf,
    /// The directory for the cluster and the transcript, which must be new or empty.
    #[arg(long, default_value = "rehearsal")]
    dir: PathBuf,
    /// Run all commands without waiting for Enter. Required if standard input is not a terminal.
    #[arg(long)]
    yes: bool,
    /// Only start the cluster and open the run. You then type each command that `tally ceremony next` prints.
    ///
    /// The nodes keep running until `tally dev down`.
    #[arg(long, conflicts_with = "yes")]
    manual: bool,
}

impl Rehearse {
    pub async fn run(self, out: Printer) -> anyhow::Result<CommandOutput> {
        let script = read_script(&self.script)?;
        if !self.yes && !self.manual && (out.is_json() || !std::io::stdin().is_terminal()) {
            return Err(UsageError(
                "cannot wait for Enter with --json or without a terminal; pass --yes or --manual".into(),
            )
            .into());
        }
        let progress = Progress::start("creating a throw-away cluster", None);
        self.create_cluster(&script)?;
        let mut stop = StopSignal::listen()?;
        let mut cluster = Cluster::open(&self.dir, None)?;
        cluster.start_all()?;
        let rehearsal = async {
            cluster.wait_ready(&profile::client(&self.dir.join(profile::DEFAULT))?).await?;
            drop(progress);
            self.rehearse(&script, out).await
        };
        let output = tokio::select! {
            output = rehearsal => output?,
            () = stop.requested() => bail!("the rehearsal was interrupted; delete {}", self.dir.display()),
        };
        if self.manual {
            cluster.detach();
        } else {
            cluster.stop_all().await?;
        }
        Ok(output)
    }

    /// The cluster's bundle enforces the ceremony, as a real one should.
    fn create_cluster(&self, script: &Script) -> anyhow::Result<()> {
        let init =
            Init { dir: self.dir.clone(), nodes: script.key.threshold.n(), witnesses: 0, base_port: 0, tallyd: None };
        let entry = format!("[[key]]\nname = \"{KEY}\"\nscript = \"{}\"\n", script.digest);
        let enforce = |dir: &Path, _: &[String]| match script.releases_key() {
            true => files::write(&dir.join("policy/ceremonies.toml"), &entry, Mode::Public),
            false => Ok(()),
        };
        init.create_with(enforce).map(drop)
    }

    async fn rehearse(&self, script: &Script, out: Printer) -> anyhow::Result<CommandOutput> {
        let stage = Stage::create(&self.dir, script)?;
        if !script.adds_key() {
            stage.create_key(KEY, script).await?;
        }
        let run = stage.open_with(KEY, "--rehearsal").await?;
        out.print_line(&format!(
            "Rehearsal of \"{}\" on a throw-away cluster. Nothing here is a real key.",
            script.title
        ));
        out.print_line(&field("script", script.digest));
        let dir = shell_quote(&self.dir);
        if self.manual {
            let next = format!("tally ceremony next {}", shell_quote(&run));
            let down = format!("tally dev down --dir {dir}");
            let text = format!(
                "The run is open. To see each next command:\n    {next}\nAfterwards, stop the nodes:\n    {down}"
            );
            return Ok(CommandOutput::success(text, json!({ "dir": self.dir, "run": run, "next": next })));
        }
        while let cues @ [_, ..] = stage.cues(&run).await?.as_slice() {
            for cue in cues {
                out.print_line(&format!("\n{cue}"));
                if !self.yes {
                    wait_for_enter().await?;
                }
                out.print_line(&stage.perform(cue).await?);
            }
        }
        let report = stage.verify(&run).await?;
        let record = with_suffix(&run, ".html");
        let text =
            format!("\n{report}\nThe printed record is {}. Delete {dir} when you have read it.", record.display());
        Ok(CommandOutput::success(text, json!({ "dir": self.dir, "run": run, "record": record, "verified": true })))
    }
}

/// Reads on a thread of its own, because the runtime would wait for a blocking task after Ctrl-C.
async fn wait_for_enter() -> anyhow::Result<()> {
    write!(std::io::stderr(), "Press Enter to run this. ").context("cannot write the prompt")?;
    let (sender, receiver) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || sender.send(std::io::stdin().read_line(&mut String::new())));
    let length = receiver.await?.context("cannot read standard input")?;
    anyhow::ensure!(length > 0, "standard input was closed");
    Ok(())
}
