//! Tells a leader whether a request may be signed. Unlike a [report](super::report()), this takes no lock and writes
//! nothing, so a node that is about to deny a request cannot disturb the nodes that sign it.

use crate::host::Host;
use crate::intent::VerifiedIntent;
use tally_domain::{Epoch, Reason, Refusal};
use tally_ports::store::{AttemptState, Tombstone};

/// What one node's records say about a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The encoded result of this intent. The leader verifies it.
    Signed(Vec<u8>),
    /// A signature may exist under the request ID, for this intent or another, or the request is still pending.
    MayBeSigned,
    /// The node has taken part in no signature under the request ID.
    NotSigned,
    /// The node knows of no signature, but its records may be incomplete.
    Unknown,
}

/// Reads this node's records of a request. `epoch` is the key's epoch at the leader.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub fn outcome(host: &impl Host, verified: &VerifiedIntent, epoch: Epoch) -> Result<Outcome, Refusal> {
    let intent = verified.intent();
    // The order of these reads follows that of the writes: copied IDs, attempts, the result, and the tombstone.
    let depends_on_former_holders = host.depends_on_former_holders(intent)?;
    let has_open_attempt = host.attempts(intent)?.iter().any(|row| !matches!(row.state, AttemptState::Abandoned(_)));
    match host.stored_result(verified) {
        Ok(Some(result)) => return Ok(Outcome::Signed(result)),
        Ok(None) => {}
        Err(refusal) => match refusal.reason {
            Reason::RequestIdConflict | Reason::AlreadySigned | Reason::InDoubt => return Ok(Outcome::MayBeSigned),
            _ if Tombstone::is_source_of(&refusal) => {}
            _ => return Err(refusal),
        },
    }

    let inherited = host.inherited_request(intent)?;
    if has_open_attempt || inherited.as_ref().is_some_and(|inherited| inherited.may_be_signed()) {
        return Ok(Outcome::MayBeSigned);
    }

    // The intent's times prove nothing, because a retry may have a new intent under an old ID.
    let may_have_forgotten = host.restored_at().is_some();
    // In another epoch, the leader may be counting the wrong holders.
    let has_same_epoch = host.key(&intent.key).is_some_and(|(record, _)| record.epoch == epoch);
    let is_complete = has_same_epoch && !may_have_forgotten && !depends_on_former_holders && inherited.is_none();
    Ok(if is_complete { Outcome::NotSigned } else { Outcome::Unknown })
}
