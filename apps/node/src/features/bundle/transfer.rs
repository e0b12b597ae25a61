//! Copies a signed bundle from one node to another, in chunks.

use crate::features::bundle::propose::Source;
use crate::features::bundle::{self, BundleContext, KnownBundle, gossip, propose};
use crate::net::links::CALL_TIMEOUT;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use tally_domain::activation::BundleName;
use tally_domain::{Digest, NodeName, Reason, Refusal};
use tally_policy::BUNDLE_MAX_BYTES;
use tally_proto::v1;

/// The chunk size for sending a bundle between nodes: half the message limit.
const CHUNK_BYTES: usize = 128 * 1024;

/// A proposal is announced again at most this often, at up to 4 s each, so that its client gets an answer in time.
const REPEATS_MAX: usize = 6;

/// Maximum bundles offered with one heartbeat. Each has a task at the recipient, and a year of renewals fits.
const OFFERED_MAX: usize = 64;

#[derive(Default)]
pub(super) struct Transfers {
    /// The bundle that was requested last, so that it is not read from the store again for each chunk.
    sending: Mutex<Option<(Digest, Arc<Vec<u8>>)>>,
    /// Held while a bundle is fetched from that peer, which repeats its announcement meanwhile.
    receiving: Mutex<HashMap<NodeName, Arc<tokio::sync::Mutex<()>>>>,
}

/// Announces a proposed bundle of `size` bytes, and gives the reachable peers time to load it if it is large.
pub(super) async fn announce(ctx: &Arc<BundleContext>, name: BundleName, size: usize) -> Result<v1::Told, Refusal> {
    let is_reachable = |peer: &String| NodeName::parse(peer).is_ok_and(|peer| ctx.peers.status(&peer).reachable);
    let mut acks = gossip::announce_to_all(ctx, name).await?;
    for _ in 0..REPEATS_MAX {
        if size <= CHUNK_BYTES || !acks.waiting.iter().any(is_reachable) {
            break;
        }
        acks = gossip::announce_to_all(ctx, name).await?;
    }
    Ok(acks)
}

/// The pending bundles for a peer that this node cannot call. One may correct that peer's address, and only the peer
/// can then collect everybody's votes.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub fn offer(ctx: &BundleContext, peer: &NodeName) -> Result<Vec<v1::TellBundleRequest>, Refusal> {
    if !ctx.peers.status(peer).is_one_way() {
        return Ok(Vec::new());
    }
    let open = bundle::all(ctx)?.into_iter().rev().filter(|known| known.state.is_open());
    let names = open.take(OFFERED_MAX).map(|known| (known.row.bundle.version, known.row.bundle.digest.0.to_vec()));
    Ok(names.map(|(version, digest)| v1::TellBundleRequest { version, digest, ..Default::default() }).collect())
}

/// Fetches the bundles of a peer's [`offer`] in the background. The next heartbeat repeats the offer after a failure.
pub fn fetch_offered(ctx: &Arc<BundleContext>, from: &NodeName, offered: &[v1::TellBundleRequest]) {
    for offer in offered.iter().take(OFFERED_MAX).filter(|_| ctx.check_not_fenced().is_ok()) {
        let Some(digest) = Digest::from_slice(&offer.digest) else { continue };
        let name = BundleName { version: offer.version, digest };
        let ctx = ctx.clone();
        let from = from.clone();
        tokio::spawn(async move { receive(&ctx, &from, name, Source::Peer, None).await });
    }
}

/// The signed bundle to enclose in an announcement, for a peer that may lack it and be unable to call this node.
pub(super) fn enclosure(ctx: &BundleContext, known: &KnownBundle, peer: &NodeName) -> Result<Option<Vec<u8>>, Refusal> {
    let may_lack = known.state.is_open() && !ctx.proposals.has_acknowledged(known.announced_state(), peer);
    if !may_lack || !ctx.peers.status(peer).reachable {
        return Ok(None);
    }
    let bytes = bundle::bytes(ctx, &known.row.bundle.digest)?;
    Ok((bytes.len() <= CHUNK_BYTES).then_some(bytes))
}

