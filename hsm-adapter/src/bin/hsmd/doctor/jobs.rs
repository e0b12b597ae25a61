//! One verdict for each job of a node, from the adapter's own operations.

use super::target::HsmUnderTest;
use super::{CREATES_NOTHING, Check, Finding, Verdict, new_finding, optional_check, required_check, stored};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};
use tally_hsm_adapter::doctor::JobVerdict;
use tally_hsm_adapter::internals::Fault;
use tally_hsm_adapter::internals::jobs::{self, Trial};
use tally_hsm_adapter::{Config, Level, Pkcs11Hsm, Role};
use tally_ports::Pending;
use tally_ports::hsm::Hsm as _;

const SHARES: &str = "shares";

/// Above this, signing the audit log's checkpoints takes much of a device's time.
const SLOW_SIGNATURE: Duration = Duration::from_millis(200);

/// Enough to even out one slow signature, and few enough for a device that needs a second for each.
const TIMED_SIGNATURES: u32 = 5;

/// Short enough not to distort the time of a signature.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

pub const FULL_LEVEL: &[Check] = &[
    required_check(SHARES, "keys", |t| run(t, Role::Only, jobs::shares, "a share is sealed and opened")),
    optional_check("signing", "keys", |t| run(t, Role::Only, jobs::signing, "a new key signs")),
    optional_check("keks", "keys", |t| run(t, Role::Only, jobs::keks, "a new KEK with a backup wraps and unwraps")),
    optional_check("cards", "keys", cards),
    optional_check("backups", "keys", |t| run(t, Role::Only, jobs::backups, "a KEK and a signing key are restored")),
    optional_check("import", "keys", |t| run(t, Role::Only, jobs::import, "a signing key is imported")),
    optional_check("standby", "keys", |t| run(t, Role::Primary, jobs::standby, "a KEK is copied within this HSM")),
];

pub const SHARES_LEVEL: &[Check] = &[required_check(SHARES, CREATES_NOTHING, two_keys)];

/// Moves each job's verdict out of the findings, or gives it that of `not_run`. The failure of a job that a node
/// needs also remains a finding.
pub fn take_verdicts(findings: &mut Vec<Finding>, level: &Level, not_run: &Finding) -> Vec<JobVerdict> {
    let verdict = |job: &Check| {
        let finding = match findings.iter().position(|finding| finding.check == job.name) {
            Some(index) => findings.remove(index),
            None if matches!(level, Level::Full) || job.name == SHARES => not_run.clone(),
            None => new_finding(Verdict::NotOffered, "not at the level shares").optional(),
        };
        if finding.needed && finding.verdict.is_failure() {
            findings.push(finding.clone());
        }
        JobVerdict { job: job.name.into(), verdict: finding.verdict, what: finding.what }
    };
    FULL_LEVEL.iter().map(verdict).collect()
}

fn run(
    target: &HsmUnderTest<'_>,
    role: Role,
    job: fn(&Trial<'_>) -> Result<(), Fault>,
    success: &str,
) -> Result<Vec<Finding>, Fault> {
    let config = Config { role, recoverable: true, ..target.task.config()? };
    let on_scheme = |scheme: &str| target.record_capability("tried scheme", scheme);
    let outcome =
        target.call("an operation of this job", |_| target.task.enter_scope().try_job(config, job, on_scheme));
    stored::remove_leftovers(target)?;
    outcome.map(|()| vec![new_finding(Verdict::Ok, success)])
}

fn cards(target: &HsmUnderTest<'_>) -> Result<Vec<Finding>, Fault> {
    let success = "the keys of token domains work";
    run(target, Role::Only, jobs::cards, success)?;
    run(target, Role::Only, jobs::strict_cards, success).or_else(|fault| {
        Ok(vec![new_finding(Verdict::Differs, format!("{success}, but not those of strict ones: {}", fault.error))])
    })
}

/// Connects as a node does, which signs, seals and opens with the operator's two keys, and creates nothing.
fn two_keys(target: &HsmUnderTest<'_>) -> Result<Vec<Finding>, Fault> {
    let config = target.task.config()?;
    let hsm = target.call("the check of the two keys", |_| Pkcs11Hsm::connect(config))?;
    let mut warnings = wait(hsm.status()).warnings;

    let started_at = Instant::now();
    for _ in 0..TIMED_SIGNATURES {
        target.call("C_Sign", |_| wait(hsm.sign_identity(b"tally/v1/identity-probe".to_vec())))?;
    }
    let each = started_at.elapsed() / TIMED_SIGNATURES;
    if each > SLOW_SIGNATURE {
        warnings.push("the device is slow: set timeout = \"10s\" under [hsm]".into());
    }

    let detail = format!("both keys work, and a signature takes {} ms", each.as_millis());
    Ok(vec![match warnings.as_slice() {
        [] => new_finding(Verdict::Ok, detail),
        all => new_finding(Verdict::Differs, format!("{detail}; warning: {}", all.join("; "))),
    }])
}

fn wait<T>(mut pending: Pending<T>) -> T {
    loop {
        match pending.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(value) => return value,
            Poll::Pending => std::thread::sleep(POLL_INTERVAL),
        }
    }
}
