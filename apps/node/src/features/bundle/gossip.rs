//! Gossips policy bundles. A node announces a new bundle to every peer, which fetches and verifies it independently. A
//! node that was unreachable fetches the activations it missed before it takes part in anything.

use crate::clock::now;
use crate::features::bundle::position::Position;
use crate::features::bundle::propose::Source;
use crate::features::bundle::query::{Answer, Query, Replies, Reply, Step};
use crate::features::bundle::{
    self, BundleContext, BundleState, KnownBundle, collect, consents, peer_vetoes, polls, propose, renewal, revote,
    transfer, vote,
};
use crate::net::wire;
use crate::telemetry::causes::tampered;
use crate::timings::timings;
use futures_util::future::join_all;
use prost::Message as _;
use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::activation::{BundleCertificate, BundleName, ReadyProof};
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
    let query = Query::poll(Position::load(ctx, &ctx.bundle())?.voter.kind);
    Ok(acknowledgements(ctx, &ask(ctx, ctx.peers.by_reachability(), name, &query).await?))
}

pub(super) fn acknowledgements(ctx: &BundleContext, replies: &Replies) -> v1::Told {
    let mut told = v1::Told::default();
    for (peer, reply) in replies.iter().filter(|(node, _)| *node != ctx.name()) {
        let list = if reply.answer().is_some() { &mut told.acknowledged } else { &mut told.waiting };
        list.push(peer.to_string());
    }
    told
}

/// Announces a bundle to these peers together with a query.
///
/// # Errors
/// `BUNDLE_NOT_FOUND`, `STORAGE`.
pub(super) async fn ask(
    ctx: &Arc<BundleContext>,
    peers: Vec<NodeName>,
    name: BundleName,
    query: &Query,
) -> Result<Replies, Refusal> {
    let known = Arc::new(bundle::find(ctx, name)?.ok_or(Reason::BundleNotFound)?);
    let calls = peers.into_iter().map(|peer| {
        let task_ctx = ctx.clone();
        let known = known.clone();
        let to = peer.clone();
        let query = query.clone();
        // Spawn a task, so that the call continues after the timeout.
        let work = tokio::spawn(async move { announce_to(&task_ctx, &known, &to, &query).await });
        async move {
            let reply = match tokio::time::timeout(timings().bundle_gossip, work).await {
                Ok(Ok(Ok(answer))) => Reply::Answered(answer),
                Ok(Ok(Err(refusal))) if !matches!(refusal.reason, Reason::Signers | Reason::Deadline) => {
                    Reply::Refused(refusal)
                }
                _ if ctx.peers.status(&peer).is_one_way() => Reply::OneWay,
                _ if is_silent(ctx, &peer) => Reply::Silent,
                _ => Reply::Slow,
            };
            (peer, reply)
        }
    });
    Ok(join_all(calls).await.into_iter().collect())
}

/// Whether a peer has been unreachable for so long that it may be lost.
pub(super) fn is_silent(ctx: &BundleContext, peer: &NodeName) -> bool {
    let status = ctx.peers.status(peer);
    let silence_ms = now().0.saturating_sub(status.last_seen.unwrap_or(ctx.started_at).0);
    !status.reachable && Duration::from_millis(silence_ms) >= timings().peer_silence
}

async fn announce_to(
    ctx: &Arc<BundleContext>,
    known: &KnownBundle,
    peer: &NodeName,
    query: &Query,
) -> Result<Answer, Refusal> {
    let decode_veto =
        |bytes: &Vec<u8>| SignedMessage::decode(bytes.as_slice()).map_err(tampered("a veto")).map_err(Refusal::from);
    // The peer would refuse the whole call for a veto that names another version.
    let vetoes = known.vetoes.iter().filter(|veto| veto.bundle == known.row.bundle);
    let vetoes = vetoes.map(|veto| decode_veto(&veto.message)).collect::<Result<Vec<_>, _>>()?;
    let request = v1::TellBundleRequest {
        version: known.row.bundle.version,
        digest: known.row.bundle.digest.0.to_vec(),
        vetoes: vetoes.iter().map(wire::signed_message_to_proto).collect(),
        certificate: certificate(known)?
            .map(|c| c.votes.iter().map(wire::signed_message_to_proto).collect())
            .unwrap_or_default(),
        envelope: transfer::enclosure(ctx, known, peer)?,
        ..query.to_proto()
    };
    let response = ctx.peers.call_with_probe(peer, |mut p| async move { p.tell_bundle(request).await }).await.inspect_err(|r| {
        tracing::warn!(peer = %peer, bundle = %known.row.bundle, reason = r.reason.as_str(), "the peer did not accept the bundle");
    })?;
    ctx.proposals.record_ack(known.announced_state(), peer);
    Ok(Answer::from_proto(response))
}

fn certificate(known: &KnownBundle) -> Result<Option<BundleCertificate>, Refusal> {
    let decode = |(bytes, _): &(Vec<u8>, _)| BundleCertificate::decode(bytes.as_slice());
    Ok(known.row.activated.as_ref().map(decode).transpose().map_err(tampered("a bundle's certificate"))?)
}

