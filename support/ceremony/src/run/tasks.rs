//! Computes the state of each task.
//!
//! A task depends on the tasks of the previous step. If both steps are per node, it depends only on those of its own
//! node, so each site can perform a series of such steps without exchanging files.

use super::read::Found;
use super::{Run, Signed, Task, TaskState};
use crate::record::{Action, Exception, HexDigest, Outcome, Seat, StepRecord};
use crate::script::Step;
use crate::{Invalid, require, text};
use std::collections::BTreeSet;

impl Run {
    pub(super) fn add_tasks(&mut self, found: Vec<Found<StepRecord>>) -> Result<(), Invalid> {
        for one in &found {
            self.check_step_form(&one.record).map_err(|error| one.error(error))?;
        }
        let mut records: Vec<_> = found.into_iter().map(|one| one.record).collect();
        let seats: Vec<_> = self.opening.body.seats.iter().cloned().zip(self.seats.clone()).collect();
        let mut previous = 0..0;
        for step in self.script.steps.clone() {
            let first = self.tasks.len();
            for (seat, current) in seats.iter().filter(|(seat, _)| seat.role == step.role) {
                let holder = self.people.iter().find(|person| person.name == current.person).cloned();
                let holder = holder.ok_or_else(|| Invalid(format!("{} is not a participant", current.person)))?;
                let is_dependency = |index: &usize| {
                    let other = self.tasks.get(*index).and_then(|task| task.seat.node.as_ref());
                    other.zip(seat.node.as_ref()).is_none_or(|(other, own)| other == own)
                };
                let dependencies = previous.clone().filter(is_dependency).collect();
                let own = records.extract_if(.., |record| record.body.step == step.id && record.body.seat == *seat);
                let is_skipped = self.skip_of(&step, seat).is_some();
                let (set_aside, live) = own.partition(|record| is_skipped || self.is_set_aside(record));
                let step = step.clone();
                let seat = seat.clone();
                let state = TaskState::Waiting;
                let task =
                    Task { step, seat, holder, state, records: live, set_aside, after: Vec::new(), dependencies };
                let task = self.with_state(task);
                self.tasks.push(task);
            }
            previous = first..self.tasks.len();
        }
        Ok(())
    }

    /// Even a record that does not count is displayed, so its texts must be safe to print.
    fn check_step_form(&self, record: &Signed<StepRecord>) -> Result<(), Invalid> {
        let StepRecord { step, seat, fields, outcome, .. } = &record.body;
        let step = self.step(step)?;
        require!(record.signers.len() == 1, "more than one person has signed this step record");
        require!(
            seat.role == step.role && self.opening.body.seats.contains(seat),
            "its seat does not perform its step"
        );
        require!(fields.keys().all(|name| step.fields.contains(name)), "it has a field that its step lacks");
        fields.iter().try_for_each(|(name, value)| text::check_line(&format!("the field `{name}`"), value))?;
        match outcome {
            Outcome::Started { .. } => require!(step.kind.sends_request(), "its step sends no request"),
            Outcome::Failed { reason } => text::check_line("the reason", reason)?,
            success => {
                require!(step.kind.succeeds_with(success), "its outcome does not suit its step");
                require!(fields.len() == step.fields.len(), "it lacks a field of its step");
            }
        }
        if let Outcome::Hsm { serial, .. } = outcome { text::check_line("the serial number", serial) } else { Ok(()) }
    }

    fn is_set_aside(&self, record: &Signed<StepRecord>) -> bool {
        self.effective_exceptions().any(|exception| match &exception.body.action {
            Action::Repeat { sets_aside, .. } => sets_aside.contains(&HexDigest(record.digest)),
            _ => false,
        })
    }

    /// The exception that skips a task, unless a later one repeats it.
    pub(super) fn skip_of(&self, wanted: &Step, seat: &Seat) -> Option<&Signed<Exception>> {
        let concerns = |exception: &&Signed<Exception>| match &exception.body.action {
            Action::Repeat { step, seats, .. } | Action::Skip { step, seats } => {
                *step == wanted.id && seats.contains(seat)
            }
            Action::Replace { .. } | Action::Abort => false,
        };
        let last = self.effective_exceptions().filter(concerns).last();
        last.filter(|exception| matches!(exception.body.action, Action::Skip { .. }))
    }

    fn with_state(&self, mut task: Task) -> Task {
        let dependencies = || task.dependencies.iter().filter_map(|index| self.tasks.get(*index));
        if !self.opening.missing.is_empty() || !dependencies().all(Task::is_finished) {
            return task;
        }
        let mut after = BTreeSet::new();
        for dependency in dependencies() {
            match self.skip_of(&dependency.step, &dependency.seat) {
                // A skipped task passes its own dependencies on, so that the chain of digests has no gap.
                Some(skip) => after.extend(dependency.after.iter().copied().chain([HexDigest(skip.digest)])),
                None => after.extend(dependency.done().map(|record| HexDigest(record.digest))),
            }
        }
        task.after = after.into_iter().collect();
        let results: Vec<_> =
            task.records.iter().filter(|one| !matches!(one.body.outcome, Outcome::Started { .. })).collect();
        let state = match (self.skip_of(&task.step, &task.seat), &results[..]) {
            (Some(skip), _) => TaskState::Skipped(skip.body.number),
            (None, []) => TaskState::Ready,
            (None, [record]) => match self.check_result(&task, record) {
                Ok(()) => TaskState::Done(Box::new((*record).clone())),
                Err(Invalid(why)) => TaskState::Blocked(why),
            },
            (None, several) => TaskState::Blocked(format!("it has {} records", several.len())),
        };
        Task { state, ..task }
    }

    /// Whether a former holder of the seat signed the record, and their replacement keeps it.
    fn is_kept(&self, seat: &Seat, record: &Signed<StepRecord>) -> bool {
        let mut holder = &seat.person;
        for exception in self.effective_exceptions() {
            if let Action::Replace { person, with, keeps } = &exception.body.action
                && person == holder
            {
                if record.signers.iter().all(|signer| signer.name == *holder) {
                    return keeps.contains(&HexDigest(record.digest));
                }
                holder = &with.name;
            }
        }
        false
    }

    fn check_result(&self, task: &Task, record: &Signed<StepRecord>) -> Result<(), Invalid> {
        let is_kept = self.is_kept(&task.seat, record);
        require!(is_kept || record.signers.contains(&task.holder), "its record is not signed by {}", task.holder.name);
        if let Outcome::Failed { reason } = &record.body.outcome {
            return Err(Invalid(format!("it failed: {reason}")));
        }
        require!(record.body.after == task.after, "its record depends on other records than those that count now");
        self.check_outcome(task, &record.body.outcome)
    }
}
