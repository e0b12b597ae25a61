//! The steps that read a file. A report that says that its test failed gives a failed outcome.

use anyhow::{Context as _, ensure};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::path::Path;
use tally_backup_format::{BackupKind, KEY_FILE_MAX_BYTES, RecoveryKey, share};
use tally_ceremony::Run;
use tally_ceremony::record::{HexBytes, HexDigest, Opening, Outcome};
use tally_ceremony::run::Task;
use tally_cli_support::input;
use tally_cli_support::output::UsageError;
use tally_domain::key::import::{FILE_MAX_BYTES, ImportRequest, ImportTarget, SplitFile};
use tally_domain::{ClusterId, Digest, NodeName, UnixMillis};

/// The maximum size of a program. A debug build has about a tenth of this.
const PROGRAM_MAX_BYTES: u64 = 1 << 31;

/// The maximum size of a report: a drill of about 100,000 files.
const REPORT_MAX_BYTES: u64 = 64 * 1024 * 1024;

/// How far the clock of an offline machine may be behind. It is often set by hand, and in the wrong time zone.
const OFFLINE_CLOCK_TOLERANCE_MS: u64 = 24 * 60 * 60 * 1_000;

fn in_file(path: &Path, problem: impl std::fmt::Display) -> UsageError {
    UsageError(format!("{}: {problem}", path.display()))
}

/// Reads the JSON output of a command, and returns it with the file's digest. The error does not quote the file,
/// which may be a secret that was given by mistake.
fn report<T: DeserializeOwned>(path: &Path, command: &str) -> anyhow::Result<(T, HexDigest)> {
    let bytes = input::file(path, REPORT_MAX_BYTES)?;
    let parsed = serde_json::from_str(&input::as_text(&bytes, path)?);
    let parsed = parsed.map_err(|_| {
        in_file(
            path,
            format_args!("this is not a report of `{command} --json`; if that command failed, the file says why"),
        )
    })?;
    Ok((parsed, HexDigest(Digest::of(&bytes))))
}

pub fn program(path: &Path) -> anyhow::Result<Outcome> {
    let bytes = input::file(path, PROGRAM_MAX_BYTES)?;
    ensure!(
        bytes.starts_with(b"\x7fELF"),
        in_file(path, "this is not a program; give the tallyd file that your node runs")
    );
    Ok(Outcome::Program { sha256: HexDigest(Digest::of(&bytes)) })
}

pub fn hsm(path: &Path) -> anyhow::Result<Outcome> {
    #[derive(Deserialize)]
    struct Doctor {
        usable: bool,
        serial: Option<String>,
    }
    Ok(match report(path, "tally hsm doctor")? {
        (Doctor { usable: true, serial: Some(serial) }, report) => Outcome::Hsm { serial, report },
        (_, report) => Outcome::Failed { reason: format!("a node cannot use the HSM, says the report {report}") },
    })
}

pub fn recovery_key(path: &Path) -> anyhow::Result<Outcome> {
    let key =
        RecoveryKey::parse(&input::file(path, KEY_FILE_MAX_BYTES as u64)?).map_err(|error| in_file(path, error))?;
    Ok(Outcome::RecoveryKey { id: HexDigest(key.id()), shares_needed: key.shares_needed() })
}

pub fn recovery_share(path: &Path) -> anyhow::Result<Outcome> {
    #[derive(Deserialize)]
    struct CheckedShare {
        part: u8,
        recovery_key: HexDigest,
    }
    let (CheckedShare { part, recovery_key }, _) = report(path, "tally-recover check-share")?;
    Ok(Outcome::RecoveryShare { recovery_key, number: part })
}

#[derive(Deserialize)]
struct Drill {
    ok: bool,
    cluster: ClusterId,
    node: NodeName,
    started_ms: u64,
    recovery_key: String,
    checks: Vec<DrillCheck>,
}

