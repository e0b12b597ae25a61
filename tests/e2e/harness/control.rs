//! Control over the order of events in a node: wait for rounds of its background tasks, and pause it at a write.

use super::cluster::{Cluster, HOLD_FILE};
use super::telemetry;
use super::wait::{wait_for, wait_until};
use rustix::process::Pid;
use std::path::PathBuf;
use tally_node::timings::Task;

/// Keeps a node paused at a failpoint until it is dropped.
#[must_use = "the node continues when this is dropped"]
pub struct FailpointGuard {
    dir: PathBuf,
    failpoint: String,
}

impl Cluster {
    /// The newest helper process with this role in the log of node `i`. Waits for the first one.
    pub async fn helper_pid(&self, i: usize, role: &str) -> Pid {
        let marker = format!("a helper process has started helper=\"{role}\" pid=");
        wait_for("the helper has started", async || {
            let log = self.log_of(i);
            Pid::from_raw(log.rsplit_once(&marker)?.1.split_once(char::is_whitespace)?.0.parse().ok()?)
        })
        .await
    }

    /// Waits until node `i` has started and completed `count` further rounds of a background task.
    pub async fn wait_rounds(&self, i: usize, task: Task, count: u32) {
        let series = format!("tally_background_rounds_total{{task=\"{}\"}} ", task.label());
        let completed = || -> u32 {
            let metrics = telemetry::node_metrics(self, i);
            metrics.lines().find_map(|line| line.strip_prefix(&series)).map_or(0, |value| value.parse().unwrap())
        };
        // The round that is running now may have started before this call.
        let wanted = completed() + count + 1;
        wait_until(&format!("node {i} completes {count} rounds of {task:?}"), async || completed() >= wanted).await;
    }

    /// Makes node `i` pause every write at `failpoint`, for example `vote.before`.
    pub fn pause_at(&self, i: usize, failpoint: &str) -> FailpointGuard {
        let hold = FailpointGuard { dir: self.nodes[i].dir.clone(), failpoint: failpoint.into() };
        if hold.marker().exists() {
            std::fs::remove_file(hold.marker()).unwrap();
        }
        hold.write(&format!("{} {failpoint}", hold.read()));
        hold
    }
}

impl FailpointGuard {
    /// Waits until the node is paused at the failpoint.
    pub async fn wait_reached(&self) {
        let description = format!("{} reaches {}", self.dir.display(), self.failpoint);
        wait_until(&description, async || self.marker().exists()).await;
    }

    fn marker(&self) -> PathBuf {
        self.dir.join(format!("{}.reached", self.failpoint))
    }

    fn read(&self) -> String {
        std::fs::read_to_string(self.dir.join(HOLD_FILE)).unwrap_or_default()
    }

    /// Replaces the file in one step: a node that read it half written would leave another hold early.
    fn write(&self, failpoints: &str) {
        let new = self.dir.join("hold.new");
        std::fs::write(&new, failpoints).unwrap();
        std::fs::rename(new, self.dir.join(HOLD_FILE)).unwrap();
    }
}

impl Drop for FailpointGuard {
    fn drop(&mut self) {
        if self.dir.exists() {
            let all = self.read();
            self.write(&all.split_whitespace().filter(|one| *one != self.failpoint).collect::<Vec<_>>().join(" "));
        }
    }
}
