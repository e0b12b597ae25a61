//! The state of a run. It follows from the set of files alone, whatever the order in which they arrived.

mod closing;
mod consistency;
mod draft;
mod exceptions;
mod read;
mod tasks;
mod wallet;

pub use draft::Proposal;
pub use wallet::StatedAddress;

use crate::file::{self, Body, Files, Mode};
use crate::record::{Action, Closing, Exception, FileDigest, HexDigest, Opening, Outcome, Person, Seat, StepRecord};
use crate::script::{ADMINISTRATOR, Script, Step};
use crate::{Invalid, cast};
use tally_domain::dsse::Envelope;
use tally_domain::key::KeyRecord;
use tally_domain::{Digest, NodeName};

/// A record, with the participants whose signatures are in the folder.
#[derive(Debug, Clone, PartialEq)]
pub struct Signed<T> {
    /// The digest of its payload type and payload.
    pub digest: Digest,
    pub body: T,
    /// Its envelope, without signatures.
    pub envelope: Envelope,
    pub signers: Vec<Person>,
    /// Who must still sign it. An exception lists everyone who could give its second signature.
    pub missing: Vec<Person>,
}

/// An exception, and whether it counts.
#[derive(Debug, Clone, PartialEq)]
pub struct Deviation {
    pub record: Signed<Exception>,
    /// Why it has no effect, such as a missing signature. `None` if it has taken effect.
    pub void: Option<String>,
}

/// One step of one seat.
#[derive(Debug, Clone, PartialEq)]
pub struct Task {
    pub step: Step,
    /// The seat, as the opening record names it.
    pub seat: Seat,
    /// The person who has the seat now.
    pub holder: Person,
    pub state: TaskState,
    /// The records that no exception has set aside, oldest first. They include saved requests.
    pub records: Vec<Signed<StepRecord>>,
    /// The records that an exception has set aside or skipped, oldest first.
    pub set_aside: Vec<Signed<StepRecord>>,
    /// The records that the task's own record must name, once its dependencies are finished.
    after: Vec<HexDigest>,
    /// The indexes of the tasks that it directly depends on.
    dependencies: Vec<usize>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum TaskState {
    /// An earlier task or the opening record is unfinished.
    Waiting,
    /// Its holder can perform it.
    Ready,
    /// It succeeded with this record.
    Done(Box<Signed<StepRecord>>),
    /// The exception with this number skips it.
    Skipped(u32),
    /// It failed, or its records conflict. The text says why. It needs an exception.
    Blocked(String),
}

/// How far a run has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// The opening record lacks signatures.
    Opening,
    /// Steps are unfinished.
    Steps,
    /// All steps are finished, or the run is aborted, and no closing record matches the folder.
    Finished,
    /// The closing record lacks signatures.
    Closing,
    /// Everyone has signed the closing record.
    Closed,
}

impl Phase {
    /// The name in JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Opening => "opening",
            Self::Steps => "steps",
            Self::Finished => "finished",
            Self::Closing => "closing",
            Self::Closed => "closed",
        }
    }
}

/// A run. All signatures in it have been verified.
#[derive(Debug, Clone, PartialEq)]
pub struct Run {
    pub mode: Mode,
    pub script: Script,
    pub opening: Signed<Opening>,
    /// Everyone who has had a role, including those who were replaced.
    pub people: Vec<Person>,
    /// The seats in the order of the opening record, each with the person who has it now.
    pub seats: Vec<Seat>,
    /// The exceptions, in the order in which they apply.
    pub exceptions: Vec<Deviation>,
    /// The tasks, in the order of the script.
    pub tasks: Vec<Task>,
    /// The closing record that lists exactly the folder's other files.
    pub closing: Option<Signed<Closing>>,
    /// How the folder differs from its newest closing record, if none matches.
    pub closing_mismatch: Option<String>,
    pub files: Vec<FileDigest>,
}

/// A record that waits for signatures.
#[derive(Debug, Clone)]
pub struct Pending<'a> {
    pub body: Body,
    /// Its envelope, without signatures.
    pub envelope: &'a Envelope,
    /// Who must still sign it.
    pub missing: &'a [Person],
}

impl Run {
    /// Verifies all files, and computes the state.
    ///
    /// # Errors
    /// [`Invalid`] if a file is not a validly signed record of this run. Missing files are no error.
    pub fn load(files: &Files) -> Result<Self, Invalid> {
        let read::Records { mode, opening, steps, exceptions, closings } = read::records(files)?;
        let script = cast::check_opening(&opening.record.body).map_err(|error| opening.error(error))?;
        let Opening { people, seats, .. } = opening.record.body.clone();
        let digest = |(name, bytes): (&String, &Vec<u8>)| FileDigest {
            name: name.clone(),
            sha256: HexDigest(Digest::of(bytes)),
        };
        let mut run = Self {
            mode,
            script,
            opening: opening.signed_by_all(&people)?,
            people,
            seats,
            exceptions: Vec::new(),
            tasks: Vec::new(),
            closing: None,
            closing_mismatch: None,
            files: files.iter().map(digest).collect(),
        };
        exceptions.into_iter().try_for_each(|exception| run.add_exception(exception))?;
        run.add_tasks(steps)?;
        run.choose_closing(closings)?;
        Ok(run)
    }

