//! Recovery from split permanent votes, before edition 4. In a *revote*, the nodes choose the next bundle with repeatable
//! votes instead. Every node that is not gone must vote, so none of them can also follow the permanent votes.

use crate::config::Config;
use crate::features::bundle::position::Position;
use crate::features::bundle::query::{Query, Replies, Reply};
use crate::features::bundle::stance::Candidate;
use crate::features::bundle::{BundleContext, collect};
use crate::state::consent;
use parking_lot::Mutex;
use std::sync::Arc;
use tally_domain::activation::rounds::{NO_ROUND, VoteKind};
use tally_domain::activation::{BundleCertificate, BundleName, BundleVote};
use tally_domain::health::{Finding, FindingKind};
use tally_domain::quorum::quorum_without;
use tally_domain::{Digest, EditionRule, NodeName, Quorum, Reason, Refusal};
use tally_policy::Bundle;

/// The text of this consent is the version of the active bundle, so it applies to only one successor.
const TOPIC: &str = "revote";

/// The digests of the bundles under which this node has found each condition. It finds them again after a restart.
#[derive(Default)]
pub(super) struct Split {
    votes: Mutex<Option<Digest>>,
    revote: Mutex<Option<Digest>>,
}

/// Records the operator's consent to a revote, and returns a confirmation message. The node may be running.
///
/// # Errors
/// An error message for the operator.
pub fn accept_revote(config: &Config, active_version: u64) -> anyhow::Result<String> {
    consent::record(config, TOPIC, &active_version.to_string())?;
    Ok(format!(
        "accepted for {} days: while version {active_version} is the active bundle, {} takes part only in a revote on \
         its successor; no restart is needed\n\
         this has no effect under another version or from edition 4 on; otherwise `tally node status` soon shows the consent",
        consent::VALID_DAYS,
        config.name
    ))
}

/// Withdraws that consent, and returns a confirmation message.
///
/// # Errors
/// An error message for the operator.
pub fn withdraw_revote(config: &Config, active_version: u64) -> anyhow::Result<String> {
    anyhow::ensure!(
        consent::read(config, TOPIC) == Some(active_version.to_string()) && consent::withdraw(config, TOPIC)?,
        "nothing was withdrawn: there is no consent to a revote after version {active_version}"
    );
    Ok("withdrawn; a revote in which the node has already voted continues".into())
}

pub(super) fn has_consent(ctx: &BundleContext, active: &Bundle) -> bool {
    consent::read(&ctx.config, TOPIC) == Some(active.version().to_string())
}

pub(super) fn is_revote(active: &Bundle, kind: VoteKind) -> bool {
    kind == VoteKind::Repeatable && active.edition().lacks(EditionRule::VotingRounds)
}

pub(super) fn check_same_kind(active: &Bundle, own: VoteKind, asked: VoteKind) -> Result<(), Refusal> {
    let command = format!("`tallyd --accept-revote {}`", active.version());
    let detail = match own {
        _ if own == asked => return Ok(()),
        VoteKind::Permanent => format!("its operator has not run {command}"),
        VoteKind::Repeatable if is_revote(active, own) => {
            format!("its operator has run {command}, but the operator of the asking node has not")
        }
        VoteKind::Repeatable => "this edition has no permanent votes".into(),
    };
    Err(Refusal::new(Reason::BundleWaits).with("detail", detail))
}

/// Checks that a verified certificate has the kind of votes that counts at this node.
pub(super) fn check_certificate(
    ctx: &BundleContext,
    active: &Bundle,
    certificate: &BundleCertificate,
    vote: &BundleVote,
) -> Result<(), Refusal> {
    if vote.round == NO_ROUND {
        return check_same_kind(active, Position::load(ctx, active)?.voter.kind, VoteKind::Permanent);
    }
    let roster = active.roster();
    let voters = certificate.votes.iter().flat_map(|message| BundleVote::verify(message, roster));
    let remaining = Quorum::unanimous(Quorum::for_roster(roster).voters() - &vote.excluded);
    if is_revote(active, VoteKind::Repeatable) && !remaining.is_reached_by(&voters.map(|(node, _)| node).collect()) {
        return Err(Refusal::new(Reason::ProtocolViolation).with("round", "bundle"));
    }
    Ok(())
}

/// Notes a split if a poll shows that too many nodes refuse the bundle with this node's permanent vote, and that too
/// few have a vote left for a new one.
pub(super) async fn note_split(
    ctx: &Arc<BundleContext>,
    candidate: &Candidate,
    query: &Query,
    replies: &Replies,
) -> Result<(), Refusal> {
    let Candidate { known, active, change, .. } = candidate;
    let quorum = quorum_without(active.roster(), &query.excluded);
    let blocks_quorum = |counts: &dyn Fn(&NodeName) -> bool| {
        quorum.spare_voters().is_some_and(|spare| quorum.voters().iter().filter(|node| counts(node)).count() > spare)
    };
    // Other refusals end by themselves, or when the operators have all declared a node gone.
    let refuses_for_good = |node: &NodeName| match replies.get(node).and_then(Reply::refusal).map(|r| r.reason) {
        Some(
            Reason::Contention
            | Reason::BundleVetoed
            | Reason::BundleExpired
            | Reason::BundleForked
            | Reason::BundleRoster
            | Reason::NodeHoldsKeys,
        ) => true,
        Some(Reason::NodeNotAccepted) => query.excluded == change.removed,
        _ => false,
    };
    if known.row.vote.is_none() || !blocks_quorum(&refuses_for_good) {
        return Ok(());
    }
    // A peer that cannot store the candidate has not said whether it has voted. Every peer has the active bundle.
    let name = BundleName { version: active.version(), digest: active.digest() };
    let about_active = collect::poll(ctx, name, &Query::poll(query.kind)).await?;
    let has_voted = |node: &NodeName| {
        [replies, &about_active]
            .iter()
            .filter_map(|all| all.get(node)?.answer())
            .any(|answer| answer.has_permanent_vote)
    };
    if blocks_quorum(&has_voted) {
        *ctx.split.votes.lock() = Some(active.digest());
    }
    Ok(())
}

/// Notes whether this node waits for a revote, during which it follows no permanent votes.
pub(super) fn note_revote(ctx: &BundleContext, active: &Bundle, kind: VoteKind) {
    *ctx.split.revote.lock() = is_revote(active, kind).then(|| active.digest());
}

/// Reports split votes, or a revote, until another bundle is active. Reads only memory.
pub fn finding(ctx: &BundleContext) -> Option<Finding> {
    let active = ctx.bundle();
    let version = active.version();
    let command = format!("{} --accept-revote {version}", ctx.config.peer_program());
    let mut remedy = format!("follow docs/operate/upgrades.md, in which every operator runs `{command}`");
    let message = if *ctx.split.revote.lock() == Some(active.digest()) {
        remedy += "; each node that has consented reports this; undo a consent given by mistake with --withdraw";
        format!("{} has its operator's consent to a revote after version {version}, and waits for it", ctx.name())
    } else if *ctx.split.votes.lock() == Some(active.digest()) {
        format!("the votes for the successor of version {version} are split, so no new bundle can become active")
    } else {
        return None;
    };
    Some(Finding::critical(FindingKind::VotesSplit, "bundle", message, remedy))
}
