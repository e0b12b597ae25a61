//! Gossips freezes and unfreezes. Each node that has one sends it to every other node, until all have stored it
//! durably. A node that was down fetches them before it serves.

use crate::clock::now;
use crate::features::freeze::FreezeContext;
use crate::features::freeze::state::{FreezeItem, PeerResponse};
use crate::net::wire;
use crate::pipeline::approval::administration::find_by_digest;
use crate::state::disk::commit;
use crate::timings::timings;
use prost::Message as _;
use std::sync::Arc;
use tally_domain::boot::SignedMessage;
use tally_domain::freeze::UnfreezeCertificate;
use tally_domain::{Freeze, NodeName, Reason, Refusal};
use tally_ports::store::{PendingApprovalRow, Write};
use tally_proto::v1;
use tally_signer::freeze::{SignedFreeze, unfreeze_batch};

/// Freezes per response to a node that is catching up: about 50 KiB of a peer message.
const PAGE_SIZE: usize = 64;

/// Maximum pages fetched from one peer. Each of at most 16 nodes has at most 128 active freezes, per-key and
/// cluster-wide together. That makes 33 pages, which are reread if freezes are lifted meanwhile.
const PAGES_MAX: u32 = 100;

/// Announces a freeze or unfreeze (an item) to every peer, together with any earlier items that the peer has not
/// answered. Returns which peers have the item and which do not yet.
pub async fn announce_to_all(ctx: &Arc<FreezeContext>, item: &FreezeItem) -> v1::Told {
    let (reachable, unreachable): (Vec<_>, Vec<_>) =
        ctx.peers.by_reachability().into_iter().partition(|peer| ctx.peers.status(peer).reachable);
    let send = |peer: NodeName| {
        let ctx = ctx.clone();
        async move { announce_to(&ctx, &peer).await }
    };
    // Do not wait for peers that did not answer last time.
    unreachable.into_iter().for_each(|peer| drop(tokio::spawn(send(peer))));
    // Unfinished tasks continue in the background.
    let _ = tokio::time::timeout(timings().freeze_gossip, ctx.peers.send_to_all(reachable, send)).await;
    let bundle = ctx.bundle();
    let others = bundle.roster().nodes.iter().map(|n| &n.name).filter(|name| *name != ctx.name());
    let (acknowledged, waiting) =
        others.partition::<Vec<_>, _>(|peer| ctx.announcements.peer_response(item, peer) == Some(PeerResponse::Stored));
    let names = |names: Vec<&NodeName>| names.into_iter().map(ToString::to_string).collect();
    v1::Told { acknowledged: names(acknowledged), waiting: names(waiting) }
}

/// Sends each reachable peer the items that it has not answered since this node started.
pub fn gossip_freezes(ctx: &Arc<FreezeContext>) {
    for peer in ctx.peers.by_reachability().into_iter().filter(|peer| ctx.peers.status(peer).reachable) {
        let ctx = ctx.clone();
        tokio::spawn(async move { announce_to(&ctx, &peer).await });
    }
}

/// Sends one peer the items that it has not answered since this node started. Stops if the peer is unreachable.
pub async fn announce_to(ctx: &Arc<FreezeContext>, peer: &NodeName) {
    for item in ctx.announcements.unannounced_to(&ctx.freezes.ledger(), peer) {
        let Some(request) = announcement(ctx, &item) else { continue };
        match ctx.peers.call_with_probe(peer, |mut p| async move { p.announce_freeze(request).await }).await {
            Ok(_) => ctx.announcements.record_response(item, peer, PeerResponse::Stored),
            Err(refusal) => {
                tracing::warn!(peer = %peer, reason = refusal.reason.as_str(), ?item, "the peer did not accept the freeze or unfreeze");
                match refusal.reason {
                    Reason::ProtocolViolation | Reason::Overloaded => {
                        ctx.announcements.record_response(item, peer, PeerResponse::Refused);
                    }
                    _ => return,
                }
            }
        }
    }
}

