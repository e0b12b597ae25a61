//! Builds the proof that a request's `completed` entry is in this node's log.

use super::{LogContext, public};
use crate::blocking;
use crate::telemetry::causes::tampered;
use tally_audit::proof::Proof;
use tally_audit::witness::SignedNote;
use tally_audit::{Event, EventBody};
use tally_domain::dsse::Envelope;
use tally_domain::reason::ExactReason;
use tally_domain::{Action, Reason, Refusal, RequestId, Tenant};
use tally_ports::store::{Outbox, RequestState, ReserveId};

/// The most entries that are read to find an intent. It is in the write batch that reserves its ID, which has fewer.
const INTENT_SEARCH_ENTRIES: usize = 8;

/// A signed request, and its positions in this node's log.
pub struct LoggedRequest {
    /// Its client, key and intent digest.
    pub reserved_id: ReserveId,
    /// The index of its `completed` entry.
    pub index: u64,
    first_entry: Option<u64>,
}

/// Looks a request or its tombstone up, without reading the log.
///
/// # Errors
/// `REQUEST_NOT_FOUND`, `NO_PROOF`, `STORAGE`, `TAMPERED`.
pub fn locate(ctx: &LogContext, tenant: &Tenant, id: RequestId) -> Result<LoggedRequest, Refusal> {
    let store = ctx.audit_log.store();
    let is_compacting = store.compaction_progress()?.is_some();
    // The tombstone is read last, because the request may shrink between these reads.
    let row = ctx.store.request(tenant, &id)?;
    let index = store.result_entry(tenant, &id)?;
    let first_entry = Outbox::origin(store, tenant, &id)?.and_then(|origin| origin.first_entry);
    let no_proof = |detail: &str| Refusal::from(ExactReason::NO_PROOF).with("detail", detail);
    let (reserved_id, index, why_missing) = match (ctx.store.tombstone((tenant, &id))?, row) {
        (Some(tombstone), _) => {
            let why = "the request is archived, and this machine has logged no signature for it";
            (tombstone.reserved_id, tombstone.result_entry, why)
        }
        (None, Some(row)) => {
            let why = match row.state {
                RequestState::Completed(_) if is_compacting => {
                    "the request is signed, but the node is compacting its store after an upgrade; ask again later"
                }
                RequestState::Completed(_) => "the request is signed, but another machine has logged the signature",
                _ => "this node has no result for the request",
            };
            (row.reserved_id, index, why)
        }
        (None, None) => return Err(Reason::RequestNotFound.into()),
    };
    if reserved_id.action != Action::Sign {
        return Err(no_proof("only signing requests have proofs"));
    }
    Ok(LoggedRequest { reserved_id, index: index.ok_or_else(|| no_proof(why_missing))?, first_entry })
}

/// The request's signed intent, if it was logged when its ID was reserved.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub fn intent(ctx: &LogContext, request: &LoggedRequest) -> Result<Option<Envelope>, Refusal> {
    let Some(first) = request.first_entry else { return Ok(None) };
    for index in (first..request.index).take(INTENT_SEARCH_ENTRIES) {
        let event = Event::from_entry(&ctx.audit_log.entry(index)?).map_err(tampered("a log entry"))?;
        if let EventBody::IntentReceived { envelope, digest, .. } = event.body
            && digest == request.reserved_id.intent_digest
        {
            return Ok(Some(envelope));
        }
    }
    Ok(None)
}

/// Proves the entry under the cosigned checkpoint with the most cosignatures, or else under a new one.
///
/// # Errors
/// `NOT_COSIGNED`, and as [`public::covering`].
pub async fn prove(ctx: &LogContext, request: &LoggedRequest, min_cosignatures: usize) -> Result<Proof, Refusal> {
    let index = request.index;
    let reserved = &request.reserved_id;
    let cosigned = blocking::run(|| best_cosigned(ctx, index))?;
    let cosignatures = cosigned.as_ref().map_or(0, SignedNote::cosignature_count);
    if cosignatures < min_cosignatures {
        return Err(Refusal::from(ExactReason::NOT_COSIGNED)
            .with("cosignatures", cosignatures.to_string())
            .with("required", min_cosignatures.to_string()));
    }
    let checkpoint = match cosigned {
        Some(cosigned) => cosigned,
        None => public::covering(ctx, index + 1).await?,
    };
    blocking::run(|| {
        let path = ctx.audit_log.inclusion(index, checkpoint.unverified().size)?;
        let proof = Proof { entry: ctx.audit_log.entry(index)?, index, path, checkpoint };
        // A wrong index in the store must not reveal another request's entry.
        let is_own_entry = Event::from_entry(&proof.entry).is_ok_and(|event| {
            matches!(event.body, EventBody::Completed { intent_digest, .. } if intent_digest == reserved.intent_digest)
        });
        if is_own_entry && proof.is_included() { Ok(proof) } else { Err(Reason::Tampered.into()) }
    })
}

fn best_cosigned(ctx: &LogContext, index: u64) -> Result<Option<SignedNote>, Refusal> {
    let key = public::verifier_key(ctx)?;
    let stored = ctx.evidence.cosigned_checkpoints()?;
    // Oldest first, so that the newest wins a tie.
    let notes = stored.iter().rev().filter_map(|note| SignedNote::parse(note).ok());
    let covering = notes.filter(|note| note.unverified().origin == key.name() && note.unverified().size > index);
    Ok(covering.max_by_key(SignedNote::cosignature_count))
}
