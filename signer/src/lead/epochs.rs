//! Ensures that a request ID has only one signature, even when the key's shares change.

use super::LeaderHost;
use crate::member::Reports;
use crate::sign_permit::SignRequest;
use tally_domain::key::KeyRecord;
use tally_domain::key::change::join_names;
use tally_domain::{NodeName, Reason, Refusal};

/// Reads a result or partial signatures under the active record, or else under the earlier one that they were made
/// with.
pub(super) fn in_any_epoch<T>(
    host: &impl LeaderHost,
    sign_request: &SignRequest,
    read: impl Fn(&SignRequest) -> Result<T, Refusal>,
) -> Result<T, Refusal> {
    read(sign_request).or_else(|refusal| {
        let former_records = host.former_records(&sign_request.intent().key)?;
        former_records.iter().find_map(|record| read(&sign_request.in_epoch(record)).ok()).ok_or(refusal)
    })
}

/// Checks that enough holders of each earlier epoch have reported their attempts to reveal any signature that they
/// made. That takes a node of every possible signer set, or else every former holder that is still in the roster. A
/// machine that has replaced a holder answers from its state sync data. No node answers for a holder that has left.
pub(super) fn check_former_holders(
    host: &impl LeaderHost,
    former_records: &[KeyRecord],
    peers: &[NodeName],
    responses: &[Result<Reports, Refusal>],
) -> Result<(), Refusal> {
    for record in former_records {
        let holders = peers.iter().zip(responses).filter(|(peer, _)| record.party(peer).is_some());
        let failed: Vec<_> =
            holders.clone().filter_map(|(peer, response)| Some((peer, response.as_ref().err()?))).collect();
        let report_count = holders.count() - failed.len() + usize::from(record.party(host.name()).is_some());
        if failed.is_empty() || report_count >= record.blocking_set_size() {
            continue;
        }

        if failed.iter().any(|(_, why)| why.reason == Reason::RequestIdConflict) {
            return Err(Reason::RequestIdConflict.into());
        }
        return Err(Refusal::new(Reason::InDoubt).with("node", join_names(failed.iter().map(|(peer, _)| *peer))));
    }
    Ok(())
}
