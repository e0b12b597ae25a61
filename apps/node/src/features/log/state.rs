//! The last checkpoints of the log.
//!
//! A frontier holds the roots of the complete Merkle subtrees over a prefix of the audit log. A note is a checkpoint in
//! its signed text form.

use std::time::{Duration, Instant};
use tally_audit::merkle::Frontier;
use tally_ports::store::TreeHash;

/// The checkpoints since startup.
#[derive(Default)]
pub struct Checkpoints {
    /// The last one, if there is any.
    pub last: tokio::sync::Mutex<Option<CheckpointState>>,
}

/// A checkpoint, with the state from which the next one is computed.
#[derive(Default)]
pub struct CheckpointState {
    /// Merkle frontier over the leaves that the checkpoint covers.
    pub frontier: Frontier,
    /// The number of those leaves and the signed note; none if the log has no checkpoint yet.
    pub note: Option<(u64, String)>,
    /// When that note was signed; none if it is from before this start.
    pub signed_at: Option<Instant>,
    /// How many times a signed note has been handed out since startup.
    pub sequence: u64,
    /// The tree hashes that `frontier` has completed since the last stored checkpoint.
    pub unsaved_hashes: Vec<TreeHash>,
}

impl CheckpointState {
    /// The last note, if this start signed it less than `age_max` ago.
    ///
    /// Peers fence a node whose checkpoint is shorter than that of an earlier heartbeat, or lacks an entry that they saw
    /// in an earlier start. The last note of this start is neither. Entries of the same start may be ahead of it.
    pub fn reusable_note(&self, age_max: Duration, now: Instant) -> Option<(u64, String)> {
        let age = now.saturating_duration_since(self.signed_at?);
        self.note.clone().filter(|_| age < age_max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const AGE_MAX: Duration = Duration::from_secs(10);

    fn state(signed_at: Option<Instant>) -> CheckpointState {
        CheckpointState { note: Some((7, "note".into())), signed_at, ..CheckpointState::default() }
    }

    #[test]
    fn note_of_an_earlier_start_is_never_reused() {
        assert_eq!(state(None).reusable_note(Duration::MAX, Instant::now()), None);
    }

    #[test]
    fn note_is_reused_only_within_the_bound() {
        let signed_at = Instant::now();
        let last = state(Some(signed_at));
        assert_eq!(last.reusable_note(AGE_MAX, signed_at + AGE_MAX / 2), last.note);
        assert_eq!(last.reusable_note(AGE_MAX, signed_at + AGE_MAX), None);
        assert_eq!(last.reusable_note(Duration::ZERO, signed_at), None);
    }
}
