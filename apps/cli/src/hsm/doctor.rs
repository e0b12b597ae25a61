//! `tally hsm doctor`: tests an HSM before a node uses it.
//!
//! The tests run in `hsmd`, a separate program that loads the PKCS#11 library. Its report includes the capability file,
//! which tells a node what this HSM supports. A check is `needed` if a node cannot run without that feature.

mod shareable;

use anyhow::{Context as _, bail};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Output, Stdio};
use tally_cli_support::output::{CommandOutput, Progress, UsageError, field};
use tally_cli_support::{input, programs};
use tally_client::Exit;
use tally_domain::HsmLevel;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

/// The default timeout of one check. It leaves a slow HSM time to generate an RSA key.
const TIMEOUT_SECONDS: u64 = 90;

/// What an operator accepts with `modifiable_keys = true`.
pub const MODIFIABLE_KEYS_COST: &str = "whoever has the PIN can change what a key may be used for";

const SHARES_ADVICE: &str =
    "a node that only holds shares, or is a witness, needs less: try `tally hsm doctor --level shares`";

/// Test whether a node can use an HSM (a PKCS#11 token), and report its capabilities and quirks.
///
/// Existing keys are not touched. By default, the tests create only session objects, which are removed afterwards.
///
/// Exits with code 0 if a node can use the HSM, and with code 1 otherwise.
#[derive(Debug, Default, clap::Args)]
pub struct Doctor {
    /// The path of the HSM's PKCS#11 library. The library inherits this command's environment.
    #[arg(long)]
    module: PathBuf,
    /// The label of the PKCS#11 token.
    #[arg(long = "hsm-label", alias = "token", value_name = "LABEL")]
    token: String,
    /// The serial number of the PKCS#11 token. Use it if several tokens have the same label.
    #[arg(long)]
    serial: Option<String>,
    /// A file with the HSM's user PIN, with mode 0400 or 0600. The PIN is tried only once.
    #[arg(long, value_name = "FILE")]
    pin_file: PathBuf,
    /// The level at which the node is to use the HSM: `full`, or `shares`, which tests two key pairs that you have created.
    #[arg(long, default_value = "full")]
    level: HsmLevel,
    /// With `--level shares`: the label of the identity key, if it is not the default.
    #[arg(long, value_name = "LABEL")]
    identity_key: Option<String>,
    /// With `--level shares`: the label of the sealing key, if it is not the default.
    #[arg(long, value_name = "LABEL")]
    sealing_key: Option<String>,
    /// An HSM profile to start from in place of the built-in one, such as one with a vendor's mechanisms.
    #[arg(long, value_name = "FILE")]
    hsm_profile: Option<PathBuf>,
    /// Also test persistent keys: store them in the HSM under a separate label, and then remove them.
    ///
    /// A node cannot start on this HSM while they are there.
    #[arg(long)]
    write_token_objects: bool,
    /// Show the planned checks, without loading the PKCS#11 library.
    #[arg(long)]
    dry_run: bool,
    /// The timeout for each check, in seconds.
    ///
    /// Generating an RSA key takes a few seconds, and much longer on a slow HSM.
    #[arg(long, alias = "patience", value_name = "SECONDS")]
    #[arg(default_value_t = TIMEOUT_SECONDS, value_parser = clap::value_parser!(u64).range(1..=3600))]
    timeout: u64,
    /// Write the HSM's capability file to this path.
    ///
    /// Set `profile` under `[hsm]` in the node's configuration to this file.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Write a report that you can send to the project. It has no PIN, path, label or serial number.
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    /// The path of `hsmd`, the program that loads the PKCS#11 library.
    ///
    /// Defaults to the one next to this program, or else the one on the PATH.
    #[arg(long, value_name = "PATH")]
    hsmd: Option<PathBuf>,
}

/// The labels of the two key pairs of the level `shares`.
#[derive(Debug, Clone, Serialize)]
pub struct SharesKeys {
    pub identity_key: String,
    pub sealing_key: String,
}

impl SharesKeys {
    pub fn or_default(identity: Option<String>, sealing: Option<String>) -> Self {
        Self {
            identity_key: identity.unwrap_or_else(|| "tally-identity".into()),
            sealing_key: sealing.unwrap_or_else(|| "tally-sealing-1".into()),
        }
    }
}

