//! Keeps the pool of presignatures filled, and takes part in presigning sessions that other nodes lead.

mod waiters;

pub use waiters::RefillWaiters;

use super::drive::drive_presigning;
use super::host::NodeHost;
use crate::clock::now;
use crate::features::sign::SignContext;
use crate::net::wire;
use crate::state::backoff::Backoff;
use crate::timings::Task;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tally_domain::{EcdsaEngine, EditionRule, Epoch, KeyName, NodeName, Reason, Refusal};
use tally_proto::v1;
use tally_signer::presign::{self, PresignParams};
use waiters::Activity;

/// Time between the starts of two rounds of refills, unless a key needed more presignatures than one session makes.
/// Demand accumulates meanwhile, so that one session makes several presignatures.
const REFILL_EVERY: Duration = Duration::from_millis(100);

/// How long refills keep one order of the peers. Concurrent requests then go to the same peer, where they share
/// messages and writes, and over time the load still spreads over equally near peers.
const PEER_ORDER_LIFETIME: Duration = Duration::from_secs(2);

/// How often unusable presignatures are removed from the pool. Their use is refused immediately, so this only clears
/// them from memory.
const SWEEP_EVERY: Duration = Duration::from_millis(500);

/// Timeout of one presigning session, so that a slow peer cannot starve the other keys.
const SESSION_TIMEOUT: Duration = Duration::from_secs(30);

/// Maintains the pool until the node stops. No peer can delay the sweep.
pub async fn maintain(ctx: Arc<SignContext>) {
    warn_of_unknown_keys(&ctx);

    let host = NodeHost::new(&ctx);
    let sweeping = async {
        loop {
            presign::drop_unusable(&host);
            apply_distances(&ctx);
            ctx.metrics.count_round(Task::Presign);
            tokio::time::sleep(SWEEP_EVERY).await;
        }
    };
    tokio::join!(sweeping, fill(&ctx, &host));
}

/// A mistyped name in `keep_ready` would otherwise have no visible effect. It is no error: the key may be created later.
fn warn_of_unknown_keys(ctx: &SignContext) {
    let holds_share = |key: &KeyName| ctx.keys.get(key).is_some_and(|entry| entry.record.party(ctx.name()).is_some());
    for key in ctx.config.signing.keep_ready.iter().filter(|key| !holds_share(key)) {
        tracing::warn!(%key, "[signing] `keep_ready` names a key of which this node holds no share; only a signer's threshold keys have presignatures");
    }
}

/// Passes the measured distances to the pool and to admission control.
fn apply_distances(ctx: &SignContext) {
    ctx.presignatures.set_distance_ranks(ctx.peers.distance_ranks());
    // Nodes that lack edition 3 would refuse the additional sessions.
    if ctx.bundle().edition().has(EditionRule::LargePresignSessions) {
        ctx.load.set_round_trip(ctx.peers.median_round_trip());
    }
}

/// Waits for the running refill if the key's pool is empty and the node is busy; see [`waiters`].
pub(super) async fn wait_if_busy(ctx: &SignContext, key: &KeyName) {
    if !ctx.refill_waiters.is_running(key) || ctx.presignatures.ready(key) > 0 {
        return;
    }
    let activity = Activity { requests: ctx.inflight().count(), sessions: ctx.sessions.count() };
    if let Some(mut refill) = ctx.refill_waiters.admit(key, activity) {
        // However the wait ends, the request continues. Without a presignature, it runs a session.
        let _ = tokio::time::timeout(waiters::WAIT_MAX, refill.changed()).await;
    }
}

/// How a refill ended.
enum Refill {
    /// The key cannot sign now, or too few of its holders can be asked.
    Skipped,
    Failed,
    /// This many presignatures were made.
    Made(usize),
}

/// Refills the pool, one session at a time and round-robin over the keys.
async fn fill(ctx: &SignContext, host: &NodeHost) {
    let mut backoffs = HashMap::new();
    let mut order = PeerOrder { peers: Vec::new(), expires_at: Instant::now() };
    loop {
        let next_round = tokio::time::Instant::now() + REFILL_EVERY;
        let can_participate = ctx.check_can_participate().is_ok();
        let shortfalls = if can_participate { ctx.presignatures.shortfalls(now()) } else { Vec::new() };
        backoffs.retain(|(key, _), _| {
            ctx.config.signing.keep_ready.contains(key) || shortfalls.iter().any(|(short_key, _)| short_key == key)
        });

        let mut is_behind = false;
        for (key, count) in shortfalls {
            let outcome = refill(ctx, host, &key, count, order.peers(ctx), &mut backoffs).await;
            is_behind |= matches!(outcome, Refill::Made(made) if made < count);
        }

        // Keys without demand get one session after each round. Demand never waits behind all of them, nor starves them.
        let unready = if can_participate { ctx.presignatures.ready_shortfalls(now()) } else { Vec::new() };
        for (key, count) in unready {
            if !matches!(refill(ctx, host, &key, count, order.peers(ctx), &mut backoffs).await, Refill::Skipped) {
                break;
            }
        }

        if !is_behind {
            tokio::time::sleep_until(next_round).await;
        }
    }
}