/// Handles a peer's announcement of a bundle. Fetches the bundle if it is new and records its vetoes. Then activates
/// it, or answers the peer's query.
///
/// # Errors
/// As [`propose::store`]; `PROTOCOL_VIOLATION`.
pub async fn on_announcement(
    ctx: &Arc<BundleContext>,
    from: NodeName,
    request: v1::TellBundleRequest,
) -> Result<v1::TellBundleResponse, Refusal> {
    let protocol_violation = || Refusal::new(Reason::ProtocolViolation).with("round", "bundle");
    let digest = Digest::from_slice(&request.digest).ok_or_else(protocol_violation)?;
    let name = BundleName { version: request.version, digest };
    let active = ctx.bundle();
    let lengths = [request.vetoes.len(), request.certificate.len(), request.without.len(), request.proof.len()];
    if lengths.iter().any(|length| *length > active.roster().max_nodes()) {
        return Err(protocol_violation());
    }
    let query = Query::from_proto(&request).ok_or_else(protocol_violation)?;
    for veto in request.vetoes {
        peer_vetoes::store(ctx, name, wire::signed_message_from_proto(veto)).await?;
    }
    let mut is_new = false;
    if bundle::find(ctx, name)?.is_none() {
        let source = match ReadyProof::verify(query.kind, &query.proof, active.roster()) {
            Ok(proof) if proof.vote.bundle == name => Source::Quorum { bundle: name, kind: query.kind },
            _ => Source::Peer,
        };
        match transfer::receive(ctx, &from, name, source, request.envelope).await {
            // The transfer continues, and holds the lock that an answer would wait for.
            Err(loading) if loading.reason == Reason::BundleWaits => return Err(loading),
            Err(refusal) => return Ok(peer_vetoes::answer_for_twin(ctx, name, refusal).await?.into_proto()),
            Ok(()) => {}
        }
        is_new = true;
    }
    if !request.certificate.is_empty() {
        let certificate = wire::bundle_certificate_from_proto(request.certificate);
        let bytes = bundle::bytes(ctx, &digest)?;
        match propose::activate_certified(ctx, &bytes, &certificate).await {
            Err(chain_error) if chain_error.reason == Reason::BundleChain => catch_up(ctx, &from).await,
            outcome => drop(outcome?),
        }
    } else if is_new {
        // Forward it, because the peer may crash before it has reached every node.
        gossip_bundles(ctx);
    }
    let answer = match query.step {
        Step::Poll | Step::Confirm => vote::answer(ctx, name, &query).await,
        // A malicious node could otherwise keep displacing the other nodes' rounds.
        _ if consents::check_gone(ctx, active.roster(), &from).is_ok() => {
            Err(Refusal::new(Reason::BundleRoster).with("detail", format!("its operator has declared {from} gone")))
        }
        Step::Ready(_) | Step::Vote(_) => vote::answer(ctx, name, &query).await,
        Step::VoteWithoutRound => polls::answer(ctx, name, &query).await,
    };
    Ok(answer?.into_proto())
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
    let mut activations = Vec::new();
    let mut after = request.after.clone();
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
    if let Err(refusal) = start_gossip(ctx) {
        tracing::warn!(%refusal, "cannot announce bundles to peers");
    }
}

fn start_gossip(ctx: &Arc<BundleContext>) -> Result<(), Refusal> {
    let active = ctx.bundle();
    let kind = Position::load(ctx, &active)?.voter.kind;
    revote::note_revote(ctx, &active, kind);

    let mut due = Vec::new();
    let mut failed = Vec::new();
    // A veto matters only until another bundle becomes active. A machine that joined later could not verify it.
    for known in bundle::all(ctx)?.into_iter().filter(|known| known.row.previous == Some(active.digest())) {
        let is_pending = renewal::is_pending(ctx, &known)?;
        if known.has_vote || known.state == BundleState::Ready && is_pending {
            due.push(known.row.bundle);
        } else if is_pending {
            tokio::spawn(announce_pending(ctx.clone(), known, Query::poll(kind)));
        } else {
            failed.push(known);
        }
    }

    // A peer is most likely to lack the latest veto.
    failed.sort_by_key(|known| Reverse(known.row.first_seen));
    let failed: Arc<[KnownBundle]> = failed.into();
    for peer in ctx.peers.by_reachability() {
        tokio::spawn(announce_in_turn(ctx.clone(), failed.clone(), peer, Query::poll(kind)));
    }
    tokio::spawn(collect_in_turn(ctx.clone(), due));
    Ok(())
}

async fn announce_pending(ctx: Arc<BundleContext>, known: KnownBundle, query: Query) {
    for peer in ctx.peers.by_reachability() {
        announce_if_new(&ctx, &known, &peer, &query).await;
    }
}

/// Announces vetoed and expired bundles one at a time. They accumulate, and a restart repeats them all. Sent together,
/// they would time out and be sent again for ever, and leave the peer no time to vote.
async fn announce_in_turn(ctx: Arc<BundleContext>, failed: Arc<[KnownBundle]>, peer: NodeName, query: Query) {
    let Some(_turn) = ctx.proposals.try_announce_lock(&peer) else { return };
    for known in failed.iter() {
        announce_if_new(&ctx, known, &peer, &query).await;
    }
}

async fn announce_if_new(ctx: &Arc<BundleContext>, known: &KnownBundle, peer: &NodeName, query: &Query) {
    if ctx.peers.status(peer).reachable && !ctx.proposals.has_acknowledged(known.announced_state(), peer) {
        // A failure has been logged; the next round tries again.
        let _ = announce_to(ctx, known, peer, query).await;
    }
}

/// All nodes try the lowest version first, so that rivals do not keep displacing each other's rounds.
async fn collect_in_turn(ctx: Arc<BundleContext>, due: Vec<BundleName>) {
    let Some(_turn) = ctx.proposals.try_collect_lock() else { return };
    for name in due {
        match collect::collect(&ctx, name).await {
            Ok(()) => return,
            Err(refusal) => {
                tracing::warn!(bundle = %name, reason = refusal.reason.as_str(), "the bundle is not active yet")
            }
        }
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
