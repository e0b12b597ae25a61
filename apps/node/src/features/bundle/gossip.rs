//! Gossips policy bundles. A node announces a new bundle to every peer, which fetches and verifies it independently. A
//! node that was unreachable fetches the activations it missed before it takes part in anything.

use crate::features::bundle::vote::{self, Stage, VoteQuery, VoteReply};
use crate::features::bundle::{self, BundleContext, BundleState, KnownBundle, propose, transfer};
use crate::net::wire;
use crate::timings::timings;
use futures_util::future::join_all;
use prost::Message as _;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::activation::{BundleCertificate, BundleName};
use tally_domain::boot::SignedMessage;
use tally_domain::{Digest, NodeName, Reason, Refusal};
use tally_proto::v1;

/// Maximum activations per response. Each quorum certificate takes a few KiB.
const ACTIVATIONS_MAX: usize = 8;

/// Maximum responses fetched from one peer while catching up. This covers a few hundred versions, more than a year of
/// weekly updates.
const ROUNDS_MAX: usize = 32;

/// The number of retries for an operation that hit a bundle change, and the pause that lets nodes catch up. An
/// activation takes milliseconds on each node.
const RETRIES_MAX: usize = 3;
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Announces a bundle, its vetoes and its activation to every peer. Returns which peers have and have not acknowledged
/// it.
///
/// # Errors
/// `BUNDLE_NOT_FOUND`, `STORAGE`.
pub async fn announce_to_all(ctx: &Arc<BundleContext>, name: BundleName) -> Result<v1::Told, Refusal> {
    let acknowledged: Vec<_> = query_all(ctx, name, &VoteQuery::default()).await?.into_keys().collect();
    let bundle = ctx.bundle();
    let others = bundle.roster().nodes.iter().map(|n| &n.name).filter(|peer| *peer != ctx.name());
    let waiting = others.filter(|peer| !acknowledged.contains(peer)).map(ToString::to_string).collect();
    Ok(v1::Told { acknowledged: acknowledged.iter().map(ToString::to_string).collect(), waiting })
}

/// Announces a bundle to every peer, and returns the answers of those that accepted it.
///
/// # Errors
/// `BUNDLE_NOT_FOUND`, `STORAGE`.
pub(super) async fn query_all(
    ctx: &Arc<BundleContext>,
    name: BundleName,
    query: &VoteQuery,
) -> Result<BTreeMap<NodeName, VoteReply>, Refusal> {
    let known = Arc::new(bundle::find(ctx, name)?.ok_or(Reason::BundleNotFound)?);
    let calls = ctx.peers.by_reachability().into_iter().map(|peer| {
        let (ctx, known, query) = (ctx.clone(), known.clone(), query.clone());
        // Spawn a task, so that the call continues after the timeout.
        let work = tokio::spawn(async move { (peer.clone(), announce_to(&ctx, &known, &peer, &query).await) });
        tokio::time::timeout(timings().bundle_gossip, work)
    });
    let responses = join_all(calls).await.into_iter().filter_map(|response| response.ok()?.ok());
    Ok(responses.filter_map(|(peer, response)| Some((peer, response.ok()?))).collect())
}

async fn announce_to(
    ctx: &Arc<BundleContext>,
    known: &KnownBundle,
    peer: &NodeName,
    query: &VoteQuery,
) -> Result<VoteReply, Refusal> {
    let decode_veto =
        |bytes: &Vec<u8>| SignedMessage::decode(bytes.as_slice()).map_err(|_| Refusal::from(Reason::Tampered));
    let vetoes = known.vetoes.iter().map(|veto| decode_veto(&veto.message)).collect::<Result<Vec<_>, _>>()?;
    let request = v1::TellBundleRequest {
        version: known.row.bundle.version,
        digest: known.row.bundle.digest.0.to_vec(),
        vetoes: vetoes.iter().map(wire::signed_message_to_proto).collect(),
        certificate: certificate(known)?
            .map(|c| c.votes.iter().map(wire::signed_message_to_proto).collect())
            .unwrap_or_default(),
        without: query.excluded.iter().map(ToString::to_string).collect(),
        enough_willing: query.stage == Stage::Voting,
        confirming: query.stage == Stage::Confirming,
    };
    let response = ctx.peers.call_with_probe(peer, |mut p| async move { p.tell_bundle(request).await }).await.inspect_err(|r| {
        tracing::warn!(peer = %peer, bundle = %known.row.bundle, reason = r.reason.as_str(), "the peer did not accept the bundle");
    })?;
    ctx.proposals.record_ack(known.announced_state(), peer);
    if response.vote.is_some() || response.willing {
        return Ok(Ok(response.vote.map(wire::signed_message_from_proto)));
    }
    // Nodes of version 0.1 give no reason.
    let refusal = Refusal::new(Reason::parse(&response.reason).unwrap_or(Reason::BundleWaits));
    Ok(Err(if response.detail.is_empty() { refusal } else { refusal.with("detail", response.detail) }))
}