/// The peers in the order in which refills ask them.
struct PeerOrder {
    peers: Vec<NodeName>,
    expires_at: Instant,
}

impl PeerOrder {
    fn peers(&mut self, ctx: &SignContext) -> Vec<NodeName> {
        if Instant::now() >= self.expires_at {
            *self = Self { peers: ctx.peers.by_reachability(), expires_at: Instant::now() + PEER_ORDER_LIFETIME };
        }
        self.peers.clone()
    }
}

/// Makes up to `count` presignatures with the first eligible `peers`. After a failure, the session's peers are skipped
/// for a backoff period.
async fn refill(
    ctx: &SignContext,
    host: &NodeHost,
    key: &KeyName,
    count: usize,
    mut peers: Vec<NodeName>,
    backoffs: &mut HashMap<(KeyName, NodeName), Backoff>,
) -> Refill {
    // A witness, or a signer that a reshare has left out, can know a key without holding a share.
    let Some(record) = presign::signing_key(host, key).ok().filter(|record| record.party(ctx.name()).is_some()) else {
        return Refill::Skipped;
    };
    peers.retain(|peer| {
        // Nodes of version 0.1 lack the call.
        let is_supported = EditionRule::Presignatures.is_supported_at(ctx.peers.status(peer).edition);
        let is_due = backoffs.get(&(key.clone(), peer.clone())).is_none_or(|backoff| backoff.is_due(Instant::now()));
        is_supported && is_due && presign::can_request(host, &record, peer)
    });
    let Some(peers) = peers.get(..usize::from(record.threshold.t()) - 1) else { return Refill::Skipped };

    let engine = ctx.bundle().ecdsa_engine().for_scheme(record.scheme);
    // An ECDSA refill is slow with the legacy engine, and between distant nodes, because every four presignatures take
    // further round trips. It then keeps the small size of edition 2, and no request waits for it.
    let is_slow = engine.is_some_and(|engine| engine == EcdsaEngine::Legacy || ctx.load.distance_factor() > 1);
    let edition = if is_slow { EditionRule::LargePresignSessions.last_without() } else { ctx.bundle().edition() };
    let count = count.min(presign::session_max(record.scheme, edition));
    let _waiters = (engine.is_some() && !is_slow).then(|| ctx.refill_waiters.begin(key, count));
    let generated = tokio::time::timeout(SESSION_TIMEOUT, presign::generate(host, record, peers, count)).await;
    let generated = generated.unwrap_or(Err(Reason::Deadline.into()));

    for peer in peers {
        let backoff = backoffs.entry((key.clone(), peer.clone())).or_default();
        match &generated {
            Ok(()) => _ = backoff.record_success(),
            Err(refusal) if backoff.record_failure(refusal.reason.as_str(), Instant::now()) => {
                tracing::info!(%key, %peer, %refusal, "no presignatures are made with this peer for now");
            }
            Err(_) => {}
        }
    }
    generated.map_or(Refill::Failed, |()| Refill::Made(count))
}

/// Accepts a leader's presigning request, and takes part in the background.
///
/// # Errors
/// A [`Refusal`].
pub async fn on_request(
    ctx: Arc<SignContext>,
    leader: NodeName,
    request: v1::PresignRequest,
) -> Result<v1::PresignResponse, Refusal> {
    let params = PresignParams {
        session: wire::session(&request.session)?,
        key: KeyName::parse(&request.key).map_err(|_| Refusal::malformed("key"))?,
        epoch: Epoch(request.epoch),
        signers: request.signers,
        count: usize::try_from(request.count).unwrap_or(usize::MAX),
    };
    let (inbox, inputs) = presign::join(&NodeHost::new(&ctx), leader, &params).await?;
    // The driver logs a failure and tells the other members.
    tokio::spawn(async move { drive_presigning(&ctx, inbox, inputs).await });
    Ok(v1::PresignResponse {})
}
