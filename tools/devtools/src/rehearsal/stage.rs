//! Stand-ins for a ceremony's participants on a development cluster.
//!
//! They run exactly the commands that `tally ceremony next` prints. In a stage's runs, those have real paths instead of
//! placeholders.

use crate::dev::softhsm;
use anyhow::{Context as _, ensure};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use tally_ceremony::Script;
use tally_ceremony::script::StepType;
use tally_cli_support::ceremony::Cue;
use tally_cli_support::formatting::shell_quote;
use tally_cli_support::keyfile::{self, Scheme as KeyScheme};
use tally_cli_support::{disk, profile};
use tally_domain::{KeySpec, NodeName, Scheme};

/// The directory with the stand-ins' files, below the cluster's.
const DIR: &str = "stage";

/// The wallet that is imported: the first test vector of BIP-39, whose keys everybody knows.
const TEST_WALLET: &str =
    "abandon abandon abandon abandon abandon abandon abandon abandon abandon abandon abandon about\n";

/// A development cluster with stand-ins.
#[derive(Debug, Clone)]
pub struct Stage {
    cluster: PathBuf,
}

impl Stage {
    /// Writes the script, a participants file and the stand-ins' keys. Keys that exist are kept.
    pub fn create(cluster: &Path, script: &Script) -> anyhow::Result<Self> {
        let stage = Self { cluster: cluster.into() };
        disk::make_dir(&cluster.join(DIR))?;
        let mut people = String::new();
        for (name, seat) in stand_ins(script) {
            let path = stage.own(&format!("{name}.key"));
            let key = if path.exists() { keyfile::read(&path)? } else { keyfile::create(&path, KeyScheme::Ed25519)? };
            let key = key.verifying_key();
            people += &format!(
                "[[person]]\nname = \"{name}\"\nfull_name = \"Stand-in {name}\"\nkey = \"{key}\"\n\
                 roles = [\"{seat}\"]\n\n"
            );
        }
        for (name, text) in
            [("script.toml", script.text.as_str()), ("people.toml", &people), ("wallet.txt", TEST_WALLET)]
        {
            disk::replace(&stage.own(name), text)?;
        }
        Ok(stage)
    }

    /// The stage that a run's folder is in, if any.
    pub fn of(run: &Path) -> Option<Self> {
        let stage = Self { cluster: run.parent()?.into() };
        (stage.own("people.toml").is_file() && stage.cluster.join(profile::DEFAULT).is_file()).then_some(stage)
    }

    fn own(&self, name: &str) -> PathBuf {
        self.cluster.join(DIR).join(name)
    }

    fn quoted(&self, path: impl AsRef<Path>) -> String {
        shell_quote(&self.cluster.join(path))
    }

    /// The `--profile` option, with a leading space.
    pub fn profile_option(&self) -> String {
        format!(" --profile {}", self.quoted(profile::DEFAULT))
    }

    /// A stand-in's key file. This and the following paths are quoted for the shell.
    pub fn key_file(&self, person: &str) -> Option<String> {
        Some(self.own(&format!("{person}.key"))).filter(|path| path.is_file()).map(|path| shell_quote(&path))
    }

    /// The command that tests a node's software HSM.
    pub fn hsm_doctor(&self, node: &NodeName) -> Option<String> {
        let conf = self.quoted(format!("{node}/softhsm2.conf"));
        let pin = self.quoted(format!("{node}/pin"));
        let module = shell_quote(&softhsm::module().ok()?);
        Some(format!(
            "SOFTHSM2_CONF={conf} tally hsm doctor --module {module} --hsm-label tally-{node} --pin-file {pin}"
        ))
    }

    /// The public file of a node's recovery key. It is not quoted.
    pub fn recovery_key(&self, node: &NodeName) -> String {
        self.cluster.join(format!("custodians/{node}/recovery-key.pem")).display().to_string()
    }

    /// The `--recovery-share` option for one of a node's three recovery shares, with a leading space.
    pub fn recovery_share_option(&self, node: &NodeName, number: usize) -> String {
        format!(" --recovery-share {}", self.quoted(format!("custodians/{node}/part-{number}.txt")))
    }

