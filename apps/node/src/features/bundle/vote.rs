//! Voting on bundles. Casts this node's single vote for the successor of the active bundle, and collects a quorum of
//! votes.
//!
//! A vote is permanent, so a bundle that gets some votes but never a quorum blocks all others. Two rules protect
//! membership changes from this. First, no node votes for one until enough nodes are willing. Second, a bundle that is
//! waiting for a lost node can be certified without it, once the operators have declared it gone.
//!
//! From edition 3, the first rule also applies to every successor once a renewal has started. Nobody chooses the moment
//! at which nodes vote for a scheduled renewal, so it can coincide with any other proposal.
//!
//! A node is willing if all its checks pass, including its operator's consent. Saying so does not commit it to vote.

use crate::clock::now;
use crate::features::bundle::{
    self, BundleContext, BundleState, KnownBundle, consents, editions, gossip, membership, propose, renewal,
};
use crate::state::disk::commit;
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tally_audit::event::{BundleEvent, EventBody};
use tally_domain::activation::{BundleCertificate, BundleName, BundleVote};
use tally_domain::boot::SignedMessage;
use tally_domain::quorum::{RosterChange, quorum_without, required_consenters};
use tally_domain::reason::Cause;
use tally_domain::{NodeName, Quorum, Reason, Refusal};
use tally_policy::{Bundle, SignedBundle};
use tally_ports::store::{BundleWrite, Write, WriteBatch};

/// Separates the nodes in an error's `waits_for` text.
pub const NODE_SEPARATOR: &str = " | ";

/// Maximum length of the text for one missing vote, so that two dozen nodes fit into 8 KiB of metadata.
const DETAIL_MAX_CHARS: usize = 160;

/// The voting stage of a membership change, a renewal or its competitor. Other bundles get a vote at any stage.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Stage {
    /// Nodes only say whether they would vote.
    #[default]
    Polling,
    /// Enough nodes are willing. The collecting node casts the first vote, unless it has since seen a membership change
    /// with a higher version.
    FirstVote,
    /// A node that is asked to vote checks for itself that enough are willing. Competing changes with higher versions
    /// are now ignored.
    Confirming,
    /// The collecting node has voted.
    Voting,
}

/// A request for a node's vote on a bundle, or for its willingness to vote.
#[derive(Debug, Clone, Default)]
pub struct VoteQuery {
    /// The voting stage.
    pub stage: Stage,
    /// Nodes to exclude from the quorum, in addition to those that the bundle replaces or removes.
    pub excluded: BTreeSet<NodeName>,
}

/// A node's vote, `None` if it is willing but has not been asked to vote yet, or the reason it is unwilling.
pub type VoteReply = Result<Option<SignedMessage>, Refusal>;

/// Votes for a bundle with no time lock remaining. The vote is durable before it is returned.
///
/// # Errors
/// `BUNDLE_NOT_FOUND`, `BUNDLE_WAITS`, `BUNDLE_VETOED`, `BUNDLE_SETTLED`, `BUNDLE_EDITION`, `NODE_NOT_ACCEPTED`,
/// `NODE_ALIVE`, `NODE_HOLDS_KEYS`, and as [`propose::store_from_peer`].
pub async fn reply(ctx: &Arc<BundleContext>, name: BundleName, query: &VoteQuery) -> VoteReply {
    let _lock = ctx.proposals.write_lock().await;
    let active = ctx.bundle();
    let known = bundle::find(ctx, name)?.ok_or(Reason::BundleNotFound)?;
    match known.row.vote.as_deref() {
        // Repeat the vote even if the bundle is active by now: the asking node may not know that.
        Some(voted) if known.row.previous != Some(active.digest()) => {
            return SignedMessage::decode(voted).map(Some).map_err(|_| Reason::Tampered.into());
        }
        Some(_) => {}
        None => check_may_vote(&known)?,
    }
    let next = successor(ctx, name, &active).await?;
    let change = membership::change(&active, &next)?;
    let excluded = &change.removed | &query.excluded;
    if excluded != change.removed {
        ctx.check_not_fenced()?;
        editions::check_remaining_nodes(ctx, &active, &excluded)?;
        (&excluded - &change.removed).iter().try_for_each(|peer| consents::check_gone(ctx, active.roster(), peer))?;
    }
    let vote = BundleVote { cluster: ctx.boot.cluster.clone(), previous: active.digest(), bundle: name, excluded };
    let signed_vote = vote.sign(ctx.boot.key(), ctx.boot.cert());
    // The choice of bundle is already durable, and does not depend on which nodes are excluded.
    if known.row.vote.is_some() {
        return Ok(Some(signed_vote));
    }
    // Check again, because the active bundle or the time may have changed since the bundle was stored.
    next.check_time(now()).map_err(|e| propose::refusal(&e))?;
    editions::check(ctx, &active, &next, &vote.excluded)?;
    if known.vetoes.iter().any(|veto| !change.removed.contains(&veto.vetoed_by)) {
        return Err(Reason::BundleVetoed.into());
    }
    if !change.is_empty() {
        check_competing(ctx, name, &active, query.stage).await?;
        check_willing(ctx, &active, &next, &change, &vote.excluded, query.stage)?;
    }
    if matches!(query.stage, Stage::Polling | Stage::Confirming)
        && (!change.is_empty() || renewal::requires_poll(ctx, &active)?)
    {
        return Ok(None);
    }
    let removed_names = change.removed.into_iter().collect();
    let write = BundleWrite::Vote {
        previous: vote.previous,
        bundle: name,
        message: signed_vote.encode_to_vec(),
        removed_nodes: removed_names,
    };
    let entry = ctx.log_entry(EventBody::Bundle(BundleEvent::Voted { message: signed_vote.clone() }));
    commit(ctx, WriteBatch { writes: vec![Write::Bundle(write)], log_entries: vec![entry] }).await?;
    Ok(Some(signed_vote))
}