#[derive(Deserialize)]
struct DrillCheck {
    what: String,
    ok: Option<bool>,
    sha256: Option<HexDigest>,
}

pub fn drill(run: &Run, task: &Task, path: &Path) -> anyhow::Result<Outcome> {
    let (drill, report): (Drill, _) = report(path, "tally-recover drill")?;
    let key = run.key().context("the run has no key")?;
    let opening = &run.opening.body;
    let is_own = drill.cluster == opening.cluster && task.seat.node.as_ref() == Some(&drill.node);
    ensure!(is_own, in_file(path, format_args!("this is a drill of {} in cluster {}", drill.node, drill.cluster)));
    ensure!(
        drill.started_ms.saturating_add(OFFLINE_CLOCK_TOLERANCE_MS) >= opening.time_ms,
        in_file(
            path,
            format_args!(
                "the drill began at {}, before this run; check the offline machine's clock",
                UnixMillis(drill.started_ms)
            )
        )
    );
    if !drill.ok {
        return Ok(Outcome::Failed { reason: format!("the drill found a fault, says the report {report}") });
    }
    let recovery_key: HexDigest = drill.recovery_key.parse().map_err(|error| in_file(path, error))?;
    let name = share::label(BackupKind::Share, key, &drill.node).file_name(recovery_key.0);
    let passed = drill.checks.iter().filter(|check| check.what == name && check.ok == Some(true));
    let files: Vec<_> = passed.filter_map(|check| check.sha256).collect();
    ensure!(
        !files.is_empty(),
        in_file(
            path,
            format_args!("the drill did not see {name}; repeat it with a fresh copy of the backup directory")
        )
    );
    Ok(Outcome::Drill { recovery_key, report, files })
}

fn check_target(run: &Run, target: &ImportTarget, path: &Path) -> Result<(), UsageError> {
    let Opening { cluster, tenant, key, .. } = &run.opening.body;
    if (&target.cluster, &target.tenant, &target.name, target.spec) == (cluster, tenant, key, run.script.key) {
        return Ok(());
    }
    let spec = run.script.describe_key();
    Err(in_file(
        path,
        format_args!("this file is not for the key {key} ({spec}) of tenant {tenant} in cluster {cluster}"),
    ))
}

pub fn import_request(run: &Run, path: &Path) -> anyhow::Result<Outcome> {
    let request =
        ImportRequest::parse(&input::file(path, FILE_MAX_BYTES as u64)?).map_err(|error| in_file(path, error))?;
    check_target(run, request.target(), path)?;
    Ok(Outcome::ImportRequest {
        one_time_keys: request.keys().iter().map(|key| (key.node.clone(), HexDigest(key.id()))).collect(),
    })
}

pub fn split_file(run: &Run, path: &Path) -> anyhow::Result<SplitFile> {
    let file = SplitFile::parse(&input::file(path, FILE_MAX_BYTES as u64)?).map_err(|error| in_file(path, error))?;
    check_target(run, &file.params.target, path)?;
    Ok(file)
}

/// Anybody who has the request file can split a key of their own, so the file must have the wallet's public key.
pub fn split(run: &Run, path: &Path, public_key: Option<&HexBytes>) -> anyhow::Result<Outcome> {
    let expected =
        public_key.ok_or_else(|| UsageError("this step needs --public-key; see `tally ceremony next`".into()))?;
    let file = split_file(run, path)?;
    ensure!(
        file.params.public_key == expected.0,
        in_file(
            path,
            "this file has another public key; unless you mistyped it, the file was replaced on its way here"
        )
    );
    Ok(split_outcome(&file))
}

pub fn split_outcome(SplitFile { params, .. }: &SplitFile) -> Outcome {
    let ids = params.one_time_keys.iter().copied().map(HexDigest);
    Outcome::Split {
        public_key: HexBytes(params.public_key.clone()),
        chain_code: HexDigest(params.chain_code),
        one_time_keys: params.target.holders.iter().cloned().zip(ids).collect(),
    }
}
