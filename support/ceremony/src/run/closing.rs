//! Finds the closing record that matches the folder, and recomputes its content.

use super::read::Found;
use super::{Phase, Run};
use crate::record::{Acceptance, Closing, FileDigest, HexDigest, KeySummary, LogHead, Outcome, Seat};
use crate::{Invalid, require};

impl Run {
    /// A closing record lists all other files, earlier closing records included. So at most one can match.
    pub(super) fn choose_closing(&mut self, closings: Vec<Found<Closing>>) -> Result<(), Invalid> {
        for found in closings {
            let others: Vec<_> = self.files.iter().filter(|file| !found.names.contains(&file.name)).cloned().collect();
            let body = &found.record.body;
            if body.files != others {
                self.closing_mismatch = Some(difference(&body.files, &others));
                continue;
            }
            let expected = self.closing_with(body.checkpoints.clone(), body.time_ms, others);
            if expected.map_err(|error| found.error(error))? != *body {
                return Err(found.error("the closing record contradicts the records that it lists"));
            }
            let people: Vec<_> = self.participants().cloned().collect();
            self.closing = Some(found.signed_by_all(&people)?);
            self.closing_mismatch = None;
            break;
        }
        Ok(())
    }

    pub(super) fn closing_with(
        &self,
        checkpoints: Vec<LogHead>,
        time_ms: u64,
        files: Vec<FileDigest>,
    ) -> Result<Closing, Invalid> {
        require!(self.phase() == Phase::Finished, "a run can be closed only after its last step, or after an abort");
        // A node that is down may be the reason for the abort.
        let has_log = |node: &&_| !self.is_aborted() || checkpoints.iter().any(|head| head.node == **node);
        require!(
            self.opening.body.nodes.iter().filter(has_log).eq(checkpoints.iter().map(|head| &head.node)),
            "the closing record needs one checkpoint of each node that holds a share"
        );
        let seats = self.opening.body.seats.iter().zip(&self.seats);
        Ok(Closing {
            opening: HexDigest(self.opening.digest),
            time_ms,
            aborted: self.is_aborted(),
            key: self.key().map(KeySummary::of),
            exceptions: self.effective_exceptions().map(|exception| exception.body.clone()).collect(),
            acceptances: seats.map(|(original, current)| self.acceptance(original, current)).collect(),
            checkpoints,
            files,
        })
    }

    fn acceptance(&self, original: &Seat, current: &Seat) -> Acceptance {
        let mut results = self.tasks.iter().filter(|task| task.seat == *original).filter_map(|task| task.done());
        let share = results.find_map(|record| match record.body.outcome {
            Outcome::RecoveryShare { recovery_key, number } => Some((recovery_key, number)),
            _ => None,
        });
        let (recovery_key, recovery_share) = share.unzip();
        Acceptance { seat: current.clone(), recovery_key, recovery_share }
    }
}

fn difference(listed: &[FileDigest], present: &[FileDigest]) -> String {
    let missing = listed.iter().find(|file| !present.contains(file)).map(|file| {
        let state = if present.iter().any(|other| other.name == file.name) { "has changed" } else { "is missing" };
        format!("the closing record lists {:.200}, which {state}", file.name.escape_debug().to_string())
    });
    let added = present.iter().find(|file| !listed.contains(file));
    let added = added.map(|file| format!("the closing record does not list {}", file.name));
    missing.or(added).unwrap_or_else(|| "the closing record lists its files in the wrong order".into())
}