async fn successor(ctx: &Arc<BundleContext>, name: BundleName, active: &Arc<Bundle>) -> Result<Arc<Bundle>, Refusal> {
    if let Some(verified) = ctx.proposals.successor_by_digest(active.digest(), name.digest) {
        return Ok(verified);
    }
    let signed = SignedBundle::from_bytes(&bundle::bytes(ctx, &name.digest)?).map_err(|_| Reason::Tampered)?;
    propose::verify_successor(ctx, signed, active).await
}

fn check_may_vote(known: &KnownBundle) -> Result<(), Refusal> {
    match known.state {
        BundleState::Ready => Ok(()),
        BundleState::Held { by } => Err(Refusal::new(Reason::BundleWaits)
            .with("detail", format!("the renewal is held while version {by} is pending"))),
        BundleState::Scheduled => Err(Refusal::new(Reason::BundleWaits)
            .with("due_ms", known.row.vote_due_at.0.to_string())
            .with("detail", "a scheduled renewal gets no vote before its start")),
        BundleState::TimeLocked => {
            Err(Refusal::new(Reason::BundleWaits).with("due_ms", known.row.vote_due_at.0.to_string()))
        }
        BundleState::Vetoed => {
            let signer: Vec<_> = known.vetoes.iter().map(|v| v.vetoed_by.as_str()).collect();
            Err(Refusal::new(Reason::BundleVetoed).with("vetoed_by", signer.join(",")))
        }
        state @ (BundleState::Active | BundleState::Replaced | BundleState::Overtaken | BundleState::Void) => {
            Err(Refusal::new(Reason::BundleSettled).with("state", state.as_str()))
        }
    }
}

fn check_willing(
    ctx: &BundleContext,
    active: &Bundle,
    next: &Bundle,
    change: &RosterChange,
    excluded: &BTreeSet<NodeName>,
    stage: Stage,
) -> Result<(), Refusal> {
    if change.removed.contains(ctx.name()) {
        return Err(membership::roster_error("this machine cannot vote on its own removal"));
    }
    ctx.check_not_fenced()?;
    // A machine still in state sync does not count as a remaining node with full state. The change could also remove
    // its sync sources.
    ctx.state_sync.check_finished()?;
    membership::check(ctx, active, next, change, excluded)?;
    let lost_during_vote = match stage {
        Stage::Polling | Stage::FirstVote => BTreeSet::new(),
        Stage::Confirming | Stage::Voting => excluded - &change.removed,
    };
    consents::check(ctx, active.roster(), next.roster(), &lost_during_vote)?;
    change.removed.iter().try_for_each(|peer| consents::check_gone(ctx, active.roster(), peer))
}

