//! Checks restores from an older copy. The node's work between the copy and its next start is in other logs only. If
//! operators have accepted the restore, this gap is reported as a warning; otherwise it counts as tampering.
//!
//! `Walk` holds the state of the pass over one log, and calls a handler here for each entry of the matching kind.

use super::Walk;
use crate::event::Event;
use crate::verify::finding::{Problem, RestoreProblem};
use crate::verify::omissions::CLOCK_SLACK_MS;
use crate::verify::warning::WarningKind;
use tally_domain::boot::{BootCert, SignedMessage};
use tally_domain::restored::{Acceptance, Start};
use tally_domain::{NodeName, UnixMillis};

/// A logged start of the node.
struct Boot {
    entry_index: u64,
    start: Start,
    /// The times of the previous entry and of the start entry.
    gap: (UnixMillis, UnixMillis),
}

/// The restores of a log.
#[derive(Default)]
pub(in crate::verify) struct RestoreHistory {
    boots: Vec<Boot>,
    /// Each peer that has accepted the node, with the period that the node has forgotten and the number of nodes then.
    lost_periods: Vec<(NodeName, (UnixMillis, UnixMillis), usize)>,
}

impl RestoreHistory {
    /// Whether `time` falls in a period that the node lost in an accepted restore. The accepting peers and the node
    /// itself must form a majority, which is the same rule that lets the node rejoin.
    pub(in crate::verify) fn is_in_lost_period(&self, time: UnixMillis) -> bool {
        let covering = self
            .lost_periods
            .iter()
            .filter(|(_, (from, to), _)| from.0 <= time.plus(CLOCK_SLACK_MS).0 && time.0 <= to.plus(CLOCK_SLACK_MS).0);
        let nodes = covering.clone().map(|(.., nodes)| *nodes).min().unwrap_or(0);
        let mut accepted_by: Vec<_> = covering.map(|(accepted_by, ..)| accepted_by).collect();
        accepted_by.sort();
        accepted_by.dedup();
        !accepted_by.is_empty() && 2 * (accepted_by.len() + 1) > nodes
    }

    /// Returns the first start after the restore, which follows the last start that the accepting peer had seen. If the
    /// acceptance lists no starts, returns the last start within the entries that the peer had seen.
    fn first_start_after_restore(&self, acceptance: &Acceptance) -> Option<&Boot> {
        if acceptance.starts.is_empty() {
            return self.boots.iter().rfind(|boot| boot.entry_index < acceptance.entries_seen);
        }
        let last_known_boot = self.boots.iter().rposition(|boot| acceptance.starts.contains(&boot.start));
        self.boots.get(last_known_boot.map_or(0, |last_known_boot| last_known_boot + 1))
    }
}

impl Walk<'_> {
    /// Records a start. `self.time` is still the time of the previous entry.
    pub(super) fn record_start(&mut self, cert: &BootCert, event: &Event) {
        let gap = (self.time, event.time);
        self.restores.boots.push(Boot { entry_index: self.entry_index, start: Start::from_boot_cert(cert), gap });
    }

    pub(super) fn check_restore_acceptance(&mut self, message: &SignedMessage) -> Result<(), Problem> {
        let (accepted_by, acceptance) =
            Acceptance::verify(message, self.roster).map_err(RestoreProblem::InvalidMessage)?;
        if acceptance.node != self.report.node {
            return Err(RestoreProblem::OtherNode { claimed: acceptance.node }.into());
        }
        let restart = self.restores.first_start_after_restore(&acceptance);
        let to = restart.map_or(self.entry_index, |boot| boot.entry_index);
        if let Some(gap) = restart.map(|boot| boot.gap) {
            self.restores.lost_periods.push((accepted_by.clone(), gap, self.roster.nodes.len()));
        }
        self.warn(WarningKind::Restored { resumes_at: to, accepted_by, entries_seen: acceptance.entries_seen });
        Ok(())
    }
}
