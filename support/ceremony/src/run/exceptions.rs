//! Decides which exceptions take effect, and applies replacements.

use super::read::Found;
use super::{Deviation, Run};
use crate::record::{Action, Exception, Person, Seat};
use crate::script::{Step, WITNESS};
use crate::{Invalid, cast, require, text};
use tally_domain::ApproverName;

impl Run {
    /// Adds the next exception. The people who must sign it are those who have their roles before it applies.
    pub(super) fn add_exception(&mut self, found: Found<Exception>) -> Result<(), Invalid> {
        self.check_exception_form(&found.record.body).map_err(|error| found.error(error))?;
        if !found.record.signers.iter().any(|signer| self.people.contains(signer)) {
            return Err(found.error("no participant has signed this exception"));
        }
        let mut record = found.record;
        let missing = self.missing_signers(&record.body.action, &record.signers);
        let void = match self.check_action(&record.body.action) {
            _ if !self.opening.missing.is_empty() => Some("the opening record is not signed by everyone".into()),
            Err(Invalid(why)) => Some(why),
            Ok(()) if missing.is_empty() => None,
            Ok(()) => {
                let names: Vec<_> = missing.iter().map(|person| person.name.as_str()).collect();
                let why = format!("it is not signed by {}", names.join(", "));
                record.missing = missing;
                Some(why)
            }
        };
        if let (None, Action::Replace { person, with, .. }) = (&void, &record.body.action) {
            self.seats = self.seats_after(person, with);
            self.people.push((**with).clone());
        }
        self.exceptions.push(Deviation { record, void });
        Ok(())
    }

    /// Whether this participant may propose an exception. A replacement or an abort must not depend on one person's
    /// key, so it needs no administrator.
    pub fn may_propose(&self, person: &Person, action: &Action) -> bool {
        self.administrator() == Some(person)
            || match action {
                Action::Replace { person: leaving, .. } => person.name != *leaving,
                Action::Abort => true,
                Action::Repeat { .. } | Action::Skip { .. } => false,
            }
    }

    /// Whether the signatures of these two participants suffice. Only with the administrator does a witness count for
    /// their own replacement.
    fn can_decide(&self, proposer: &Person, witness: &Person, action: &Action) -> bool {
        proposer != witness
            && self.holders(WITNESS).any(|one| one == witness)
            && self.may_propose(proposer, action)
            && (self.administrator() == Some(proposer) || self.may_propose(witness, action))
    }

    /// The newcomer, if they have not signed, and the participants of whom one must still sign.
    fn missing_signers(&self, action: &Action, signers: &[Person]) -> Vec<Person> {
        let signed: Vec<_> = self.participants().filter(|person| signers.contains(person)).collect();
        let completes = |person: &&Person| {
            signed.iter().any(|other| self.can_decide(person, other, action) || self.can_decide(other, person, action))
        };
        let mut needed = Vec::new();
        if !signed.iter().any(completes) {
            needed.extend(self.participants().filter(completes));
            // No single signature would complete it.
            if needed.is_empty() {
                needed.extend(self.administrator().into_iter().chain(self.holders(WITNESS)));
            }
        }
        if let Action::Replace { with, .. } = action {
            needed.push(&**with);
        }
        needed.into_iter().filter(|person| !signers.contains(person)).cloned().collect()
    }

    /// Even an exception without effect is displayed, so it may name only steps and seats that exist.
    fn check_exception_form(&self, exception: &Exception) -> Result<(), Invalid> {
        text::check_line("the reason", &exception.reason)?;
        match &exception.action {
            Action::Repeat { step, seats, .. } | Action::Skip { step, seats } => {
                let role = &self.step(step)?.role;
                let performs = |seat: &Seat| seat.role == *role && self.opening.body.seats.contains(seat);
                require!(
                    !seats.is_empty() && seats.iter().all(performs),
                    "it names a seat that does not perform its step"
                );
                Ok(())
            }
            Action::Replace { with, .. } => cast::check_people(std::slice::from_ref(&**with)),
            Action::Abort => Ok(()),
        }
    }

    /// Checks that an action is possible after the exceptions so far.
    pub(super) fn check_action(&self, action: &Action) -> Result<(), Invalid> {
        // A replacement may still be needed, so that everyone can sign the closing record.
        require!(!self.is_aborted() || matches!(action, Action::Replace { .. }), "the run is aborted");
        match action {
            Action::Repeat { .. } | Action::Abort => Ok(()),
            Action::Skip { step, .. } => {
                let kind = self.step(step)?.kind;
                require!(kind.can_be_skipped(), "a step of type `{}` cannot be skipped", kind.as_str());
                Ok(())
            }
            Action::Replace { person, with, .. } => {
                require!(self.participants().any(|one| one.name == *person), "{person} has no role in this run");
                let everyone: Vec<_> = self.people.iter().chain([&**with]).cloned().collect();
                cast::check_people(&everyone)?;
                cast::check_can_sign(with, &self.opening.body)?;
                let remaining = self.participants().filter(|one| one.name != *person);
                let people: Vec<_> = remaining.chain([&**with]).cloned().collect();
                cast::check(&self.script, &self.opening.body.nodes, &people, &self.seats_after(person, with))
            }
        }
    }

    fn seats_after(&self, leaving: &ApproverName, newcomer: &Person) -> Vec<Seat> {
        let holder = |seat: &Seat| if seat.person == *leaving { newcomer.name.clone() } else { seat.person.clone() };
        self.seats.iter().map(|seat| Seat { person: holder(seat), ..seat.clone() }).collect()
    }

    /// The step with this ID.
    ///
    /// # Errors
    /// [`Invalid`], which lists the steps.
    pub fn step(&self, id: &str) -> Result<&Step, Invalid> {
        self.script.steps.iter().find(|step| step.id == id).ok_or_else(|| {
            let ids: Vec<_> = self.script.steps.iter().map(|step| step.id.as_str()).collect();
            Invalid(format!("the script has no step {id:.40?}; its steps are {}", ids.join(", ")))
        })
    }
}
