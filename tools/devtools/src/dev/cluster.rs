//! The nodes of a development cluster as child processes.

use super::{local, pids};
use anyhow::{Context as _, bail};
use rustix::process::{Pid, Signal, kill_process, set_parent_process_death_signal};
use std::fs::File;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};
use tally_cli_support::formatting::shell_quote;
use tally_cli_support::output::UsageError;
use tally_cli_support::programs;
use tally_client::Client;

/// Timeout for the nodes to accept calls. It allows for an overloaded machine, because a node that cannot start exits,
/// which is reported immediately.
pub(super) const START_TIMEOUT: Duration = Duration::from_secs(5 * 60);

/// Timeout for a graceful stop, after which the node is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// The polling interval for child processes.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// How much of a failed node's log is shown.
const LOG_TAIL_BYTES: u64 = 2_000;

/// A node's log, in its directory.
pub const NODE_LOG: &str = "tallyd.log";

/// All nodes of a directory, in the order of their numbers. Dropping the cluster kills the running nodes.
pub struct Cluster {
    dir: PathBuf,
    tallyd: PathBuf,
    nodes: Vec<Node>,
    /// Whether nodes that start from now on end with this program, even if it is killed.
    pub ends_with_parent: bool,
}

struct Node {
    name: String,
    state: State,
}

enum State {
    Stopped,
    Running(Child),
}

/// Locates `tallyd`: at the given path, next to this program, or on the PATH.
pub fn find_tallyd(given: Option<&Path>) -> anyhow::Result<PathBuf> {
    programs::find("tallyd", "--tallyd", given)
}

impl Cluster {
    /// The cluster in a directory; nothing runs yet.
    pub fn open(dir: &Path, tallyd: Option<&Path>) -> anyhow::Result<Self> {
        Self::with_size(dir, tallyd, local::node_configs(dir).count())
    }

