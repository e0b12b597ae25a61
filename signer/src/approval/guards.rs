//! Orders a node's part in an administrative request against rejections and cancellations, inside the store's
//! transaction. Before edition 3 such a request can be neither rejected nor cancelled, and its batches are unchanged.

use super::unless_rejected;
use crate::intent::VerifiedIntent;
use tally_domain::{Attempt, EditionRule};
use tally_ports::store::{AttemptId, Write, WriteBatch};

/// Guards a write batch, so that the store refuses it if the request has been rejected or cancelled by then.
#[must_use]
pub fn unless_closed(batch: WriteBatch, verified: &VerifiedIntent) -> WriteBatch {
    if verified.edition().has(EditionRule::DualControl) { unless_rejected(batch, verified.intent()) } else { batch }
}

/// As [`unless_closed`], for a step that leaves no other row by which a later cancellation could learn that it is too
/// late. The step is stored like a released partial signature, and may be repeated.
#[must_use]
pub fn with_commitment(mut batch: WriteBatch, verified: &VerifiedIntent) -> WriteBatch {
    if verified.edition().has(EditionRule::DualControl) {
        let intent = verified.intent();
        let body = verified.digest().0.to_vec();
        let attempt = AttemptId { tenant: intent.tenant.clone(), request: intent.request_id, attempt: Attempt(1) };
        batch.writes.extend([
            Write::Vote { attempt: attempt.clone(), message: body.clone(), body: body.clone() },
            Write::Release { attempt, partial: body, certificate: Vec::new() },
        ]);
    }
    batch
}
