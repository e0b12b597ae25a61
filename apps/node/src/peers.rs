//! Heartbeats (`Greeting`) between nodes. Each carries the sender's identity, incarnation (start counter), bundle and
//! audit log size.
//!
//! A node that shows an earlier incarnation, or a log that does not extend its previous one, was restored from an older
//! copy. It may have lost votes and could cast conflicting ones. It is fenced durably until an operator of this node
//! accepts it (S-3.5, S-3.6).
//!
//! Each heartbeat also returns the recipient's own latest signatures to it. A node whose log lacks anything that they
//! cover stops itself.

pub mod bans;
pub mod epochs;
mod given;
pub mod hand_over;
pub mod key_ends;
pub mod shares;

use crate::bundle;
use crate::disk::commit;
use crate::log;
use crate::log::checkpoint;
use crate::net::links::{LastGreeting, offset};
use crate::node::{Node, now};
use crate::wire;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use tally_audit::checkpoint::{Checkpoint, origin};
use tally_domain::boot::BootCert;
use tally_domain::dsse::Envelope;
use tally_domain::ports::store::{PeerHead, Step, Write};
use tally_domain::{Edition, NodeName, Reason, Refusal, UnixMillis};
use tally_proto::v1;
use tally_signer::fence::{GreetingContent, GreetingVerdict};

/// Maximum consecutive heartbeats. From the first, a node learns how much of its log the peer has seen. With the
/// second, it proves that the log extends that prefix.
const ROUNDS_MAX: usize = 2;

/// The newest edition that this node tells its peers it reads. In a debug build `TALLY_TEST_EDITION` lowers it, so that
/// tests can show how the peers treat a node of an older release.
fn announced_edition() -> Edition {
    let lowered = || Edition::of(std::env::var("TALLY_TEST_EDITION").ok()?.parse().ok()?);
    if cfg!(debug_assertions) { lowered().unwrap_or(Edition::NEWEST) } else { Edition::NEWEST }
}

/// Builds this node's heartbeat for a peer that is known to have seen `seen` entries of its audit log.
///
/// # Errors
/// `HSM`, `STORAGE`, `TAMPERED`: there is no checkpoint to show.
async fn own(node: &Arc<Node>, seen: u64) -> Result<v1::Greeting, Refusal> {
    let (size, checkpoint, sequence) = checkpoint::numbered(node).await?;
    // Build the proof before reading the clock. It may take a second for a peer that is far behind, which would look
    // like clock skew.
    let proof = log::proof::proof(node, seen, size).await?;
    Ok(v1::Greeting {
        boot_cert: Some(wire::envelope_out(node.boot.cert())),
        bundle_digest: node.bundle().digest().0.to_vec(),
        time_ms: now().0,
        checkpoint,
        sequence,
        bundle_version: node.bundle().version(),
        edition: announced_edition().number(),
        proof,
        learning: node.learning.goes_on(),
        earlier: wire::starts_out(&node.earlier_starts),
        bans: bans::for_greeting(node),
    })
}

/// Sends a heartbeat to a peer. The response carries the peer's state, what it has seen of this node, and whether it
/// has fenced this node.
pub async fn greet(node: &Arc<Node>, peer: &NodeName) {
    for _ in 0..ROUNDS_MAX {
        match exchange(node, peer).await {
            Ok(FollowUp::GreetAgain) => {}
            Ok(FollowUp::None) => return,
            Err(refusal) => {
                tracing::warn!(peer = %peer, %refusal, "the heartbeat to the peer failed");
                return;
            }
        }
    }
}

/// Whether another heartbeat should follow immediately.
enum FollowUp {
    None,
    GreetAgain,
}

async fn exchange(node: &Arc<Node>, peer: &NodeName) -> Result<FollowUp, Refusal> {
    let (seen, lacks, heard) = node.fences.with_peer(peer, |known| {
        let lacks = known.lacks.map(|digest| digest.0.to_vec()).unwrap_or_default();
        (known.has_seen, lacks, known.kept.heard.clone())
    });
    let request = v1::GreetRequest {
        greeting: Some(own(node, seen).await?),
        signed: Some(given::signatures_for(node, peer)?),
        lacks: lacks.clone(),
        heard,
    };
    let answer = match node.peers.call(peer, |mut p| async move { p.greet(request).await }).await {
        Ok(answer) => answer,
        Err(refusal) => {
            if refusal.reason == Reason::RolledBack && node.bundle().edition() == Edition::One {
                // The peer may run an older release, which shows no signatures and can only refuse.
                node.fences.with_peer(peer, |known| known.refuses = true);
                settle(node, &format!("{peer} has fenced it"));
            } else if refusal.reason == Reason::RolledBack {
                tracing::error!(peer = %peer, "the peer has fenced this node without proof of a rollback; the peer's operator can accept this node with `tallyd --accept-restore`");
            } else if refusal.reason == Reason::UnknownNode {
                tracing::warn!(peer = %peer, "the peer does not know this machine's keys: the bundle that lists it is not active there yet, or another machine has replaced it");
            }
            return Ok(FollowUp::None);
        }
    };
    shares::heard(node, peer, answer.shares).await;
    let asks = answer.signed.as_ref().map(|signed| signed.size);
    if let Some(signed) = answer.signed {
        given::check_own_signatures(node, peer, signed).await?;
    }
    given::log_acceptance(node, peer, answer.acceptance).await?;
    let lacks_more = node.fences.with_peer(peer, |known| {
        known.refuses = false;
        known.lacks.is_some_and(|digest| digest.0[..] != lacks[..])
    });
    settle(node, &format!("{peer} holds this node's signature over state that this node has lost"));
    if answer.refusal.is_empty() {
        check_greeting(node, peer, answer.greeting).await?;
        key_ends::heard(node, peer, &answer.key_ends).await;
    } else if node.check_not_fenced().is_ok() {
        tracing::warn!(peer = %peer, reason = answer.refusal, "the peer refuses this node, although this node has lost no signed state; the peer's operator can accept it");
    }
    Ok(if lacks_more || asks.is_some_and(|size| size != seen && seen == 0) {
        FollowUp::GreetAgain
    } else {
        FollowUp::None
    })
}