/// Of two competing membership changes, the higher version wins unless the other already has a vote. So all nodes
/// choose alike, and admins can correct a change by signing another.
async fn check_competing(
    ctx: &Arc<BundleContext>,
    name: BundleName,
    active: &Arc<Bundle>,
    stage: Stage,
) -> Result<(), Refusal> {
    for rival in bundle::all(ctx)?.iter().filter(|known| known.row.previous == Some(active.digest())) {
        let version = rival.row.bundle.version;
        if rival.row.vote.is_some() {
            return Err(membership::roster_error(format!(
                "it has voted for version {version}; sign this change after that one"
            )));
        }
        if matches!(stage, Stage::Polling | Stage::FirstVote)
            && version > name.version
            && rival.state == BundleState::Ready
        {
            let other = successor(ctx, rival.row.bundle, active).await?;
            if other.check_time(now()).is_ok() && !RosterChange::between(active.roster(), other.roster()).is_empty() {
                return Err(membership::roster_error(format!(
                    "version {version} changes nodes too, and the higher number wins"
                )));
            }
        }
    }
    Ok(())
}

/// Collects votes, this node's first, and activates the bundle when there are enough.
///
/// # Errors
/// As [`reply`]; `PARTICIPANTS`, with the nodes that it `waits_for`.
pub async fn collect(ctx: &Arc<BundleContext>, name: BundleName) -> Result<(), Refusal> {
    let outcome = try_collect(ctx, name).await;
    // Another node may have been faster.
    match bundle::find(ctx, name)?.map(|known| known.state) {
        Some(BundleState::Active) => Ok(()),
        _ => outcome,
    }
}

async fn try_collect(ctx: &Arc<BundleContext>, name: BundleName) -> Result<(), Refusal> {
    let active = ctx.bundle();
    let known = bundle::find(ctx, name)?.ok_or(Reason::BundleNotFound)?;
    if known.row.vote.is_none() || known.row.previous != Some(active.digest()) {
        check_may_vote(&known)?;
    }
    let change = RosterChange::between(active.roster(), successor(ctx, name, &active).await?.roster());
    if !change.is_empty() && known.row.vote.is_none() {
        // Exclude no further nodes for the first vote. Until then the bundle blocks nothing, and admins can sign a
        // better one.
        check_quorum_willing(ctx, name, &VoteQuery::default()).await?;
    }
    let declared_gone = &change.removed | &consents::declared_gone(ctx, active.roster());
    let certificate = match gather_certificate(ctx, name, &active, &change, &change.removed).await {
        Err(refusal)
            if matches!(refusal.reason, Reason::Participants | Reason::BundleEdition)
                && declared_gone != change.removed =>
        {
            gather_certificate(ctx, name, &active, &change, &declared_gone).await?
        }
        outcome => outcome?,
    };
    propose::activate_certified(ctx, &bundle::bytes(ctx, &name.digest)?, &certificate).await?;
    gossip::announce_to_all(ctx, name).await.map(drop)
}

/// Answers a peer. Verifies its claim that enough nodes are willing, because a false claim could waste this node's
/// vote.
///
/// # Errors
/// As [`reply`]; `PARTICIPANTS`.
pub async fn reply_to_peer(ctx: &Arc<BundleContext>, name: BundleName, query: &VoteQuery) -> VoteReply {
    if query.stage == Stage::Voting {
        release_if_irrevocable(ctx, name).await?;
        let confirming = VoteQuery { stage: Stage::Confirming, ..query.clone() };
        // This also checks that the operator has declared gone every node that the peer excludes.
        if let Some(vote) = reply(ctx, name, &confirming).await? {
            return Ok(Some(vote));
        }
        check_quorum_willing(ctx, name, &confirming).await?;
    }
    reply(ctx, name, query).await
}

/// Releases a held renewal if signed votes prove that the bundle it yields to can no longer reach a quorum. This
/// happens when that bundle is proposed in the middle of the renewal's vote.
async fn release_if_irrevocable(ctx: &Arc<BundleContext>, name: BundleName) -> Result<(), Refusal> {
    if !bundle::find(ctx, name)?.is_some_and(|known| matches!(known.state, BundleState::Held { .. })) {
        return Ok(());
    }
    let active = ctx.bundle();
    let replies = gossip::query_all(ctx, name, &VoteQuery::default()).await?;
    let voters: BTreeSet<_> = replies
        .into_values()
        .filter_map(|reply| BundleVote::verify(&reply.ok()??, active.roster()).ok())
        .filter_map(|(voter, vote)| (vote.bundle == name && vote.previous == active.digest()).then_some(voter))
        .collect();
    // A stolen machine must not be able to displace its own removal.
    let quorum = quorum_without(active.roster(), &consents::declared_gone(ctx, active.roster()));
    let free_voters = quorum.voters().difference(&voters).count();
    if free_voters < quorum.votes().min(quorum.voters().len()) {
        renewal::mark_irrevocable(ctx, name.digest);
    }
    Ok(())
}

