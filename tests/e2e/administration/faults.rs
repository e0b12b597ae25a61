//! Kills, pauses and clock steps. The sleeps are the timing of the faults; no check depends on them.

use super::history::Fault;
use super::ledger::note;
use super::site::{Machine, Site};
use crate::harness::control::FailpointGuard;
use crate::harness::programs;
use crate::harness::wait::wait_until;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// A node that has not reached its failpoint by then is spared. This is longer than the time lock.
const FAILPOINT_WAIT: Duration = Duration::from_secs(3);

/// The file in a node's directory from which libfaketime reads the clock's offset.
const CLOCK_FILE: &str = "clock";

/// How often libfaketime reads that file. Reading it at every call would slow the nodes down.
const CLOCK_CACHE_S: &str = "1";

/// The file in a node's directory that names the failpoint at which the node kills itself.
const CRASH_FILE: &str = "crash";

impl Site {
    /// Sets a fault's failpoint. This must precede the commands.
    pub fn arm(&self, fault: Fault) -> Option<FailpointGuard> {
        let Fault::KillAt { node, failpoint } = fault else { return None };
        Some(self.cluster.pause_at(node, failpoint))
    }

    pub async fn inject(&mut self, fault: Fault, armed: Option<FailpointGuard>) {
        match fault {
            Fault::Kill { node, after_ms } => {
                sleep(Duration::from_millis(after_ms)).await;
                self.kill(node);
            }
            Fault::KillAt { node, .. } => {
                if timeout(FAILPOINT_WAIT, armed.as_ref().unwrap().wait_reached()).await.is_err() {
                    return;
                }
                self.kill(node);
            }
            Fault::Pause { node, .. } if self.machines[node] != Machine::Running => return,
            Fault::Pause { node, after_ms, for_ms } => {
                sleep(Duration::from_millis(after_ms)).await;
                self.cluster.set_paused(node, true);
                sleep(Duration::from_millis(for_ms)).await;
                self.cluster.set_paused(node, false);
            }
            Fault::StepClock { node, seconds } => {
                self.correct_clocks();
                self.set_clock(node, seconds);
            }
        }
        note(format!("  {fault:?}"));
    }

    pub fn kill(&mut self, node: usize) {
        if self.machines[node] == Machine::Running {
            assert!(!self.cluster.has_exited(node), "node {node} has stopped by itself");
            self.remove_clock_memory(node);
            self.cluster.kill(node);
            self.machines[node] = Machine::Down;
        }
    }

    /// Starts some work, and waits until it has made the node crash. A node cannot pause at a backup's failpoints.
    pub async fn crash_at<T>(&mut self, node: usize, failpoint: &str, start_work: impl FnOnce() -> T) -> T {
        let file = self.cluster.nodes[node].dir.join(CRASH_FILE);
        std::fs::write(&file, failpoint).unwrap();
        let work = start_work();
        wait_until(&format!("node {node} reaches {failpoint}"), async || self.cluster.has_exited(node)).await;
        self.remove_clock_memory(node);
        self.cluster.wait_for_crash(node).await;
        self.machines[node] = Machine::Down;
        std::fs::remove_file(file).unwrap();
        work
    }

    /// libfaketime removes a process's shared memory only at a clean exit.
    pub fn remove_clock_memory(&self, node: usize) {
        for name in ["faketime_shm", "sem.faketime_sem"] {
            let _ = std::fs::remove_file(format!("/dev/shm/{name}_{}", self.cluster.pid(node)));
        }
    }

    /// Kills these nodes, and then starts the others.
    pub async fn run_all_but(&mut self, down: &BTreeSet<usize>) {
        down.iter().for_each(|node| self.kill(*node));
        let is_to_start = |node: &usize| self.machines[*node] == Machine::Down && !down.contains(node);
        let starting: Vec<_> = (0..self.machines.len()).filter(is_to_start).collect();
        starting.iter().for_each(|node| self.launch(*node));
        for node in starting {
            self.cluster.wait_serving(node).await;
        }
    }

    pub async fn end_faults(&mut self) {
        self.correct_clocks();
        self.run_all_but(&BTreeSet::new()).await;
    }

    /// Moves all clocks forward for good.
    pub async fn skip_time(&mut self, seconds: u64) {
        note(format!("  {seconds} s pass"));
        self.skipped_s += seconds;
        self.correct_clocks();

        let now = self.now();
        for node in self.running() {
            let client = self.cluster.at(node);
            let has_moved = async || client.node().await.is_ok_and(|status| status.time >= now);
            wait_until(&format!("the clock of node {node} has moved"), has_moved).await;
        }
    }

    fn launch(&mut self, node: usize) {
        let library = programs::libfaketime();
        let clock = self.cluster.nodes[node].dir.join(CLOCK_FILE);
        let crash = self.cluster.nodes[node].dir.join(CRASH_FILE);
        let env = [
            ("TALLY_FAILPOINT_FILE", crash.to_str().unwrap()),
            ("LD_PRELOAD", library.to_str().unwrap()),
            ("FAKETIME_TIMESTAMP_FILE", clock.to_str().unwrap()),
            ("FAKETIME_CACHE_DURATION", CLOCK_CACHE_S),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
        ];
        self.cluster.launch(node, &env);
        self.machines[node] = Machine::Running;
    }

    fn correct_clocks(&self) {
        (0..self.machines.len()).for_each(|node| self.set_clock(node, 0));
    }

    fn set_clock(&self, node: usize, error_s: i64) {
        let seconds = error_s.saturating_add_unsigned(self.skipped_s);
        let file = self.cluster.nodes[node].dir.join(CLOCK_FILE);
        std::fs::write(file.with_extension("new"), format!("{seconds:+}\n")).unwrap();
        std::fs::rename(file.with_extension("new"), file).unwrap();
    }
}
