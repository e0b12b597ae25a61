//! Heartbeats (`Greeting`) between nodes. Each carries the sender's identity, incarnation (start counter), bundle and
//! audit log size.
//!
//! A node that reports an earlier incarnation, or a log that does not extend its previous one, was restored from an
//! older copy. It may have lost votes and could cast conflicting ones. It is fenced durably until an operator of this
//! node accepts it (S-3.5, S-3.6).
//!
//! Each heartbeat also returns the recipient's own latest signatures to it. A node whose log lacks anything that they
//! cover fences itself: it keeps running, but refuses to vote or sign.

mod home_keys;
mod rollback;

use crate::clock::now;
use crate::features::bans;
use crate::features::bans::state::Bans;
use crate::features::bundle::{self, BundleContext};
use crate::features::log::{self, LogContext, checkpoint};
use crate::features::retirement::{self, RetirementContext};
use crate::features::shares::{self, SharesContext};
use crate::net::links::{LastHeartbeat, PeerClock, clock_offset};
use crate::net::wire;
use crate::state::disk::commit;
use crate::state::fences::UNCHECKED_HEARTBEATS_MAX;
use crate::state::{Core, extends};
use crate::telemetry::causes::log_cause;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tally_audit::checkpoint::{Checkpoint, origin};
use tally_domain::boot::BootCert;
use tally_domain::dsse::Envelope;
use tally_domain::restored::Start;
use tally_domain::{Edition, EditionRule, HsmLevel, NodeName, Reason, Refusal, UnixMillis};
use tally_ports::store::{PeerHead, Write, WriteBatch};
use tally_proto::v1;
use tally_signer::fence::{HeartbeatContent, HeartbeatVerdict};

/// Maximum consecutive heartbeats. From the first, a node learns how much of its log the peer has seen. With the
/// second, it proves that the log extends that prefix.
const ROUNDS_MAX: usize = 2;

/// The state and handles for heartbeats.
pub struct HeartbeatContext {
    core: Arc<Core>,
    bans: Arc<Bans>,
    shares: Arc<SharesContext>,
    bundles: Arc<BundleContext>,
    log: Arc<LogContext>,
    retirement: Arc<RetirementContext>,
    /// The last starts of this node before this one.
    earlier_starts: Vec<Start>,
    home_keys: home_keys::HomeKeyLists,
}

extends!(HeartbeatContext, core: Core);

impl HeartbeatContext {
    pub fn new(
        core: &Arc<Core>,
        bans: &Arc<Bans>,
        shares: &Arc<SharesContext>,
        bundles: &Arc<BundleContext>,
        log: &Arc<LogContext>,
        retirement: &Arc<RetirementContext>,
        earlier_starts: Vec<Start>,
    ) -> Arc<Self> {
        Arc::new(Self {
            core: core.clone(),
            bans: bans.clone(),
            shares: shares.clone(),
            bundles: bundles.clone(),
            log: log.clone(),
            retirement: retirement.clone(),
            earlier_starts,
            home_keys: home_keys::HomeKeyLists::default(),
        })
    }
}

/// The newest bundle edition that this node reports as supported. In a debug build `TALLY_TEST_EDITION` lowers it, so
/// that tests can show how the peers treat a node of an older software version.
fn announced_edition() -> Edition {
    let lowered = || Edition::from_number(std::env::var("TALLY_TEST_EDITION").ok()?.parse().ok()?);
    if cfg!(debug_assertions) { lowered().unwrap_or(Edition::NEWEST) } else { Edition::NEWEST }
}

