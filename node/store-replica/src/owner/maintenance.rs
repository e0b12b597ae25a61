//! The owner's slow background work: comparing the copies, storing snapshots, and keeping the tables small.

use super::LeaseState;
use crate::database::Session;
use crate::snapshot::{self, Schedule};
use crate::status::REPORT_INTERVAL;
use crate::{CopyState, Replica, ReplicaError, ReplicaStatus, tables};
use std::time::{Duration, Instant};

/// The time between two comparisons. Each reads the whole store on every replica.
const COMPARE_INTERVAL: Duration = Duration::from_secs(24 * 3_600);

/// The pause after each range of a comparison. It leaves most of the writer's time to write batches, and limits reads
/// to 25 MiB a second.
const RANGE_PAUSE: Duration = Duration::from_millis(10);

/// The pause after a failed snapshot, which has copied the whole store, and between attempts to lock the tables.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

struct Maintenance<'a> {
    state: &'a LeaseState,
    replica: &'a Replica,
    session: Session,
    schedule: Schedule,
    compared: Option<Compared>,
}

/// The end of a comparison.
#[derive(Clone, Copy)]
struct Compared {
    at: Instant,
    seq: u64,
}

/// Runs until the ownership ends.
pub(super) fn run(state: &LeaseState, replica: &Replica) {
    let session = replica.settings.database.session();
    let mut work = Maintenance { state, replica, session, schedule: Schedule::default(), compared: None };
    let mut tables_due = Instant::now();
    while state.check().is_ok() {
        if tables_due <= Instant::now() {
            if let Err(error) = tables::maintain(&mut work.session) {
                tracing::warn!(%error, "cannot maintain the database's tables; trying again in a minute");
            }
            tables_due = Instant::now() + RETRY_INTERVAL;
        }
        let error = work.round().err().filter(|_| state.check().is_ok()).map(|error| error.to_string());
        if let Some(error) = &error {
            tracing::warn!(%error, "cannot compare the copies or store a snapshot; trying again in a minute");
        }
        let pause = if error.is_some() { RETRY_INTERVAL } else { REPORT_INTERVAL };
        *state.maintenance_error.lock() = error;
        if state.check().is_ok() {
            std::thread::park_timeout(pause);
        }
    }
}

impl Maintenance<'_> {
    fn round(&mut self) -> Result<(), ReplicaError> {
        let state = self.state;
        let replica = self.replica;
        // Nothing is known about the followers before the keeper thread's first report.
        if state.status.lock().replicas.is_empty() {
            return Ok(());
        }
        let needs_snapshot = match self.schedule.advance(&mut self.session, replica, state.term, &|| state.check()) {
            // The keeper thread reports an unreachable database.
            Err(error) if error.is_database_error() => return Ok(()),
            is_due => is_due? && !self.has_differing_copy(),
        };
        let needs_comparison = |follower: &ReplicaStatus| {
            self.compared.is_none_or(|last| {
                let has_missed_it = follower.copy == Some(CopyState::Unchecked) && follower.seq >= last.seq;
                needs_snapshot || has_missed_it || last.at.elapsed() >= COMPARE_INTERVAL
            })
        };
        if self.any_follower(needs_comparison) {
            let seq = publish_digests(replica)?;
            self.compared = Some(Compared { at: Instant::now(), seq });
            while needs_snapshot && self.any_follower(|follower| follower.seq < seq) {
                state.check()?;
                std::thread::park_timeout(REPORT_INTERVAL);
            }
        }
        // The owner's copy may be the wrong one. The last snapshot and the journal are then the evidence.
        if needs_snapshot && !self.has_differing_copy() {
            snapshot::create(&mut self.session, replica, state.term, &|| state.check())?;
        }
        Ok(())
    }

    /// Tests the running followers that check digests.
    fn any_follower(&self, test: impl Fn(&ReplicaStatus) -> bool) -> bool {
        self.state.status.lock().replicas.iter().any(|other| other.copy.is_some() && !other.is_down() && test(other))
    }

    fn has_differing_copy(&self) -> bool {
        self.state.status.lock().replicas.iter().any(|other| other.copy == Some(CopyState::Differs))
    }
}

/// Appends the digests of the whole store to the journal, and returns the number of the last entry.
fn publish_digests(replica: &Replica) -> Result<u64, ReplicaError> {
    let mut comparison = replica.store.comparison()?;
    let mut last = 0;
    while let Some(position) = comparison.publish_next()? {
        last = position.seq;
        std::thread::sleep(RANGE_PAUSE);
    }
    Ok(last)
}