/// Stops this node if its peers have shown signatures that it lacks, until their operators have accepted it.
pub fn settle(node: &Node, why: &str) {
    let stops = !node.fences.may_resume();
    if stops == node.recovering.swap(stops, Ordering::Relaxed) {
        return;
    }
    if stops {
        tracing::error!(
            why,
            "this node was restored from an older copy: it takes part in nothing until its peers' operators accept it"
        );
    } else {
        tracing::info!("the operators of the peers have accepted this node; it takes part again");
    }
}

/// Answers a peer's heartbeat. A peer that is refused as rolled back gets its own signatures as proof, if its release
/// supports that.
///
/// # Errors
/// As [`check_greeting`]; `HSM`.
pub async fn answer(
    node: &Arc<Node>,
    peer: &NodeName,
    request: v1::GreetRequest,
) -> Result<v1::GreetResponse, Refusal> {
    let seen = request.signed.as_ref().map(|signed| signed.size);
    if let Some(signed) = request.signed {
        given::check_own_signatures(node, peer, signed).await?;
        settle(node, &format!("{peer} holds this node's signature over state that this node has lost"));
    }
    given::fence_if_lacking(node, peer, &request.lacks).await?;
    given::forget_acceptance(node, peer, &request.heard);
    let taken = check_greeting(node, peer, request.greeting).await;
    let refusal = match taken {
        Ok(()) => String::new(),
        Err(refusal) => {
            let shows = seen.is_some() && node.fences.with_peer(peer, |known| known.kept.signed != Default::default());
            if !shows || !matches!(refusal.reason, Reason::RolledBack | Reason::StaleIncarnation) {
                return Err(refusal);
            }
            refusal.reason.as_str().into()
        }
    };
    Ok(v1::GreetResponse {
        greeting: if refusal.is_empty() { Some(own(node, seen.unwrap_or_default()).await?) } else { None },
        signed: seen.map(|_| given::signatures_for(node, peer)).transpose()?,
        acceptance: given::acceptance(node, peer),
        refusal,
        shares: node.shares.list(),
        key_ends: node.key_ends.digest().0.to_vec(),
    })
}

/// Verifies a peer's heartbeat and stores its content.
///
/// # Errors
/// `MALFORMED`, `UNKNOWN_NODE`; `ROLLED_BACK` when the peer has lost state, now or earlier, and has not been accepted
/// since; `STALE_INCARNATION` when a later incarnation has superseded it; `STORAGE`.
async fn check_greeting(node: &Arc<Node>, peer: &NodeName, greeting: Option<v1::Greeting>) -> Result<(), Refusal> {
    let greeting = greeting.ok_or_else(|| Refusal::new(Reason::Malformed).with("field", "greeting"))?;
    // Measure the offset first, because waiting for a lock or the disk would distort it.
    let clock_offset_ms = offset(UnixMillis(greeting.time_ms), now());
    let bundle = node.bundle();
    let roster = bundle.roster();
    let envelope = wire::envelope_in(greeting.boot_cert.clone())?;
    let cert = BootCert::open(&envelope, roster).map_err(|_| Reason::UnknownNode)?;
    let identity = &roster.node(peer).ok_or(Reason::UnknownNode)?.identity;
    let origin = origin(&roster.cluster, peer);
    let log = Checkpoint::open(&greeting.checkpoint, &origin, &origin, identity).map_err(|_| Reason::UnknownNode)?;
    if cert.node != *peer {
        return Err(Reason::UnknownNode.into());
    }
    // A peer's heartbeats are processed one at a time. One that was overtaken by a later heartbeat of the same
    // incarnation is ignored, so that it does not look like a shrinking log.
    let mut last = node.peers.last_greeting(peer)?.lock_owned().await;
    // The machine may have been replaced or removed meanwhile.
    if node.bundle().roster().node(peer).is_none_or(|seated| seated.identity != *identity) {
        return Err(Reason::UnknownNode.into());
    }
    let same_start = last.as_ref().filter(|l| l.boot_key == cert.boot_key);
    if same_start.is_some_and(|l| greeting.sequence <= l.sequence) {
        return node.peers.check_fence(peer);
    }
    let kept = store_greeting(node, peer, &CheckedGreeting { cert: &cert, envelope, log, greeting: &greeting }).await;
    if matches!(&kept, Err(refusal) if refusal.reason == Reason::StaleIncarnation) {
        return kept;
    }
    *last = Some(LastGreeting { boot_key: cert.boot_key.clone(), sequence: greeting.sequence });
    let ahead = greeting.bundle_version > bundle.version();
    let fenced = matches!(&kept, Err(refusal) if refusal.reason == Reason::RolledBack);
    node.peers.note(peer, |seen| {
        seen.reachable = true;
        seen.fenced = fenced;
        seen.learning = greeting.learning;
        seen.incarnation = Some(cert.incarnation);
        seen.edition = Some(greeting.edition.max(Edition::One.number()));
        seen.bundle_digest = greeting.bundle_digest;
        seen.bans = bans::heard(&greeting.bans);
        seen.clock_offset_ms = clock_offset_ms;
    });
    if ahead && kept.is_ok() {
        let (node, peer) = (node.clone(), peer.clone());
        tokio::spawn(async move { bundle::gossip::catch_up(&node, &peer).await });
    }
    kept
}