    /// How far the run has come.
    pub fn phase(&self) -> Phase {
        match &self.closing {
            Some(closing) if closing.missing.is_empty() => Phase::Closed,
            Some(_) => Phase::Closing,
            None if !self.opening.missing.is_empty() => Phase::Opening,
            None if self.is_aborted() || self.tasks.iter().all(Task::is_finished) => Phase::Finished,
            None => Phase::Steps,
        }
    }

    /// The digest that identifies the transcript, once everyone has signed the closing record.
    pub fn transcript(&self) -> Option<Digest> {
        self.closing.as_ref().filter(|closing| closing.missing.is_empty()).map(|closing| closing.digest)
    }

    /// The exceptions that have taken effect.
    pub fn effective_exceptions(&self) -> impl Iterator<Item = &Signed<Exception>> {
        self.exceptions.iter().filter(|one| one.void.is_none()).map(|one| &one.record)
    }

    pub fn is_aborted(&self) -> bool {
        self.effective_exceptions().any(|exception| exception.body.action == Action::Abort)
    }

    /// The people who have a role now.
    pub fn participants(&self) -> impl Iterator<Item = &Person> {
        self.people.iter().filter(|person| self.seats.iter().any(|seat| seat.person == person.name))
    }

    /// The people who have this role now.
    pub fn holders<'a>(&'a self, role: &'a str) -> impl Iterator<Item = &'a Person> {
        let has_role =
            move |person: &&Person| self.seats.iter().any(|seat| seat.role == role && seat.person == person.name);
        self.people.iter().filter(has_role)
    }

    /// The administrator. Every run that loads has one.
    pub fn administrator(&self) -> Option<&Person> {
        self.holders(ADMINISTRATOR).next()
    }

    /// A person's present roles in words, such as `operator of node-1, custodian of node-1`.
    pub fn roles_of(&self, person: &Person) -> String {
        let seats = self.seats.iter().filter(|seat| seat.person == person.name);
        seats.map(Seat::title).collect::<Vec<_>>().join(", ")
    }

    /// The outcomes of the successful tasks, each with its node.
    pub fn outcomes(&self) -> impl Iterator<Item = (Option<&NodeName>, &Outcome)> {
        self.tasks.iter().filter_map(|task| Some((task.seat.node.as_ref(), &task.done()?.body.outcome)))
    }

    /// The key's record, once the key step has succeeded.
    pub fn key(&self) -> Option<&KeyRecord> {
        self.outcomes()
            .find_map(|(_, outcome)| if let Outcome::Key { record } = outcome { Some(&*record.0) } else { None })
    }

    /// The records that wait for signatures. An exception that is unsigned at the closing stays without effect.
    pub fn pending(&self) -> Vec<Pending<'_>> {
        fn of<T: Clone>(record: &Signed<T>, wrap: fn(Box<T>) -> Body) -> Pending<'_> {
            Pending { body: wrap(Box::new(record.body.clone())), envelope: &record.envelope, missing: &record.missing }
        }
        let all = match &self.closing {
            Some(closing) => vec![of(closing, Body::Closing)],
            None if !self.opening.missing.is_empty() => vec![of(&self.opening, Body::Opening)],
            None => self.exceptions.iter().map(|one| of(&one.record, Body::Exception)).collect(),
        };
        all.into_iter().filter(|pending| !pending.missing.is_empty()).collect()
    }
}

impl Pending<'_> {
    /// Returns the name and content of the file for a missing signature of this record.
    pub fn file(&self, signed: &Envelope) -> Option<(String, Vec<u8>)> {
        let is_this_record =
            signed.payload == self.envelope.payload && signed.payload_type == self.envelope.payload_type;
        let key_id = &signed.signatures.first().filter(|_| is_this_record)?.key_id;
        let signer = self.missing.iter().find(|person| person.key.key_id() == *key_id)?;
        Some((file::name(&self.body, signed, signer), file::encode(signed)))
    }
}

impl Task {
    /// The record of its success.
    pub fn done(&self) -> Option<&Signed<StepRecord>> {
        if let TaskState::Done(record) = &self.state { Some(record) } else { None }
    }

    /// Whether it succeeded or was skipped.
    pub fn is_finished(&self) -> bool {
        matches!(self.state, TaskState::Done(_) | TaskState::Skipped(_))
    }

    /// The saved requests that no exception has set aside, newest first.
    pub fn saved_intents(&self) -> impl Iterator<Item = &[u8]> {
        self.records.iter().rev().filter_map(|record| match &record.body.outcome {
            Outcome::Started { intent } => Some(intent.0.as_slice()),
            _ => None,
        })
    }
}
