//! The report that an HSM's owner can send to the project. It describes the model, and not the installation.

use super::{Finding, JobVerdict, Report};
use serde_json::{Value, json};

pub(super) fn document(report: &Report) -> Value {
    let serial = format!(", serial {},", report.serial.as_deref().unwrap_or_default());
    // Messages put paths and labels between backticks.
    let redact = |text: &str| text.replace(&serial, ",").split('`').step_by(2).collect::<Vec<_>>().join("(omitted)");
    let findings = report.findings.iter().map(|Finding { check, verdict, needed, what, .. }| {
        // A failure to connect may quote the system's own errors, with paths anywhere in them.
        let what = (check != "connecting").then(|| redact(what));
        json!({ "check": check, "verdict": verdict, "needed": needed, "what": what })
    });
    let job = |JobVerdict { job, verdict, what }: &JobVerdict| json!({ "job": job, "verdict": verdict, "what": redact(what) });
    json!({
        "version": env!("CARGO_PKG_VERSION"),
        "usable": report.usable,
        "needs_modifiable_keys": report.needs_modifiable_keys,
        "jobs": report.jobs.iter().map(job).collect::<Vec<_>>(),
        "findings": findings.collect::<Vec<_>>(),
        "capability": report.capability,
    })
}
