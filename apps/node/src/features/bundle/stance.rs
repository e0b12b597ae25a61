//! This node's own judgement of a proposed successor: its time lock, vetoes, validity, rivals and consents.

use crate::clock::now;
use crate::features::bundle::position::Position;
use crate::features::bundle::query::Step;
use crate::features::bundle::{
    self, BundleContext, BundleState, KnownBundle, consents, editions, membership, propose, renewal, revote,
};
use crate::telemetry::causes::tampered;
use std::collections::BTreeSet;
use std::sync::Arc;
use tally_domain::activation::BundleName;
use tally_domain::activation::rounds::VoteKind;
use tally_domain::quorum::{RosterChange, required_consenters};
use tally_domain::{NodeName, Quorum, Reason, Refusal};
use tally_policy::{Bundle, BundleVerifyError, SignedBundle};

/// A verified successor of the active bundle.
pub struct Candidate {
    pub name: BundleName,
    pub known: KnownBundle,
    pub active: Arc<Bundle>,
    next: Arc<Bundle>,
    pub change: RosterChange,
}

impl Candidate {
    /// Fails with `BUNDLE_SETTLED` if the bundle's predecessor is no longer active.
    pub async fn load(ctx: &Arc<BundleContext>, known: KnownBundle) -> Result<Self, Refusal> {
        let name = known.row.bundle;
        let active = ctx.bundle();
        if known.row.previous != Some(active.digest()) {
            return Err(match known.state {
                BundleState::Vetoed => vetoed(&known),
                state => Refusal::new(Reason::BundleSettled).with("state", state.as_str()),
            });
        }
        let next = if let Some(verified) = ctx.proposals.successor_by_digest(active.digest(), name.digest) {
            verified
        } else {
            let signed = SignedBundle::from_bytes(&bundle::bytes(ctx, &name.digest)?).map_err(tampered("a bundle"))?;
            propose::verify_successor(ctx, signed, &active).await?
        };
        Ok(Self { name, known, change: membership::change(&active, &next)?, active, next })
    }

    /// The nodes without which a quorum is not enough to be ready.
    pub fn required(&self, kind: VoteKind, excluded: &BTreeSet<NodeName>) -> Quorum {
        let nodes = if revote::is_revote(&self.active, kind) {
            Quorum::for_roster(self.active.roster())
        } else {
            required_consenters(self.active.roster(), self.next.roster())
        };
        Quorum::unanimous(nodes.voters() - excluded)
    }

    /// A stolen machine must not veto its own removal.
    pub fn check_not_vetoed(&self) -> Result<(), Refusal> {
        let is_vetoed = self.known.vetoes.iter().any(|veto| !self.change.removed.contains(&veto.vetoed_by));
        if is_vetoed { Err(vetoed(&self.known)) } else { Ok(()) }
    }

    /// The checks that not even a proof overrides.
    pub fn check_may_sign(
        &self,
        ctx: &BundleContext,
        position: &Position,
        excluded: &BTreeSet<NodeName>,
    ) -> Result<(), Refusal> {
        let Self { known, active, next, change, .. } = self;
        if change.removed.contains(ctx.name()) {
            return Err(membership::roster_error("this machine cannot vote on its own removal"));
        }
        if *excluded != change.removed {
            ctx.check_not_fenced()?;
            editions::check_remaining_nodes(ctx, active, excluded)?;
            (excluded - &change.removed)
                .iter()
                .try_for_each(|peer| consents::check_gone(ctx, active.roster(), peer))?;
        }
        if known.has_vote {
            return Ok(());
        }
        // A time lock that has ended must not return when the clock is set back, because other nodes may have voted.
        if bundle::is_waiting(&known.row) && !position.has_answered(self.name) {
            let waits = Refusal::new(Reason::BundleWaits).with("due_ms", known.row.vote_due_at.0.to_string());
            let detail = "a scheduled renewal gets no vote before its start";
            return Err(if renewal::was_scheduled(&known.row) { waits.with("detail", detail) } else { waits });
        }
        if let Err(early @ BundleVerifyError::NotYetValid { .. }) = next.check_time(now()) {
            return Err(propose::refusal(&early));
        }
        if !change.is_empty() {
            ctx.check_not_fenced()?;
        }
        editions::check(ctx, active, next.edition(), excluded)
    }

    /// The checks, other than for a veto, that a proof overrides.
    pub async fn check_willing(
        &self,
        ctx: &Arc<BundleContext>,
        excluded: &BTreeSet<NodeName>,
        step: Step,
    ) -> Result<(), Refusal> {
        let Self { known, active, next, change, .. } = self;
        if let BundleState::Held { by } = known.state {
            let detail = format!("the renewal is held while version {by} is pending");
            return Err(Refusal::new(Reason::BundleWaits).with("detail", detail));
        }
        next.check_time(now()).map_err(|e| propose::refusal(&e))?;
        if change.is_empty() {
            return Ok(());
        }
        // Without rounds, these steps mean that another node has voted already.
        if !matches!(step, Step::Confirm | Step::VoteWithoutRound) {
            self.check_competing(ctx).await?;
            if *excluded != change.removed {
                return Err(membership::roster_error(
                    "the bundle keeps a node that is gone; sign one that removes it too",
                ));
            }
        }
        // A machine still in state sync does not count as a remaining node with full state. The change could also
        // remove its sync sources.
        ctx.state_sync.check_finished()?;
        membership::check(ctx, active, next, change, excluded)?;
        consents::check(ctx, active.roster(), next.roster())?;
        change.removed.iter().try_for_each(|peer| consents::check_gone(ctx, active.roster(), peer))
    }

    /// Of two membership changes, nodes are willing to vote for the higher version. Admins can thus correct a change by
    /// signing another.
    async fn check_competing(&self, ctx: &Arc<BundleContext>) -> Result<(), Refusal> {
        for known in bundle::all(ctx)? {
            let version = known.row.bundle.version;
            if version > self.name.version && known.state == BundleState::Ready {
                let rival = Self::load(ctx, known).await?;
                if rival.next.check_time(now()).is_ok() && !rival.change.is_empty() {
                    return Err(membership::roster_error(format!(
                        "version {version} changes nodes too, and the higher number wins"
                    )));
                }
            }
        }
        Ok(())
    }
}

pub fn vetoed(known: &KnownBundle) -> Refusal {
    let signers: Vec<_> = known.vetoes.iter().map(|veto| veto.vetoed_by.as_str()).collect();
    Refusal::new(Reason::BundleVetoed).with("vetoed_by", signers.join(","))
}
