//! Checks restores from an older copy. The node's work between the copy and its next start is in other logs only. If
//! operators have accepted the restore, this gap is reported as a warning; otherwise it counts as tampering.
//!
//! `Walk` holds the state of the pass over one log, and calls a handler here for each entry of the matching kind.

use super::Walk;
use crate::event::Event;
use crate::verify::finding::{Problem, RestoreProblem};
use crate::verify::machines::MachineId;
use crate::verify::omissions::CLOCK_SLACK_MS;
use crate::verify::state::{List, Tag, codec};
use crate::verify::warning::WarningKind;
use std::collections::BTreeSet;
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
    gap: (UnixMillis, UnixMillis),
    /// The number of nodes at that time.
    nodes: usize,
}
codec!(struct LostPeriod { accepted_by, gap, nodes });

impl Walk<'_> {
    /// Whether `time` falls in a period that the node lost in an accepted restore. The accepting peers and the node
    /// itself must form a majority, which is the same rule that lets the node rejoin.
    pub(in crate::verify) fn is_in_lost_period(&self, time: UnixMillis) -> bool {
        let (mut accepted_by, mut nodes) = (BTreeSet::new(), usize::MAX);
        for period in LOST_PERIODS.items(&self.cx.db, self.id) {
            let (from, to) = period.gap;
            if from <= time.plus(CLOCK_SLACK_MS) && time <= to.plus(CLOCK_SLACK_MS) {
                accepted_by.insert(period.accepted_by);
                nodes = nodes.min(period.nodes);
            }
        }
        !accepted_by.is_empty() && 2 * (accepted_by.len() + 1) > nodes
    }

    /// Whether the node has signed a message since its latest start. An older one may have been lost in a restore, and
    /// then have come back from a peer.
    pub(super) fn is_of_this_start(&self, message: &SignedMessage) -> bool {
        let cert = message.boot_cert.as_ref().and_then(|cert| BootCert::verify(cert, &self.roster).ok());
        let latest = BOOTS.items(&self.cx.db, self.id).next_back();
        cert.zip(latest).is_none_or(|(cert, boot)| Start::from_boot_cert(&cert) == boot.start)
    }

    /// Returns the first start after the restore, which follows the last start that the accepting peer had seen. If the
    /// acceptance lists no starts, returns the last start within the entries that the peer had seen.
    fn first_start_after_restore(&self, acceptance: &Acceptance) -> Option<Boot> {
        let mut newest_first = BOOTS.items(&self.cx.db, self.id).rev();
        if acceptance.starts.is_empty() {
            return newest_first.find(|boot| boot.entry_index < acceptance.entries_seen);
        }
        newest_first.take_while(|boot| !acceptance.starts.contains(&boot.start)).last()
    }

    /// Records a start. `self.state.time` is still the time of the previous entry.
    pub(super) fn record_start(&mut self, cert: &BootCert, event: &Event) {
        let gap = (self.state.time, event.time);
        BOOTS.push(&self.cx.db, &self.id, &Boot { entry_index: self.size(), start: Start::from_boot_cert(cert), gap });
    }

    pub(super) fn check_restore_acceptance(&mut self, message: &SignedMessage) -> Result<(), Problem> {
        let (accepted_by, acceptance) =
            Acceptance::verify(message, &self.roster).map_err(RestoreProblem::InvalidMessage)?;
        if acceptance.node != self.machine.node {
            return Err(RestoreProblem::OtherNode { claimed: acceptance.node }.into());
        }
        let restart = self.first_start_after_restore(&acceptance);
        let to = restart.as_ref().map_or(self.size(), |boot| boot.entry_index);
        if let Some(gap) = restart.map(|boot| boot.gap) {
            let period = LostPeriod { accepted_by: accepted_by.clone(), gap, nodes: self.roster.nodes.len() };
            LOST_PERIODS.push(&self.cx.db, &self.id, &period);
        }
        self.warn(WarningKind::Restored { resumes_at: to, accepted_by, entries_seen: acceptance.entries_seen });
        Ok(())
    }
}
