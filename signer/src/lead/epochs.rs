//! Ensures that a request ID has only one signature, even when the key's shares change.

use super::LeaderHost;
use crate::admit::Subject;
use crate::member::Reports;
use tally_domain::key::KeyRecord;
use tally_domain::key::change::listed;
use tally_domain::{NodeName, Reason, Refusal};

/// Reads a result or partial signatures under the active record, or else under the earlier one that they were made with.
pub(super) fn in_any_epoch<T>(
    host: &impl LeaderHost,
    subject: &Subject,
    read: impl Fn(&Subject) -> Result<T, Refusal>,
) -> Result<T, Refusal> {
    read(subject).or_else(|refusal| {
        let former = host.former_records(&subject.intent().key)?;
        former.iter().find_map(|record| read(&subject.in_epoch(record)).ok()).ok_or(refusal)
    })
}

/// Checks that a node of each former signer set has reported, or else every former holder that is still in the roster.
/// A machine that has replaced a holder answers from its state sync data. No node answers for a holder that has left.
pub(super) fn check_heard(
    host: &impl LeaderHost,
    former: &[KeyRecord],
    asked: &[NodeName],
    answers: &[Result<Reports, Refusal>],
) -> Result<(), Refusal> {
    for record in former {
        let holders = asked.iter().zip(answers).filter(|(peer, _)| record.party(peer).is_some());
        let silent: Vec<_> =
            holders.clone().filter_map(|(peer, answer)| Some((peer, answer.as_ref().err()?))).collect();
        let heard = holders.count() - silent.len() + usize::from(record.party(host.name()).is_some());
        if silent.is_empty() || heard >= record.blocking_set() {
            continue;
        }
        if silent.iter().any(|(_, why)| why.reason == Reason::RequestIdConflict) {
            return Err(Reason::RequestIdConflict.into());
        }
        return Err(Refusal::new(Reason::InDoubt).with("node", listed(silent.iter().map(|(peer, _)| *peer))));
    }
    Ok(())
}
