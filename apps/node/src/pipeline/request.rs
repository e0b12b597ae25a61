//! Steps shared by all kinds of request: verifying a signed intent, logging the decision, and looking up or storing the
//! result.

pub mod administration;
pub mod auditors;
mod clocks;
pub mod content;
pub mod decisions;
mod exact;
mod offload;
mod payload;
mod results;
pub mod tenants;

pub use exact::{card_action_intent, exact_intent, may_have_exact_name, stored_intent};
pub use offload::{is_large_row, offload, offload_for_row, offload_if};
pub use payload::full_result;
pub use results::store_result;

use crate::clock::now;
use crate::net::wire;
use crate::pipeline::state::Pipeline;
use crate::timings::timings;
use futures_util::future::join_all;
use std::sync::Arc;
use tally_audit::event::IntentSender;
use tally_domain::dsse::Envelope;
use tally_domain::key::{KeyRecord, KeyState};
use tally_domain::time::CLOCK_TOLERANCE_MS;
use tally_domain::{Edition, EditionRule, KeyName, NodeName, Refusal};
use tally_ports::store::{Conflict, RequestRow};
use tally_proto::v1;
use tally_signer::admit::VerifiedIntent;
use tally_signer::recovery;

/// Verifies a client's intent that a peer has sent. If that fails, logs the intent with the error.
///
/// # Errors
/// A [`Refusal`].
pub async fn verify_forwarded(
    ctx: &Arc<Pipeline>,
    envelope: Option<v1::Envelope>,
    origin: &IntentSender,
) -> Result<VerifiedIntent, Refusal> {
    let envelope: Arc<Envelope> = Arc::new(wire::envelope_from_proto(envelope)?);
    match content::verify_with_content(ctx, envelope.clone(), origin).await {
        Ok(verified) => Ok(verified),
        Err(refusal) => Err(decisions::refuse_unverified(ctx, &envelope, origin.clone(), refusal).await),
    }
}

/// The stored result, if this node has the request as completed.
///
/// # Errors
/// `REQUEST_ID_CONFLICT` when the id names another intent; the answer of the request's tombstone, if it has shrunk.
pub fn stored_result(ctx: &Pipeline, verified: &VerifiedIntent) -> Result<Option<Vec<u8>>, Refusal> {
    let intent = verified.intent();
    result_in_row(ctx, verified, ctx.store.request(&intent.tenant, &intent.request_id)?)
}

/// Like [`stored_result`], for a caller that has read the request's row.
fn result_in_row(
    ctx: &Pipeline,
    verified: &VerifiedIntent,
    row: Option<RequestRow>,
) -> Result<Option<Vec<u8>>, Refusal> {
    let intent = verified.intent();
    if row.is_none()
        && let Some(tombstone) = ctx.store.tombstone((&intent.tenant, &intent.request_id))?
    {
        return Err(tombstone.conflict_with(verified.digest()).into());
    }

    let result = recovery::stored_result(row, verified)?;
    if result.is_none() {
        check_not_forgotten_under_later_edition(ctx, verified)?;
    }
    Ok(result)
}

/// A bundle can lower the edition after a JWT's tombstone has expired, and the store then no longer compares such an
/// intent with the expiry mark. Only a wrong clock makes an intent up to the mark look valid, so no other answer changes.
fn check_not_forgotten_under_later_edition(ctx: &Pipeline, verified: &VerifiedIntent) -> Result<(), Refusal> {
    let intent = verified.intent();
    if verified.edition().has(EditionRule::MoreTombstonesExpire) || intent.expires_at.plus(CLOCK_TOLERANCE_MS) < now() {
        return Ok(());
    }

    let since = intent.expirable_since(Edition::NEWEST);
    let is_unchecked = since.is_some() && intent.expirable_since(verified.edition()).is_none();
    if is_unchecked && since <= ctx.store.archive_marks()?.expiry_mark {
        return Err(Conflict::Forgotten.into());
    }
    Ok(())
}

/// Asks peers for a key's record until one has it. A witness keeps records in memory only, and has none after a
/// restart.
pub async fn fetch_key_record(ctx: &Arc<Pipeline>, name: &KeyName) {
    for peer in ctx.peers.by_reachability() {
        if get_or_fetch_key(ctx, &peer, name).await.is_some() {
            return;
        }
    }
}

/// Asks the reachable peers for a threshold key with this name, if this node knows none. Only share holders store such
/// a key, so other nodes would consider its name free.
pub async fn look_up_key(ctx: &Arc<Pipeline>, name: &KeyName) {
    if ctx.hsm_keys.get(name).is_none() && matches!(ctx.store.key(name), Ok(None)) {
        let mut peers = ctx.peers.by_reachability();
        peers.retain(|peer| ctx.peers.status(peer).reachable);
        join_all(
            peers.iter().map(|peer| tokio::time::timeout(timings().key_lookup, get_or_fetch_key(ctx, peer, name))),
        )
        .await;
    }
}

/// The record and state of a key. A witness holds no shares and no records of its own: it asks the leader for the key's
/// certificate, and checks it.
pub async fn get_or_fetch_key(
    ctx: &Arc<Pipeline>,
    leader: &NodeName,
    name: &KeyName,
) -> Option<(Arc<KeyRecord>, KeyState)> {
    if let Some(entry) = ctx.keys.get(name) {
        return Some((entry.record, entry.state));
    }
    let request = v1::FetchKeyRequest { name: name.to_string() };
    let response = ctx.peers.call(leader, |mut p| async move { p.fetch_key(request).await }).await.ok()?;
    let certificate = wire::key_certificate_from_proto(response.certificate);
    let verified_record =
        ctx.vouchers.verify(ctx.bundle().roster(), leader, &certificate.signed_records, |r| certificate.verify(r));
    let record = verified_record.ok()??;
    // While its session runs, a pending key is only in the store. One peer's certificate must not make it active.
    if let Some(row) = ctx.store.key(name).ok()?.filter(|row| row.state == KeyState::Pending) {
        return Some((Arc::new(KeyRecord::from_bytes(&row.record).ok()?), row.state));
    }
    (record.name == *name).then(|| {
        let entry = ctx.keys.put_if_absent(record);
        (entry.record, entry.state)
    })
}
