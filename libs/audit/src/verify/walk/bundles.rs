//! Checks one log's policy bundles: each follows the active one by a quorum's votes, and decisions use the active one.
//!
//! `Walk` holds the state of the pass over one log, and calls a handler here for each entry of the matching kind.

use super::Walk;
use crate::event::BundleEvent;
use crate::verify::finding::{BundleProblem, Problem};
use crate::verify::machines::{FormerLogHead, Machine};
use crate::verify::warning::WarningKind;
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::activation::{BundleCertificate, BundleName, BundleVeto, BundleVote, VetoParams};
use tally_domain::boot::SignedMessage;
use tally_domain::dsse::{Envelope, content_digest};
use tally_domain::quorum::{RosterChange, check_successor};
use tally_domain::time::CLOCK_TOLERANCE_MS;
use tally_domain::{Action, Digest, Intent, NodeName, RequestId, UnixMillis};

/// The bundles of a log.
#[derive(Default)]
pub(in crate::verify) struct BundleHistory {
    active: Option<Digest>,
    version: u64,
    /// The proposed successors of the active bundle: when each was seen, and whether it is restrictive.
    proposals: BTreeMap<Digest, (UnixMillis, bool)>,
    vetoed: BTreeMap<Digest, BTreeSet<NodeName>>,
    /// Entry index, voter, previous bundle, and the bundle voted for.
    pub(in crate::verify) votes: Vec<(u64, NodeName, Digest, Digest)>,
    /// Entry index, previous bundle, and the bundle that became active.
    pub(in crate::verify) activations: Vec<(u64, Digest, Digest)>,
    /// The initial bundle of a machine that joined after the cluster's first bundle.
    pub(in crate::verify) joined_under: Option<Digest>,
    /// Machines that have left the roster.
    pub(in crate::verify) former_machines: Vec<FormerLogHead>,
}

