//! The public checkpoint: the log's size and root under a unique origin, for proofs, log witnesses and time stamps.
//!
//! Two histories must never be signed under one origin. A node cannot tell by itself that it was restored from an older
//! copy, so after each start it signs nothing until its peers have had the chance to tell it.

use super::{LogContext, checkpoint};
use crate::net::wire::reply;
use crate::state::disk::commit;
use crate::state::restore_fence::is_majority;
use crate::telemetry::causes::tampered;
use std::time::Duration;
use tally_audit::Checkpoint;
use tally_audit::origin::{IdentityFingerprint, PublicOrigin, RestoreMark};
use tally_audit::witness::{SignedNote, VerifierKey};
use tally_domain::reason::ExactReason;
use tally_domain::{HsmLevel, NodeName, Reason, Refusal};
use tally_ports::store::{EvidenceWrite, Write, WriteBatch};
use tokio::sync::Mutex;
use tokio::time::Instant;

/// The shortest time between two public checkpoints. Each costs up to two HSM signatures and a commit, which clients
/// must not be able to cause at will. A client that asks for the proof of a new signature waits for at most this long.
const INTERVAL: Duration = Duration::from_millis(200);

/// How long a caller waits for the first heartbeats after a start. Heartbeats are two seconds apart, and a client waits
/// longer than this for a proof.
const HEARTBEAT_WAIT: Duration = Duration::from_secs(4);

/// The public checkpoints since startup.
#[derive(Default)]
pub(super) struct PublicCheckpoints {
    newest: parking_lot::Mutex<Option<SignedNote>>,
    /// When the next one may be signed. The caller that signs it holds the lock.
    next_at: Mutex<Option<Instant>>,
    /// Whether the origin has changed since this start.
    has_new_origin: Mutex<bool>,
}

/// The key that verifies public checkpoints. Its name is the current origin.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub fn verifier_key(ctx: &LogContext) -> Result<VerifierKey, Refusal> {
    let identity = ctx.hsm.identity();
    let origin = PublicOrigin {
        domain: ctx.config.origin_domain.clone().map(|domain| domain.0),
        cluster: ctx.boot.cluster.clone(),
        node: ctx.name().clone(),
        fingerprint: IdentityFingerprint::of(&identity),
        restore: restore_mark(ctx)?,
    };
    Ok(VerifierKey::for_log(&origin.to_string(), &identity))
}

fn restore_mark(ctx: &LogContext) -> Result<Option<RestoreMark>, Refusal> {
    let stored = ctx.evidence.restore_mark()?;
    Ok(stored.map(|mark| RestoreMark::parse(&mark).ok_or(Reason::Tampered)).transpose()?)
}

/// A public checkpoint over at least the first `size` entries, which must be in the log. It has no cosignatures.
///
/// # Errors
/// `RECOVERING` while the node is fenced, or has not heard from a majority since it started; `HSM`, `STORAGE`,
/// `TAMPERED`.
pub async fn covering(ctx: &LogContext, size: u64) -> Result<SignedNote, Refusal> {
    wait_for_peers(ctx).await?;
    if let Some(note) = cached(ctx, size)? {
        return Ok(note);
    }
    let mut next_at = ctx.public.next_at.lock().await;
    if let Some(note) = cached(ctx, size)? {
        return Ok(note);
    }
    if let Some(at) = *next_at {
        tokio::time::sleep_until(at).await;
    }
    // Set first, so that failed and abandoned attempts count too.
    let started = Instant::now();
    *next_at = Some(started + INTERVAL);
    let signed = sign(ctx).await;
    // A small device may need longer than the interval. Leave half of its time to other work.
    if ctx.config.hsm.level == HsmLevel::Shares {
        *next_at = Some(Instant::now() + started.elapsed().max(INTERVAL));
    }
    let note = signed?;
    *ctx.public.newest.lock() = Some(note.clone());
    Ok(note)
}

fn cached(ctx: &LogContext, size: u64) -> Result<Option<SignedNote>, Refusal> {
    ctx.check_not_fenced()?;
    let key = verifier_key(ctx)?;
    let newest = ctx.public.newest.lock().clone();
    Ok(newest.filter(|note| note.unverified().size >= size && note.unverified().origin == key.name()))
}

async fn sign(ctx: &LogContext) -> Result<SignedNote, Refusal> {
    // Read the origin first, so that the checkpoint covers the entry that explains it.
    let key = verifier_key(ctx)?;
    // This checkpoint is committed, so all entries that it covers are on disk.
    let (_, for_peers) = checkpoint::note(ctx).await?;
    let for_peers = SignedNote::parse(&for_peers).map_err(tampered("the checkpoint"))?;
    let checkpoint = Checkpoint { origin: key.name().to_owned(), ..for_peers.unverified().clone() };
    let signature = ctx.hsm.sign_identity(checkpoint.unsigned_note()).await.map_err(|e| reply::from_hsm_error(&e))?;
    ctx.check_not_fenced()?;
    let note = SignedNote::parse(&format!("{}\n{}", checkpoint.text(), key.signature_line(&signature)));
    note.ok().filter(|note| note.verify(&key).is_ok()).ok_or_else(|| Reason::Hsm.into())
}

/// Waits briefly until a majority of nodes has confirmed that the log has lost nothing.
///
/// # Errors
/// `LOG_UNCONFIRMED`, `RECOVERING`.
pub async fn wait_for_peers(ctx: &LogContext) -> Result<(), Refusal> {
    ctx.check_not_fenced()?;
    let mut confirmed_by = ctx.restore_fence.confirmed_by.subscribe();
    let majority = async { confirmed_by.wait_for(|peers| is_majority(ctx, peers)).await.is_ok() };
    if tokio::time::timeout(HEARTBEAT_WAIT, majority).await.unwrap_or(false) {
        return Ok(());
    }
    Err(ExactReason::LOG_UNCONFIRMED.into())
}

/// Records that a peer has accepted a heartbeat. Call this after any acceptance from that peer is in the log.
pub fn confirm(ctx: &LogContext, peer: &NodeName) {
    ctx.restore_fence.confirmed_by.send_if_modified(|peers| peers.insert(peer.clone()));
}

/// Logs a `restore-accepted` entry. The first one since startup changes the origin, in the same transaction. Later ones
/// are other operators' acceptances of the same restore.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub async fn log_accepted_restore(ctx: &LogContext, entry: Vec<u8>) -> Result<(), Refusal> {
    let mut has_new_origin = ctx.public.has_new_origin.lock().await;
    let mut writes = Vec::new();
    if !*has_new_origin {
        let mark = RestoreMark::next(restore_mark(ctx)?, &entry);
        writes.push(Write::Evidence(EvidenceWrite::RestoreMark(mark.to_string())));
    }
    commit(ctx, WriteBatch { writes, log_entries: vec![entry] }).await?;
    *has_new_origin = true;
    Ok(())
}