/// The output of `hsmd doctor`.
#[derive(Deserialize)]
struct Report {
    findings: Vec<Finding>,
    capability: Option<String>,
    serial: Option<String>,
    usable: Option<bool>,
    #[serde(default)]
    jobs: Vec<JobVerdict>,
    #[serde(default)]
    needs_modifiable_keys: bool,
}

#[derive(Deserialize)]
struct JobVerdict {
    job: String,
    verdict: String,
    what: String,
}

#[derive(Deserialize)]
struct Finding {
    check: String,
    verdict: String,
    needed: bool,
    what: String,
    todo: Option<String>,
}

/// An HSM that a node can use.
pub struct UsableHsm {
    pub serial: String,
    /// The text of the capability file. The level `shares` has none.
    pub capability: Option<String>,
    pub needs_modifiable_keys: bool,
    /// A summary that names any missing features.
    pub verdict: String,
}

/// Runs the default checks for `tally node init`. If a node cannot use the HSM, the error lists the failed checks.
pub async fn require_usable(
    module: PathBuf,
    token: String,
    pin_file: PathBuf,
    hsm_profile: Option<PathBuf>,
    shares: Option<SharesKeys>,
    env: &[(String, String)],
) -> anyhow::Result<UsableHsm> {
    let doctor = Doctor { module, token, pin_file, hsm_profile, timeout: TIMEOUT_SECONDS, ..Doctor::default() };
    let (report, _) = doctor.examine(shares, env).await?;
    let verdict = verdict(&report).replace('\n', "; ");
    if report.usable != Some(true) {
        let failures: Vec<_> =
            report.findings.iter().filter(|finding| !is_passing(&finding.verdict)).map(line).collect();
        bail!("{verdict}\n{}", failures.join("\n"));
    }
    let Report { serial, capability, needs_modifiable_keys, .. } = report;
    let serial = serial.context("hsmd reported no serial number; it must have the same version as tally")?;
    Ok(UsableHsm { serial, capability, needs_modifiable_keys, verdict })
}

impl Doctor {
    /// Returns the report of `hsmd`, parsed and as JSON.
    async fn examine(&self, shares: Option<SharesKeys>, env: &[(String, String)]) -> anyhow::Result<(Report, Value)> {
        let program = programs::find("hsmd", "--hsmd", self.hsmd.as_deref())?;
        let mut params = json!({
            "module": std::path::absolute(&self.module).context("cannot determine the current directory")?,
            "label": self.token, "serial": self.serial, "pin_file": self.pin_file,
            "write_token_objects": self.write_token_objects, "dry_run": self.dry_run, "patience_s": self.timeout,
        });
        if let (Some(keys), Some(params)) = (shares, params.as_object_mut()) {
            params.insert("level".into(), json!({ "shares": keys }));
        }
        if let (Some(path), Some(params)) = (&self.hsm_profile, params.as_object_mut()) {
            params.insert("profile".into(), input::text(path)?.into());
        }
        let progress = Progress::start("testing the HSM", None);
        let output =
            run_hsmd(&program, &params, env).await.with_context(|| format!("cannot run {}", program.display()))?;
        drop(progress);
        if !output.status.success() {
            bail!("{} failed: {}", program.display(), String::from_utf8_lossy(&output.stderr).trim());
        }
        let no_report_message = || {
            format!(
                "{} gave no report that can be parsed; check that it has the same version as tally",
                program.display()
            )
        };
        let document: Value = serde_json::from_slice(&output.stdout).with_context(no_report_message)?;
        Ok((Report::deserialize(&document).with_context(no_report_message)?, document))
    }

    pub async fn run(self) -> anyhow::Result<CommandOutput> {
        let shares = match self.level {
            HsmLevel::Full if self.identity_key.is_none() && self.sealing_key.is_none() => None,
            HsmLevel::Full => bail!(UsageError("--identity-key and --sealing-key need --level shares".into())),
            HsmLevel::Shares if self.out.is_some() => {
                bail!(UsageError("the level shares has no capability file: leave out --out".into()))
            }
            HsmLevel::Shares => Some(SharesKeys::or_default(self.identity_key.clone(), self.sealing_key.clone())),
        };
        let (report, document) = self.examine(shares, &[]).await?;
        if let Some(path) = &self.report {
            write_new(path, &format!("{:#}\n", shareable::document(&report)))?;
        }
        if let (Some(out), Some(capability)) = (&self.out, &report.capability) {
            write_new(out, capability)?;
        }
        let exit = if report.usable == Some(false) { Exit::Other } else { Exit::Done };
        Ok(CommandOutput::with_exit(exit, self.text(&report), document))
    }

