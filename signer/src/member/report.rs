//! Reports this node's attempts at a request to a leader that recovers.

use crate::host::Host;
use crate::intent::VerifiedIntent;
use crate::recovery::{AttemptReport, own_report};
use crate::sign_session::abandon_batch;
use tally_domain::vote::Abandonment;
use tally_domain::{Intent, Reason, Refusal};
use tally_ports::store::AttemptState;

/// A node's state for a request. The leader verifies all of it.
#[derive(Debug, Clone)]
pub struct Reports {
    /// The result, if the node has it.
    pub result: Option<Vec<u8>>,
    /// Otherwise, the attempts that it voted in.
    pub attempts: Vec<AttemptReport>,
}

/// Reports this node's attempts at a request, after abandoning those whose partial signature it has not released.
///
/// # Errors
/// `CONTENTION`, `FROZEN`, `REQUEST_ID_CONFLICT`, `STORAGE`, `TAMPERED`. `IN_DOUBT` if this machine knows only from
/// state sync that a signature may exist.
pub async fn report(host: &impl Host, verified: &VerifiedIntent) -> Result<Reports, Refusal> {
    let intent = verified.intent();
    host.holds().leaders.note_other(intent, host.now());

    // Take the lock, so as not to abandon a running session that may still complete.
    let _guard = host.try_lock(intent).ok_or(Reason::Contention)?;
    if let Some(result) = host.stored_result(verified)? {
        return Ok(Reports { result: Some(result), attempts: Vec::new() });
    }

    // A partial that was released before the freeze may never have arrived; it must not leave the node now.
    host.freezes().check(&intent.key)?;
    let attempts = own_reports(host, intent).await?;
    // If the request has shrunk meanwhile, its attempts are gone, and the tombstone must answer instead.
    host.stored_result(verified)?;

    // An empty report asserts that neither this machine nor its predecessors signed. If it has voted, it has already
    // seen proof that the attempts from state sync ended.
    if let Some(inherited) = host.inherited_request(intent)?.filter(|_| attempts.is_empty()) {
        if inherited.intent != Some(verified.digest()) {
            return Err(Reason::RequestIdConflict.into());
        }
        if inherited.may_be_signed() {
            return Err(Reason::InDoubt.into());
        }
    }

    Ok(Reports { result: None, attempts })
}

/// This node's attempts as reports. Attempts with a vote but no released partial are abandoned first, durably. A leader
/// starts the next attempt on the strength of such a promise, so it must survive a crash (invariants 5 and 7).
pub(crate) async fn own_reports(host: &impl Host, intent: &Intent) -> Result<Vec<AttemptReport>, Refusal> {
    for row in host.attempts(intent)? {
        if let AttemptState::Voted(_) = row.state {
            let abandonment =
                Abandonment { tenant: intent.tenant.clone(), request_id: intent.request_id, attempt: row.attempt };
            host.commit(abandon_batch(&abandonment, host.boot(), host.now())).await?;
        }
    }

    host.attempts(intent)?.iter().filter_map(|row| own_report(host.name(), row).transpose()).collect()
}
