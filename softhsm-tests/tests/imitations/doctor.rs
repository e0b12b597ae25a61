//! Runs the doctor, and compares its verdicts with what the adapter does.

use crate::imitation::Imitation;
use crate::jobs::{Job, refusals};
use std::process::{Command, Stdio};
use tally_hsm_adapter::doctor::{DoctorParams, Report, Verdict};
use tally_hsm_adapter::{Level, Profile};

const JOBS: [(&str, Job); 7] = [
    ("shares", Job::Shares),
    ("signing", Job::Signing),
    ("keks", Job::Keks),
    ("cards", Job::Cards),
    ("backups", Job::Backups),
    ("import", Job::Import),
    ("standby", Job::Standby),
];

/// The objects that the doctor may create.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Objects {
    Session,
    Token,
}

/// Examines the HSM, which must stay unchanged, and installs the doctor's profile, as `tally node init` does.
pub fn examine(device: &mut Imitation, objects: Objects) -> Report {
    let params = DoctorParams {
        module: device.config.module.clone(),
        label: device.token.label.clone(),
        serial: None,
        pin_file: device.token.pin_file.clone(),
        level: Level::Full,
        write_token_objects: objects == Objects::Token,
        dry_run: false,
        profile: None,
        patience_s: 120,
    };
    let before = device.objects();

    let mut child = Command::new(&device.config.program)
        .arg("doctor")
        .envs(&device.config.env)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    serde_json::to_writer(child.stdin.take().unwrap(), &params).unwrap();
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success(), "{}", output.status);
    assert!(device.objects() == before, "the doctor has left or changed an object");

    let report: Report = serde_json::from_slice(&output.stdout).unwrap();
    device.config.profile = report.capability.as_deref().map(|text| Profile::parse(text).unwrap());
    report
}

/// Asserts that each verdict is what the adapter does with the doctor's profile. Returns the refused jobs, if a node
/// starts.
pub fn assert_verdicts_hold(rules: &str, objects: Objects) -> Option<Vec<Job>> {
    let mut device = Imitation::new(rules);
    let report = examine(&mut device, objects);
    let outcome = refusals(&device);
    assert_eq!(report.usable, Some(outcome.is_ok()), "{outcome:#?} {report:#?}");
    assert!(report.jobs.iter().map(|said| said.job.as_str()).eq(JOBS.map(|(name, _)| name)), "{:#?}", report.jobs);

    let Ok(refused) = outcome else {
        let promises = report.jobs.iter().any(|said| matches!(said.verdict, Verdict::Ok | Verdict::Differs));
        assert!(!promises, "no node starts: {:#?}", report.jobs);
        return None;
    };
    assert_eq!(report.needs_modifiable_keys, device.config.modifiable_keys);
    for (said, (_, job)) in report.jobs.iter().zip(JOBS) {
        let agrees = match job {
            _ if refused.contains_key(&job) => said.verdict.is_failure(),
            Job::Cards if refused.contains_key(&Job::StrictCards) => said.verdict == Verdict::Differs,
            _ => matches!(said.verdict, Verdict::Ok | Verdict::Differs),
        };
        assert!(agrees, "{said:?}, but the adapter refuses {refused:#?}");
    }
    Some(refused.into_keys().collect())
}