    /// Opens a cluster of `size` nodes, whether or not their directories exist.
    pub fn with_size(dir: &Path, tallyd: Option<&Path>, size: usize) -> anyhow::Result<Self> {
        let dir = std::path::absolute(dir).context("cannot determine the current directory")?;
        let names = (1..=size).map(|i| format!("node-{i}"));
        let nodes: Vec<_> = names.map(|name| Node { name, state: State::Stopped }).collect();
        if nodes.is_empty() {
            return Err(UsageError(format!(
                "{} contains no cluster; create one: tally dev init --dir {}",
                dir.display(),
                shell_quote(&dir)
            ))
            .into());
        }
        Ok(Self { tallyd: find_tallyd(tallyd)?, dir, nodes, ends_with_parent: false })
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The node program.
    pub fn tallyd(&self) -> &Path {
        &self.tallyd
    }

    /// How many nodes there are.
    pub fn len(&self) -> usize {
        self.nodes.len()
    }

    /// Starts a node. Its output is appended to `tallyd.log` in its directory.
    pub fn start(&mut self, index: usize) -> anyhow::Result<()> {
        let node = self.nodes.get_mut(index).context("there is no such node")?;
        let dir = self.dir.join(&node.name);
        let log = File::options().create(true).append(true).open(dir.join(NODE_LOG));
        let log = log.with_context(|| format!("cannot write the log of {}", node.name))?;
        let mut command = Command::new(&self.tallyd);
        if self.ends_with_parent {
            end_with_parent(&mut command);
        }
        let child = command
            .arg("--config")
            .arg(dir.join("node.toml"))
            .stdin(Stdio::null())
            .stdout(
                log.try_clone()
                    .context("cannot share the node's log file between standard output and standard error")?,
            )
            .stderr(log)
            // Only this program should receive Ctrl-C. It then stops its nodes in order.
            .process_group(0)
            .spawn();
        let child = child.with_context(|| format!("cannot run {}", self.tallyd.display()))?;
        node.state = State::Running(child);
        self.write_pids()
    }

    /// Makes a node reload its certificates and sinks.
    pub fn reload(&self, index: usize) -> anyhow::Result<()> {
        let Some(State::Running(child)) = self.nodes.get(index).map(|node| &node.state) else {
            anyhow::bail!("the node is not running")
        };
        kill_process(Pid::from_child(child), Signal::HUP).context("cannot signal a node")
    }

    /// Asks a node to stop, and waits until it has.
    pub async fn stop(&mut self, index: usize) -> anyhow::Result<()> {
        let node = self.nodes.get_mut(index).context("there is no such node")?;
        let State::Running(child) = &mut node.state else { return Ok(()) };
        // Fails only if the process has already exited.
        let _ = kill_process(Pid::from_child(child), Signal::TERM);
        let start_time = Instant::now();
        while child.try_wait().context("cannot wait for a node to exit")?.is_none() {
            if start_time.elapsed() > STOP_TIMEOUT {
                child.kill().context("cannot kill a node")?;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        node.state = State::Stopped;
        self.write_pids()
    }

    /// Starts all nodes that do not run.
    pub fn start_all(&mut self) -> anyhow::Result<()> {
        let stopped = |(i, n): (usize, &Node)| matches!(n.state, State::Stopped).then_some(i);
        let indices: Vec<_> = self.nodes.iter().enumerate().filter_map(stopped).collect();
        indices.into_iter().try_for_each(|i| self.start(i))
    }

    pub async fn stop_all(&mut self) -> anyhow::Result<()> {
        for index in 0..self.len() {
            self.stop(index).await?;
        }
        Ok(())
    }

    /// Waits until every running node accepts calls and reaches all other running nodes. The client's endpoints must be
    /// in node order.
    pub async fn wait_ready(&mut self, client: &Client) -> anyhow::Result<()> {
        let deadline = Instant::now() + START_TIMEOUT;
        let running = |(i, n): (usize, &Node)| matches!(n.state, State::Running(_)).then_some(i);
        let indices: Vec<_> = self.nodes.iter().enumerate().filter_map(running).collect();
        let peers = indices.len().saturating_sub(1);
        for index in indices {
            let node_client =
                client.only(index).context("the profile has fewer endpoints than there are nodes")?.once();
            while !is_ready(&node_client, peers).await {
                self.ensure_none_exited()?;
                if Instant::now() > deadline {
                    let name = self.nodes.get(index).map_or("", |n| n.name.as_str());
                    bail!("{name} is not ready after {} s; its log:\n{}", START_TIMEOUT.as_secs(), self.log_tail(name));
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        // Another program on the port may have answered, while the node failed to bind it.
        self.ensure_none_exited()
    }

    fn ensure_none_exited(&mut self) -> anyhow::Result<()> {
        match self.exited()?.first() {
            None => Ok(()),
            Some((name, status)) => {
                bail!("{name} exited unexpectedly ({status}); the end of its log:\n{}", self.log_tail(name))
            }
        }
    }

    /// Returns the nodes that have exited on their own since the last call.
    pub fn exited(&mut self) -> anyhow::Result<Vec<(String, ExitStatus)>> {
        let mut exited = Vec::new();
        for node in &mut self.nodes {
            if let State::Running(child) = &mut node.state
                && let Some(status) = child.try_wait().context("cannot look at a node's process status")?
            {
                exited.push((node.name.clone(), status));
                node.state = State::Stopped;
            }
        }
        if !exited.is_empty() {
            self.write_pids()?;
        }
        Ok(exited)
    }

    /// Whether no node runs.
    pub fn is_down(&self) -> bool {
        self.nodes.iter().all(|n| matches!(n.state, State::Stopped))
    }

    /// Leaves the nodes running; `tally dev down` finds them.
    pub fn detach(mut self) {
        self.nodes.clear();
    }

    fn write_pids(&self) -> anyhow::Result<()> {
        let running = self.nodes.iter().filter_map(|node| match &node.state {
            State::Running(child) => Some((node.name.as_str(), child.id())),
            State::Stopped => None,
        });
        pids::write(&self.dir, running)
    }

    fn log_tail(&self, name: &str) -> String {
        log_tail(&self.dir.join(name).join(NODE_LOG))
    }
}

pub(super) fn log_tail(log: &Path) -> String {
    let read = || -> std::io::Result<String> {
        let mut file = File::open(log)?;
        let length = file.metadata()?.len();
        file.seek(SeekFrom::Start(length.saturating_sub(LOG_TAIL_BYTES)))?;
        let mut tail = Vec::new();
        file.read_to_end(&mut tail)?;
        Ok(String::from_utf8_lossy(&tail).trim().to_owned())
    };
    read().unwrap_or_else(|e| format!("(no log: {e})"))
}

/// Has the kernel kill the child when the thread that spawns it ends. Commands run on the main thread.
#[expect(unsafe_code, reason = "the standard library cannot tie a child's life to its parent's")]
pub(super) fn end_with_parent(command: &mut Command) {
    // SAFETY: the hook makes one system call, and allocates nothing.
    unsafe {
        command.pre_exec(|| Ok(set_parent_process_death_signal(Some(Signal::KILL))?));
    }
}

async fn is_ready(client: &Client, peers: usize) -> bool {
    let serving = client.healthy().await.unwrap_or(false);
    serving && client.node().await.is_ok_and(|node| node.peers.iter().filter(|p| p.reachable).count() >= peers)
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let mut any_killed = false;
        for node in &mut self.nodes {
            if let State::Running(child) = &mut node.state {
                any_killed = true;
                // Cleans up after an error. A process that cannot be killed has exited already.
                let _ = child.kill();
                let _ = child.wait();
            }
        }
        if any_killed {
            let _ = pids::write(&self.dir, std::iter::empty());
        }
    }
}