    pub fn backup_dir(&self, node: &NodeName) -> String {
        self.quoted(format!("backups/{node}"))
    }

    pub fn wallet_file(&self) -> String {
        shell_quote(&self.own("wallet.txt"))
    }

    /// The test wallet's first address on a chain that uses this scheme, and the public key of its account.
    pub fn wallet(scheme: Scheme) -> (&'static str, &'static str) {
        match scheme {
            Scheme::EcdsaSecp256k1 => (
                "0x9858EfFD232B4033E47d90003D41EC34EcaEda94",
                "02eae4b876a8696134b868f88cc2f51f715f2dbedb7446b8e6edf3d4541c4eb67b",
            ),
            Scheme::Taproot => (
                "bc1p5cyxnuxmeuwuvkwfem96lqzszd02n6xdcjrs20cac6yqjjwudpxqkedrcr",
                "03418278a2885c8bb98148158d1474634097a179c642f23cf1cc04da629ac6f0fb",
            ),
            Scheme::Ed25519 => (
                "HAgk14JpMQLgt6rVgv7cBQFJWFto5Dqxi472uT3DKpqk",
                "f036276246a75b9de3349ed42b15e232f6518fc20f5fcd4f1d64e81f9bd258f7",
            ),
        }
    }

    /// A node's URL. The profile lists the nodes in the order of their numbers.
    pub fn endpoint(&self, node: &NodeName) -> Option<String> {
        let number: usize = node.as_str().strip_prefix("node-")?.parse().ok()?;
        let profile = tally_client::Profile::load(&self.cluster.join(profile::DEFAULT)).ok()?;
        profile.endpoints.get(number.checked_sub(1)?).cloned()
    }

    /// The directory for the exported logs, and the cluster's first bundle.
    pub fn logs_and_bundle(&self) -> (String, String) {
        (shell_quote(&self.own("logs")), self.quoted("policy.bundle"))
    }

    pub(super) async fn create_key(&self, name: &str, script: &Script) -> anyhow::Result<()> {
        let KeySpec { scheme, threshold, purpose } = script.key;
        let options = format!("--scheme {scheme} --purpose {purpose} --threshold {}", threshold.t());
        execute(&format!("tally key create {name} {options}{}", self.profile_option())).await.map(drop)
    }

    /// Opens a real run for a key, and returns its folder.
    pub async fn open(&self, key: &str) -> anyhow::Result<PathBuf> {
        self.open_with(key, "").await
    }

    pub(super) async fn open_with(&self, key: &str, options: &str) -> anyhow::Result<PathBuf> {
        let run = self.cluster.join(format!("run-{key}"));
        let [script, people, admin] =
            ["script.toml", "people.toml", "administrator.key"].map(|name| shell_quote(&self.own(name)));
        let dir = shell_quote(&run);
        let key = shell_quote(key.as_ref());
        let profile = self.profile_option();
        let files = format!("--script {script} --people {people} --key {admin}{profile}");
        execute(&format!("tally ceremony open {dir} --name {key} {files} {options}")).await?;
        Ok(run)
    }

    /// The actions that are due. There are none once the run is closed.
    pub async fn cues(&self, run: &Path) -> anyhow::Result<Vec<Cue>> {
        let state: Value =
            serde_json::from_str(&execute(&format!("tally ceremony next {} --json", shell_quote(run))).await?)?;
        if state.get("phase").is_some_and(|phase| phase == "closed") {
            return Ok(Vec::new());
        }
        ensure!(
            state.get("blocked").is_some_and(|count| count == 0),
            "a step needs an exception; see `tally ceremony next`"
        );
        // In a real run, `attend` needs a person at a terminal.
        let member = if state.get("rehearsal") == Some(&Value::Bool(true)) { "attended_steps" } else { "next_steps" };
        Ok(serde_json::from_value(state.get(member).cloned().unwrap_or_default())?)
    }