impl Walk<'_> {
    /// Checks that a node restarts with the bundle that it stopped under. Only an unsigned policy directory may change
    /// between starts.
    pub(super) fn check_boot_bundle(&mut self, bundle: Digest) -> Result<(), Problem> {
        let before = self.bundles.active.replace(bundle);
        if before.is_none() && self.joined_later {
            self.bundles.joined_under = Some(bundle);
        }
        self.adopt_roster(bundle);
        match before {
            Some(before) if before != bundle && self.signed_bundles.get(&before).is_some() => {
                Err(BundleProblem::ChangedAtStart { at_stop: before, at_start: bundle }.into())
            }
            _ => Ok(()),
        }
    }

    /// Takes the roster of the bundle that has become active.
    fn adopt_roster(&mut self, bundle: Digest) {
        if let Some(facts) = self.signed_bundles.get(&bundle) {
            self.roster = &facts.roster;
            self.bundles.version = facts.name.version;
        }
    }

    pub(super) fn check_active(&self, request: RequestId, bundle: Digest) -> Result<(), Problem> {
        match self.bundles.active {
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
            BundleEvent::Vetoed { message } => self.check_bundle_veto(message),
            BundleEvent::Activated { certificate, .. } => self.check_bundle_activation(certificate),
            BundleEvent::MachineLeft { node, size, root } => {
                let machine = Machine::in_roster(self.roster, node);
                self.bundles.former_machines.push(FormerLogHead {
                    entry_index: self.entry_index,
                    machine,
                    size: *size,
                    root: *root,
                });
                Ok(())
            }
            // A fork is a fault of the admins, not of the node.
            BundleEvent::Forked { .. } => Ok(()),
        }
    }

    fn check_pinned_bundle(&mut self, envelope: &[u8]) -> Result<(), Problem> {
        let found = digest(envelope)?;
        match self.signed_bundles.first() {
            Some(pinned) if pinned != found && !self.joined_later => {
                Err(BundleProblem::NotPinned { pinned, found }.into())
            }
            _ if self.bundles.active != Some(found) => {
                let now = self.bundles.active.unwrap_or(found);
                Err(BundleProblem::ChangedAtStart { at_stop: found, at_start: now }.into())
            }
            _ => Ok(()),
        }
    }

    fn check_proposed_bundle(&mut self, envelope: &[u8], restrictive: bool) -> Result<(), Problem> {
        let digest = digest(envelope)?;
        self.bundles.proposals.insert(digest, (self.time, restrictive));
        if !self.signed_bundles.are_supplied() {
            return Ok(());
        }
        let facts = self.signed_bundles.get(&digest).ok_or(BundleProblem::NotSigned { digest })?;
        if restrictive && !facts.restrictive {
            return Err(BundleProblem::FalselyRestrictive { bundle: facts.name }.into());
        }
        Ok(())
    }

    fn check_bundle_vote(&mut self, message: &SignedMessage) -> Result<(), Problem> {
        let (by, vote) = BundleVote::verify(message, self.roster).map_err(BundleProblem::InvalidMessage)?;
        if by != self.report.node {
            return Err(BundleProblem::ForeignVote { voter: by }.into());
        }
        self.bundles.votes.push((self.entry_index, by, vote.previous, vote.bundle.digest));
        let next = self.signed_bundles.get(&vote.bundle.digest);
        let change = next.map(|next| RosterChange::between(self.roster, &next.roster)).unwrap_or_default();
        if self.bundles.vetoed.get(&vote.bundle.digest).is_some_and(|by| !by.is_subset(&change.removed)) {
            return Err(BundleProblem::VotedVetoed { bundle: vote.bundle }.into());
        }
        let time_lock = self.signed_bundles.get(&vote.previous).map_or(0, |before| before.time_lock_ms);
        let seen = self.bundles.proposals.get(&vote.bundle.digest);
        // A change of the roster's nodes has no time lock. It needs the operators' consent instead.
        let is_time_locked = change.is_empty();
        // A development setup may shorten the time lock, so this is only a warning.
        if is_time_locked
            && seen.is_some_and(|(seen_at, restrictive)| !restrictive && self.time < seen_at.plus(time_lock))
        {
            self.warn(WarningKind::VotedEarly { version: vote.bundle.version });
        }
        let validity = next.and_then(|next| next.validity.as_ref());
        if validity.is_some_and(|validity| self.time.plus(CLOCK_TOLERANCE_MS) < validity.start) {
            return Err(BundleProblem::VotedBeforeStart { bundle: vote.bundle }.into());
        }
        // Only a warning, because a node rightly completes a vote that other nodes began before the change arrived.
        if let Some(pending) = self.change_displaced_by_renewal(&vote) {
            self.warn(WarningKind::RenewalDisplacedChange { version: vote.bundle.version, pending });
        }
        Ok(())
    }

    /// If the vote is for a renewal, returns the version of a pending change that it should have yielded to.
    fn change_displaced_by_renewal(&self, vote: &BundleVote) -> Option<u64> {
        let active = self.signed_bundles.get(&vote.previous)?;
        if self.signed_bundles.get(&vote.bundle.digest)?.files_digest? != active.files_digest? {
            return None;
        }
        self.bundles.proposals.iter().find_map(|(digest, (seen_at, restrictive))| {
            let other = self.signed_bundles.get(digest)?;
            let due = seen_at.plus(if *restrictive { 0 } else { active.time_lock_ms });
            let is_pending =
                !self.bundles.vetoed.contains_key(digest) && due.max(self.time) < other.validity.as_ref()?.end;
            (is_pending && other.files_digest != active.files_digest).then_some(other.name.version)
        })
    }

    fn check_bundle_veto(&mut self, message: &SignedMessage) -> Result<(), Problem> {
        let (by, veto) = BundleVeto::verify(message, self.roster).map_err(BundleProblem::InvalidMessage)?;
        self.bundles.vetoed.entry(veto.bundle.digest).or_default().insert(by.clone());
        if by != self.report.node || self.veto_was_permitted(&veto) {
            return Ok(());
        }
        Err(BundleProblem::VetoNotPermitted.into())
    }

    fn veto_was_permitted(&self, veto: &BundleVeto) -> bool {
        let matches_intent = |intent: &Intent| {
            let spec = VetoParams::from_bytes(&intent.content);
            intent.action == Action::VetoPolicy && spec.is_ok_and(|spec| spec.bundle == veto.bundle)
        };
        let intent = self.intents.get(&veto.intent).and_then(|intent| intent.as_ref().ok());
        intent.is_some_and(|i| matches_intent(i) && self.has_permitted(&(i.tenant.clone(), i.request_id), veto.intent))
    }

    fn check_bundle_activation(&mut self, certificate: &BundleCertificate) -> Result<(), Problem> {
        let vote = certificate.verify(self.roster).map_err(BundleProblem::NoQuorum)?;
        for message in &certificate.votes {
            let (by, vote) = BundleVote::verify(message, self.roster).map_err(BundleProblem::InvalidMessage)?;
            self.bundles.votes.push((self.entry_index, by, vote.previous, vote.bundle.digest));
        }
        let BundleName { version, digest } = vote.bundle;
        self.bundles.activations.push((self.entry_index, vote.previous, digest));
        let (before, active) = (self.bundles.version, self.bundles.active.replace(digest));
        self.bundles.version = version;
        self.bundles.proposals.clear();
        let previous_roster = self.roster;
        self.adopt_roster(digest);
        if let Some(active) = active.filter(|active| *active != vote.previous) {
            return Err(BundleProblem::BrokenChain { bundle: vote.bundle, active }.into());
        }
        if version <= before {
            return Err(BundleProblem::Rollback { bundle: vote.bundle, previous_version: before }.into());
        }
        if self.signed_bundles.are_supplied() && self.signed_bundles.get(&digest).is_none() {
            return Err(BundleProblem::NotSigned { digest }.into());
        }
        let change = check_successor(previous_roster, self.roster)
            .map_err(|cause| BundleProblem::UnsafeNodeChange { version, cause })?;
        if !change.removed.is_subset(&vote.excluded) {
            return Err(BundleProblem::NoQuorum(tally_domain::boot::BadSignedMessage::UnknownNode).into());
        }
        for node in &vote.excluded - &change.removed {
            self.warn(WarningKind::NodeExcluded { version, node });
        }
        Ok(())
    }
}

fn digest(envelope: &[u8]) -> Result<Digest, BundleProblem> {
    let malformed = BundleProblem::InvalidMessage(tally_domain::boot::BadSignedMessage::Malformed);
    Envelope::decode(envelope).map(|envelope| content_digest(&envelope)).map_err(|_| malformed)
}
