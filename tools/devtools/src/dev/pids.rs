//! Records the process ids of a directory's nodes, so that a later command can stop them.

use anyhow::Context as _;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tally_cli_support::formatting::shell_quote;
use tally_cli_support::output::{CommandOutput, UsageError};

/// `node-1 12345` on each line.
const FILE: &str = "pids";

/// Timeout for a graceful stop, after which the node is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Records the running nodes, keeping those that another command started. Removes the file if none is running.
pub fn write<'a>(dir: &Path, started_here: impl Iterator<Item = (&'a str, u32)>) -> anyhow::Result<()> {
    let others = running(dir).unwrap_or_default().into_iter();
    let mut all: BTreeMap<_, _> = others.map(|node| (node.name, node.pid.as_raw_nonzero().to_string())).collect();
    all.extend(started_here.map(|(name, pid)| (name.into(), pid.to_string())));
    let text: String = all.iter().map(|(name, pid)| format!("{name} {pid}\n")).collect();
    let path = dir.join(FILE);
    let result = if text.is_empty() { std::fs::remove_file(&path) } else { std::fs::write(&path, text) };
    match result {
        Err(e) if e.kind() != std::io::ErrorKind::NotFound => Err(e).context("cannot write the list of processes"),
        _ => Ok(()),
    }
}

/// Fails if any node of the cluster in `dir` is already running.
pub fn ensure_down(dir: &Path) -> anyhow::Result<()> {
    match running(dir)?.first() {
        None => Ok(()),
        Some(node) => {
            let message =
                format!("{} is already running; stop it: tally dev down --dir {}", node.name, shell_quote(dir));
            Err(UsageError(message).into())
        }
    }
}

/// `tally dev down`
pub async fn down(dir: &Path) -> anyhow::Result<CommandOutput> {
    if !dir.is_dir() {
        return Err(UsageError(format!("{} is not a directory", dir.display())).into());
    }
    let mut stopped = Vec::new();
    for node in running(dir)? {
        stop(&node).await?;
        stopped.push(node.name);
    }
    write(dir, std::iter::empty())?;
    let text =
        if stopped.is_empty() { "no nodes are running".into() } else { format!("stopped {}", stopped.join(", ")) };
    Ok(CommandOutput::success(text, json!({ "stopped": stopped })))
}

/// Stops one node, if it runs.
pub async fn stop_one(dir: &Path, name: &str) -> anyhow::Result<()> {
    match running(dir)?.iter().find(|node| node.name == name) {
        Some(node) => stop(node).await,
        None => Ok(()),
    }
}

struct RunningNode {
    name: String,
    pid: Pid,
    config: PathBuf,
}

/// The nodes of the directory that run.
fn running(dir: &Path) -> anyhow::Result<Vec<RunningNode>> {
    let dir = std::path::absolute(dir).context("cannot determine the current directory")?;
    let text = match std::fs::read_to_string(dir.join(FILE)) {
        Ok(text) => text,
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(e) => return Err(e).context("cannot read the list of processes"),
    };
    let node = |line: &str| {
        let (name, pid) = line.split_once(' ')?;
        let pid = Pid::from_raw(pid.parse().ok()?)?;
        Some(RunningNode { name: name.into(), pid, config: dir.join(name).join("node.toml") })
    };
    let nodes: Option<Vec<_>> = text.lines().map(node).collect();
    let nodes = nodes.ok_or_else(|| UsageError(format!("{}/{FILE} is not a list of nodes", dir.display())))?;
    Ok(nodes.into_iter().filter(is_running).collect())
}

async fn stop(node: &RunningNode) -> anyhow::Result<()> {
    send_signal(node, Signal::TERM)?;
    let start_time = Instant::now();
    while is_running(node) {
        if start_time.elapsed() > STOP_TIMEOUT {
            send_signal(node, Signal::KILL)?;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

fn send_signal(node: &RunningNode, signal: Signal) -> anyhow::Result<()> {
    match kill_process(node.pid, signal) {
        // The process has already exited.
        Err(rustix::io::Errno::SRCH) => Ok(()),
        result => result.with_context(|| format!("cannot stop {}", node.name)),
    }
}

/// Returns whether the process was started with this node's configuration, since process IDs are reused. A process that
/// has exited has an empty command line.
fn is_running(node: &RunningNode) -> bool {
    let line = std::fs::read(format!("/proc/{}/cmdline", node.pid.as_raw_nonzero())).unwrap_or_default();
    // The same directory may now be given by a different path, for example one with `..`.
    let real = node.config.canonicalize().ok();
    let is_config =
        |path: &Path| path == node.config || path.is_absolute() && real.is_some() && path.canonicalize().ok() == real;
    line.split(|b| *b == 0).any(|argument| is_config(Path::new(OsStr::from_bytes(argument))))
}
