//! Syncs the quorum certificates that retire and destroy keys. Each heartbeat carries a digest of a peer's
//! certificates. A node that was unreachable, or was restored from an older copy, therefore fetches them before it
//! serves.

use crate::clock::now;
use crate::features::freeze;
use crate::features::retirement::RetirementContext;
use crate::net::wire;
use crate::pipeline::request;
use crate::state::disk::commit;
use crate::state::retirements::RetiredKey;
use prost::Message as _;
use std::sync::Arc;
use tally_audit::event::EventBody;
use tally_domain::key::end::{RetirementCertificate, RetirementVote, key_digest};
use tally_domain::{Digest, KeyName, NodeName, Reason, Refusal};
use tally_ports::store::{RetirementWrite, Write, WriteBatch};
use tally_proto::v1;

/// Certificates on one page: with 16 votes of 1 KiB each they take half of the largest message between nodes.
const PAGE_SIZE: usize = 8;

/// Verifies and stores a quorum certificate, unless its operation is already known, and returns the key's name. From
/// then on, the key does not sign on this node.
///
/// # Errors
/// `PROTOCOL_VIOLATION`; as [`own_record`].
pub async fn receive(ctx: &Arc<RetirementContext>, certificate: RetirementCertificate) -> Result<KeyName, Refusal> {
    let unverified = certificate.unverified_vote().map_err(|_| violation())?;
    if is_known(ctx, &unverified) {
        return Ok(unverified.key);
    }
    let vote = certificate.verify(ctx.bundle().roster()).map_err(|_| violation())?;
    store(ctx, vote, certificate).await
}

/// As [`receive`], for a certificate from a peer's list, whose votes may come from the machines of an earlier roster.
pub async fn receive_listed(
    ctx: &Arc<RetirementContext>,
    peer: &NodeName,
    certificate: RetirementCertificate,
) -> Result<(), Refusal> {
    if is_known(ctx, &certificate.unverified_vote().map_err(|_| violation())?) {
        return Ok(());
    }
    let verified = ctx.vouchers.verify(ctx.bundle().roster(), peer, &certificate.votes, |r| certificate.verify(r));
    let Some(vote) = verified.map_err(|_| violation())? else { return Ok(()) };
    store(ctx, vote, certificate).await.map(drop)
}

fn is_known(ctx: &RetirementContext, vote: &RetirementVote) -> bool {
    ctx.retirements
        .get(&vote.key)
        .is_some_and(|e| e.vote.record == vote.record && e.state >= vote.stage.state_once_certified())
}

async fn store(
    ctx: &Arc<RetirementContext>,
    vote: RetirementVote,
    certificate: RetirementCertificate,
) -> Result<KeyName, Refusal> {
    let key = vote.key.clone();
    let retirement = vote.stage;
    request::look_up_key(ctx, &key).await;
    let _lock = ctx.write_lock.lock().await;
    if is_known(ctx, &vote) {
        return Ok(key);
    }
    own_record(ctx, &vote)?;
    let mut writes = vec![Write::Retirement(
        key.clone(),
        RetirementWrite::Certified { stage: retirement, certificate: certificate.encode_to_vec() },
    )];
    let tenant = vote.tenant.clone();
    let request = vote.request_id;
    if ctx.store.request(&tenant, &request)?.is_some_and(|row| row.reserved_id.intent_digest == vote.intent) {
        writes.push(Write::Complete { tenant, request, result: vote.to_bytes(), at: now() });
    }
    let entries = vec![ctx.log_entry(EventBody::RetirementCertified { certificate: certificate.clone() })];
    commit(ctx, WriteBatch { writes, log_entries: entries }).await?;
    tracing::warn!(%key, state = retirement.state_once_certified().as_str(), "a key's retirement or destruction was certified");
    ctx.freezes.record_retirement(key.clone());
    ctx.keys.drop_share(&key);
    ctx.retirements.put(RetiredKey { state: retirement.state_once_certified(), vote, certificate });
    Ok(key)
}

