//! `tally node join`: the steps between a node's enrolment and its first start.

use super::pin::{Pin, Pinned};
use crate::cert::install::Install;
use anyhow::{Context as _, ensure};
use serde_json::json;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command;
use tally_cli_support::output::{CommandOutput, Printer, UsageError};
use tally_cli_support::{profile, programs};
use tally_domain::next_step::{Actor, NextStep, is_packaged, start_command, tallyd_command};

/// `tally node join`
#[derive(Debug, clap::Args)]
pub struct Join {
    #[command(flatten)]
    pin: Pin,
    /// A file with the node's certificate, followed by the certificates of any intermediate CAs.
    #[arg(long, value_name = "FILE")]
    cert: PathBuf,
    /// The CA's certificate.
    #[arg(long, value_name = "FILE")]
    ca: PathBuf,
    /// Then run the node in the foreground. Omit this option if a service manager starts the node.
    ///
    /// The command then prints only to standard error, even with --json.
    #[arg(long)]
    start: bool,
    /// The path of `tallyd`. Defaults to the one next to this program, or else the one on the PATH.
    #[arg(long, value_name = "PATH")]
    tallyd: Option<PathBuf>,
}

impl Join {
    pub fn run(self) -> anyhow::Result<CommandOutput> {
        let program = programs::find("tallyd", "--tallyd", self.tallyd.as_deref())?;
        let (output, node) = self.pin.pin()?;
        let install = Install { dir: self.pin.dir, cert: self.cert, ca: Some(self.ca), bundle: None };
        let output = output.with_part("tls", install.install()?);
        let tallyd = || {
            let mut command = Command::new(&program);
            command.arg("--config").arg(&node.config);
            command
        };
        let report = run_step(tallyd().arg("--check-config"))?;
        if !self.start {
            let output = output.with_part("config_valid", CommandOutput::success(report, json!(true)));
            return Ok(output.next_steps(steps_after_pinning(&node)));
        }
        if node.has_backups || is_packaged(&node.config) {
            let why = if node.has_backups { "its backups must be restored first" } else { "systemd must start it" };
            let message = format!("{} was not started, because {why}; run this command without --start", node.name);
            return Err(UsageError(message).into());
        }
        let steps: Vec<_> = steps_after_start(&node).iter().map(ToString::to_string).collect();
        Printer::new(false).note(&format!("the configuration is valid; starting {}\n{}", node.name, steps.join("\n")));
        Err(tallyd().exec()).with_context(|| format!("cannot run {}", program.display()))
    }
}

/// Runs a program as one step of joining, and returns what it prints.
pub fn run_step(command: &mut Command) -> anyhow::Result<String> {
    let output = command.output().with_context(|| format!("cannot run {}", command.get_program().display()))?;
    ensure!(
        output.status.success(),
        "{}\nCorrect this, and run the same command again",
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// A maintenance command for another person's node. If this machine has the package, theirs probably has it too.
pub fn peer_tallyd_command(arguments: &str) -> String {
    let program = if profile::has_package() { "tallyd-admin" } else { "tallyd --config node.toml" };
    format!("{program} {arguments}")
}

/// The steps for a node that has its certificate and its first bundle.
pub fn steps_after_pinning(node: &Pinned) -> Vec<NextStep> {
    let operator = |action: &str| NextStep::new(Actor::Operator(node.name.clone()), action);
    let mut steps = Vec::new();
    if node.has_backups {
        let request = tallyd_command(&node.config, "--restore-request request.pem");
        steps.push(operator("do not start the node yet; request the restore of its backups").command(request));
    } else {
        // A volume that is not mounted looks like one without backups.
        let later = "start the node, unless a former machine has backups: mount and restore those first";
        steps.push(
            operator(if node.is_new_cluster { "start the node" } else { later }).command(start_command(&node.config)),
        );
        steps.extend(steps_after_start(node));
    }
    steps
}

fn steps_after_start(node: &Pinned) -> Vec<NextStep> {
    let status = |action: &str| NextStep::new(Actor::AnyOperator, action).command("tally node status");
    if node.is_new_cluster {
        let create = "tally key create KEY --scheme ecdsa-secp256k1 --threshold T";
        return vec![status("when all nodes run, check them and create a key").command(create)];
    }
    let repair =
        NextStep::new(Actor::OtherOperators, "if a former machine of this node held shares, allow their repair")
            .command(peer_tallyd_command(&format!("--accept-repair '*' {}", node.name)));
    vec![status("wait until no node is SYNCING"), repair]
}
