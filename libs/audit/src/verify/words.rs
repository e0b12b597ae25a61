//! Finds signed messages, such as freezes, that appear in a peer's log but not in their signer's own. A node must log
//! such a message before sending it.

use super::FINDINGS_MAX;
use super::absence::{CLOCK_SLACK_MS, EXPORT_SLACK_MS};
use super::finding::{Finding, FreezeProblem, Witness};
use super::machines::Machine;
use super::walk::{Walk, Word};
use super::warning::{Oddity, Warning};
use std::collections::BTreeMap;
use tally_domain::{Digest, NodeName, UnixMillis};

/// Checks every peer message in a log against that peer's own log.
pub(super) fn check(walks: &[Walk<'_>]) -> (Vec<Finding>, Vec<Warning>) {
    let logs: BTreeMap<&Machine, &Walk<'_>> = walks.iter().map(|walk| (&walk.machine, walk)).collect();
    let latest = walks.iter().map(|walk| walk.time).max().unwrap_or(UnixMillis(0));
    let mut first: BTreeMap<(&Machine, Digest), (&NodeName, &Word)> = BTreeMap::new();
    for walk in walks {
        for word in &walk.freezes.others {
            let shown = first.entry((&word.by, word.digest)).or_insert((&walk.report.node, word));
            if word.time < shown.1.time {
                *shown = (&walk.report.node, word);
            }
        }
    }
    let (mut findings, mut warnings) = (Vec::new(), Vec::new());
    for ((by, digest), (node, word)) in first {
        let Some(own) = logs.get(by).filter(|own| !own.freezes.own.contains(&digest)) else { continue };
        let by = &by.node;
        if own.restores.has_forgotten(word.time) {
            let what = Oddity::WordForgotten { node: by.clone() };
            warnings.push(Warning { node: node.clone(), leaf: word.leaf, what });
            continue;
        }
        let shown_by = Witness { node: node.clone(), leaf: word.leaf };
        // A node logs its start first, so a log without entries must have been emptied.
        let goes_on = own.report.entries == 0 || own.time > word.time.plus(CLOCK_SLACK_MS);
        let problem = if goes_on {
            FreezeProblem::WordRemoved { by: by.clone(), shown_by }
        } else if own.report.former {
            // No later export can exist for a former machine.
            continue;
        } else if latest > word.time.plus(EXPORT_SLACK_MS) {
            FreezeProblem::EndsEarly { by: by.clone(), shown_by }
        } else {
            let what = Oddity::WordNotYetInOwnLog { node: by.clone() };
            warnings.push(Warning { node: node.clone(), leaf: word.leaf, what });
            continue;
        };
        if findings.len() < FINDINGS_MAX {
            findings.push(Finding { node: by.clone(), leaf: None, problem: problem.into() });
        }
    }
    (findings, warnings)
}
