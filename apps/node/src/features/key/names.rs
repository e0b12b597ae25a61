//! Registers the names of HSM keys across the cluster. The home node announces the name. Every other node assigns a
//! name to only one key, permanently. Once a majority has signed the key record, the home node distributes the quorum
//! certificate.

use crate::clock::now;
use crate::features::bundle::leader_bundle;
use crate::features::key::{KeyContext, held, hsm};
use crate::net::wire;
use crate::pipeline::Request;
use crate::pipeline::request::{self, decisions};
use crate::state::disk::commit;
use crate::state::hsm_keys::HsmKeyEntry;
use crate::telemetry::causes::tampered;
use prost::Message as _;
use std::sync::Arc;
use tally_audit::event::IntentSender;
use tally_domain::boot::SignedMessage;
use tally_domain::dsse::Envelope;
use tally_domain::hsm_key::HsmKeyCertificate;
use tally_domain::key::KeyState;
use tally_domain::{Digest, EditionRule, HsmKeyRecord, NodeName, Reason, Refusal};
use tally_proto::v1;
use tally_signer::approval::unless_closed;
use tally_signer::freeze::unless_frozen;
use tally_signer::hsm_key::{activate_batch, register_name_batch};

/// Maximum announcements in one housekeeping round. Each takes a few milliseconds and must not delay the other work.
const ANNOUNCEMENTS_MAX: usize = 64;

/// Builds an announcement.
pub fn request(intent: &Envelope, signed_records: &[SignedMessage]) -> v1::AnnounceKeyRequest {
    v1::AnnounceKeyRequest {
        intent: Some(wire::envelope_to_proto(intent)),
        statements: signed_records.iter().map(wire::signed_message_to_proto).collect(),
        ..Default::default()
    }
}

/// Handles an announcement. Assigns the name to the key if it is free here, and stores the quorum certificate, if any.
///
/// # Errors
/// `KEY_EXISTS`, `PROTOCOL_VIOLATION`, or why the intent is refused.
pub async fn on_announcement(
    ctx: &Arc<KeyContext>,
    from: NodeName,
    request: v1::AnnounceKeyRequest,
) -> Result<v1::AnnounceKeyResponse, Refusal> {
    if !request.bundle_digest.is_empty() {
        leader_bundle::check(&ctx.bundles, &from, &request.bundle_digest).await?;
    }
    let bundle = ctx.bundle();
    let roster = bundle.roster();
    let protocol_violation = || Refusal::new(Reason::ProtocolViolation).with("round", "announce");
    let origin = IntentSender::Peer(from.clone());
    if request.statements.len() > roster.max_nodes() {
        return Err(protocol_violation());
    }
    let verified = request::verify_forwarded(ctx, request.intent, &origin).await?;
    tracing::Span::current().record("request", verified.intent().request_id.to_string());
    let signed_records: Vec<SignedMessage> =
        request.statements.into_iter().map(wire::signed_message_from_proto).collect();
    let first = signed_records.first().ok_or_else(protocol_violation)?;
    let record = tally_signer::hsm_key::check_announcement(&verified, first, &from, roster)?;
    let certificate = match signed_records.len() {
        1 => None,
        _ => Some(HsmKeyCertificate { signed_records }),
    };
    if certificate
        .as_ref()
        .is_some_and(|c| roster.verify_with_history(|past_roster| c.verify(past_roster)).ok().as_ref() != Some(&record))
    {
        return Err(protocol_violation());
    }
    let announced = Request { ctx: ctx.pipeline.clone(), verified, origin }.with_approvals(request.approvals)?;
    let entry = assign_name(ctx, &announced, &record, certificate.is_some()).await?;
    if let Some(certificate) = certificate.filter(|_| entry.state() == KeyState::Pending) {
        commit(ctx, activate_batch(&record, &certificate, &ctx.boot, now())).await?;
        ctx.hsm_keys.put(record.clone(), Some(certificate));
    }
    let signed_record = record.sign(ctx.boot.key(), ctx.boot.cert());
    Ok(v1::AnnounceKeyResponse { statement: Some(wire::signed_message_to_proto(&signed_record)) })
}

