//! Checks restores from an older copy. The node's work between the copy and its next start is in other logs only. If
//! operators have accepted the restore, this gap is reported as a warning; otherwise it counts as tampering.
//!
//! `Walk` holds the state of the pass over one log, and calls a handler here for each entry of the matching kind.

use super::Walk;
use crate::verify::finding::{Problem, RestoreProblem};
use crate::verify::ledger::{Evidence, RequestKey};
use crate::verify::machines::MachineId;
use crate::verify::omissions::CLOCK_SLACK_MS;
use crate::verify::state::{List, Tag, codec};
use crate::verify::warning::WarningKind;
use std::collections::BTreeSet;
use tally_audit::event::{Event, LossAccepted, Lost};
use tally_domain::boot::{BootCert, SignedMessage};
use tally_domain::restored::{Acceptance, Start};
use tally_domain::{NodeName, UnixMillis};

const BOOTS: List<MachineId, Boot> = List::new(Tag::Boots);
const LOST_PERIODS: List<MachineId, LostPeriod> = List::new(Tag::LostPeriods);

/// A logged start of the node.
struct Boot {
    entry_index: u64,
    start: Start,
    /// The times of the previous entry and of the start entry.
    gap: (UnixMillis, UnixMillis),
}
codec!(struct Boot { entry_index, start, gap });

/// A period that the node has forgotten, according to one peer's acceptance.
struct LostPeriod {
    accepted_by: NodeName,
    accepted_at: UnixMillis,
    /// The start of the peer in which it signed the acceptance. An operator accepts while the peer is stopped.
    accepted_in: Start,
    gap: (UnixMillis, UnixMillis),
    /// The number of nodes at that time.
    nodes: usize,
}
codec!(struct LostPeriod { accepted_by, accepted_at, accepted_in, gap, nodes });

impl Walk<'_> {
    /// Whether `time` falls in a period that the node lost in an accepted restore. The node states the times of its own
    /// entries, so the period ends no later than the acceptance.
    pub(in crate::verify) fn is_in_lost_period(&self, time: UnixMillis) -> bool {
        self.is_accepted_by_majority(|period| {
            let (from, to) = period.gap;
            from <= time.plus(CLOCK_SLACK_MS) && time <= to.min(period.accepted_at).plus(CLOCK_SLACK_MS)
        })
    }

    /// Whether a peer logged an entry before a restore of this node was accepted: by its time, or by the order of the
    /// accepting peer's own log.
    pub(in crate::verify) fn is_accepted_after(&self, Evidence { time, position }: Evidence) -> bool {
        let follows_in_log = |period: &LostPeriod| {
            let boot = BOOTS.items(&self.cx.db, position.log).find(|boot| boot.start == period.accepted_in);
            // A peer signs an unacknowledged acceptance again in each start, which must not extend it.
            boot.is_some_and(|boot| position.entry_index < boot.entry_index && boot.gap.0 <= period.accepted_at)
        };
        let mut later = LOST_PERIODS.items(&self.cx.db, self.id).filter(follows_in_log);
        self.is_accepted_by_majority(|period| time <= period.accepted_at)
            || later.any(|period| self.is_accepted_by_majority(|other| other.gap == period.gap))
    }

    /// Whether an accepted restore may have erased the node's vote for reservations that were issued at this time.
    pub(in crate::verify) fn may_have_lost_vote(&self, request: &RequestKey, issued_at: UnixMillis) -> bool {
        self.request(request).reserved_at < Some(issued_at)
            && self.is_accepted_by_majority(|period| issued_at <= period.accepted_at.plus(CLOCK_SLACK_MS))
    }

    /// The accepting peers and the node itself must form a majority, which is the same rule that lets the node rejoin.
    fn is_accepted_by_majority(&self, counts: impl Fn(&LostPeriod) -> bool) -> bool {
        let periods: Vec<_> = LOST_PERIODS.items(&self.cx.db, self.id).filter(counts).collect();
        let peers: BTreeSet<_> = periods.iter().map(|period| &period.accepted_by).collect();
        periods.iter().any(|period| 2 * (peers.len() + 1) > period.nodes)
    }

    fn start_of(&self, message: &SignedMessage) -> Option<Start> {
        let cert = BootCert::verify(message.boot_cert.as_ref()?, &self.roster).ok()?;
        Some(Start::from_boot_cert(&cert))
    }

    /// Whether the node has signed a message since its latest start. An older one may have been lost in a restore, and
    /// then have come back from a peer.
    pub(super) fn is_of_this_start(&self, message: &SignedMessage) -> bool {
        let latest = BOOTS.items(&self.cx.db, self.id).next_back();
        self.start_of(message).zip(latest).is_none_or(|(start, boot)| start == boot.start)
    }

    /// Returns the first start after the restore, which follows the last start that the accepting peer had seen. If the
    /// acceptance lists no starts, returns the last start within the entries that the peer had seen.
    fn first_start_after_restore(&self, acceptance: &Acceptance) -> Option<Boot> {
        let mut newest_first = BOOTS.items(&self.cx.db, self.id).rev();
        if acceptance.starts.is_empty() {
            return newest_first.find(|boot| boot.entry_index < acceptance.entries_seen);
        }
        let unseen = newest_first.take_while(|boot| !acceptance.starts.contains(&boot.start)).last();
        // A peer that missed the lost start takes the current one for its successor. Counting that peer gives the node
        // no new excuse, because it could restart before it logs the acceptance.
        unseen.or_else(|| BOOTS.items(&self.cx.db, self.id).next_back())
    }

    /// Records a start. `self.state.time` is still the time of the previous entry.
    pub(super) fn record_start(&mut self, cert: &BootCert, event: &Event) {
        let gap = (self.state.time, event.time);
        BOOTS.push(&self.cx.db, &self.id, &Boot { entry_index: self.size(), start: Start::from_boot_cert(cert), gap });
    }

    /// The operator accepts a loss alone, so the entry excuses nothing else in the log.
    pub(super) fn warn_of_loss(&self, LossAccepted { accepted_at, lost }: LossAccepted) {
        self.warn(match lost {
            Lost::Key(key) => WarningKind::KeyLost { accepted_at, key },
            Lost::Changes { store_generation, .. } => WarningKind::ChangesLost { accepted_at, store_generation },
        });
    }

    pub(super) fn check_restore_acceptance(&mut self, message: &SignedMessage) -> Result<(), Problem> {
        let (accepted_by, acceptance) =
            Acceptance::verify(message, &self.roster).map_err(RestoreProblem::InvalidMessage)?;
        if acceptance.node != self.machine.node {
            return Err(RestoreProblem::OtherNode { claimed: acceptance.node }.into());
        }
        let restart = self.first_start_after_restore(&acceptance);
        let to = restart.as_ref().map_or(self.size(), |boot| boot.entry_index);
        if let Some((restart, accepted_in)) = restart.zip(self.start_of(message)) {
            let period = LostPeriod {
                accepted_by: accepted_by.clone(),
                accepted_at: acceptance.accepted_at,
                accepted_in,
                gap: restart.gap,
                nodes: self.roster.nodes.len(),
            };
            LOST_PERIODS.push(&self.cx.db, &self.id, &period);
        }
        self.warn(WarningKind::Restored { resumes_at: to, accepted_by, entries_seen: acceptance.entries_seen });
        Ok(())
    }
}
