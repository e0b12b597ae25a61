//! The leader's choice of dealers (the old holders that split their shares among the new ones) and of the new epoch,
//! and each member's check of that choice.

use super::ChangeShares;
use crate::session::Members;
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::key::change::join_names;
use tally_domain::key::epoch::EpochCertificate;
use tally_domain::key::{KeyCertificate, KeyRecord};
use tally_domain::reason::Cause;
use tally_domain::roster::Roster;
use tally_domain::{Epoch, KeyName, NodeName, PartyIndex, Quorum, Reason, Refusal, RequestId, UnixMillis};
use tally_mpc::ResharePlan;
use tally_ports::store::{EpochState, Store};

/// A node's report on a key's epochs. It is untrusted: a false report can only make a change fail.
#[derive(Debug, Clone, Default)]
pub struct Report {
    /// The active epoch's certificate. It has no votes if the node began with that epoch instead of switching to it.
    pub certificate: Option<EpochCertificate>,
    /// The highest epoch that the reporting node has activated or voted for.
    pub highest_epoch: u32,
    /// The record of the share that the node has prepared for the request.
    pub prepared: Option<KeyRecord>,
    /// Whether the node has stored a share of the active epoch.
    pub has_share: bool,
    /// Whether the node collects votes for the request now.
    pub leads: bool,
}

/// The reports of the nodes that answer, this one included.
pub type Reports = BTreeMap<NodeName, Report>;

impl Report {
    /// Builds this node's own report.
    ///
    /// # Errors
    /// `STORAGE`, `TAMPERED`.
    pub fn from_store(store: &dyn Store, key: &KeyName, request: Option<RequestId>) -> Result<Self, Refusal> {
        let Some((Some(holders), share)) = store.key(key)?.map(|row| (row.certificate, row.sealed_share)) else {
            return Ok(Self::default());
        };
        let holders = KeyCertificate::decode(holders.as_slice()).map_err(|_| Reason::Tampered)?;
        let mut last = holders.unverified_record().ok_or(Reason::Tampered)?.epoch;
        let mut prepared = None;
        let mut active = EpochCertificate { holders, votes: Vec::new() };
        for row in store.key_epochs(key)? {
            match row.state {
                EpochState::Active { certificate } => {
                    active = EpochCertificate::decode(certificate.as_slice()).map_err(|_| Reason::Tampered)?;
                }
                EpochState::Voted { .. } => last = row.record.epoch,
                EpochState::Prepared { request: prepared_for, .. } if Some(prepared_for) == request => {
                    prepared = Some(row.record)
                }
                EpochState::Prepared { .. } | EpochState::Discarded | EpochState::Replaced { .. } => {}
            }
        }
        Ok(Self {
            certificate: Some(active),
            highest_epoch: last.0,
            prepared,
            has_share: !share.is_empty(),
            leads: false,
        })
    }
}

/// A leader's proposal for a session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proposal {
    /// The epoch of the new shares. It skips the numbers of changes that were interrupted after a vote.
    pub epoch: Epoch,
    /// The old holders that deal.
    pub dealers: BTreeSet<NodeName>,
    /// The node that is told when the shares are ready.
    pub leader: NodeName,
}

/// The leader's next step.
#[derive(Debug)]
pub enum NextAction {
    /// Make new shares.
    Deal(Proposal),
    /// All new holders have stored their shares for this key record, so ask for votes.
    Vote(Box<KeyRecord>),
}

/// Bounds the epoch by the number of seconds since 1970. With a fixed bound, a malicious node could use up the numbers.
fn epoch_max(now: UnixMillis) -> u32 {
    u32::try_from(now.0 / 1_000).unwrap_or(u32::MAX)
}

