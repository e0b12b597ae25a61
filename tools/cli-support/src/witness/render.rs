//! The text and JSON that describe the evidence about the logs.

use super::judge::{Cause, Verdict, WitnessedPrefix};
use super::{Restore, VerifiedLog};
use crate::formatting::utc;
use crate::output::{CommandOutput, field};
use serde_json::{Value, json};
use std::fmt;

/// A relative clause that follows the origin.
impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Roster => f.write_str("which names the machine's key in the roster"),
            Self::Restore(Restore { entry_index, resumes_at }) => {
                write!(f, "which follows a restore to {resumes_at} entries that entry {entry_index} accepts")
            }
            Self::Unknown => f.write_str("which names a restore that the log does not have"),
        }
    }
}

fn name(log: &VerifiedLog) -> String {
    format!("{}{}", log.node, if log.is_former_machine { " (former machine)" } else { "" })
}

pub(super) fn findings(verdict: &Verdict<'_>) -> Vec<String> {
    // Whoever has made the export has chosen the names of its files.
    let line = |finding: &String| format!("log of {}: {}", name(verdict.log), finding.replace(char::is_control, "?"));
    verdict.findings.iter().map(line).collect()
}

/// `absent` has the origins that the policy lists, but whose logs are not in the export.
pub(super) fn verdicts(verdicts: &[Verdict<'_>], absent: &[&str]) -> CommandOutput {
    let mut text: Vec<_> = verdicts.iter().flat_map(lines).collect();
    text.extend(absent.iter().map(|origin| format!("warning: the export lacks the witness policy's log {origin}")));
    let logs: Vec<_> = verdicts.iter().map(to_json).collect();
    CommandOutput::success(text.join("\n"), json!({ "logs": logs, "not_exported": absent }))
}

fn lines(verdict: &Verdict<'_>) -> Vec<String> {
    let node = name(verdict.log);
    let total = verdict.log.size;
    let mut lines = vec![match &verdict.witnessed {
        Some(WitnessedPrefix { size, as_of, cosignatures }) => {
            let names: Vec<_> = cosignatures.iter().map(|one| one.witness.as_str()).collect();
            format!("{node}: {size} of {total} entries witnessed as of {}, by {}", utc(*as_of), names.join(", "))
        }
        None => format!("{node}: no cosignatures were required"),
    }];
    for (origin, used) in &verdict.origins {
        lines.push(field("origin", format!("{origin}, {}", used.cause)));
        lines.extend(used.discarded_size.map(|size| {
            field("warning", format!("the log had {size} entries under that origin; a restore has discarded some"))
        }));
    }
    if verdict.supplied > 0 {
        lines.push(field("supplied", format!("{} checkpoint(s) match the log", verdict.supplied)));
    }
    if let Some((size, time)) = verdict.last_timestamp {
        let count = verdict.timestamps;
        let time = utc(time);
        lines.push(field("time stamps", format!("{count} match the log; the last states {time} for {size} entries")));
        lines.push(field("", "their signatures were NOT checked; use `openssl ts -verify`"));
    }
    lines
}

fn to_json(verdict: &Verdict<'_>) -> Value {
    let log = verdict.log;
    let witnessed = verdict.witnessed.as_ref();
    let cosignatures = witnessed.into_iter().flat_map(|prefix| &prefix.cosignatures);
    let cosignatures: Vec<_> = cosignatures.map(|one| json!({ "witness": one.witness, "time": utc(one.at) })).collect();
    let origins = verdict.origins.iter().map(|(origin, used)| {
        let (cause, entry) = match used.cause {
            Cause::Roster => ("roster", None),
            Cause::Restore(restore) => ("restore", Some(restore.entry_index)),
            Cause::Unknown => ("discarded_restore", None),
        };
        json!({ "origin": origin, "cause": cause, "restore_entry": entry, "discarded_size": used.discarded_size })
    });
    let timestamps = verdict.last_timestamp.map(|(size, time)| {
        json!({ "count": verdict.timestamps, "entries": size, "stated_time": utc(time), "signatures_checked": false })
    });
    json!({
        "node": log.node.as_str(), "former": log.is_former_machine, "entries": log.size,
        "witnessed_entries": witnessed.map_or(0, |prefix| prefix.size),
        "as_of": witnessed.map(|prefix| utc(prefix.as_of)), "cosignatures": cosignatures,
        "origins": origins.collect::<Vec<_>>(), "supplied": verdict.supplied, "timestamps": timestamps,
    })
}
