//! Generates presignatures ahead of demand (`docs/adr/0023`). A node requests them from a signer set that it will lead,
//! and every member keeps its part in its [`Pool`].
//!
//! ```text
//! generate -> request_presignatures -> join at each member -> session -> pool
//! ```

mod session;

pub use crate::presign_pool::{KEPT_READY, Pool, PoolLevel, PoolScope, RefillSlot};
pub use session::{PresignInputs, PresignSession};

use crate::checks;
use crate::host::{Host, SessionKey};
use crate::lead::{LeaderHost, is_ready, signer_set};
use crate::member::{check_signer, read_signer_set};
use crate::session::{FailedSession, Members, SessionError};
use crate::shares::check_epoch;
use rand_core::Rng as _;
use std::sync::Arc;
use tally_domain::key::{KeyRecord, KeyState};
use tally_domain::{Edition, EditionRule, Epoch, KeyName, NodeName, Reason, Refusal, Scheme, SignerSet};
use tally_ports::store::WriteBatch;

/// Maximum number of presignatures per session. A batch takes up to a few tenths of a second on one core, after which
/// another key gets its turn. Nodes that lack edition 3 refuse the larger batches.
pub fn session_max(scheme: Scheme, edition: Edition) -> usize {
    match (scheme, edition.has(EditionRule::LargePresignSessions)) {
        (Scheme::EcdsaSecp256k1, false) => 8,
        (Scheme::EcdsaSecp256k1, true) => 24,
        (Scheme::Ed25519 | Scheme::Taproot, false) => 64,
        (Scheme::Ed25519 | Scheme::Taproot, true) => tally_mpc::batch::FROST_GROUP,
    }
}

/// A leader's unchecked request for presignatures.
#[derive(Debug, Clone)]
pub struct PresignParams {
    pub session: SessionKey,
    pub key: KeyName,
    /// The epoch of the leader's share.
    pub epoch: Epoch,
    /// [`SignerSet::to_bytes`].
    pub signers: Vec<u8>,
    pub count: usize,
}

/// A [`LeaderHost`] that requests presignatures.
#[expect(async_fn_in_trait, reason = "the node's futures are `Send`, the simulator's are not")]
pub trait PresignHost: LeaderHost {
    /// Sends the request to peers. Returns one answer per peer, in the given order.
    async fn request_presignatures(&self, peers: &[NodeName], params: &PresignParams) -> Vec<Result<(), Refusal>>;
    /// Runs a [`PresignSession`] to its end.
    async fn run_presigning(&self, inbox: Self::Inbox, inputs: PresignInputs) -> Result<(), FailedSession>;
}

/// The record of a key that may sign now.
///
/// # Errors
/// `KEY_NOT_FOUND`, `KEY_NOT_ACTIVE`, `FROZEN`.
pub fn signing_key(host: &impl Host, name: &KeyName) -> Result<Arc<KeyRecord>, Refusal> {
    let (record, state) = host.key(name).ok_or(Reason::KeyNotFound)?;
    if state != KeyState::Active {
        return Err(Reason::KeyNotActive.into());
    }
    host.freezes().check(name).map(|()| record)
}

/// Whether a leader would request presignatures from this peer now.
pub fn can_request(host: &impl LeaderHost, record: &KeyRecord, peer: &NodeName) -> bool {
    record.party(peer).is_some()
        && is_ready(host, &record.name, peer)
        && checks::check_not_blocked(host, record, peer).is_ok()
}

/// Drops presignatures that have expired, whose key is frozen or has new shares, that another engine has made, or that
/// involve a banned or fenced peer. A leader also drops those that involve an unreachable peer, so that it requests new
/// ones from the others. Pairings that have ended are dropped too.
pub fn drop_unusable(host: &impl LeaderHost) {
    host.pairings().forget_ended(host.now());
    host.pool().waiting.drop_expired(host.now());
    let engine = host.bundle().ecdsa_engine();
    host.pool().retain(host.now(), |scope| {
        let is_usable = |peer: &NodeName| match scope.leader == *host.name() {
            true => is_ready(host, &scope.key, peer),
            false => !host.is_banned(&scope.key, peer) && !host.is_fenced(peer),
        };
        signing_key(host, &scope.key).is_ok_and(|record| scope.is_current(&record, engine))
            && scope.signers.iter().filter(|signer| *signer != host.name()).all(is_usable)
    });
}

/// Makes `count` presignatures with t - 1 `peers`, for signatures that this node will lead.
///
/// # Errors
/// A [`Refusal`] of this node, of a peer, or of the session.
pub async fn generate(
    host: &impl PresignHost,
    record: Arc<KeyRecord>,
    peers: &[NodeName],
    count: usize,
) -> Result<(), Refusal> {
    let (members, signers) = signer_set(&record, host.name(), peers)?;
    let mut session = SessionKey::default();
    host.rng().fill_bytes(&mut session);
    let key = record.name.clone();
    let me = members.me();
    let params = PresignParams { session, key: key.clone(), epoch: record.epoch, signers: signers.to_bytes(), count };
    let (inbox, inputs) = prepare(host, host.name().clone(), record, (members, signers), &params).await?;
    let responses = host.request_presignatures(peers, &params).await;
    if let Some(refusal) = responses.iter().find_map(|response| response.as_ref().err()) {
        for (peer, _) in peers.iter().zip(&responses).filter(|(_, response)| response.is_ok()) {
            host.send(peer, &key, session, me, SessionError::dismissal());
        }
        return Err(refusal.clone());
    }
    host.run_presigning(inbox, inputs).await.map_err(|failed| failed.refusal)
}

/// Answers a request for presignatures. The caller runs the session. The policy is not evaluated, because a
/// presignature signs nothing without a signing request.
///
/// # Errors
/// A [`Refusal`].
pub async fn join<H: Host>(
    host: &H,
    leader: NodeName,
    params: &PresignParams,
) -> Result<(H::Inbox, PresignInputs), Refusal> {
    check_signer(host.bundle().roster(), host.name())?;
    let record = signing_key(host, &params.key)?;
    check_epoch(&record, params.epoch)?;
    let set = read_signer_set(host, &leader, &record, &params.signers)?;
    prepare(host, leader, record, set, params).await
}

/// Opens the session, unless this leader already has one that refills the pool. Writes a [pending-check
/// marker](crate::checks) if the session checks peer messages.
async fn prepare<H: Host>(
    host: &H,
    leader: NodeName,
    record: Arc<KeyRecord>,
    (members, signers): (Members, SignerSet),
    params: &PresignParams,
) -> Result<(H::Inbox, PresignInputs), Refusal> {
    let edition = host.bundle().edition();
    if !(1..=session_max(record.scheme, edition)).contains(&params.count) {
        return Err(Refusal::new(Reason::ParameterRange).with("field", "count"));
    }
    let engine = host.bundle().ecdsa_engine();
    let refill = host.pool().begin_refill(PoolScope::new(&record, engine, &leader, &members), record.scheme)?;
    let share = host.share(&record).await?;
    let mut inbox = host.open_inbox(params.session, &members)?;
    if let Some(marker_write) = checks::mark_check_pending(host, &mut inbox, (&record, engine), &members)? {
        host.commit(WriteBatch { writes: vec![marker_write], log_entries: Vec::new() }).await?;
    }
    let boot = host.boot().clone();
    let pairings = host.pairings();
    let count = params.count;
    Ok((
        inbox,
        PresignInputs { record, share, engine, edition, pairings, boot, members, signers, leader, count, refill },
    ))
}
