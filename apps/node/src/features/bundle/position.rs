//! What this node has signed about the successors of the active bundle, read from its store.

use crate::features::bundle::{BundleContext, revote};
use crate::telemetry::causes::tampered;
use prost::Message as _;
use tally_domain::activation::rounds::{NO_ROUND, Round, VoteKind, Voter};
use tally_domain::activation::{BundleCertificate, BundleName};
use tally_domain::boot::SignedMessage;
use tally_domain::{EditionRule, Refusal};
use tally_policy::Bundle;
use tally_ports::store::RoundRow;

pub struct Position {
    pub voter: Voter,
    /// The bundle that has this node's permanent vote, even if a revote has annulled it.
    pub permanent_vote: Option<BundleName>,
    rows: Vec<RoundRow>,
}

impl Position {
    pub fn load(ctx: &BundleContext, active: &Bundle) -> Result<Self, Refusal> {
        let rows = ctx.store.rounds(&active.digest())?;
        let of_kind = |kind| rows.iter().filter(move |row| row.kind == kind);
        let last_vote = |kind| of_kind(kind).filter(|row| row.proof.is_some()).map(|row| row.round).max();
        let mut successors = ctx.store.bundles()?.into_iter().filter(|row| row.previous == Some(active.digest()));
        let permanent_vote = successors.find(|row| row.vote.is_some()).map(|row| row.bundle);
        let repeatable_vote = last_vote(VoteKind::Repeatable);
        let (kind, voted) = if active.edition().has(EditionRule::VotingRounds)
            || repeatable_vote.is_some()
            || revote::has_consent(ctx, active)
        {
            (VoteKind::Repeatable, repeatable_vote)
        } else {
            let without_round = permanent_vote.map(|bundle| Round { number: NO_ROUND, bundle });
            (VoteKind::Permanent, last_vote(VoteKind::Permanent).or(without_round))
        };
        let answered = of_kind(kind).map(|row| row.round).max();
        Ok(Self { voter: Voter { kind, answered, voted }, permanent_vote, rows })
    }

    /// The proof of this node's latest vote if that is for `bundle`, and otherwise nothing.
    pub fn proof(&self, bundle: BundleName) -> Result<Vec<SignedMessage>, Refusal> {
        let voted = self.voter.voted.filter(|voted| voted.bundle == bundle);
        let mut rows = self.rows.iter().filter(|row| row.kind == self.voter.kind && Some(row.round) == voted);
        let bytes = rows.find_map(|row| row.proof.as_deref()).unwrap_or_default();
        Ok(BundleCertificate::decode(bytes).map_err(tampered("a bundle's certificate"))?.votes)
    }

    /// Whether this node has signed for the bundle in any round.
    pub fn has_answered(&self, bundle: BundleName) -> bool {
        self.rows.iter().any(|row| row.round.bundle == bundle)
    }

    /// Whether this node has signed something for the bundle that still counts after a veto.
    pub fn is_committed_to(&self, bundle: BundleName) -> bool {
        self.permanent_vote == Some(bundle)
            || self.rows.iter().any(|row| row.kind == VoteKind::Repeatable && row.round.bundle == bundle)
    }
}