fn certificate(known: &KnownBundle) -> Result<Option<BundleCertificate>, Refusal> {
    let decode = |(bytes, _): &(Vec<u8>, _)| BundleCertificate::decode(bytes.as_slice());
    known.row.activated.as_ref().map(decode).transpose().map_err(|_| Reason::Tampered.into())
}

/// Handles a peer's announcement of a bundle. Fetches the bundle if it is new and records its vetoes. Then activates
/// it, or votes for it if no time lock remains.
///
/// # Errors
/// As [`propose::store_from_peer`]; `PROTOCOL_VIOLATION`.
pub async fn on_announcement(
    ctx: &Arc<BundleContext>,
    from: NodeName,
    request: v1::TellBundleRequest,
) -> Result<v1::TellBundleResponse, Refusal> {
    let protocol_violation = || Refusal::new(Reason::ProtocolViolation).with("round", "bundle");
    let digest = Digest::from_slice(&request.digest).ok_or_else(protocol_violation)?;
    let name = BundleName { version: request.version, digest };
    if request.vetoes.len().max(request.certificate.len()).max(request.without.len())
        > ctx.bundle().roster().max_nodes()
    {
        return Err(protocol_violation());
    }
    for veto in request.vetoes {
        propose::store_veto(ctx, name, wire::signed_message_from_proto(veto)).await?;
    }
    let mut is_new = false;
    if bundle::find(ctx, name)?.is_none() {
        transfer::receive(ctx, &from, name).await?;
        is_new = true;
    }
    if !request.certificate.is_empty() {
        let certificate = wire::bundle_certificate_from_proto(request.certificate);
        let bytes = bundle::bytes(ctx, &digest)?;
        match propose::activate_certified(ctx, &bytes, &certificate).await {
            Err(chain_error) if chain_error.reason == Reason::BundleChain => catch_up(ctx, &from).await,
            outcome => drop(outcome?),
        }
        return Ok(v1::TellBundleResponse::default());
    }
    if is_new {
        // Forward it, because the peer may crash before it has reached every node.
        gossip_bundles(ctx);
    }
    let excluded = request.without.iter().map(|name| NodeName::parse(name).map_err(|_| protocol_violation()));
    let stage = match (request.enough_willing, request.confirming) {
        (true, _) => Stage::Voting,
        (_, true) => Stage::Confirming,
        _ => Stage::Polling,
    };
    let query = VoteQuery { stage, excluded: excluded.collect::<Result<_, _>>()? };
    Ok(match vote::reply_to_peer(ctx, name, &query).await {
        Ok(vote) => v1::TellBundleResponse {
            vote: vote.as_ref().map(wire::signed_message_to_proto),
            willing: true,
            ..Default::default()
        },
        Err(mut refusal) => {
            let (reason, detail) = (refusal.reason.as_str().into(), refusal.metadata.remove("detail"));
            v1::TellBundleResponse { reason, detail: detail.unwrap_or_default(), ..Default::default() }
        }
    })
}

/// The bundles that became active here after the one that the request names, in order.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub fn activations(
    ctx: &BundleContext,
    request: &v1::FetchActivationsRequest,
) -> Result<v1::FetchActivationsResponse, Refusal> {
    let mut known = bundle::all(ctx)?;
    known.retain(|known| known.row.activated.is_some());
    let (mut activations, mut after) = (Vec::new(), request.after.clone());
    while let Some(next) = known.iter().find(|k| k.row.previous.is_some_and(|p| p.0 == after.as_slice())) {
        let votes = certificate(next)?.map(|c| c.votes).unwrap_or_default();
        let BundleName { version, digest } = next.row.bundle;
        let certificate = votes.iter().map(wire::signed_message_to_proto).collect();
        activations.push(v1::Activation { version, digest: digest.0.to_vec(), certificate });
        after = digest.0.to_vec();
        if activations.len() == ACTIVATIONS_MAX {
            break;
        }
    }
    Ok(v1::FetchActivationsResponse { activations })
}