    /// Runs a cue's commands, and returns the result that the last one prints.
    pub async fn perform(&self, cue: &Cue) -> anyhow::Result<String> {
        let mut output = String::new();
        for command in &cue.commands {
            let asks = command.starts_with("tally ceremony sign ") || command.starts_with("tally ceremony attend ");
            let confirmation = if asks { " --yes" } else { "" };
            output = execute(&format!("{command}{confirmation}")).await?;
        }
        Ok(output.lines().take_while(|line| !line.starts_with("Next (")).collect::<Vec<_>>().join("\n"))
    }

    /// Performs all actions until the run is closed, and shows each to `narrate` first.
    pub async fn play(&self, run: &Path, narrate: &mut dyn FnMut(&Cue) -> anyhow::Result<()>) -> anyhow::Result<()> {
        while let cues @ [_, ..] = self.cues(run).await?.as_slice() {
            for cue in cues {
                narrate(cue)?;
                self.perform(cue).await?;
            }
        }
        Ok(())
    }

    /// Exports the logs, verifies a closed run, and prints its record to `RUN.html`. Returns the verifier's report.
    pub async fn verify(&self, run: &Path) -> anyhow::Result<String> {
        let is_rehearsal =
            tally_cli_support::ceremony::Folder::read(run)?.run.mode == tally_ceremony::file::Mode::Rehearsal;
        let (logs, bundle) = self.logs_and_bundle();
        let dir = shell_quote(run);
        let record = shell_quote(&disk::with_suffix(run, ".html"));
        let mode = if is_rehearsal { " --rehearsal" } else { "" };
        execute(&format!("tally audit export --out {logs}{}", self.profile_option())).await?;
        let report = execute(&format!("tally ceremony verify {dir} --logs {logs} --bundle {bundle}{mode}")).await?;
        execute(&format!("tally ceremony print {dir} --logs {logs} --bundle {bundle} --out {record}")).await?;
        Ok(report)
    }
}

/// Returns each stand-in's name and role. A development node's recovery key needs two custodians.
fn stand_ins(script: &Script) -> Vec<(String, String)> {
    let mut all = Vec::new();
    for role in &script.roles {
        let name = &role.name;
        if !role.per_node {
            all.push((name.clone(), name.clone()));
            continue;
        }
        let keeps_share = script.steps.iter().any(|step| step.role == *name && step.kind == StepType::RecoveryShare);
        let letters: &[&str] = if keeps_share { &["a", "b"] } else { &[""] };
        for number in 1..=script.key.threshold.n() {
            all.extend(
                letters.iter().map(|letter| (format!("{name}-{number}{letter}"), format!("{name}:node-{number}"))),
            );
        }
    }
    all
}

/// Runs a command line with this program's directory first on the PATH, and returns its standard output.
///
/// The line has names from a script, so no shell sees it. It may begin with `SOFTHSM2_CONF=FILE` and end with `> FILE`.
async fn execute(command: &str) -> anyhow::Result<String> {
    let own_dir = std::env::current_exe().ok().and_then(|program| Some(program.parent()?.to_owned()));
    let path = std::env::var_os("PATH").unwrap_or_default();
    let path = std::env::join_paths(own_dir.into_iter().chain(std::env::split_paths(&path)))?;
    let words = shlex::split(command).with_context(|| format!("cannot parse this command: {command}"))?;
    let (words, report) = match words.as_slice() {
        [words @ .., arrow, file] if arrow == ">" => (words, Some(file)),
        words => (words, None),
    };
    let mut words = words.iter().peekable();
    let variable = words.next_if(|word| word.starts_with("SOFTHSM2_CONF=")).and_then(|word| word.split_once('='));
    let mut child = tokio::process::Command::new(words.next().context("the command is empty")?);
    child.args(words).envs(variable).env("PATH", path).stdin(Stdio::null()).kill_on_drop(true);
    // A profile in the environment may be that of a real cluster.
    let output = child.env_remove("TALLY_PROFILE").output().await.with_context(|| format!("cannot run {command}"))?;
    report.map(|file| disk::replace(file.as_ref(), &output.stdout)).transpose()?;
    let [stdout, stderr] =
        [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes).trim_end().to_owned());
    ensure!(output.status.success(), "this command failed: {command}\n{}", format!("{stdout}\n{stderr}").trim());
    Ok(stdout)
}
