//! What the sinks of log witnesses share.
//!
//! A quorum needs cosignatures of the same checkpoint. Time is therefore divided into rounds with one checkpoint each.
//! The first sink that finds the last round over starts the next one. No sink waits for another's log witness.

use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tally_audit::witness::SignedNote;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout_at};

/// The shortest round, so that an auditor's requests cannot flood a log witness.
const ROUND_MIN: Duration = Duration::from_secs(1);

/// The rounds. They outlast a reload.
#[derive(Default)]
pub struct Witnessing {
    round: tokio::sync::Mutex<Option<Arc<Round>>>,
    /// The largest size for which an auditor has requested cosignatures.
    requested: watch::Sender<u64>,
}

/// A checkpoint that all log witnesses are asked to cosign.
pub(super) struct Round {
    pub(super) checkpoint: SignedNote,
    /// The checkpoint with its cosignatures so far. A slow log witness may complete a quorum after the store has
    /// replaced this checkpoint with a newer one.
    pub(super) cosigned: Mutex<SignedNote>,
    started: Instant,
}

impl Round {
    pub(super) fn size(&self) -> u64 {
        self.checkpoint.unverified().size
    }
}

impl Witnessing {
    /// Returns the current round. If that is over, awaits `checkpoint` and starts one for it.
    pub(super) async fn join<E>(
        &self,
        interval: Duration,
        checkpoint: impl Future<Output = Result<SignedNote, E>>,
    ) -> Result<Arc<Round>, E> {
        let mut current = self.round.lock().await;
        if let Some(round) = current.as_ref() {
            let length = if *self.requested.borrow() > round.size() { ROUND_MIN } else { interval };
            if round.started.elapsed() < length {
                return Ok(round.clone());
            }
        }
        let checkpoint = checkpoint.await?;
        let round = Round { cosigned: Mutex::new(checkpoint.clone()), checkpoint, started: Instant::now() };
        Ok(current.insert(Arc::new(round)).clone())
    }

    pub(super) async fn wait_until_over(&self, round: &Round, interval: Duration) {
        sleep_until(round.started + ROUND_MIN).await;
        let mut requested = self.requested.subscribe();
        drop(timeout_at(round.started + interval, requested.wait_for(|size| *size > round.size())).await);
    }

    pub fn request(&self, size: u64) {
        self.requested.send_modify(|requested| *requested = size.max(*requested));
    }
}
