//! Gossips freezes and unfreezes. Each node that has one sends it to every other node, until all have stored it
//! durably. A node that was down fetches them before it serves.

use crate::disk::commit;
use crate::node::freezes::{FreezeItem, PeerAnswer};
use crate::node::{Node, now};
use crate::timings::timings;
use crate::wire;
use futures_util::future::join_all;
use std::sync::Arc;
use tally_domain::boot::Statement;
use tally_domain::freeze::UnfreezeCertificate;
use tally_domain::{Freeze, NodeName, Reason, Refusal};
use tally_proto::v1;
use tally_signer::freeze::{Frozen, lift_step};

/// Freezes per response to a node that is catching up: about 50 KiB of a peer message.
const PAGE: usize = 64;

/// Maximum pages fetched from one peer. Each of at most 16 nodes has at most 128 active freezes, per-key and
/// cluster-wide together. That makes 33 pages, which are reread if freezes are lifted meanwhile.
const PAGES_MAX: u32 = 100;

/// Announces an item to every peer, with any others that the peer has not answered. Returns which peers have the item
/// and which do not yet.
pub async fn tell_all(node: &Arc<Node>, item: &FreezeItem) -> v1::Told {
    let (here, away): (Vec<_>, Vec<_>) =
        node.peers.by_reachability().into_iter().partition(|peer| node.peers.status(peer).reachable);
    let told = |peer: NodeName| {
        let node = node.clone();
        tokio::spawn(async move { tell(&node, &peer).await })
    };
    // Do not wait for peers that did not answer last time.
    away.into_iter().map(told).for_each(drop);
    // Unfinished tasks continue in the background.
    let _ = tokio::time::timeout(timings().freeze_gossip, join_all(here.into_iter().map(told))).await;
    let bundle = node.bundle();
    let others = bundle.roster().nodes.iter().map(|n| &n.name).filter(|name| *name != node.name());
    let (has, waiting) =
        others.partition::<Vec<_>, _>(|peer| node.freezes.answer_of(item, peer) == Some(PeerAnswer::Took));
    let names = |names: Vec<&NodeName>| names.into_iter().map(ToString::to_string).collect();
    v1::Told { acknowledged: names(has), waiting: names(waiting) }
}

/// Sends each reachable peer the items that it has not answered since this node started.
pub fn spread(node: &Arc<Node>) {
    for peer in node.peers.by_reachability().into_iter().filter(|peer| node.peers.status(peer).reachable) {
        let node = node.clone();
        tokio::spawn(async move { tell(&node, &peer).await });
    }
}

/// Sends one peer the items that it has not answered since this node started. Stops if the peer is unreachable.
pub async fn tell(node: &Arc<Node>, peer: &NodeName) {
    for item in node.freezes.unannounced_to(peer) {
        let Some(request) = announcement(node, &item) else { continue };
        match node.peers.ask(peer, |mut p| async move { p.announce_freeze(request).await }).await {
            Ok(_) => node.freezes.note_answer(item, peer, PeerAnswer::Took),
            Err(refusal) => {
                tracing::warn!(peer = %peer, reason = refusal.reason.as_str(), ?item, "the peer did not accept the freeze or unfreeze");
                match refusal.reason {
                    Reason::ProtocolViolation | Reason::Overloaded => {
                        node.freezes.note_answer(item, peer, PeerAnswer::Refused);
                    }
                    _ => return,
                }
            }
        }
    }
}

fn announcement(node: &Node, item: &FreezeItem) -> Option<v1::AnnounceFreezeRequest> {
    let known = node.freezes.known();
    match item {
        FreezeItem::Freeze(name) => {
            // If the freeze was lifted meanwhile, the peer gets the unfreeze instead.
            let frozen = known.in_force().find(|frozen| frozen.name() == *name)?;
            let freeze = Some(wire::statement_out(&frozen.statement));
            Some(v1::AnnounceFreezeRequest { freeze, unfreeze: Vec::new() })
        }
        FreezeItem::Lift(intent) => {
            let unfreeze = wire::unfreeze_out(&*node.freezes.lift(intent)?);
            Some(v1::AnnounceFreezeRequest { freeze: None, unfreeze })
        }
    }
}

/// Handles a peer's announcement of a freeze or unfreeze. It is durable and in effect when this returns.
///
/// # Errors
/// `PROTOCOL_VIOLATION` when it is not valid; `OVERLOADED` when one node has too many freezes; `STORAGE`.
pub async fn on_announcement(
    node: &Arc<Node>,
    from: NodeName,
    request: v1::AnnounceFreezeRequest,
) -> Result<(), Refusal> {
    let news = match (request.freeze, request.unfreeze) {
        (Some(freeze), unfreeze) if unfreeze.is_empty() => learn(node, &from, wire::statement_in(freeze)).await?,
        (None, unfreeze) if unfreeze.len() <= node.bundle().roster().most_nodes() => {
            learn_lift(node, &from, wire::unfreeze_in(unfreeze)).await?
        }
        _ => return Err(not_believed()),
    };
    if news {
        // Forward it, because the peer may crash before it has reached every node.
        spread(node);
    }
    Ok(())
}

fn not_believed() -> Refusal {
    Refusal::new(Reason::ProtocolViolation).with("round", "freeze")
}

