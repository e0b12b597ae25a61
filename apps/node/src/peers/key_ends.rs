//! Syncs the quorum certificates that retire and destroy keys. Each heartbeat carries a digest of a peer's
//! certificates. A node that was unreachable, or was restored from an older copy, therefore fetches them before it
//! serves.

use crate::disk::commit;
use crate::freeze;
use crate::node::key_ends::Ended;
use crate::node::{Node, now};
use crate::request;
use crate::wire;
use prost::Message as _;
use std::sync::Arc;
use tally_audit::event::What;
use tally_domain::key::end::{KeyEndCertificate, KeyEndVote, key_digest};
use tally_domain::ports::store::{KeyEndWrite, Step, Write};
use tally_domain::{Digest, KeyName, NodeName, Reason, Refusal};
use tally_proto::v1;

/// Certificates on one page: with 16 votes of 1 KiB each they take half of the largest message between nodes.
const PAGE: usize = 8;

/// Verifies and stores a quorum certificate, unless its operation is already known, and returns the key's name. From
/// then on, the key does not sign on this node.
///
/// # Errors
/// `PROTOCOL_VIOLATION`; as [`own_record`].
pub async fn learn(node: &Arc<Node>, certificate: KeyEndCertificate) -> Result<KeyName, Refusal> {
    let claimed = certificate.claimed().map_err(|_| violation())?;
    if is_known(node, &claimed) {
        return Ok(claimed.key);
    }
    let vote = certificate.open(node.bundle().roster()).map_err(|_| violation())?;
    store(node, vote, certificate).await
}

/// As [`learn`], for a certificate from a peer's list, which may be of an earlier roster.
pub(super) async fn learn_listed(
    node: &Arc<Node>,
    peer: &NodeName,
    certificate: KeyEndCertificate,
) -> Result<(), Refusal> {
    if is_known(node, &certificate.claimed().map_err(|_| violation())?) {
        return Ok(());
    }
    let opened = node.vouchers.open(node.bundle().roster(), peer, &certificate.votes, |r| certificate.open(r));
    let Some(vote) = opened.map_err(|_| violation())? else { return Ok(()) };
    store(node, vote, certificate).await.map(drop)
}

fn is_known(node: &Node, vote: &KeyEndVote) -> bool {
    node.key_ends.get(&vote.key).is_some_and(|e| e.vote.record == vote.record && e.state >= vote.end.certified())
}

async fn store(node: &Arc<Node>, vote: KeyEndVote, certificate: KeyEndCertificate) -> Result<KeyName, Refusal> {
    let (key, end) = (vote.key.clone(), vote.end);
    request::look_up_key(node, &key).await;
    let _learning = node.key_ends.learning.lock().await;
    if is_known(node, &vote) {
        return Ok(key);
    }
    own_record(node, &vote)?;
    let mut writes =
        vec![Write::KeyEnd(key.clone(), KeyEndWrite::Certified { end, certificate: certificate.encode_to_vec() })];
    let (tenant, request) = (vote.tenant.clone(), vote.request_id);
    if node.store.request(&tenant, &request)?.is_some_and(|row| row.claim.intent_digest == vote.intent) {
        writes.push(Write::Complete { tenant, request, result: vote.to_bytes(), at: now() });
    }
    let leaves = vec![node.leaf(What::KeyEndCertified { certificate: certificate.clone() })];
    commit(node, Step { writes, leaves }).await?;
    tracing::warn!(%key, state = end.certified().as_str(), "a key's retirement or destruction was certified");
    node.freezes.note_retired(key.clone());
    node.keys.close(&key);
    node.key_ends.put(Ended { state: end.certified(), vote, certificate });
    Ok(key)
}

/// Returns this node's encoded record of the key that a vote retires or destroys, if it has one. A malicious node can
/// get one name assigned to two keys, so a matching name is not enough. A pending key counts, because it may be active
/// on its other nodes.
///
/// # Errors
/// `KEY_EXISTS` when the name is another key's here; `STORAGE`.
pub fn own_record(node: &Node, vote: &KeyEndVote) -> Result<Option<Vec<u8>>, Refusal> {
    let key = &vote.key;
    let stored = node.store.key(key)?.map(|row| row.record).or(node.store.hsm_key(key)?.map(|row| row.record));
    let record = stored.or_else(|| Some(node.keys.get(key)?.record.to_bytes()));
    if record.as_ref().is_some_and(|own| key_digest(own) != vote.record) || node.key_ends.is_of_other(key, vote.record)
    {
        tracing::warn!(%key, "a quorum certificate retires a different key with this name; this node's key is unaffected");
        return Err(Reason::KeyExists.into());
    }
    Ok(record)
}

/// Fetches a peer's certificates if its digest of them is new to this node. Nodes of older versions send none.
pub async fn heard(node: &Arc<Node>, peer: &NodeName, digest: &[u8]) {
    let Some(digest) = Digest::from_slice(digest).filter(|digest| node.key_ends.has_news(peer, *digest)) else {
        return;
    };
    match fetch(node, peer).await {
        Ok(()) => node.key_ends.note_fetched(peer, digest),
        Err(refusal) => tracing::warn!(%peer, %refusal, "cannot fetch the peer's retired keys"),
    }
}

async fn fetch(node: &Arc<Node>, peer: &NodeName) -> Result<(), Refusal> {
    // A node that has missed a destruction may also have missed the freeze that blocks it.
    freeze::gossip::fetch(node, peer).await;
    let mut after = String::new();
    loop {
        let request = v1::FetchKeyEndsRequest { after: after.clone() };
        let page = node.peers.call(peer, |mut p| async move { p.fetch_key_ends(request).await }).await?.certificates;
        let is_last = page.len() < PAGE;
        for certificate in page.into_iter().map(certificate_in) {
            let key = certificate.claimed().map_err(|_| violation())?.key.to_string();
            if let Err(refusal) = learn_listed(node, peer, certificate).await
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
pub fn page(node: &Node, after: &str) -> v1::FetchKeyEndsResponse {
    let rest = node.key_ends.all().into_iter().filter(|ended| ended.vote.key.as_str() > after);
    v1::FetchKeyEndsResponse {
        certificates: rest.take(PAGE).map(|ended| certificate_out(&ended.certificate)).collect(),
    }
}

/// Converts a quorum certificate from the wire format, without verifying it.
pub fn certificate_in(certificate: v1::KeyEndCertificate) -> KeyEndCertificate {
    KeyEndCertificate { votes: certificate.votes.into_iter().map(wire::statement_in).collect() }
}

/// Converts a quorum certificate to the wire format.
pub fn certificate_out(certificate: &KeyEndCertificate) -> v1::KeyEndCertificate {
    v1::KeyEndCertificate { votes: certificate.votes.iter().map(wire::statement_out).collect() }
}

fn violation() -> Refusal {
    Refusal::new(Reason::ProtocolViolation).with("round", "key-end")
}
