//! Finds signed messages, such as freezes, that appear in a peer's log but not in their signer's own. A node must log
//! such a message before sending it.
//!
//! A `Walk` holds the results of verifying one log by itself.

use super::FINDINGS_MAX;
use super::finding::{EntryRef, Finding, FreezeProblem};
use super::machines::Machine;
use super::omissions::{CLOCK_SLACK_MS, EXPORT_SLACK_MS};
use super::walk::{PeerMessage, Walk};
use super::warning::{Warning, WarningKind};
use std::collections::BTreeMap;
use tally_domain::{Digest, NodeName, UnixMillis};

/// Checks every peer message in a log against that peer's own log.
pub(super) fn check(walks: &[Walk<'_>]) -> (Vec<Finding>, Vec<Warning>) {
    let logs: BTreeMap<&Machine, &Walk<'_>> = walks.iter().map(|walk| (&walk.machine, walk)).collect();
    let latest_log_end = walks.iter().map(|walk| walk.time).max().unwrap_or(UnixMillis(0));
    let mut earliest_evidence: BTreeMap<(&Machine, Digest), (&NodeName, &PeerMessage)> = BTreeMap::new();
    for walk in walks {
        for message in &walk.freezes.peer_messages {
            let earliest =
                earliest_evidence.entry((&message.signer, message.digest)).or_insert((&walk.report.node, message));
            if message.time < earliest.1.time {
                *earliest = (&walk.report.node, message);
            }
        }
    }
    let (mut findings, mut warnings) = (Vec::new(), Vec::new());
    for ((signer, digest), (node, message)) in earliest_evidence {
        let Some(signer_log) = logs.get(signer).filter(|signer_log| !signer_log.freezes.own_messages.contains(&digest))
        else {
            continue;
        };
        let signer = &signer.node;
        if signer_log.restores.is_in_lost_period(message.time) {
            let kind = WarningKind::MessageLostInRestore { node: signer.clone() };
            warnings.push(Warning { node: node.clone(), entry_index: message.entry_index, kind });
            continue;
        }
        let evidence_at = EntryRef { node: node.clone(), entry_index: message.entry_index };
        // A node logs its start first, so a log without entries must have been emptied.
        let log_continues = signer_log.report.entries == 0 || signer_log.time > message.time.plus(CLOCK_SLACK_MS);
        let problem = if log_continues {
            FreezeProblem::MessageRemoved { signer: signer.clone(), evidence_at }
        } else if signer_log.report.is_former_machine {
            // No later export can exist for a former machine.
            continue;
        } else if latest_log_end > message.time.plus(EXPORT_SLACK_MS) {
            FreezeProblem::EndsEarly { signer: signer.clone(), evidence_at }
        } else {
            let kind = WarningKind::MessageNotYetInOwnLog { node: signer.clone() };
            warnings.push(Warning { node: node.clone(), entry_index: message.entry_index, kind });
            continue;
        };
        if findings.len() < FINDINGS_MAX {
            findings.push(Finding { node: signer.clone(), entry_index: None, problem: problem.into() });
        }
    }
    (findings, warnings)
}