/// Asks a peer which bundles became active after this node's, and activates them here.
pub async fn catch_up(ctx: &Arc<BundleContext>, peer: &NodeName) {
    let _catch_up_guard = ctx.proposals.catch_up_lock().await;
    for _ in 0..ROUNDS_MAX {
        match fetch_and_activate(ctx, peer).await {
            Ok(true) => return,
            Ok(false) => {}
            Err(refusal) => {
                tracing::warn!(peer = %peer, reason = refusal.reason.as_str(), "cannot catch up with the peer's bundles");
                return;
            }
        }
    }
}

/// Activates the bundles in one response. Returns whether the peer has no more.
async fn fetch_and_activate(ctx: &Arc<BundleContext>, peer: &NodeName) -> Result<bool, Refusal> {
    let request = v1::FetchActivationsRequest { after: ctx.bundle().digest().0.to_vec() };
    let response = ctx.peers.call(peer, |mut p| async move { p.fetch_activations(request).await }).await?;
    let is_last_page = response.activations.is_empty();
    for activation in response.activations {
        let digest = Digest::from_slice(&activation.digest).ok_or(Reason::ProtocolViolation)?;
        let bytes = match bundle::bytes(ctx, &digest) {
            Ok(bytes) => bytes,
            Err(_) => transfer::fetch(ctx, peer, digest).await?,
        };
        let certificate = wire::bundle_certificate_from_proto(activation.certificate);
        propose::activate_certified(ctx, &bytes, &certificate).await?;
    }
    Ok(is_last_page)
}

/// Catches up with all reachable peers.
pub async fn catch_up_with_all(ctx: &Arc<BundleContext>) {
    for peer in ctx.peers.by_reachability().into_iter().filter(|peer| ctx.peers.status(peer).reachable) {
        catch_up(ctx, &peer).await;
    }
}

/// Sends reachable peers the pending and vetoed bundles that they have not acknowledged since this node started.
/// Collects votes for bundles with no time lock remaining.
pub fn gossip_bundles(ctx: &Arc<BundleContext>) {
    let known = match bundle::all(ctx) {
        Ok(known) => known,
        Err(refusal) => return tracing::warn!(%refusal, "cannot announce bundles to peers"),
    };
    // A veto matters only until another bundle becomes active. A machine that joined later could not verify it.
    let active = ctx.bundle().digest();
    let is_vetoed = |k: &KnownBundle| k.state == BundleState::Vetoed && k.row.previous == Some(active);
    for known in known.into_iter().filter(|k| k.state.is_open() || is_vetoed(k)) {
        let (ctx, name) = (ctx.clone(), known.row.bundle);
        tokio::spawn(async move {
            if known.state == BundleState::Ready {
                if let Err(refusal) = vote::collect(&ctx, name).await {
                    tracing::warn!(bundle = %name, reason = refusal.reason.as_str(), "the bundle is not active yet");
                }
                return;
            }
            for peer in ctx.peers.by_reachability() {
                if ctx.peers.status(&peer).reachable && !ctx.proposals.has_acknowledged(known.announced_state(), &peer)
                {
                    // A failure has been logged; the next round tries again.
                    let _ = announce_to(&ctx, &known, &peer, &VoteQuery::default()).await;
                }
            }
        });
    }
}

/// Repeats an operation when another bundle has become active meanwhile, here or at a peer: a decision under the old
/// bundle no longer counts.
///
/// # Errors
/// Those of the operation; `BUNDLE_MISMATCH` when the nodes' bundles still differ.
pub async fn retry_on_new_bundle<T, Fut>(ctx: &Arc<BundleContext>, operation: impl Fn() -> Fut) -> Result<T, Refusal>
where
    Fut: Future<Output = Result<T, Refusal>>,
{
    for _ in 0..RETRIES_MAX {
        match operation().await {
            Err(refusal) if refusal.reason == Reason::BundleMismatch => {
                catch_up_with_all(ctx).await;
                // If the peers are behind instead, they catch up with this node meanwhile.
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            outcome => return outcome,
        }
    }
    operation().await
}