impl ChangeShares {
    /// Chooses the next step. Departing holders become dealers only if fewer than t remaining holders can deal.
    /// Departing holders in `excluded` are never chosen.
    ///
    /// # Errors
    /// `PARTICIPANTS` with the nodes that are waited for; `REPAIR_NEEDED` with the holders that need a repair.
    pub fn next(
        &self,
        leader: &NodeName,
        reports: &Reports,
        excluded: &BTreeSet<NodeName>,
        roster: &Roster,
        now: UnixMillis,
    ) -> Result<NextAction, Refusal> {
        let has_reported = |node: &NodeName| reports.contains_key(node);
        require_nodes(self.holders().len(), self.holders(), has_reported)?;
        require_nodes(Quorum::for_roster(roster).votes(), roster.nodes.iter().map(|node| &node.name), has_reported)?;
        let last = reports.values().map(|report| report.highest_epoch).filter(|last| *last < epoch_max(now));
        let epoch = Epoch(last.fold(self.from.epoch.0, u32::max).saturating_add(1));
        let mut prepared = self.holders().iter().map(|holder| reports.get(holder)?.prepared.as_ref());
        if let Some(first) = prepared.next().flatten().filter(|first| first.epoch >= epoch)
            && prepared.all(|other| other == Some(first))
        {
            return Ok(NextAction::Vote(Box::new(first.clone())));
        }
        let has_share = |node: &NodeName| reports.get(node).is_some_and(|report| report.has_share);
        let mut dealers = self.staying_dealers();
        if !dealers.iter().all(has_share) {
            return Err(
                Refusal::new(Reason::RepairNeeded).with("node", join_names(dealers.iter().filter(|d| !has_share(d))))
            );
        }
        let t = usize::from(self.from.threshold.t());
        let departing_holders = self.from.participants.iter().filter(|node| !self.holders().contains(node));
        let dealers_needed = t.saturating_sub(dealers.len());
        dealers.extend(
            departing_holders.filter(|node| has_share(node) && !excluded.contains(node)).take(dealers_needed).cloned(),
        );
        require_nodes(t, &self.from.participants, |node| dealers.contains(node))?;
        Ok(NextAction::Deal(Proposal { epoch, dealers, leader: leader.clone() }))
    }

    /// Every holder that stays must deal, unless it is repaired: otherwise a refresh would hand a share to a machine
    /// that uses a holder's name but cannot prove that it has the old share.
    fn staying_dealers(&self) -> BTreeSet<NodeName> {
        let repaired = self.repaired();
        let stays = |node: &&NodeName| self.holders().contains(node) && !repaired.contains(node);
        self.from.participants.iter().filter(stays).cloned().collect()
    }

    /// Checks a proposal. Returns the session's members: the new holders, then the departing dealers, then the leader.
    ///
    /// # Errors
    /// `PARAMETER_RANGE`.
    pub fn members(&self, proposal: &Proposal, me: &NodeName, now: UnixMillis) -> Result<Members, Refusal> {
        self.check_epoch_number(proposal.epoch, now)?;
        let Proposal { dealers, leader, .. } = proposal;
        let mut names = self.holders().to_vec();
        names.extend(dealers.iter().filter(|dealer| !self.holders().contains(dealer)).cloned());
        names.extend((!names.contains(leader)).then(|| leader.clone()));
        let is_valid = dealers.is_superset(&self.staying_dealers())
            && dealers.len() >= usize::from(self.from.threshold.t())
            && dealers.iter().all(|dealer| self.from.party(dealer).is_some());
        let numbered = (1..).zip(names).map(|(index, name)| Some((PartyIndex::new(index).ok()?, name)));
        let members = numbered.collect::<Option<BTreeMap<_, _>>>().filter(|_| is_valid).and_then(|names| {
            let own_index = *names.iter().find(|(_, name)| *name == me)?.0;
            Some(Members::new(own_index, names))
        });
        members.ok_or_else(|| Refusal::new(Reason::ParameterRange).with("field", "dealers"))
    }

    pub(super) fn check_epoch_number(&self, epoch: Epoch, now: UnixMillis) -> Result<(), Refusal> {
        let is_possible = self.from.epoch < epoch && epoch.0 <= epoch_max(now);
        if is_possible { Ok(()) } else { Err(Refusal::new(Reason::ParameterRange).with("field", "epoch")) }
    }

    pub(super) fn plan(&self, proposal: &Proposal, members: &Members) -> ResharePlan {
        let dealers = proposal.dealers.iter().filter_map(|dealer| members.party(dealer).zip(self.from.party(dealer)));
        ResharePlan { from: self.from.clone(), to: self.facts.after.threshold, dealers: dealers.collect() }
    }
}

/// Requires that `needed` of these nodes are available. The error names the missing ones.
pub(super) fn require_nodes<'a>(
    needed: usize,
    nodes: impl IntoIterator<Item = &'a NodeName>,
    is_available: impl Fn(&NodeName) -> bool,
) -> Result<(), Refusal> {
    let (present, unreachable): (Vec<_>, Vec<_>) = nodes.into_iter().partition(|node| is_available(node));
    if present.len() >= needed {
        return Ok(());
    }
    let too_few = Cause::TooFew { needed, available: present.len() };
    Err(Refusal::new(Reason::Participants).with_cause(too_few).with("waits_for", join_names(unreachable)))
}