    fn text(&self, report: &Report) -> String {
        let mut lines: Vec<_> = std::iter::once(verdict(report)).chain(report.findings.iter().map(line)).collect();
        for JobVerdict { job, verdict, what } in &report.jobs {
            lines.push(field(&format!("job {job}"), format!("{}: {what}", verdict.replace('-', " "))));
        }
        lines.extend(self.report.iter().map(|path| format!("the report to send is {}", path.display())));
        match (&report.capability, &self.out) {
            (Some(_), Some(out)) => lines.push(format!("the capability file is {}", out.display())),
            (Some(capability), None) => lines.push(format!("\n{}\n", capability.trim_end())),
            (None, _) => {}
        }
        lines.join("\n")
    }
}

/// Summarizes whether a node can use the HSM, and which features it lacks.
fn verdict(report: &Report) -> String {
    let missing_features = |only_required: bool| {
        let failed_checks = report
            .findings
            .iter()
            .filter(|finding| !is_passing(&finding.verdict) && (finding.needed || !only_required));
        failed_checks.map(|finding| finding.check.as_str()).collect::<Vec<_>>().join(", ")
    };
    let summary = match (report.usable, missing_features(false)) {
        (None, _) => "dry run: no checks were run".into(),
        (Some(true), missing) if missing.is_empty() => "a node can use this HSM".into(),
        (Some(true), missing) => {
            format!("a node can use this HSM; it failed only checks of optional features: {missing}")
        }
        (Some(false), _) => format!("a node cannot use this HSM as it is; it needs: {}", missing_features(true)),
    };

    let mut lines: Vec<String> = vec![summary];
    let failed_jobs: Vec<_> = report.jobs.iter().filter(|j| !is_passing(&j.verdict)).map(|j| j.job.as_str()).collect();
    // Only a full examination that has reached the HSM yields a capability file.
    let is_full = report.capability.is_some();
    if is_full && !failed_jobs.is_empty() {
        lines.push(format!("jobs that it cannot do: {}", failed_jobs.join(", ")));
    }
    if report.usable == Some(true) && report.jobs.iter().any(|job| job.verdict == "untested") {
        lines.push("its jobs could not be tested: run `tally hsm doctor --write-token-objects`".into());
    }
    if report.needs_modifiable_keys {
        lines.push(format!("it needs `modifiable_keys = true` under [hsm], with which {MODIFIABLE_KEYS_COST}"));
    }
    if is_full && report.usable == Some(false) {
        lines.push(SHARES_ADVICE.into());
    }
    lines.join("\n")
}

fn is_passing(verdict: &str) -> bool {
    matches!(verdict, "ok" | "differs" | "planned" | "untested")
}

fn line(finding: &Finding) -> String {
    let needed = if finding.needed && !is_passing(&finding.verdict) { "NEEDED, " } else { "" };
    let verdict = finding.verdict.replace('-', " ");
    let text = field(&finding.check, format!("{needed}{verdict}: {}", finding.what));
    match &finding.todo {
        Some(todo) => format!("{text}\n{}", field("", format!("-> {todo}"))),
        None => text,
    }
}

async fn run_hsmd(program: &std::path::Path, params: &Value, env: &[(String, String)]) -> std::io::Result<Output> {
    let mut child = Command::new(program)
        .arg("doctor")
        .envs(env.iter().cloned())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    if let Some(mut stdin) = child.stdin.take() {
        stdin.write_all(params.to_string().as_bytes()).await?;
    }
    child.wait_with_output().await
}

/// Writes a new file, and never overwrites an existing one.
fn write_new(path: &std::path::Path, text: &str) -> anyhow::Result<()> {
    let file = std::fs::OpenOptions::new().write(true).create_new(true).open(path);
    let written = file.and_then(|mut file| file.write_all(text.as_bytes()));
    written.with_context(|| format!("cannot write {}", path.display()))
}
