//! Checks one log's policy bundles: each follows the active one by a quorum's votes, and decisions use the active one.
//!
//! `Walk` holds the state of the pass over one log, and calls a handler here for each entry of the matching kind.

mod rounds;

use super::Walk;
use crate::verify::finding::{BundleProblem, Problem};
use crate::verify::ledger::Subject;
use crate::verify::machines::{ACTIVATED, FORMER_HEADS, FormerLogHead, Machine, MachineId};
use crate::verify::state::{Table, Tag, codec};
use crate::verify::trusted::RosterRef;
use crate::verify::warning::WarningKind;
use prost::Message as _;
use std::collections::BTreeSet;
use tally_audit::event::BundleEvent;
use tally_domain::activation::rounds::NO_ROUND;
use tally_domain::activation::{BundleCertificate, BundleName, BundleVeto, BundleVote};
use tally_domain::boot::SignedMessage;
use tally_domain::dsse::{Envelope, content_digest};
use tally_domain::quorum::{RosterChange, check_successor};
use tally_domain::time::CLOCK_TOLERANCE_MS;
use tally_domain::{Digest, NodeName, RequestId, UnixMillis};

/// The proposed successors of each log's active bundle: when each was seen, and whether it is restrictive.
const PROPOSALS: Table<(MachineId, Digest), (UnixMillis, bool)> = Table::new(Tag::Proposals);

/// The nodes that have vetoed a bundle, according to each log.
const VETOES: Table<(MachineId, Digest, NodeName), ()> = Table::new(Tag::Vetoes);

#[derive(Default)]
pub(in crate::verify) struct BundleHistory {
    pub(super) active: Option<Digest>,
    version: u64,
    /// The signed bundle with the highest version that the log has activated.
    pub(in crate::verify) latest: Option<BundleName>,
    /// The initial bundle of a machine that joined after the cluster's first bundle.
    pub(in crate::verify) joined_under: Option<Digest>,
    votes: rounds::OwnVotes,
}
codec!(struct BundleHistory { active, version, latest, joined_under, votes });

