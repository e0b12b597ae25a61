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
    let latest = walks.iter().map(|walk| walk.time).max().unwrap_or(UnixMillis(0));
    let mut first: BTreeMap<(&Machine, Digest), (&NodeName, &PeerMessage)> = BTreeMap::new();
    for walk in walks {
        for message in &walk.freezes.peer_messages {
            let earliest = first.entry((&message.by, message.digest)).or_insert((&walk.report.node, message));
            if message.time < earliest.1.time {
                *earliest = (&walk.report.node, message);
            }
        }
    }
    let (mut findings, mut warnings) = (Vec::new(), Vec::new());
    for ((by, digest), (node, message)) in first {
        let Some(signer_log) = logs.get(by).filter(|signer_log| !signer_log.freezes.own_messages.contains(&digest))
        else {
            continue;
        };
        let by = &by.node;
        if signer_log.restores.was_lost(message.time) {
            let kind = WarningKind::MessageLostInRestore { node: by.clone() };
            warnings.push(Warning { node: node.clone(), entry_index: message.entry_index, kind });
            continue;
        }
        let evidence_at = EntryRef { node: node.clone(), entry_index: message.entry_index };
        // A node logs its start first, so a log without entries must have been emptied.
        let continues = signer_log.report.entries == 0 || signer_log.time > message.time.plus(CLOCK_SLACK_MS);
        let problem = if continues {
            FreezeProblem::MessageRemoved { by: by.clone(), evidence_at }
        } else if signer_log.report.former {
            // No later export can exist for a former machine.
            continue;
        } else if latest > message.time.plus(EXPORT_SLACK_MS) {
            FreezeProblem::EndsEarly { by: by.clone(), evidence_at }
        } else {
            let kind = WarningKind::MessageNotYetInOwnLog { node: by.clone() };
            warnings.push(Warning { node: node.clone(), entry_index: message.entry_index, kind });
            continue;
        };
        if findings.len() < FINDINGS_MAX {
            findings.push(Finding { node: by.clone(), entry_index: None, problem: problem.into() });
        }
    }
    (findings, warnings)
}
