//! One sink as the node sees it: its filter, its position and its last report.
//!
//! The position moves only on acknowledgements and reaches the disk later, so a crash repeats events and loses none.

use super::state::{SinkProgress, next_serial};
use super::{EventsContext, check_tenants, evidence, log, position};
use crate::config::Sink;
use crate::net::helper::printable;
use crate::state::disk::commit;
use crate::telemetry::metrics::names::{SINK_EVENTS, SINK_FAILURES};
use anyhow::{Context as _, ensure};
use parking_lot::Mutex;
use std::sync::Arc;
use tally_channel::sinks::{ReportStatus, SinkId, SinkStatus};
use tally_domain::{NodeName, Refusal};
use tally_events::{Filter, Kind, Position, Since};
use tally_ports::store::{SinkRow, WitnessAlarm, Write, WriteBatch};

pub(super) struct ConfiguredSink {
    pub(super) id: SinkId,
    pub(super) config: Sink,
    pub(super) selection: Selection,
    pub(super) state: Mutex<State>,
}

/// The events that a sink receives.
pub(super) struct Selection {
    pub(super) filter: Filter,
    since: Option<Since>,
}

#[derive(Default)]
pub(super) struct State {
    /// The first event that is not acknowledged, or the first entry that the stored evidence does not cover.
    pub(super) next: Position,
    /// The setting `since` that was last applied.
    since: String,
    /// The first and last position that the helper has received, once the sink's start is known.
    pub(super) handed_out: Option<[Position; 2]>,
    pub(super) reported: SinkStatus,
    pub(super) alarm: Option<WitnessAlarm>,
    stored: Option<SinkRow>,
}

impl Selection {
    pub(super) fn read(sink: &Sink, node: &NodeName) -> anyhow::Result<Self> {
        let default_events = Vec::from_iter(sink.kind.is_chat().then(|| Kind::PendingApproval.word().to_owned()));
        let filter = Filter::new(sink.events.as_ref().unwrap_or(&default_events), &sink.tenants)?;
        let since = sink.since.as_deref().map(str::parse).transpose().context("`since`")?;
        if let Some(Since::Cursor(issuer, _)) = &since {
            ensure!(
                issuer == node,
                "`since`: the cursor belongs to {issuer}, but this node is {node}; a timestamp works on every node"
            );
        }
        Ok(Self { filter: filter.only_direct(sink.only_direct_requests), since })
    }
}

impl State {
    /// The helper can neither read events from before a sink's start, nor acknowledge events that it has not received.
    pub(super) fn check_handed_out(&self, position: Position) -> Result<(), Refusal> {
        let is_within = self.handed_out.is_some_and(|[first, last]| (first..=last).contains(&position));
        if is_within { Ok(()) } else { Err(Refusal::malformed("position")) }
    }
}

impl ConfiguredSink {
    /// Reads what the store has about a sink.
    pub(super) fn load(ctx: &EventsContext, config: &Sink) -> anyhow::Result<Arc<Self>> {
        let mut state = State::default();
        if !config.kind.delivers_events() {
            evidence::load(ctx, config, &mut state)?;
        } else if let Some(row) = ctx.sinks.outbox.sink(&config.name)? {
            state.next = Position { entry: row.entry_index, slot: row.slot };
            state.since.clone_from(&row.since);
            state.reported.failing_since = row.failing_since;
            state.stored = Some(row);
        } else {
            state.next = Position::at(ctx.sinks.outbox.log_end()?);
        }
        let selection = Selection::read(config, ctx.name())?;
        Ok(Arc::new(Self { id: SinkId(next_serial()), config: config.clone(), selection, state: Mutex::new(state) }))
    }

    /// The setting `since`, if it has yet to be applied.
    fn new_since(&self) -> Option<&Since> {
        self.selection.since.as_ref().filter(|_| self.config.since.as_ref() != Some(&self.state.lock().since))
    }

    /// Applies a new `since`, unless that needs the archive, for which startup never waits.
    pub(super) fn prepare(&self, ctx: &EventsContext) -> Result<(), Refusal> {
        match self.new_since() {
            Some(since) if log::is_in_archive(ctx, since)? => check_tenants(ctx, &self.selection.filter),
            _ if self.config.kind.delivers_events() => self.find_start(ctx).map(drop),
            _ => Ok(()),
        }
    }

    /// Applies a new `since`, and returns where the sink continues.
    pub(super) fn find_start(&self, ctx: &EventsContext) -> Result<Position, Refusal> {
        if self.state.lock().handed_out.is_none() {
            check_tenants(ctx, &self.selection.filter)?;
            let moved = self.new_since().map(|since| position(ctx, since)).transpose()?;
            let mut state = self.state.lock();
            if let Some(start) = moved {
                state.next = start;
                state.reported.failing_since = None;
            }
            state.since = self.config.since.clone().unwrap_or_default();
            state.handed_out = Some([state.next; 2]);
        }
        Ok(self.state.lock().next)
    }

    pub(super) fn progress(&self) -> SinkProgress {
        let state = self.state.lock();
        let SinkStatus { oldest_event_at, failure, .. } = state.reported.clone();
        let name = self.config.name.clone();
        SinkProgress { name, kind: self.config.kind, next: state.next, oldest_event_at, failure }
    }

    /// Stores the position of an event sink, if it has changed.
    pub(super) async fn save(&self, ctx: &EventsContext) -> Result<(), Refusal> {
        let Some(row) = self.unsaved_row() else { return Ok(()) };
        commit(ctx, WriteBatch { writes: vec![Write::Sink(row.clone())], log_entries: Vec::new() }).await?;
        self.state.lock().stored = Some(row);
        Ok(())
    }

    fn unsaved_row(&self) -> Option<SinkRow> {
        let state = self.state.lock();
        let row = SinkRow {
            name: self.config.name.clone(),
            entry_index: state.next.entry,
            slot: state.next.slot,
            since: state.since.clone(),
            // The helper's time could be too large for the store.
            failing_since: state.reported.failing_since.map(|since| since.min(crate::clock::now())),
        };
        (self.config.kind.delivers_events() && state.stored.as_ref() != Some(&row)).then_some(row)
    }
}

/// A report changes only memory, so the helper cannot cause writes at will.
pub(super) async fn report(ctx: Arc<EventsContext>, ReportStatus(id, mut status): ReportStatus) -> Result<(), Refusal> {
    let sink = ctx.sinks.get(id, |_| true)?;
    let mut state = sink.state.lock();
    if let Some(next) = status.next {
        state.check_handed_out(next)?;
        state.next = next;
    }
    if let Some(failure) = &mut status.failure {
        failure.fault = printable(&failure.fault);
    }
    ctx.metrics.add(&SINK_EVENTS, &[sink.config.name.as_str()], status.delivered.into());
    ctx.metrics.add(&SINK_FAILURES, &[sink.config.name.as_str()], status.failed.into());
    state.reported = status;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_positions_that_were_handed_out_are_accepted() {
        assert!(State::default().check_handed_out(Position::at(0)).is_err());
        let state = State { handed_out: Some([Position::at(5).after(), Position::at(9)]), ..State::default() };
        let positions = [Position::at(5), Position::at(5).after(), Position::at(9), Position::at(9).after()];
        assert_eq!(positions.map(|position| state.check_handed_out(position).is_ok()), [false, true, true, false]);
    }
}