/// Builds this node's heartbeat for a peer that is known to have seen `seen_entries` entries of its audit log.
///
/// # Errors
/// `HSM`, `STORAGE`, `TAMPERED`: there is no checkpoint to show.
async fn build_heartbeat(ctx: &Arc<HeartbeatContext>, seen_entries: u64) -> Result<v1::Greeting, Refusal> {
    let (size, checkpoint, sequence) = checkpoint::recent_note(&ctx.log).await?;
    // Build the proof before reading the clock. It may read from the disk, which would look like clock skew.
    let proof = Some(log::proof::proof(ctx, seen_entries, size)?);
    Ok(v1::Greeting {
        boot_cert: Some(wire::envelope_to_proto(ctx.boot.cert())),
        bundle_digest: ctx.bundle().digest().0.to_vec(),
        time_ms: now().0,
        checkpoint,
        sequence,
        bundle_version: ctx.bundle().version(),
        edition: announced_edition().number(),
        proof,
        learning: ctx.state_sync.in_progress(),
        earlier: wire::starts_to_proto(&ctx.earlier_starts),
        bans: bans::for_heartbeat(&ctx.bans),
        hsm_shares_only: ctx.config.hsm.level == HsmLevel::Shares,
    })
}

/// Sends a heartbeat to a peer. The response carries the peer's state, what it has seen of this node, and whether it
/// has fenced this node.
pub async fn send_heartbeat(ctx: &Arc<HeartbeatContext>, peer: &NodeName) {
    for _ in 0..ROUNDS_MAX {
        match exchange(ctx, peer).await {
            Ok(FollowUp::SendAgain) => {}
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
    SendAgain,
}

async fn exchange(ctx: &Arc<HeartbeatContext>, peer: &NodeName) -> Result<FollowUp, Refusal> {
    let (seen_entries, lost_state, logged_acceptance) = ctx.fences.with_peer(peer, |state| {
        let lost_state = state.lost_state.map(|digest| digest.0.to_vec()).unwrap_or_default();
        (state.seen_entries, lost_state, state.record.received_acceptance.clone())
    });
    let request = v1::GreetRequest {
        greeting: Some(build_heartbeat(ctx, seen_entries).await?),
        signed: Some(rollback::signatures_for(ctx, peer)?),
        lacks: lost_state.clone(),
        heard: logged_acceptance,
        home_keys_after: ctx.home_keys.position(peer),
    };
    let response = match ctx.peers.call(peer, |mut p| async move { p.greet(request).await }).await {
        Ok(response) => response,
        Err(refusal) => {
            if refusal.reason == Reason::RolledBack && ctx.bundle().edition().lacks(EditionRule::FencingProofs) {
                // The peer may run an older software version, which shows no signatures and can only refuse.
                ctx.fences.with_peer(peer, |state| state.fences_without_proof = true);
                update_fenced_state(ctx, &format!("{peer} has fenced it"));
            } else if refusal.reason == Reason::RolledBack {
                tracing::error!(peer = %peer, "the peer has fenced this node without proof of a rollback; check \
                     that it runs only once, and from its newest disk. Then the peer's \
                     operator can accept this node with `tallyd --accept-restore`");
            } else if refusal.reason == Reason::UnknownNode {
                tracing::warn!(peer = %peer, "the peer does not know this machine's keys: the bundle that lists it \
                     is not active there yet, or another machine has replaced it");
            }
            return Ok(FollowUp::None);
        }
    };
    shares::fetch_if_changed(&ctx.shares, peer, response.shares).await;
    let peer_seen_entries = response.signed.as_ref().map(|signed| signed.size);
    if let Some(signed) = response.signed {
        rollback::check_own_signatures(ctx, peer, signed)?;
    }
    home_keys::receive(ctx, peer, response.home_keys).await;
    rollback::log_acceptance(ctx, peer, response.acceptance).await?;
    let has_unreported_loss = ctx.fences.with_peer(peer, |state| {
        state.fences_without_proof = false;
        state.lost_state.is_some_and(|digest| digest.0[..] != lost_state[..])
    });
    update_fenced_state(ctx, &format!("{peer} holds this node's signature over state that this node has lost"));
    if response.refusal.is_empty() {
        log::public::confirm(&ctx.log, peer);
        check_heartbeat(ctx, peer, response.greeting).await?;
        bundle::transfer::fetch_offered(&ctx.bundles, peer, &response.offered_bundles);
        retirement::gossip::fetch_if_changed(&ctx.retirement, peer, &response.key_ends).await;
    } else if ctx.check_not_fenced().is_ok() {
        tracing::warn!(peer = %peer, reason = response.refusal, "the peer refuses this node, although this node has \
             lost no signed state; the peer's operator can accept it");
    }
    Ok(if has_unreported_loss || peer_seen_entries.is_some_and(|size| size != seen_entries && seen_entries == 0) {
        FollowUp::SendAgain
    } else {
        FollowUp::None
    })
}

/// Fences this node while peers hold its signatures over state that it has lost, and unfences it once their operators
/// have accepted it.
pub fn update_fenced_state(ctx: &HeartbeatContext, why: &str) {
    let must_stop = !ctx.fences.may_resume();
    if must_stop == ctx.is_fenced.swap(must_stop, Ordering::Relaxed) {
        return;
    }
    if must_stop {
        tracing::error!(
            why,
            "this node was restored from an older copy: it takes part in nothing until its peers' operators accept it"
        );
    } else {
        tracing::info!("the operators of the peers have accepted this node; it takes part again");
    }
}

/// Answers a peer's heartbeat. A peer that is refused as rolled back gets its own signatures as proof, if its software
/// version supports that.
///
/// # Errors
/// As [`check_heartbeat`]; `HSM`.
pub async fn handle_heartbeat(
    ctx: &Arc<HeartbeatContext>,
    peer: &NodeName,
    request: v1::GreetRequest,
) -> Result<v1::GreetResponse, Refusal> {
    let seen_entries = request.signed.as_ref().map(|signed| signed.size);
    if let Some(signed) = request.signed {
        rollback::check_own_signatures(ctx, peer, signed)?;
        update_fenced_state(ctx, &format!("{peer} holds this node's signature over state that this node has lost"));
    }
    rollback::fence_if_rolled_back(ctx, peer, &request.lacks).await?;
    rollback::forget_acceptance(ctx, peer, &request.heard);
    let checked = check_heartbeat(ctx, peer, request.greeting).await;
    let refusal = match checked {
        Ok(()) => String::new(),
        Err(refusal) => {
            let has_evidence =
                seen_entries.is_some() && ctx.fences.with_peer(peer, |state| state.record.signed != Default::default());
            if !has_evidence || !matches!(refusal.reason, Reason::RolledBack | Reason::StaleIncarnation) {
                return Err(refusal);
            }
            refusal.reason.as_str().into()
        }
    };
    Ok(v1::GreetResponse {
        greeting: if refusal.is_empty() {
            Some(build_heartbeat(ctx, seen_entries.unwrap_or_default()).await?)
        } else {
            None
        },
        signed: seen_entries.map(|_| rollback::signatures_for(ctx, peer)).transpose()?,
        acceptance: rollback::acceptance(ctx, peer),
        home_keys: home_keys::page(ctx, peer, request.home_keys_after)?,
        offered_bundles: bundle::transfer::offer(&ctx.bundles, peer)?,
        refusal,
        shares: ctx.shares.list_version(),
        key_ends: ctx.retirements.digest().0.to_vec(),
    })
}

/// Verifies a peer's heartbeat and stores its content.
///
/// # Errors
/// `MALFORMED`, `UNKNOWN_NODE`; `ROLLED_BACK` when the peer has lost state, now or earlier, and has not been accepted
/// since; `STALE_INCARNATION` when a later incarnation has superseded it; `STORAGE`.
async fn check_heartbeat(
    ctx: &Arc<HeartbeatContext>,
    peer: &NodeName,
    heartbeat: Option<v1::Greeting>,
) -> Result<(), Refusal> {
    let heartbeat = heartbeat.ok_or_else(|| Refusal::new(Reason::Malformed).with("field", "greeting"))?;
    // Measure the offset first, because waiting for a lock or the disk would distort it.
    let clock_offset_ms = clock_offset(UnixMillis(heartbeat.time_ms), now());
    let clock = PeerClock::received(UnixMillis(heartbeat.time_ms));
    let bundle = ctx.bundle();
    let roster = bundle.roster();
    let envelope = wire::envelope_from_proto(heartbeat.boot_cert.clone())?;
    let cert = BootCert::verify(&envelope, roster)
        .inspect_err(|error| log_cause("a peer's boot certificate does not verify", error))
        .map_err(|_| Reason::UnknownNode)?;
    let identity = &roster.node(peer).ok_or(Reason::UnknownNode)?.identity;
    let origin = origin(&roster.cluster, peer);
    let log = Checkpoint::verify(&heartbeat.checkpoint, &origin, &origin, identity)
        .inspect_err(|error| log_cause("a peer's checkpoint does not verify", error))
        .map_err(|_| Reason::UnknownNode)?;
    if cert.node != *peer {
        return Err(Reason::UnknownNode.into());
    }
    // A peer's heartbeats are processed one at a time. One that was overtaken by a later heartbeat of the same
    // incarnation is ignored, so that it does not look like a shrinking log.
    let mut last = ctx.peers.last_heartbeat(peer)?.lock_owned().await;
    // The machine may have been replaced or removed meanwhile.
    if ctx.bundle().roster().node(peer).is_none_or(|current| current.identity != *identity) {
        return Err(Reason::UnknownNode.into());
    }
    let same_start = last.as_ref().filter(|l| l.boot_key == cert.boot_key);
    if same_start.is_some_and(|l| heartbeat.sequence <= l.sequence) {
        return ctx.peers.check_fence(peer);
    }
    let stored =
        store_heartbeat(ctx, peer, &VerifiedHeartbeat { cert: &cert, envelope, log, heartbeat: &heartbeat }).await;
    if matches!(&stored, Err(refusal) if refusal.reason == Reason::StaleIncarnation) {
        return stored;
    }
    *last = Some(LastHeartbeat { boot_key: cert.boot_key.clone(), sequence: heartbeat.sequence });
    let has_newer_bundle = heartbeat.bundle_version > bundle.version();
    let is_fenced = matches!(&stored, Err(refusal) if refusal.reason == Reason::RolledBack);
    ctx.peers.update_status(peer, |status| {
        status.record_heartbeat(cert.incarnation);
        status.fenced = is_fenced;
        status.syncing = heartbeat.learning;
        status.edition = Some(heartbeat.edition.max(Edition::One.number()));
        status.bundle_digest = heartbeat.bundle_digest;
        status.bans = bans::parse_reported(&heartbeat.bans);
        status.hsm_level = Some(if heartbeat.hsm_shares_only { HsmLevel::Shares } else { HsmLevel::Full });
        status.clock_offset_ms = clock_offset_ms;
        status.clock = Some(clock);
    });
    if has_newer_bundle && stored.is_ok() {
        let ctx = ctx.clone();
        let peer = peer.clone();
        tokio::spawn(async move { bundle::gossip::catch_up(&ctx.bundles, &peer).await });
    }
    stored
}

/// A heartbeat whose signatures have been verified.
struct VerifiedHeartbeat<'a> {
    cert: &'a BootCert,
    envelope: Envelope,
    log: Checkpoint,
    heartbeat: &'a v1::Greeting,
}

/// Stores the state in a peer's heartbeat, or fences the peer.
async fn store_heartbeat(
    ctx: &Arc<HeartbeatContext>,
    peer: &NodeName,
    checked: &VerifiedHeartbeat<'_>,
) -> Result<(), Refusal> {
    let VerifiedHeartbeat { cert, envelope, log, heartbeat } = checked;
    let last_start = ctx.store.peer_incarnation(peer)?;
    let peer_head = ctx.store.peer_head(peer)?;
    if peer_head.is_some_and(|h| h.fenced) {
        return Err(fenced_error(ctx, peer));
    }
    // From edition 3, every node can prove any distance, so a missing proof no longer counts as a valid one.
    let requires_proof = ctx.bundle().edition().has(EditionRule::RequiredLogProofs);
    let proof = heartbeat.proof.clone().or_else(|| requires_proof.then(v1::LogProof::default));
    let earlier = wire::starts_from_proto(&heartbeat.earlier);
    let proof = proof.as_ref().map(wire::proof_from_proto);
    let content = HeartbeatContent { cert, earlier_starts: &earlier, log, proof: proof.as_ref() };
    let bundle = ctx.bundle();
    let verdict = ctx
        .fences
        .with_peer(peer, |state| state.record.evaluate(bundle.roster(), last_start, peer_head.as_ref(), &content));
    let is_proven = match verdict {
        HeartbeatVerdict::Consistent => true,
        HeartbeatVerdict::Unproven => false,
        HeartbeatVerdict::Late => return Err(Refusal::new(Reason::StaleIncarnation).with("peer", peer.as_str())),
        HeartbeatVerdict::Fence(rollback) => {
            ctx.fences.with_peer(peer, |state| state.record.record_conflicting_start(envelope));
            fence(ctx, peer, &rollback.to_string()).await?;
            return Err(fenced_error(ctx, peer));
        }
    };
    let has_log_grown = is_proven && peer_head.is_none_or(|last| last.size != log.size);
    let mut writes = Vec::new();
    if last_start != Some(cert.incarnation) {
        writes.push(Write::PeerIncarnation { node: peer.clone(), incarnation: cert.incarnation });
    }
    if has_log_grown {
        writes.push(Write::PeerHead { node: peer.clone(), size: log.size, root: log.root });
    }
    let unsaved = ctx.fences.with_peer(peer, |state| {
        let before = state.record.clone();
        state.record.record_heartbeat(cert, envelope, &earlier);
        state.record.unproven_size = if requires_proof && !is_proven { log.size } else { 0 };
        state.unproven_heartbeats = if is_proven { 0 } else { state.unproven_heartbeats + 1 };
        if !is_proven && state.unproven_heartbeats.is_multiple_of(UNCHECKED_HEARTBEATS_MAX) {
            tracing::warn!(peer = %peer, "the peer has not proved that its audit log extends the one seen before; ask \
                 its operator to check its archive");
        }
        // Older software versions stored a peer's log size and root hash without the signed checkpoint. Add the
        // checkpoint when the peer next sends one.
        if has_log_grown || is_proven && state.record.signed.checkpoint.is_empty() {
            state.record.signed.checkpoint.clone_from(&heartbeat.checkpoint);
        }
        state.record != before
    });
    if writes.is_empty() && !unsaved {
        return Ok(());
    }
    commit(ctx, WriteBatch { writes, log_entries: Vec::new() }).await.map(|_| ())
}

fn fenced_error(ctx: &HeartbeatContext, peer: &NodeName) -> Refusal {
    Refusal::new(Reason::RolledBack).with("node", ctx.name().as_str()).with("peer", peer.as_str())
}

/// Stops working with a peer until an operator accepts it.
async fn fence(ctx: &HeartbeatContext, peer: &NodeName, why: &str) -> Result<(), Refusal> {
    tracing::error!(peer = %peer, why, "the peer was restored from an older copy, and is fenced");
    // An earlier acceptance does not cover this restore.
    ctx.fences.with_peer(peer, |state| state.record.pending_acceptance.clear());
    commit(ctx, WriteBatch { writes: vec![Write::FencePeer { node: peer.clone() }], log_entries: Vec::new() })
        .await
        .map(|_| ())
}

/// The longest log that a peer has shown, as this node has stored it.
fn peer_head(ctx: &HeartbeatContext, peer: &NodeName) -> Result<Option<PeerHead>, Refusal> {
    Ok(ctx.store.peer_head(peer)?)
}