fn announcement(ctx: &FreezeContext, item: &FreezeItem) -> Option<v1::AnnounceFreezeRequest> {
    let freezes = ctx.freezes.ledger();
    match item {
        FreezeItem::Freeze(name) => {
            // If the freeze was lifted meanwhile, the peer gets the unfreeze instead.
            let signed_freeze = freezes.in_force().find(|signed_freeze| signed_freeze.name() == *name)?;
            let freeze = Some(wire::signed_message_to_proto(&signed_freeze.message));
            Some(v1::AnnounceFreezeRequest { freeze, unfreeze: Vec::new() })
        }
        FreezeItem::Unfreeze(intent) => {
            let unfreeze = wire::unfreeze_to_proto(&*ctx.announcements.unfreeze_certificate(intent)?);
            Some(v1::AnnounceFreezeRequest { freeze: None, unfreeze })
        }
    }
}

/// Handles a peer's announcement of a freeze or unfreeze. It is durable and in effect when this returns.
///
/// # Errors
/// `PROTOCOL_VIOLATION` when it is not valid; `OVERLOADED` when one node has too many freezes; `STORAGE`.
pub async fn on_announcement(
    ctx: &Arc<FreezeContext>,
    from: NodeName,
    request: v1::AnnounceFreezeRequest,
) -> Result<(), Refusal> {
    let is_new = match (request.freeze, request.unfreeze) {
        (Some(freeze), unfreeze) if unfreeze.is_empty() => {
            store_freeze(ctx, &from, wire::signed_message_from_proto(freeze)).await?
        }
        (None, unfreeze) if unfreeze.len() <= ctx.bundle().roster().max_nodes() => {
            store_unfreeze(ctx, &from, wire::unfreeze_from_proto(unfreeze)).await?
        }
        _ => return Err(verification_failed()),
    };
    if is_new {
        // Forward it, because the peer may crash before it has reached every node.
        gossip_freezes(ctx);
    }
    Ok(())
}

fn verification_failed() -> Refusal {
    Refusal::new(Reason::ProtocolViolation).with("round", "freeze")
}

/// Stores a freeze signed by any node in the roster, whichever peer sent it. Returns whether it is new.
pub async fn store_freeze(ctx: &Arc<FreezeContext>, from: &NodeName, message: SignedMessage) -> Result<bool, Refusal> {
    // Accept earlier rosters, because a freeze outlives the machine that signed it. A peer gains nothing by forging
    // one, since it can freeze in its own name.
    let (by, freeze) = ctx
        .bundle()
        .roster()
        .verify_with_history(|past_roster| Freeze::verify(&message, past_roster))
        .map_err(|_| verification_failed())?;
    let signed_freeze = SignedFreeze { imposed_by: by, freeze, message };
    ctx.announcements.record_response(FreezeItem::Freeze(signed_freeze.name()), from, PeerResponse::Stored);
    let _lock = ctx.announcements.write_lock().await;
    let freezes = ctx.freezes.ledger();
    if freezes.contains(&signed_freeze.name()) {
        return Ok(false);
    }
    let bundle = ctx.bundle();
    freezes.check_quota(
        &signed_freeze.imposed_by,
        &signed_freeze.freeze.scope,
        bundle.roster(),
        signed_freeze.is_from_former_machine(bundle.roster()),
    )?;
    commit(ctx, signed_freeze.batch(&ctx.boot, now())).await?;
    tracing::warn!(scope = %signed_freeze.freeze.scope, freeze = %signed_freeze.name(), told_by = %from, "frozen");
    ctx.freezes.record_freeze(signed_freeze);
    Ok(true)
}

