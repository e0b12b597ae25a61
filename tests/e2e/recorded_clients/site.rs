//! A cluster and its client programs: either those of the release, or the current ones.

use crate::harness::admins::{self, TestBundle};
use crate::harness::cluster::{Cluster, KillOnDrop};
use crate::harness::wait::wait_blocking;
use crate::harness::{certs, programs, released, stock};
use crate::signing::export_logs;
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::process::ExitStatusExt as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use tally_audit::event::{Event, EventBody};
use tally_domain::RequestId;

pub struct Site {
    pub cluster: Cluster,
    program: fn(&str) -> PathBuf,
    /// The environment variables that set the clock of every program.
    clock: Vec<(&'static str, String)>,
}

/// The environment variables for a clock that runs on from `time_ms`.
pub fn clock_from(time_ms: u64) -> Vec<(&'static str, String)> {
    let offset_s = (time_ms.cast_signed() - admins::now().0.cast_signed()) / 1_000 + 1;
    vec![
        ("LD_PRELOAD", programs::libfaketime().display().to_string()),
        ("FAKETIME", format!("{offset_s:+}")),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1".into()),
    ]
}

impl Site {
    pub fn of_release(cluster: Cluster) -> Self {
        Self { cluster, program: released::program, clock: Vec::new() }
    }

    /// The current programs, with the real clock.
    pub fn updated(cluster: Cluster) -> Self {
        Self { cluster, program: programs::path, clock: Vec::new() }
    }

    /// The current programs, with a clock that runs on from `time_ms`. No recorded ticket or intent has expired then, so
    /// only its request ID keeps it from being carried out again.
    ///
    /// The test's own clock is unchanged, so it must leave the signing of intents to the programs.
    pub fn updated_at(cluster: Cluster, time_ms: u64) -> Self {
        Self { clock: clock_from(time_ms), ..Self::updated(cluster) }
    }

    pub async fn start(&mut self) {
        let clock: Vec<_> = self.clock.iter().map(|(name, value)| (*name, value.as_str())).collect();
        (0..self.cluster.nodes.len()).for_each(|i| self.cluster.launch(i, &clock));
        self.cluster.wait_all_serving().await;
    }

    pub fn stop(&mut self) {
        (0..self.cluster.nodes.len()).for_each(|i| self.cluster.stop(i));
    }

    /// Builds a command from a line that starts with a program's name. It runs in the cluster's directory.
    pub fn command(&self, line: &str) -> Command {
        let mut args = line.split(' ');
        let mut command = Command::new((self.program)(args.next().unwrap()));
        command.args(args).current_dir(self.cluster.dir.path()).stdin(Stdio::null());
        command.env("TALLY_PROFILE", "payouts-1/profile.toml").envs(self.clock.clone());
        command
    }

    /// Runs a line that must exit with `code`, and returns its JSON output.
    #[track_caller]
    pub fn run(&self, code: i32, line: &str) -> Value {
        self.run_with_input(code, line, "")
    }

    #[track_caller]
    pub fn run_with_input(&self, code: i32, line: &str, input: &str) -> Value {
        let mut command = self.command(line);
        command.arg("--json").stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
        let done = child.wait_with_output().unwrap();
        assert_eq!(done.status.code(), Some(code), "{line}: {}", stock::output_text(&done));
        serde_json::from_slice(&done.stdout).unwrap()
    }

    /// Runs a line until its program kills itself at a failpoint.
    #[track_caller]
    pub fn crash_at(&self, failpoint: &str, line: &str) {
        let killed = self.command(line).env("TALLY_FAILPOINT", failpoint).output().unwrap();
        assert_eq!(killed.status.signal(), Some(libc::SIGKILL), "{line}: {}", stock::output_text(&killed));
    }

    /// Starts a server, and returns it with the address that it announces.
    pub fn serve(&self, line: &str) -> (KillOnDrop, String) {
        let log = File::create(self.cluster.file("server.log")).unwrap();
        let mut server = KillOnDrop(self.command(line).stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap());
        let address = wait_blocking(&format!("`{line}` listens"), || {
            let text = self.read("server.log");
            assert!(server.0.try_wait().unwrap().is_none(), "{line}: {text}");
            Some(text.split_once("listening on ")?.1.split_once('\n')?.0.to_owned())
        });
        (server, address)
    }

    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.cluster.file(name)).unwrap()
    }

    pub fn write(&self, name: &str, text: &str) {
        fs::write(self.cluster.file(name), text).unwrap();
    }

    pub fn write_secret(&self, name: &str, text: &str) {
        certs::write_secret(&self.cluster.file(name), text.as_bytes());
    }

    /// Writes the file of an Ed25519 private key.
    pub fn write_key(&self, name: &str, seed: [u8; 32]) {
        self.write_secret(name, &format!("ed25519:{}\n", hex::encode(seed)));
    }

    /// What `select` returns for the entries of all audit logs.
    pub async fn logged<T>(&self, select: impl Fn(EventBody) -> Option<T>) -> Vec<T> {
        let entries = export_logs(&self.cluster).await.into_iter().flat_map(|log| log.entries);
        entries.filter_map(|entry| select(Event::from_entry(&entry).unwrap().body)).collect()
    }

    /// As [`Self::logged`], for requests that can have several entries.
    pub async fn logged_requests(&self, select: impl Fn(EventBody) -> Option<RequestId>) -> BTreeSet<String> {
        self.logged(select).await.iter().map(ToString::to_string).collect()
    }

    pub async fn verify_logs(&self) {
        admins::verify_logs(&self.cluster, &[&TestBundle::read(&self.cluster.file("first.bundle"))]).await;
    }
}