/// Fetches, verifies and stores a bundle that a peer has announced.
///
/// A large bundle or a distant peer can take longer than a call may last. The work then continues in the background,
/// and the peer gets `BUNDLE_WAITS` in time, so that it does not take this node for unreachable.
pub(super) async fn receive(
    ctx: &Arc<BundleContext>,
    from: &NodeName,
    name: BundleName,
    source: Source,
    enclosed: Option<Vec<u8>>,
) -> Result<(), Refusal> {
    let lock = ctx.transfers.receiving.lock().entry(from.clone()).or_default().clone();
    let ctx = ctx.clone();
    let from = from.clone();
    let work = async move {
        let guard = lock.lock_owned().await;
        let task = tokio::spawn(async move {
            let _guard = guard;
            fetch_and_store(&ctx, &from, name, source, enclosed).await
        });
        task.await.map_err(|_| Refusal::from(Reason::Bug))?
    };
    let outcome = tokio::time::timeout(CALL_TIMEOUT * 3 / 4, work).await;
    outcome.unwrap_or_else(|_| Err(Refusal::new(Reason::BundleWaits).with("detail", "it is still loading the bundle")))
}

async fn fetch_and_store(
    ctx: &Arc<BundleContext>,
    from: &NodeName,
    name: BundleName,
    source: Source,
    enclosed: Option<Vec<u8>>,
) -> Result<(), Refusal> {
    if bundle::find(ctx, name)?.is_some() {
        return Ok(());
    }
    let bytes = match enclosed {
        Some(bytes) => bytes,
        None => fetch(ctx, from, name.digest).await?,
    };
    match propose::store(ctx, &bytes, source).await {
        // The bundle may follow one that this node does not know yet, which may also raise the size limit. Or it is one
        // of two bundles with the same version (a fork), and a quorum has already activated one of them.
        Err(refusal) if matches!(refusal.reason, Reason::BundleChain | Reason::BundleForked | Reason::Oversized) => {
            gossip::catch_up(ctx, from).await;
            if bundle::find(ctx, name)?.is_none() {
                propose::store(ctx, &bytes, source).await?;
            }
            Ok(())
        }
        outcome => outcome.map(drop),
    }
}

pub(super) async fn fetch(ctx: &Arc<BundleContext>, peer: &NodeName, digest: Digest) -> Result<Vec<u8>, Refusal> {
    let mut bytes = Vec::new();
    // Count calls and not bytes, or a peer could hold this node up with tiny chunks.
    for _ in 0..=BUNDLE_MAX_BYTES.div_ceil(CHUNK_BYTES) {
        let offset = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
        let request = v1::FetchBundleRequest { digest: digest.0.to_vec(), offset };
        let chunk = ctx.peers.call(peer, |mut p| async move { p.fetch_bundle(request).await }).await?.piece;
        if chunk.is_empty() {
            return Ok(bytes);
        }
        if chunk.len() > CHUNK_BYTES {
            break;
        }
        bytes.extend(chunk);
    }
    Err(Refusal::new(Reason::ProtocolViolation).with("round", "bundle"))
}

/// Returns a chunk of a stored bundle.
///
/// # Errors
/// `BUNDLE_NOT_FOUND`, `STORAGE`.
pub fn chunk(ctx: &BundleContext, request: &v1::FetchBundleRequest) -> Result<v1::FetchBundleResponse, Refusal> {
    let digest = Digest::from_slice(&request.digest).ok_or(Reason::BundleNotFound)?;
    let cached = ctx.transfers.sending.lock().clone().filter(|(cached, _)| *cached == digest);
    let bytes = match cached {
        Some((_, bytes)) => bytes,
        None => Arc::new(bundle::bytes(ctx, &digest)?),
    };
    let rest = bytes.get(usize::try_from(request.offset).unwrap_or(usize::MAX)..).unwrap_or_default();
    let piece = rest.chunks(CHUNK_BYTES).next().unwrap_or_default().to_vec();
    *ctx.transfers.sending.lock() = (!piece.is_empty()).then_some((digest, bytes));
    Ok(v1::FetchBundleResponse { piece })
}