/// Returns this node's encoded record of the key that a vote retires or destroys, if it has one. A malicious node can
/// get one name assigned to two keys, so a matching name is not enough. A pending key counts, because it may be active
/// on its other nodes.
///
/// # Errors
/// `KEY_EXISTS` when the name belongs to a different key on this node; `STORAGE`.
pub fn own_record(ctx: &RetirementContext, vote: &RetirementVote) -> Result<Option<Vec<u8>>, Refusal> {
    let key = &vote.key;
    let stored = ctx.store.key(key)?.map(|row| row.record).or(ctx.store.hsm_key(key)?.map(|row| row.record));
    let record = stored.or_else(|| Some(ctx.keys.get(key)?.record.to_bytes()));
    if record.as_ref().is_some_and(|own| key_digest(own) != vote.record)
        || ctx.retirements.is_other_key(key, vote.record)
    {
        tracing::warn!(%key, "a quorum certificate retires a different key with this name; this node's key is unaffected");
        return Err(Reason::KeyExists.into());
    }
    Ok(record)
}

/// Fetches a peer's certificates if its digest of them is new to this node. Nodes of older versions send none.
pub async fn fetch_if_changed(ctx: &Arc<RetirementContext>, peer: &NodeName, digest: &[u8]) {
    let Some(digest) = Digest::from_slice(digest).filter(|digest| ctx.needs_fetch(peer, *digest)) else {
        return;
    };
    match fetch(ctx, peer).await {
        Ok(()) => ctx.mark_fetched(peer, digest),
        Err(refusal) => tracing::warn!(%peer, %refusal, "cannot fetch the peer's retired keys"),
    }
}

async fn fetch(ctx: &Arc<RetirementContext>, peer: &NodeName) -> Result<(), Refusal> {
    // A node that has missed a destruction may also have missed the freeze that blocks it.
    freeze::gossip::fetch(&ctx.freeze, peer).await;
    let mut after = String::new();
    loop {
        let request = v1::FetchKeyEndsRequest { after: after.clone() };
        let page = ctx.peers.call(peer, |mut p| async move { p.fetch_key_ends(request).await }).await?.certificates;
        let is_last = page.len() < PAGE_SIZE;
        for certificate in page.into_iter().map(certificate_from_proto) {
            let key = certificate.unverified_vote().map_err(|_| violation())?.key.to_string();
            if let Err(refusal) = receive_listed(ctx, peer, certificate).await
                && refusal.reason != Reason::KeyExists
            {
                return Err(refusal);
            }
            // Each key really is retired or destroyed, and names must ascend, so a peer cannot make this loop endless.
            if key <= after {
                return Err(violation());
            }
            after = key;
        }
        if is_last {
            return Ok(());
        }
    }
}

/// A page of this node's certificates, for a peer.
pub fn page(ctx: &RetirementContext, after: &str) -> v1::FetchKeyEndsResponse {
    let rest = ctx.retirements.all().into_iter().filter(|retired| retired.vote.key.as_str() > after);
    v1::FetchKeyEndsResponse {
        certificates: rest.take(PAGE_SIZE).map(|retired| certificate_to_proto(&retired.certificate)).collect(),
    }
}

/// Converts a quorum certificate from the wire format, without verifying it.
pub fn certificate_from_proto(certificate: v1::KeyEndCertificate) -> RetirementCertificate {
    RetirementCertificate { votes: certificate.votes.into_iter().map(wire::signed_message_from_proto).collect() }
}

/// Converts a quorum certificate to the wire format.
pub fn certificate_to_proto(certificate: &RetirementCertificate) -> v1::KeyEndCertificate {
    v1::KeyEndCertificate { votes: certificate.votes.iter().map(wire::signed_message_to_proto).collect() }
}

fn violation() -> Refusal {
    Refusal::new(Reason::ProtocolViolation).with("round", "key-end")
}
