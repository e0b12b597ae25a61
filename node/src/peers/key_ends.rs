//! Learns the certificates that retire and destroy keys. Each greeting shows a digest of those that a peer has, so a node that
//! was away, or was restored from an older copy, fetches them before it serves.

use crate::disk::commit;
use crate::freeze;
use crate::node::key_ends::Ended;
use crate::node::{Node, now};
use crate::wire;
use prost::Message as _;
use std::sync::Arc;
use tally_audit::event::What;
use tally_domain::key::end::{KeyEndCertificate, KeyEndVote};
use tally_domain::ports::store::{KeyEndWrite, Step, Write};
use tally_domain::{KeyName, NodeName, Reason, Refusal};
use tally_proto::v1;

/// Certificates on one page: with 16 votes of 1 KiB each they take half of the largest message between nodes.
const PAGE: usize = 8;

/// Checks a certificate and stores it, unless this node knows of that step; gives the key. From then on the key signs nothing
/// here.
///
/// # Errors
/// `PROTOCOL_VIOLATION`; `STORAGE`.
pub async fn learn(node: &Node, certificate: KeyEndCertificate) -> Result<KeyName, Refusal> {
    let _learning = node.key_ends.learning.lock().await;
    let KeyEndVote { key, end, .. } = certificate.claimed().map_err(|_| violation())?;
    if node.key_ends.state(&key) >= Some(end.certified()) {
        return Ok(key);
    }
    let vote = certificate.open(node.bundle().roster()).map_err(|_| violation())?;
    let mut writes =
        vec![Write::KeyEnd(key.clone(), KeyEndWrite::Certified { end, certificate: certificate.encode_to_vec() })];
    let (tenant, request) = (vote.tenant.clone(), vote.request_id);
    if node.store.request(&tenant, &request)?.is_some_and(|row| row.claim.intent_digest == vote.intent) {
        writes.push(Write::Complete { tenant, request, result: vote.to_bytes(), at: now() });
    }
    let leaves = vec![node.leaf(What::KeyEndCertified { certificate: certificate.clone() })];
    commit(node, Step { writes, leaves }).await?;
    tracing::warn!(%key, state = end.certified().as_str(), "a key has come to its end");
    node.freezes.note_retired(key.clone());
    node.keys.close(&key);
    node.key_ends.put(Ended { state: end.certified(), vote, certificate });
    Ok(key)
}

/// Fetches a peer's certificates if its digest of them differs from this node's. Nodes of older versions send none.
pub async fn heard(node: &Arc<Node>, peer: &NodeName, digest: &[u8]) {
    if !digest.is_empty()
        && digest != node.key_ends.digest().0
        && let Err(refusal) = fetch(node, peer).await
    {
        tracing::warn!(%peer, %refusal, "cannot learn the peer's retired keys");
    }
}

async fn fetch(node: &Arc<Node>, peer: &NodeName) -> Result<(), Refusal> {
    // A node that has missed a destruction may also have missed the freeze that holds it up.
    freeze::gossip::fetch(node, peer).await;
    let mut after = String::new();
    loop {
        let request = v1::FetchKeyEndsRequest { after: after.clone() };
        let page = node.peers.call(peer, |mut p| async move { p.fetch_key_ends(request).await }).await?.certificates;
        let is_last = page.len() < PAGE;
        for certificate in page {
            let key = learn(node, certificate_in(certificate)).await?.to_string();
            // Each key has really ended and names must ascend, so a peer cannot make this endless.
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

/// A certificate from the wire, unchecked.
pub fn certificate_in(certificate: v1::KeyEndCertificate) -> KeyEndCertificate {
    KeyEndCertificate { votes: certificate.votes.into_iter().map(wire::statement_in).collect() }
}

/// A certificate for the wire.
pub fn certificate_out(certificate: &KeyEndCertificate) -> v1::KeyEndCertificate {
    v1::KeyEndCertificate { votes: certificate.votes.iter().map(wire::statement_out).collect() }
}

fn violation() -> Refusal {
    Refusal::new(Reason::ProtocolViolation).with("round", "key-end")
}
