//! Keeps the pool of presignatures filled, and takes part in presigning sessions that other nodes lead.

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
use tally_domain::{Edition, Epoch, KeyName, NodeName, Reason, Refusal};
use tally_proto::v1;
use tally_signer::presign::{self, PresignParams};

/// Pause between refills, unless a key needed more presignatures than one session makes. Demand accumulates meanwhile,
/// so that one session makes several presignatures.
const PAUSE: Duration = Duration::from_millis(100);

/// How often unusable presignatures are removed from the pool. Their use is refused immediately, so this only clears
/// them from memory.
const SWEEP_EVERY: Duration = Duration::from_millis(500);

/// Timeout of one presigning session, so that a slow peer cannot starve the other keys.
const SESSION_TIMEOUT: Duration = Duration::from_secs(30);

/// Maintains the pool until the node stops. No peer can delay the sweep.
pub async fn maintain(ctx: Arc<SignContext>) {
    let host = NodeHost::new(&ctx);
    let sweeping = async {
        loop {
            presign::drop_unusable(&host);
            ctx.metrics.count_round(Task::Presign);
            tokio::time::sleep(SWEEP_EVERY).await;
        }
    };
    tokio::join!(sweeping, fill(&ctx, &host));
}

/// Refills the pool, one session at a time and round-robin over the keys.
async fn fill(ctx: &SignContext, host: &NodeHost) {
    let mut backoffs = HashMap::new();
    loop {
        let shortfalls =
            if ctx.check_can_participate().is_ok() { ctx.presignatures.shortfalls(now()) } else { Vec::new() };
        backoffs.retain(|(key, _), _| shortfalls.iter().any(|(short_key, _)| short_key == key));
        let mut is_behind = false;
        for (key, count) in shortfalls {
            let generated = refill(ctx, host, &key, count, &mut backoffs).await;
            is_behind |= generated.is_some_and(|generated| generated < count);
        }
        if !is_behind {
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// Makes up to `count` presignatures with the first eligible peers in order of reachability, and returns the number on
/// success. After a failure, the session's peers are skipped for a backoff period.
async fn refill(
    ctx: &SignContext,
    host: &NodeHost,
    key: &KeyName,
    count: usize,
    backoffs: &mut HashMap<(KeyName, NodeName), Backoff>,
) -> Option<usize> {
    let record = presign::signing_key(host, key).ok()?;
    let mut peers = ctx.peers.by_reachability();
    peers.retain(|peer| {
        // Nodes of version 0.1 lack the call.
        let is_supported = ctx.peers.status(peer).edition.is_some_and(|edition| edition >= Edition::Two.number());
        let is_due = backoffs.get(&(key.clone(), peer.clone())).is_none_or(|backoff| backoff.is_due(Instant::now()));
        is_supported && is_due && presign::can_request(host, &record, peer)
    });
    let peers = peers.get(..usize::from(record.threshold.t()) - 1)?;
    let count = count.min(presign::session_max(record.scheme));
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
    generated.ok().map(|()| count)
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
