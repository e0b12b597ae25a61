//! Disks that hang or are slow. `stall.c` blocks the node's own system calls, so no failpoint is involved.

use super::cluster::Cluster;
use super::states::wait_all_connected;
use std::path::PathBuf;
use std::process::{Command, ExitStatus, Stdio};

/// `stall.c` knows the faults by these names.
#[derive(Debug, Clone, Copy)]
pub enum DiskFault {
    HungWrites,
    HungReads,
    SlowWrites,
}

/// Keeps a node's disk faulty until it is dropped.
#[must_use = "the disk recovers when this is dropped"]
pub struct StalledDisk(PathBuf);

impl Cluster {
    /// Starts all nodes with production timings, so that [`Self::stall_disk`] works.
    pub async fn launch_with_faulty_disks(&mut self) {
        let source = self.dir.path().join("stall.c");
        let library = self.dir.path().join("stall.so");
        std::fs::write(&source, include_str!("stall.c")).unwrap();
        assert!(
            Command::new("cc").args(["-shared", "-fPIC", "-o"]).args([&library, &source]).status().unwrap().success()
        );
        self.production_timings();
        for i in 0..self.nodes.len() {
            let dir = self.nodes[i].dir.clone();
            self.launch(i, &[("LD_PRELOAD", library.to_str().unwrap()), ("TALLY_STALL_DIR", dir.to_str().unwrap())]);
        }
        self.wait_all_serving().await;
        wait_all_connected(self).await;
    }

    pub fn stall_disk(&self, i: usize, fault: DiskFault) -> StalledDisk {
        let file = self.nodes[i].dir.join(format!("{fault:?}"));
        std::fs::write(&file, "").unwrap();
        StalledDisk(file)
    }

    /// Starts a node whose standard error goes to `log`.
    pub fn launch_with_log(&mut self, i: usize, log: impl Into<Stdio>) {
        let node = &mut self.nodes[i];
        let mut tallyd = node.tallyd();
        node.child = Some(tallyd.env(tally_node::timings::TEST_TIMINGS, "1").stderr(log).spawn().unwrap());
    }

    /// Sends SIGTERM and does not wait.
    pub fn sigterm(&self, i: usize) {
        use rustix::process::{Pid, Signal, kill_process};
        kill_process(Pid::from_child(self.nodes[i].child.as_ref().unwrap()), Signal::TERM).unwrap();
    }

    /// Waits until a node has exited.
    pub async fn exit_status(&mut self, i: usize) -> ExitStatus {
        let child = self.nodes[i].child.as_mut().unwrap();
        super::wait::wait_for(&format!("node {i} exits"), async || child.try_wait().unwrap()).await
    }
}

impl Drop for StalledDisk {
    fn drop(&mut self) {
        drop(std::fs::remove_file(&self.0));
    }
}