/// Checks that a quorum, and every node that a membership change depends on, is willing to vote for it.
async fn check_quorum_willing(ctx: &Arc<BundleContext>, name: BundleName, query: &VoteQuery) -> Result<(), Refusal> {
    let active = ctx.bundle();
    let next = successor(ctx, name, &active).await?;
    let (before, after) = (active.roster(), next.roster());
    let mut replies = gossip::query_all(ctx, name, query).await?;
    replies.insert(ctx.name().clone(), reply(ctx, name, query).await);
    check_quorum(
        &quorum_without(before, &(&RosterChange::between(before, after).removed | &query.excluded)),
        &replies,
    )?;
    // Count lost nodes as willing, because the collecting node has already cast its only vote. A new machine may then
    // wait for a lost sync source, but otherwise no bundle could ever be activated again.
    replies.extend(query.excluded.iter().map(|lost| (lost.clone(), Ok(None))));
    check_quorum(&required_consenters(before, after), &replies)
}

async fn gather_certificate(
    ctx: &Arc<BundleContext>,
    name: BundleName,
    active: &Bundle,
    change: &RosterChange,
    excluded: &BTreeSet<NodeName>,
) -> Result<BundleCertificate, Refusal> {
    let query = |stage| VoteQuery { stage, excluded: excluded.clone() };
    // The caller has polled for a membership change. Any other bundle gets its vote here, unless it needs a poll.
    if change.is_empty() && reply(ctx, name, &query(Stage::Polling)).await?.is_none() {
        check_quorum_willing(ctx, name, &query(Stage::Polling)).await?;
    }
    let own_vote = reply(ctx, name, &query(Stage::FirstVote)).await?;
    let mut replies = gossip::query_all(ctx, name, &query(Stage::Voting)).await?;
    replies.insert(ctx.name().clone(), Ok(own_vote));
    let cluster = ctx.boot.cluster.clone();
    let expected = BundleVote { cluster, previous: active.digest(), bundle: name, excluded: excluded.clone() };
    let is_expected_vote = |peer: &NodeName, vote: &SignedMessage| {
        BundleVote::verify(vote, active.roster()).is_ok_and(|(signer, vote)| signer == *peer && vote == expected)
    };
    replies.retain(|peer, reply| match reply {
        Ok(vote) => vote.as_ref().is_some_and(|vote| is_expected_vote(peer, vote)),
        Err(_) => true,
    });
    check_quorum(&quorum_without(active.roster(), excluded), &replies)?;
    Ok(BundleCertificate { votes: replies.into_values().flatten().flatten().collect() })
}

/// Checks that a quorum has answered yes.
fn check_quorum(quorum: &Quorum, replies: &BTreeMap<NodeName, VoteReply>) -> Result<(), Refusal> {
    let missing = quorum.voters().iter().filter_map(|voter| match replies.get(voter) {
        Some(Ok(_)) => None,
        None => Some(format!("{voter}: does not answer")),
        Some(Err(refusal)) => {
            let detail = refusal.metadata.get("detail").map(|detail| format!(", {detail}")).unwrap_or_default();
            // Sanitise the peer's text, because it is shown in an admin's terminal.
            let sanitised = detail.chars().filter(|c| matches!(c, ' '..='z')).take(DETAIL_MAX_CHARS);
            Some(format!("{voter}: {}{}", refusal.reason.as_str(), sanitised.collect::<String>()))
        }
    });
    let missing: Vec<_> = missing.collect();
    let (needed, available) = (quorum.votes(), quorum.voters().len() - missing.len());
    if available >= needed {
        return Ok(());
    }
    let refusal = Refusal::new(Reason::Participants).with_cause(Cause::TooFew { needed, available });
    Err(refusal.with("waits_for", missing.join(NODE_SEPARATOR)))
}