/// Stores a freeze signed by any node in the roster, whichever peer sent it. Returns whether it is new.
pub async fn learn(node: &Arc<Node>, from: &NodeName, statement: Statement) -> Result<bool, Refusal> {
    // Accept earlier rosters, because a freeze outlives the machine that signed it. A peer gains nothing by forging
    // one, since it can freeze in its own name.
    let (by, freeze) =
        node.bundle().roster().open_past(|then| Freeze::open(&statement, then)).map_err(|_| not_believed())?;
    let frozen = Frozen { by, freeze, statement };
    node.freezes.note_answer(FreezeItem::Freeze(frozen.name()), from, PeerAnswer::Took);
    let _learning = node.freezes.learning().await;
    let known = node.freezes.known();
    if known.knows(&frozen.name()) {
        return Ok(false);
    }
    let bundle = node.bundle();
    known.check_room(&frozen.by, &frozen.freeze.scope, bundle.roster(), frozen.is_former(bundle.roster()))?;
    commit(node, frozen.step(&node.boot, now())).await?;
    tracing::warn!(scope = %frozen.freeze.scope, freeze = %frozen.name(), told_by = %from, "frozen");
    node.freezes.note(frozen);
    Ok(true)
}

/// Stores an unfreeze signed by a majority of nodes. Returns whether it is new.
pub async fn learn_lift(node: &Arc<Node>, from: &NodeName, certificate: UnfreezeCertificate) -> Result<bool, Refusal> {
    let opened = node.vouchers.open(node.bundle().roster(), from, &certificate.statements, |r| certificate.open(r));
    let Some(unfreeze) = opened.map_err(|_| not_believed())? else { return Ok(false) };
    node.freezes.note_answer(FreezeItem::Lift(unfreeze.intent), from, PeerAnswer::Took);
    let _learning = node.freezes.learning().await;
    let known = node.freezes.known();
    if unfreeze.lifts.iter().all(|name| known.is_lifted(name)) {
        return Ok(false);
    }
    commit(node, lift_step(&unfreeze, &certificate, &node.boot, now())).await?;
    tracing::warn!(freezes = unfreeze.lifts.len(), told_by = %from, "freezes are lifted");
    node.freezes.note_lift(&unfreeze, certificate);
    Ok(true)
}

/// Fetches all active freezes from a peer, and stores the new ones.
pub async fn fetch(node: &Arc<Node>, peer: &NodeName) {
    let mut pages = Pages::default();
    for _ in 0..PAGES_MAX {
        let request = v1::FetchFreezesRequest { skip: pages.skip };
        let Ok(answer) = node.peers.call(peer, |mut p| async move { p.fetch_freezes(request).await }).await else {
            return;
        };
        let more = pages.take(&answer.freezes);
        for statement in answer.freezes {
            if let Err(refusal) = learn(node, peer, wire::statement_in(statement)).await {
                tracing::warn!(peer = %peer, reason = refusal.reason.as_str(), "a freeze from the peer was not accepted");
            }
        }
        if !more {
            return;
        }
    }
}

/// The read position in a peer's list of freezes. Lifting a freeze shifts all later entries, so pages overlap by one
/// entry. If the overlap does not match, the list is reread.
#[derive(Default)]
struct Pages {
    skip: u32,
    last: Option<v1::Statement>,
}

impl Pages {
    /// Processes the page after the first `skip` freezes. Returns whether to fetch another.
    fn take(&mut self, page: &[v1::Statement]) -> bool {
        if self.last.is_some() && self.last.as_ref() != page.first() {
            *self = Self::default();
            return true;
        }
        self.skip = self.skip.saturating_add(u32::try_from(page.len().saturating_sub(1)).unwrap_or(u32::MAX));
        self.last = page.last().cloned();
        page.len() >= PAGE
    }
}

/// A page of the freezes in force that this node knows, after the first `skip`.
pub fn page(node: &Node, skip: u32) -> v1::FetchFreezesResponse {
    let known = node.freezes.known();
    let skip = usize::try_from(skip).unwrap_or(usize::MAX);
    let freezes = known.in_force().skip(skip).take(PAGE).map(|frozen| wire::statement_out(&frozen.statement));
    v1::FetchFreezesResponse { freezes: freezes.collect() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frozen(n: u8) -> v1::Statement {
        v1::Statement { signed: Some(v1::Envelope { payload: vec![n], ..Default::default() }), boot_cert: None }
    }

    #[test]
    fn lifting_freezes_between_pages_does_not_skip_other_freezes() {
        for lifted in [0..0, 0..1, 63..64, 64..65, 150..200, 10..140, 0..200] {
            let mut list: Vec<_> = (0..200).map(frozen).collect();
            let (mut pages, mut heard) = (Pages::default(), Vec::new());
            for asked in 0.. {
                let page: Vec<_> = list.iter().skip(pages.skip.try_into().unwrap()).take(PAGE).cloned().collect();
                heard.extend(page.clone());
                if !pages.take(&page) {
                    break;
                }
                assert!(asked < 10, "{lifted:?}: paging must terminate");
                if asked == 1 {
                    list.drain(lifted.clone());
                }
            }
            assert!(list.iter().all(|freeze| heard.contains(freeze)), "{lifted:?}");
        }
    }
}