/// Stores an unfreeze signed by a majority of nodes. Returns whether it is new.
pub async fn store_unfreeze(
    ctx: &Arc<FreezeContext>,
    from: &NodeName,
    certificate: UnfreezeCertificate,
) -> Result<bool, Refusal> {
    let verified = ctx.vouchers.verify(ctx.bundle().roster(), from, &certificate.votes, |r| certificate.verify(r));
    let Some(unfreeze) = verified.map_err(|_| verification_failed())? else { return Ok(false) };
    ctx.announcements.record_response(FreezeItem::Unfreeze(unfreeze.intent), from, PeerResponse::Stored);
    let _lock = ctx.announcements.write_lock().await;
    let freezes = ctx.freezes.ledger();
    if unfreeze.lifts.iter().all(|name| freezes.is_lifted(name)) {
        return Ok(false);
    }
    let mut batch = unfreeze_batch(&unfreeze, &certificate, &ctx.boot, now());
    // The certificate is the result of its request, which may still be pending approval here.
    if let Some(PendingApprovalRow { tenant, request, .. }) = find_by_digest(ctx, unfreeze.intent)? {
        batch.writes.push(Write::Complete { tenant, request, result: certificate.encode_to_vec(), at: now() });
    }
    commit(ctx, batch).await?;
    tracing::warn!(freezes = unfreeze.lifts.len(), told_by = %from, "freezes are lifted");
    ctx.record_unfreeze(&unfreeze, certificate);
    Ok(true)
}

/// Fetches all active freezes from a peer, and stores the new ones.
pub async fn fetch(ctx: &Arc<FreezeContext>, peer: &NodeName) {
    let mut pages = PageCursor::default();
    for _ in 0..PAGES_MAX {
        let request = v1::FetchFreezesRequest { skip: pages.skip };
        let Ok(response) = ctx.peers.call(peer, |mut p| async move { p.fetch_freezes(request).await }).await else {
            return;
        };
        let has_more = pages.advance(&response.freezes);
        for message in response.freezes {
            if let Err(refusal) = store_freeze(ctx, peer, wire::signed_message_from_proto(message)).await {
                tracing::warn!(peer = %peer, reason = refusal.reason.as_str(), "a freeze from the peer was not accepted");
            }
        }
        if !has_more {
            return;
        }
    }
}

/// The read position in a peer's list of freezes. Lifting a freeze shifts all later entries, so pages overlap by one
/// entry. If the overlap does not match, the list is reread.
#[derive(Default)]
struct PageCursor {
    skip: u32,
    last: Option<v1::Statement>,
}

impl PageCursor {
    /// Processes the page after the first `skip` freezes. Returns whether to fetch another.
    fn advance(&mut self, page: &[v1::Statement]) -> bool {
        if self.last.is_some() && self.last.as_ref() != page.first() {
            *self = Self::default();
            return true;
        }
        self.skip = self.skip.saturating_add(u32::try_from(page.len().saturating_sub(1)).unwrap_or(u32::MAX));
        self.last = page.last().cloned();
        page.len() >= PAGE_SIZE
    }
}

/// A page of the freezes in force that this node knows, after the first `skip`.
pub fn page(ctx: &FreezeContext, skip: u32) -> v1::FetchFreezesResponse {
    let freezes = ctx.freezes.ledger();
    let skip = usize::try_from(skip).unwrap_or(usize::MAX);
    let freezes = freezes
        .in_force()
        .skip(skip)
        .take(PAGE_SIZE)
        .map(|signed_freeze| wire::signed_message_to_proto(&signed_freeze.message));
    v1::FetchFreezesResponse { freezes: freezes.collect() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn signed_freeze(n: u8) -> v1::Statement {
        v1::Statement { signed: Some(v1::Envelope { payload: vec![n], ..Default::default() }), boot_cert: None }
    }

    #[test]
    fn lifting_freezes_between_pages_does_not_skip_other_freezes() {
        for lifted in [0..0, 0..1, 63..64, 64..65, 150..200, 10..140, 0..200] {
            let mut list: Vec<_> = (0..200).map(signed_freeze).collect();
            let mut pages = PageCursor::default();
            let mut received = Vec::new();
            for round in 0.. {
                let page: Vec<_> = list.iter().skip(pages.skip.try_into().unwrap()).take(PAGE_SIZE).cloned().collect();
                received.extend(page.clone());
                if !pages.advance(&page) {
                    break;
                }
                assert!(round < 10, "{lifted:?}: paging must terminate");
                if round == 1 {
                    list.drain(lifted.clone());
                }
            }
            assert!(list.iter().all(|freeze| received.contains(freeze)), "{lifted:?}");
        }
    }
}