/// A heartbeat whose signatures have been verified.
struct CheckedGreeting<'a> {
    cert: &'a BootCert,
    envelope: Envelope,
    log: Checkpoint,
    greeting: &'a v1::Greeting,
}

/// Stores the state in a peer's heartbeat, or fences the peer.
async fn store_greeting(node: &Arc<Node>, peer: &NodeName, checked: &CheckedGreeting<'_>) -> Result<(), Refusal> {
    let CheckedGreeting { cert, envelope, log, greeting } = checked;
    let last_start = node.store.peer_incarnation(peer)?;
    let head = node.store.peer_head(peer)?;
    if head.is_some_and(|h| h.fenced) {
        return Err(fenced(node, peer));
    }
    let (earlier, proof) = (wire::starts_in(&greeting.earlier), greeting.proof.as_ref().map(wire::proof_in));
    let greeted = GreetingContent { cert, earlier: &earlier, log, proof: proof.as_ref() };
    let bundle = node.bundle();
    let judged =
        node.fences.with_peer(peer, |known| known.kept.judge(bundle.roster(), last_start, head.as_ref(), &greeted));
    let taken = match judged {
        GreetingVerdict::Good => true,
        GreetingVerdict::Unproven => false,
        GreetingVerdict::Late => return Err(Refusal::new(Reason::StaleIncarnation).with("peer", peer.as_str())),
        GreetingVerdict::Fence(less) => {
            node.fences.with_peer(peer, |known| known.kept.keep_other_start(envelope));
            fence(node, peer, &less.to_string()).await?;
            return Err(fenced(node, peer));
        }
    };
    let grown = taken && head.is_none_or(|last| last.size != log.size);
    let mut writes = Vec::new();
    if last_start != Some(cert.incarnation) {
        writes.push(Write::PeerIncarnation { node: peer.clone(), incarnation: cert.incarnation });
    }
    if grown {
        writes.push(Write::PeerHead { node: peer.clone(), size: log.size, root: log.root });
    }
    let unsaved = node.fences.with_peer(peer, |known| {
        let before = known.kept.clone();
        known.kept.keep_greeted(cert, envelope, &earlier);
        // An older release stored heads without their signatures: add the signature as soon as the head is shown again.
        if grown || taken && known.kept.signed.checkpoint.is_empty() {
            known.kept.signed.checkpoint.clone_from(&greeting.checkpoint);
        }
        known.kept != before
    });
    if writes.is_empty() && !unsaved {
        return Ok(());
    }
    commit(node, Step { writes, leaves: Vec::new() }).await.map(|_| ())
}

fn fenced(node: &Node, peer: &NodeName) -> Refusal {
    Refusal::new(Reason::RolledBack).with("node", node.name().as_str()).with("peer", peer.as_str())
}

/// Stops working with a peer until an operator accepts it.
async fn fence(node: &Node, peer: &NodeName, why: &str) -> Result<(), Refusal> {
    tracing::error!(peer = %peer, why, "the peer was restored from an older copy, and is fenced");
    // An earlier acceptance does not cover this restore.
    node.fences.with_peer(peer, |known| known.kept.accepted.clear());
    commit(node, Step { writes: vec![Write::FencePeer { node: peer.clone() }], leaves: Vec::new() }).await.map(|_| ())
}

/// The longest log that a peer has shown, as this node has stored it.
fn head(node: &Node, peer: &NodeName) -> Result<Option<PeerHead>, Refusal> {
    Ok(node.store.peer_head(peer)?)
}
