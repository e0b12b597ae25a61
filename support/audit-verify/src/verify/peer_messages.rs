//! Finds signed messages, such as freezes, that appear in a peer's log but not in their signer's own. A node must log
//! such a message before sending it.

use super::conclusion::{Conclusion, Stage};
use super::finding::{EntryRef, FreezeProblem};
use super::ledger::Evidence;
use super::machines::MachineId;
use super::omissions::Gap;
use super::state::{Table, Tag, encode};
use super::warning::WarningKind;
use tally_domain::Digest;

/// Content digests of the messages that each machine has signed and logged. Signatures are left out because their key
/// IDs are unsigned, so others can change them.
pub(super) const OWN_MESSAGES: Table<(MachineId, Digest), ()> = Table::new(Tag::OwnMessage);

/// Reports a message that is not in its signer's log.
pub(super) fn report(out: &mut Conclusion<'_, '_>, machine: MachineId, digest: Digest, evidence: Evidence) {
    let at = evidence.position;
    let (Some(log), Some(seen_by)) = (out.walk(machine), out.cx.node(at.log)) else { return };
    let signer = log.machine.node.clone();
    let order = encode(&(Stage::Messages, log.machine.clone(), digest));
    let evidence_at = EntryRef { node: seen_by, entry_index: at.entry_index };
    let problem = match Gap::of(out, log, evidence) {
        None => return,
        Some(Gap::LostInRestore) => return out.warn(order, at, WarningKind::MessageLostInRestore { node: signer }),
        Some(Gap::BeforeRestore) => return out.warn(order, at, WarningKind::MissingBeforeRestore { node: signer }),
        Some(Gap::NotYet) => return out.warn(order, at, WarningKind::MessageNotYetInOwnLog { node: signer }),
        Some(Gap::Removed) => FreezeProblem::MessageRemoved { signer, evidence_at },
        Some(Gap::EndsEarly) => FreezeProblem::EndsEarly { signer, evidence_at },
    };
    out.find(order, machine, None, problem.into());
}
