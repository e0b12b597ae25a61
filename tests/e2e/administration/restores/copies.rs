//! Copies of the home node's disk and backup directory.

use super::contents::Contents;
use super::custodians::RecoveryKey;
use super::history::Backup;
use super::run::Run;
use crate::administration::history::HOME;
use crate::administration::ledger::note;
use crate::harness::admins::now;
use crate::harness::custody::backup_dir;
use crate::harness::telemetry::metric_value;
use crate::harness::wait::wait_until;
use std::path::{Path, PathBuf};
use std::process::Command;
use tally_node::timings::Task;

/// A disk has the configuration too, and thus the recovery key of its time.
const DISK: [&str; 2] = ["data", "node.toml"];

/// The two copies of one moment.
pub struct Copies {
    dir: PathBuf,
    pub contents: Contents,
    pub recovery_key: RecoveryKey,
    pub is_of_former_machine: bool,
}

impl Run {
    pub fn backup_dir(&self) -> PathBuf {
        self.site.cluster.file(&backup_dir(HOME))
    }

    /// Waits until the backup has every change, and the node has stopped rewriting it.
    pub async fn wait_for_backup(&mut self) {
        let cluster = &self.site.cluster;
        cluster.wait_rounds(HOME, Task::HsmBackup, 1).await;
        let is_clean = async || metric_value(cluster, HOME, "tally_home_backup_outdated") == 0.0;
        wait_until("the backup has no outdated rows", is_clean).await;
        self.has_unsaved_change = false;
    }

    /// Gives the node no time to back up a change that it must have backed up before its response.
    pub async fn kill_home(&mut self) {
        if self.has_unsaved_change {
            self.wait_for_backup().await;
        }
        self.site.kill(HOME);
        self.contents.pass_time(now());
    }

    pub async fn take_copy(&mut self) {
        self.kill_home().await;
        let dir = self.site.cluster.file(&self.new_name("copy"));
        note(format!("  {}", dir.display()));
        std::fs::create_dir(&dir).unwrap();
        DISK.iter().for_each(|name| copy(&self.site.cluster.nodes[HOME].dir.join(name), &dir.join(name)));
        copy(&self.backup_dir(), &dir.join("backups"));
        self.copies.push(Copies {
            dir,
            contents: self.contents.clone(),
            recovery_key: self.recovery_key.clone(),
            is_of_former_machine: false,
        });
        self.start_home().await;
        // The peers must know of this start, and the backup must be newer than the copy.
        self.site.cluster.wait_rounds(HOME, Task::Housekeeping, 1).await;
        let outcome = self.store_card().await;
        self.expect_ok("storing a card after a restart", outcome);
    }

    /// Returns the index of the copy that is now the node's disk.
    pub fn put_disk_back(&self, age: usize) -> usize {
        let index = self.find_copy(age, |copies| !copies.is_of_former_machine).unwrap();
        let dir = &self.copies[index].dir;
        note(format!("the disk is now that of {}", dir.display()));
        DISK.iter().for_each(|name| copy(&dir.join(name), &self.site.cluster.nodes[HOME].dir.join(name)));
        index
    }

    /// Returns the index of the copy that is now the backup directory. The directory stays if no copy can be decrypted.
    pub fn put_backup_back(&self, backup: Backup) -> Option<usize> {
        let Backup::Copy { age } = backup else { return None };
        let index = self.find_copy(age, |copies| copies.recovery_key == self.recovery_key)?;
        let dir = &self.copies[index].dir;
        note(format!("the backup directory is now that of {}", dir.display()));
        copy(&dir.join("backups"), &self.backup_dir());
        Some(index)
    }

    /// Takes the oldest usable copy if none has this age.
    fn find_copy(&self, age: usize, is_usable: impl Fn(&Copies) -> bool) -> Option<usize> {
        (0..self.copies.len()).rev().filter(|index| is_usable(&self.copies[*index])).take(age + 1).last()
    }
}

fn copy(from: &Path, to: &Path) {
    if to.is_dir() {
        std::fs::remove_dir_all(to).unwrap();
    }
    assert!(Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
}
