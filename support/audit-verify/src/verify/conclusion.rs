//! Collects the findings and warnings that depend on where the logs end. Longer logs can withdraw them, so they are
//! derived anew by every run and are never saved.

use super::FINDINGS_MAX;
use super::context::Context;
use super::finding::{Finding, Problem};
use super::ledger::{LogCoverage, Position};
use super::machines::MachineId;
use super::state::{Raw, Table, Tag, codec, encode};
use super::trusted::RosterRef;
use super::walk::Walk;
use super::warning::{Warning, WarningKind};
use std::collections::BTreeMap;

/// The warnings of this run, by log and in the order of the report.
pub(super) const LATE_WARNINGS: Table<(MachineId, Raw), Warning> = Table::new(Tag::LateWarnings);

/// The kinds of checks across logs, in the order in which they are reported.
#[derive(Clone, Copy)]
pub(super) enum Stage {
    Texts,
    Claims,
    Signatures,
    Keks,
    Overlaps,
    Votes,
    Releases,
    Messages,
    Retirements,
    Bundles,
    Machines,
}
codec!(enum Stage {
    0 Texts {}, 1 Claims {}, 2 Signatures {}, 3 Keks {}, 4 Overlaps {}, 5 Votes {}, 6 Releases {}, 7 Messages {},
    8 Retirements {}, 9 Bundles {}, 10 Machines {},
});

/// The comparison of logs that have been read to their ends.
///
/// An *order* is an encoded sort key that begins with a [`Stage`]. It never contains a [`MachineId`], because those
/// differ between a resumed audit and a full one.
pub(super) struct Conclusion<'c, 'a> {
    pub(super) cx: &'c Context<'a>,
    pub(super) walks: &'c [Walk<'a>],
    pub(super) latest_roster: RosterRef,
    pub(super) scope: LogCoverage,
    /// The time by which the ends of the logs may differ.
    pub(super) end_tolerance_ms: u64,
    /// The first findings of each stage, by their order.
    findings: BTreeMap<Option<u8>, BTreeMap<Vec<u8>, Finding>>,
}

impl<'c, 'a> Conclusion<'c, 'a> {
    pub(super) fn new(
        cx: &'c Context<'a>,
        walks: &'c [Walk<'a>],
        latest_roster: RosterRef,
        scope: LogCoverage,
        end_tolerance_ms: u64,
    ) -> Self {
        Self { cx, walks, latest_roster, scope, end_tolerance_ms, findings: BTreeMap::new() }
    }

    pub(super) fn walk(&self, log: MachineId) -> Option<&'c Walk<'a>> {
        self.walks.iter().find(|walk| walk.id == log)
    }

    pub(super) fn find(&mut self, order: Vec<u8>, log: MachineId, entry_index: Option<u64>, problem: Problem) {
        let Some(node) = self.cx.node(log) else { return };
        let stage = self.findings.entry(order.first().copied()).or_default();
        stage.entry(order).or_insert(Finding { node, entry_index, problem });
        if stage.len() > FINDINGS_MAX {
            stage.pop_last();
        }
    }

    pub(super) fn warn(&self, order: Vec<u8>, at: Position, kind: WarningKind) {
        let Some(node) = self.cx.node(at.log) else { return };
        LATE_WARNINGS.set(&self.cx.db, &(at.log, Raw(order)), &Warning { node, entry_index: at.entry_index, kind });
    }

    pub(super) fn find_at(&mut self, stage: Stage, at: Position, problem: Problem) {
        self.find(self.order(stage, at), at.log, Some(at.entry_index), problem);
    }

    pub(super) fn warn_at(&self, stage: Stage, at: Position, kind: WarningKind) {
        self.warn(self.order(stage, at), at, kind);
    }

    fn order(&self, stage: Stage, at: Position) -> Vec<u8> {
        encode(&(stage, self.cx.machine(at.log), at.entry_index, at.step))
    }

    /// Removes and returns the findings so far.
    pub(super) fn take_findings(&mut self) -> Vec<Finding> {
        std::mem::take(&mut self.findings).into_values().flat_map(BTreeMap::into_values).collect()
    }
}