impl Walk<'_> {
    /// Checks that a node restarts with the bundle that it stopped under. Only an unsigned policy directory may change
    /// between starts.
    pub(super) fn check_boot_bundle(&mut self, bundle: Digest) -> Result<(), Problem> {
        let before = self.state.bundles.active.replace(bundle);
        if before.is_none() && self.joined_later {
            self.state.bundles.joined_under = Some(bundle);
        }
        self.adopt_roster(bundle);
        // Only a warning, because a development cluster may begin with a policy directory and pin a bundle later.
        if self.cx.source.first().is_some() && self.cx.facts(&bundle).is_none() {
            self.warn(WarningKind::UnsignedPolicy { bundle });
        }
        match before {
            Some(before) if before != bundle && self.cx.facts(&before).is_some() => {
                Err(BundleProblem::ChangedAtStart { at_stop: before, at_start: bundle }.into())
            }
            _ => Ok(()),
        }
    }

    /// The fault of a log in which no trusted bundle was ever active. None of its approvals were checked, so it must not
    /// pass for lack of other findings.
    pub(super) fn untrusted_policy(&self) -> Option<Problem> {
        let pinned = self.cx.source.first()?;
        let found = self.state.bundles.active?;
        (self.state.roster.is_none() && self.state.findings.is_empty())
            .then(|| BundleProblem::NotPinned { pinned, found }.into())
    }

    /// Takes the roster of the bundle that has become active.
    fn adopt_roster(&mut self, bundle: Digest) {
        if let Some(facts) = self.cx.facts(&bundle) {
            self.state.bundles.version = facts.name.version;
            self.state.roster = Some(bundle);
            self.roster = RosterRef::of_bundle(facts);
        }
    }

    pub(super) fn check_active(&self, request: RequestId, bundle: Digest) -> Result<(), Problem> {
        match self.state.bundles.active {
            Some(active) if active != bundle => {
                Err(BundleProblem::DecidedUnderInactive { request, bundle, active }.into())
            }
            _ => Ok(()),
        }
    }

    pub(super) fn check_bundle_event(&mut self, event: &BundleEvent) -> Result<(), Problem> {
        match event {
            BundleEvent::Pinned { envelope } => self.check_pinned_bundle(envelope),
            BundleEvent::Seen { envelope, restrictive } => self.check_proposed_bundle(envelope, *restrictive),
            BundleEvent::Voted { message } => self.check_bundle_vote(message),
            BundleEvent::Ready { message, proof } => self.check_ready(message, proof),
            BundleEvent::VotedInRound { message, proof } => self.check_vote_in_round(message, proof),
            BundleEvent::VotesAnnulled { previous } => {
                self.annul_votes(*previous);
                Ok(())
            }
            BundleEvent::Vetoed { message } => self.check_bundle_veto(message),
            BundleEvent::Activated { certificate, .. } => self.check_bundle_activation(certificate),
            BundleEvent::MachineLeft { node, size, root } => {
                let machine = Machine::in_roster(&self.roster, node);
                let head = FormerLogHead { position: self.next_position(), machine, size: *size, root: *root };
                FORMER_HEADS.push(&self.cx.db, &(), &head);
                Ok(())
            }
            // A fork is a fault of the admins, not of the node.
            BundleEvent::Forked { .. } => Ok(()),
        }
    }

    fn check_pinned_bundle(&mut self, envelope: &[u8]) -> Result<(), Problem> {
        let found = digest(envelope)?;
        match self.cx.source.first() {
            Some(pinned) if pinned != found && !self.joined_later => {
                Err(BundleProblem::NotPinned { pinned, found }.into())
            }
            _ if self.state.bundles.active != Some(found) => {
                let now = self.state.bundles.active.unwrap_or(found);
                Err(BundleProblem::ChangedAtStart { at_stop: found, at_start: now }.into())
            }
            _ => Ok(()),
        }
    }

    fn check_proposed_bundle(&mut self, envelope: &[u8], restrictive: bool) -> Result<(), Problem> {
        let digest = digest(envelope)?;
        PROPOSALS.set(&self.cx.db, &(self.id, digest), &(self.state.time, restrictive));
        if self.cx.source.first().is_none() {
            return Ok(());
        }
        let facts = self.cx.facts(&digest).ok_or(BundleProblem::NotSigned { digest })?;
        if restrictive && !facts.restrictive {
            return Err(BundleProblem::FalselyRestrictive { bundle: facts.name }.into());
        }
        Ok(())
    }

    fn check_bundle_vote(&mut self, message: &SignedMessage) -> Result<(), Problem> {
        let (by, vote) = BundleVote::verify(message, &self.roster).map_err(BundleProblem::InvalidMessage)?;
        if by != self.machine.node {
            return Err(BundleProblem::ForeignVote { voter: by }.into());
        }
        self.claim(Subject::BundleVote { previous: vote.previous, voter: by }, vote.bundle.digest);
        self.state.bundles.votes.add_permanent(&vote)?;
        if self.is_vetoed(vote.bundle) {
            return Err(BundleProblem::VotedVetoed { bundle: vote.bundle }.into());
        }
        self.check_time_of_vote(&vote)
    }

    fn roster_change(&self, bundle: BundleName) -> RosterChange {
        self.cx.facts(&bundle.digest).map(|next| RosterChange::between(&self.roster, &next.roster)).unwrap_or_default()
    }

    fn is_vetoed(&self, bundle: BundleName) -> bool {
        !self.vetoers(bundle.digest).is_subset(&self.roster_change(bundle).removed)
    }

    fn check_time_of_vote(&mut self, vote: &BundleVote) -> Result<(), Problem> {
        let time_lock = self.cx.facts(&vote.previous).map_or(0, |before| before.time_lock_ms);
        let seen = PROPOSALS.get(&self.cx.db, &(self.id, vote.bundle.digest));
        // A change of the roster's nodes has no time lock. It needs the operators' consent instead.
        let is_time_locked = self.roster_change(vote.bundle).is_empty();
        // A development setup may shorten the time lock, so this is only a warning.
        if is_time_locked
            && seen.is_some_and(|(seen_at, restrictive)| !restrictive && self.state.time < seen_at.plus(time_lock))
        {
            self.warn(WarningKind::VotedEarly { version: vote.bundle.version });
        }
        let validity = self.cx.facts(&vote.bundle.digest).and_then(|next| next.validity.clone());
        if validity.is_some_and(|validity| self.state.time.plus(CLOCK_TOLERANCE_MS) < validity.start) {
            return Err(BundleProblem::VotedBeforeStart { bundle: vote.bundle }.into());
        }
        // Only a warning, because a node rightly completes a vote that other nodes began before the change arrived.
        if let Some(pending) = self.change_displaced_by_renewal(vote) {
            self.warn(WarningKind::RenewalDisplacedChange { version: vote.bundle.version, pending });
        }
        Ok(())
    }

    /// If the vote is for a renewal, returns the version of a pending change that it should have yielded to.
    fn change_displaced_by_renewal(&self, vote: &BundleVote) -> Option<u64> {
        let active = self.cx.facts(&vote.previous)?;
        if self.cx.facts(&vote.bundle.digest)?.files_digest? != active.files_digest? {
            return None;
        }
        PROPOSALS.scan(&self.cx.db, self.id).find_map(|((_, digest), (seen_at, restrictive))| {
            let other = self.cx.facts(&digest)?;
            let due = seen_at.plus(if restrictive { 0 } else { active.time_lock_ms });
            let is_pending = self.vetoers(digest).is_empty() && due.max(self.state.time) < other.validity.as_ref()?.end;
            (is_pending && other.files_digest != active.files_digest).then_some(other.name.version)
        })
    }

    fn vetoers(&self, bundle: Digest) -> BTreeSet<NodeName> {
        VETOES.scan(&self.cx.db, (self.id, bundle)).map(|((_, _, by), ())| by).collect()
    }

    fn check_bundle_veto(&mut self, message: &SignedMessage) -> Result<(), Problem> {
        let (by, veto) = BundleVeto::verify(message, &self.roster).map_err(BundleProblem::InvalidMessage)?;
        self.record_gossip(Machine::in_roster(&self.roster, &by), message, veto.intent);
        VETOES.set(&self.cx.db, &(self.id, veto.bundle.digest, by), &());
        Ok(())
    }

    fn check_bundle_activation(&mut self, certificate: &BundleCertificate) -> Result<(), Problem> {
        let vote = certificate.verify(&self.roster).map_err(BundleProblem::NoQuorum)?;
        let own_votes = std::mem::take(&mut self.state.bundles.votes);
        let has_unlogged_vote = self.has_unlogged_vote(certificate, &own_votes);
        for message in certificate.votes.iter().filter(|_| vote.round == NO_ROUND) {
            let (by, vote) = BundleVote::verify(message, &self.roster).map_err(BundleProblem::InvalidMessage)?;
            self.claim(Subject::BundleVote { previous: vote.previous, voter: by }, vote.bundle.digest);
        }
        let BundleName { version, digest } = vote.bundle;
        self.claim(Subject::Successor { previous: vote.previous }, digest);
        ACTIVATED.set(&self.cx.db, &digest, &());
        let known = self.state.bundles.latest.into_iter().chain(self.cx.facts(&digest).map(|facts| facts.name));
        self.state.bundles.latest = known.max_by_key(|name| name.version);
        let before = self.state.bundles.version;
        let active = self.state.bundles.active.replace(digest);
        self.state.bundles.version = version;
        PROPOSALS.scan(&self.cx.db, self.id).for_each(|(key, _)| PROPOSALS.remove(&self.cx.db, &key));
        let previous_roster = self.roster.clone();
        self.adopt_roster(digest);
        if let Some(active) = active.filter(|active| *active != vote.previous) {
            return Err(BundleProblem::BrokenChain { bundle: vote.bundle, active }.into());
        }
        if version <= before {
            return Err(BundleProblem::Rollback { bundle: vote.bundle, previous_version: before }.into());
        }
        if self.cx.source.first().is_some() && self.cx.facts(&digest).is_none() {
            return Err(BundleProblem::NotSigned { digest }.into());
        }
        let change = check_successor(&previous_roster, &self.roster)
            .map_err(|cause| BundleProblem::UnsafeNodeChange { version, cause })?;
        if !change.removed.is_subset(&vote.excluded) {
            return Err(BundleProblem::NoQuorum(tally_domain::boot::BadSignedMessage::UnknownNode).into());
        }
        for node in &vote.excluded - &change.removed {
            self.warn(WarningKind::NodeExcluded { version, node });
        }
        if has_unlogged_vote {
            return Err(BundleProblem::BrokeRound { bundle: vote.bundle }.into());
        }
        own_votes.check_not_annulled(&vote)?;
        Ok(self.check_kind_of_votes(certificate, &vote, &previous_roster)?)
    }
}

fn digest(envelope: &[u8]) -> Result<Digest, BundleProblem> {
    let malformed = BundleProblem::InvalidMessage(tally_domain::boot::BadSignedMessage::Malformed);
    Envelope::decode(envelope).map(|envelope| content_digest(&envelope)).map_err(|_| malformed)
}