/// Durably assigns the name to the key, unless the key already has it. A certified key needs no decision, because a
/// majority of nodes has made it.
async fn assign_name(
    ctx: &Arc<KeyContext>,
    announced: &Request,
    record: &HsmKeyRecord,
    is_certified: bool,
) -> Result<HsmKeyEntry, Refusal> {
    let Request { verified, origin, .. } = announced;
    request::look_up_key(ctx, &record.name).await;
    let other_retired = ctx.retirements.is_other_key(&record.name, Digest::of(&record.to_bytes()));
    match ctx.hsm_keys.get(&record.name) {
        Some(entry) if *entry.record == *record => return Ok(entry),
        None if ctx.keys.get(&record.name).is_none() && !other_retired => {}
        _ => {
            tracing::warn!(key = %record.name, home = %record.home, "the announced key's name belongs to another key on this node");
            return Err(Reason::KeyExists.into());
        }
    }
    if !is_certified && verified.edition().has(EditionRule::NameVotersDecide) {
        hsm::admit_vote(ctx, announced).await?;
    }
    let _import_lock =
        if record.imported && !is_certified { Some(held::lock_unless_held(ctx, record).await?) } else { None };
    let batch = register_name_batch(verified, record, &ctx.boot, now());
    let mut batch = if is_certified { batch } else { unless_frozen(unless_closed(batch, verified), &record.name) };
    batch.log_entries.insert(0, decisions::received_entry(ctx, verified, origin.clone()));
    commit(ctx, batch).await?;
    Ok(ctx.hsm_keys.put(record.clone(), None))
}

/// Announces this node's active keys to reachable peers that have not acknowledged them since this start.
pub async fn gossip_names(ctx: &Arc<KeyContext>) {
    let home_keys = ctx.hsm_keys.all().into_iter().filter(|entry| entry.record.home == *ctx.name());
    let unacknowledged = |entry: &HsmKeyEntry| {
        entry.certificate.is_some()
            && reachable_peers(ctx).any(|peer| !ctx.hsm_keys.has_acknowledged(&entry.record.name, &peer))
    };
    for entry in home_keys.filter(unacknowledged).take(ANNOUNCEMENTS_MAX) {
        announce(ctx, &entry).await;
    }
}

/// Announces one active key to the reachable peers that have not acknowledged it.
pub async fn announce(ctx: &Arc<KeyContext>, entry: &HsmKeyEntry) {
    let (Some(certificate), name) = (&entry.certificate, &entry.record.name) else { return };
    let request = match stored_intent(ctx, entry) {
        Ok(intent) => request(&intent, &records_with_home_first(ctx, entry, certificate)),
        Err(refusal) => return tracing::error!(key = %name, %refusal, "the key cannot be announced"),
    };
    let unacknowledged: Vec<NodeName> =
        reachable_peers(ctx).filter(|peer| !ctx.hsm_keys.has_acknowledged(name, peer)).collect();
    for peer in unacknowledged {
        let request = request.clone();
        match ctx.peers.call(&peer, |mut p| async move { p.announce_key(request).await }).await {
            Ok(_) => ctx.hsm_keys.record_ack(name, &peer),
            Err(refusal) => {
                // A peer that has assigned the name to another key always refuses. It is asked again only after a
                // restart.
                if refusal.reason == Reason::KeyExists {
                    ctx.hsm_keys.record_ack(name, &peer);
                }
                tracing::warn!(key = %name, peer = %peer, reason = refusal.reason.as_str(), "the peer did not accept the key's announcement");
            }
        }
    }
}

fn reachable_peers(ctx: &KeyContext) -> impl Iterator<Item = NodeName> {
    ctx.peers.by_reachability().into_iter().filter(|peer| ctx.peers.status(peer).reachable)
}

/// Returns the quorum certificate's signed messages with the home node's first, as an announcement requires.
fn records_with_home_first(
    ctx: &KeyContext,
    entry: &HsmKeyEntry,
    certificate: &HsmKeyCertificate,
) -> Vec<SignedMessage> {
    let by_home = |signed_record: &SignedMessage| {
        ctx.bundle()
            .roster()
            .verify_with_history(|past_roster| HsmKeyRecord::verify(signed_record, past_roster))
            .is_ok_and(|(by, _)| by == entry.record.home)
    };
    let (mut signed_records, others): (Vec<_>, Vec<_>) = certificate.signed_records.iter().cloned().partition(by_home);
    signed_records.extend(others);
    signed_records
}

pub(super) fn stored_intent(ctx: &KeyContext, entry: &HsmKeyEntry) -> Result<Envelope, Refusal> {
    let row = ctx.store.hsm_key(&entry.record.name)?.ok_or(Reason::Tampered)?;
    Ok(Envelope::decode(row.intent.as_slice()).map_err(tampered("an intent"))?)
}
