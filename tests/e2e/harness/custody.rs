//! Recovery keys, recovery shares and backup directories of a cluster's nodes. All are outside the nodes' own
//! directories.

use super::approvers::poll_request;
use super::cluster::Cluster;
use super::programs;
use super::wait::wait_for;
use serde_json::Value;
use std::collections::BTreeMap;
use std::process::Command;
use tally_client::BackupsInfo;

/// The arguments that supply two recovery shares for the recovery key of node `i`.
pub fn recovery_share_args(i: usize) -> String {
    format!("--part node-{0}.part-1 --part node-{0}.part-3", i + 1)
}

pub fn backup_dir(i: usize) -> String {
    format!("medium-{}", i + 1)
}

impl Cluster {
    /// Builds a command from a line that starts with a binary of the current build. It runs in the cluster's directory.
    pub fn command_line(&self, line: &str) -> Command {
        let mut args = line.split(' ');
        let mut command = Command::new(programs::path(args.next().unwrap()));
        command.args(args).current_dir(self.dir.path()).stdin(std::process::Stdio::null());
        command.env("TALLY_PROFILE", "payouts-1/profile.toml").env("SOFTHSM2_CONF", self.file("safe/softhsm2.conf"));
        command
    }

    /// Runs a command line that must exit with `code`, and returns its JSON output.
    #[track_caller]
    pub fn run_json(&self, code: i32, line: &str) -> Value {
        let done = self.command_line(line).arg("--json").output().unwrap();
        assert_eq!(done.status.code(), Some(code), "{line}: {done:?}");
        serde_json::from_slice(&done.stdout).unwrap()
    }

    /// Runs a command line that must exit with `code`, and returns stdout and stderr.
    #[track_caller]
    pub fn run_text(&self, code: i32, line: &str) -> String {
        let done = self.command_line(line).output().unwrap();
        assert_eq!(done.status.code(), Some(code), "{line}: {done:?}");
        String::from_utf8([done.stdout, done.stderr].concat()).unwrap()
    }

    /// Configures `[recovery]` for node `i`, from its next start on. A replacement machine reuses the recovery key and
    /// backup directory.
    pub fn enable_backups(&self, i: usize) {
        let name = &self.nodes[i].name;
        let backup_dir = backup_dir(i);
        if !self.file(&backup_dir).exists() {
            std::fs::create_dir(self.file(&backup_dir)).unwrap();
            let parts = [1, 2, 3].map(|part| format!("--part {name}.part-{part}")).join(" ");
            self.run_json(
                0,
                &format!("tally-recover keygen --development --node {name} --out {name}.pem --needed 2 {parts}"),
            );
        }
        let config = self.nodes[i].dir.join("node.toml");
        let text = std::fs::read_to_string(&config).unwrap();
        std::fs::write(config, format!("{text}[recovery]\nkey = \"../{name}.pem\"\nmedium = \"../{backup_dir}\"\n"))
            .unwrap();
    }

    /// The files in the backup directory of node `i` whose names begin with `start`.
    pub fn backup_files(&self, i: usize, start: &str) -> Vec<String> {
        let names = tally_backup_dir::BackupDir::at(&self.file(&backup_dir(i))).list().unwrap().into_keys();
        names.filter(|name| name.starts_with(start)).map(|name| format!("{}/{name}", backup_dir(i))).collect()
    }

    /// Copies the backups and the recovery key file of node `i` to a new directory, skipping files whose names contain
    /// `without`.
    pub fn copy_backups(&self, i: usize, to: &str, without: &str) {
        let key = tally_backup_dir::read_key(&self.file(&format!("{}.pem", self.nodes[i].name))).unwrap();
        let key = format!("{}/{}", backup_dir(i), tally_backup_format::RecoveryKey::file_name(key.id()));
        let stamps = || tally_backup_dir::BackupDir::at(&self.file(&backup_dir(i))).list().unwrap();
        let copy =
            |file: &String| std::fs::copy(self.file(file), self.file(&file.replace(&backup_dir(i), to))).map(drop);
        // A running node replaces files after each use of a KEK, so retry until the copy is consistent.
        loop {
            std::fs::create_dir(self.file(to)).unwrap();
            let before = stamps();
            let files = self.backup_files(i, "");
            let copied = files.iter().chain([&key]).filter(|file| !file.contains(without)).try_for_each(copy);
            if stamps() == before {
                return copied.unwrap();
            }
            std::fs::remove_dir_all(self.file(to)).unwrap();
        }
    }

    /// Waits until all nodes have backed up shares and quorum certificates of the same epochs. All nodes must hold
    /// every key.
    pub async fn wait_for_share_backups(&self) {
        let everywhere = async |_| {
            let mut reported = Vec::new();
            for i in 0..self.nodes.len() {
                let shares = self.at(i).backups().await.ok()?.items.into_iter().filter(|item| item.kind == "share");
                let epochs: Option<BTreeMap<_, _>> =
                    shares.map(|item| item.made.map(|_| (item.name, item.version))).collect();
                reported.push(epochs?);
            }
            reported.iter().all(|epochs| *epochs == reported[0]).then_some(())
        };
        poll_request(self, 0, "all nodes must back up the latest epochs", everywhere).await;
    }

    /// Waits until the backup status of node `i` satisfies `wanted`.
    pub async fn wait_for_backups(&self, i: usize, wanted: impl Fn(&BackupsInfo) -> bool) -> BackupsInfo {
        let client = self.at(i);
        let mut last = String::new();
        wait_for(&format!("node {i} reports the expected backups"), async || {
            let report = client.backups().await;
            // The output of a failed test then ends with the report that did not fit.
            let text = format!("{report:?}");
            if text != last {
                println!("backups of node {i}: {text}");
                last = text;
            }
            report.ok().filter(&wanted)
        })
        .await
    }
}
