//! Reads administrative requests with this node's state, and verifies the results that peers report for them.

use super::get_or_fetch_key;
use crate::pipeline::state::Pipeline;
use prost::Message as _;
use std::sync::Arc;
use tally_domain::dsse::Envelope;
use tally_domain::freeze::UnfreezeCertificate;
use tally_domain::key::KeyState;
use tally_domain::{ActionKind, EditionRule, Intent, NodeName, Reason, Refusal};
use tally_signer::administration::{AdminRequest, AdminState};
use tally_signer::admit::VerifiedIntent;

/// Calls `read` with this node's state of the key that an intent names.
///
/// # Errors
/// `STORAGE`, `TAMPERED`; any error of `read`.
pub fn with_state<T>(
    ctx: &Pipeline,
    intent: &Intent,
    read: impl FnOnce(AdminState<'_>) -> Result<T, Refusal>,
) -> Result<T, Refusal> {
    // Only the home node has a domain's tables, but every node has the intent that created it.
    let row = if intent.action_kind() == ActionKind::ChangeDomain { ctx.store.hsm_key(&intent.key)? } else { None };
    let creation = row.and_then(|row| Intent::read_unverified(&Envelope::decode(row.intent.as_slice()).ok()?).ok());
    let domain_spec = creation.map(|intent| intent.content).unwrap_or_default();
    ctx.with_key(&intent.key, |key| read(AdminState { key, domain_spec: &domain_spec }))
}

/// Reads a request with this node's state.
///
/// # Errors
/// As [`AdminRequest::read`].
pub fn read(ctx: &Pipeline, intent: &Intent) -> Result<AdminRequest, Refusal> {
    with_state(ctx, intent, |state| AdminRequest::read(intent, state, ctx.bundle().roster()))
}

/// Checks a peer's claim that a request is completed, and returns the result to store.
///
/// # Errors
/// `PROTOCOL_VIOLATION` if the peer does not prove it; `KEY_NOT_ACTIVE` or `FROZEN` while this node has not received
/// the request's quorum certificate.
pub async fn verify_result(
    ctx: &Arc<Pipeline>,
    verified: &VerifiedIntent,
    peer: &NodeName,
    result: Vec<u8>,
) -> Result<Vec<u8>, Refusal> {
    let intent = verified.intent();
    let violation = || Refusal::new(Reason::ProtocolViolation).with("round", "complete");
    let (state, created_by, record) = match intent.action_kind() {
        _ if verified.edition().lacks(EditionRule::DualControl) => return Err(violation()),
        ActionKind::ChangeKek | ActionKind::ChangeDomain => {
            let entry = ctx.hsm_keys.get_for_tenant(&intent.tenant, &intent.key);
            return entry.filter(|entry| entry.record.home == *peer).map(|_| result).ok_or_else(violation);
        }
        ActionKind::Unfreeze => {
            let certificate = UnfreezeCertificate::decode(result.as_slice()).map_err(|_| violation())?;
            let unfreeze = ctx.bundle().roster().verify_with_history(|roster| certificate.verify(roster));
            let unfreeze = unfreeze.ok().filter(|vote| vote.intent == verified.digest()).ok_or_else(violation)?;
            let is_applied = unfreeze.lifts.iter().all(|name| ctx.freezes.ledger().is_lifted(name));
            return if is_applied { Ok(result) } else { Err(Reason::Frozen.into()) };
        }
        ActionKind::CreateKey | ActionKind::ImportKey => {
            let (record, state) = get_or_fetch_key(ctx, peer, &intent.key).await.ok_or_else(violation)?;
            (state, (record.tenant.clone(), record.request_id), record.to_bytes())
        }
        _ => {
            let entry = ctx.hsm_keys.get(&intent.key).ok_or(Reason::KeyNotActive)?;
            (entry.state(), (entry.record.tenant.clone(), entry.record.request_id), entry.record.to_bytes())
        }
    };
    if created_by != (intent.tenant.clone(), intent.request_id) {
        return Err(violation());
    }
    if state == KeyState::Active { Ok(record) } else { Err(Reason::KeyNotActive.into()) }
}
