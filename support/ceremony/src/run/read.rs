//! Verifies each file, and groups the signatures by record.

use super::Signed;
use crate::file::{self, Body, FILES_MAX, Files, Mode};
use crate::record::{Action, Closing, Exception, Opening, Person, StepRecord};
use crate::{Invalid, require};
use std::collections::BTreeMap;
use tally_domain::Digest;
use tally_domain::dsse::{Envelope, content_digest};

/// A record with the names of its files.
pub(super) struct Found<T> {
    pub(super) record: Signed<T>,
    pub(super) names: Vec<String>,
}

/// The records of a folder. Step records are sorted by time, and exceptions by number.
pub(super) struct Records {
    pub(super) mode: Mode,
    pub(super) opening: Found<Opening>,
    pub(super) steps: Vec<Found<StepRecord>>,
    pub(super) exceptions: Vec<Found<Exception>>,
    pub(super) closings: Vec<Found<Closing>>,
}

struct Parsed<'a> {
    name: &'a str,
    envelope: Envelope,
    mode: Mode,
    body: Body,
}

/// An error about one file. The name may be anything, so it is escaped.
pub(super) fn in_file(name: &str, problem: impl std::fmt::Display) -> Invalid {
    Invalid(format!("{}: {problem}", name.escape_debug()))
}

pub(super) fn records(files: &Files) -> Result<Records, Invalid> {
    require!(files.len() <= FILES_MAX, "the folder has more than {FILES_MAX} files");
    let mut parsed = Vec::new();
    for (name, bytes) in files {
        let envelope = file::decode(bytes).map_err(|error| in_file(name, error))?;
        let (mode, body) = Body::read(&envelope).map_err(|error| in_file(name, error))?;
        parsed.push(Parsed { name, envelope, mode, body });
    }
    let (first, opening) = commonest_opening(&parsed)?;
    let opening_digest = content_digest(&first.envelope);
    // A newcomer's key is only a candidate here. The rules for each kind of record decide whose signature counts.
    let newcomers = parsed.iter().filter_map(|one| match &one.body {
        Body::Exception(exception) => match &exception.action {
            Action::Replace { with, .. } => Some(&**with),
            _ => None,
        },
        _ => None,
    });
    let candidates: Vec<&Person> = opening.people.iter().chain(newcomers).collect();
    let mut openings = BTreeMap::new();
    let mut steps = BTreeMap::new();
    let mut exceptions = BTreeMap::new();
    let mut closings = BTreeMap::new();
    for one in &parsed {
        let signer =
            one.check(first.mode, opening_digest, opening, &candidates).map_err(|error| in_file(one.name, error))?;
        match &one.body {
            Body::Opening(body) => add(&mut openings, one, &**body, signer),
            Body::Step(body) => add(&mut steps, one, &**body, signer),
            Body::Exception(body) => add(&mut exceptions, one, &**body, signer),
            Body::Closing(body) => add(&mut closings, one, &**body, signer),
        }
    }
    Ok(Records {
        mode: first.mode,
        opening: openings.remove(&opening_digest).ok_or_else(no_opening)?,
        steps: sorted(steps, |step| step.time_ms),
        exceptions: sorted(exceptions, |exception| exception.number.into()),
        closings: sorted(closings, |closing| closing.time_ms),
    })
}

fn no_opening() -> Invalid {
    Invalid(
        "the folder has no opening record; copy the administrator's files into it, or run `tally ceremony open`".into(),
    )
}

/// The opening record with the most files, so that an error names the stray file and not the others.
fn commonest_opening<'a>(parsed: &'a [Parsed<'a>]) -> Result<(&'a Parsed<'a>, &'a Opening), Invalid> {
    let mut counts = BTreeMap::new();
    for one in parsed {
        if let Body::Opening(opening) = &one.body {
            counts.entry(content_digest(&one.envelope)).or_insert((0_usize, (one, &**opening))).0 += 1;
        }
    }
    counts.into_values().max_by_key(|(count, _)| *count).map(|(_, found)| found).ok_or_else(no_opening)
}

impl Parsed<'_> {
    /// Checks that the file belongs to the run, and returns its signer.
    fn check<'p>(
        &self,
        mode: Mode,
        digest: Digest,
        opening: &Opening,
        people: &[&'p Person],
    ) -> Result<&'p Person, Invalid> {
        require!(self.mode == mode || mode == Mode::Rehearsal, "it is a record of a rehearsal");
        require!(self.mode == mode, "it is a record of a real run, but this run is a rehearsal");
        let its_opening = match &self.body {
            Body::Opening(_) => content_digest(&self.envelope),
            Body::Step(body) => body.opening.0,
            Body::Exception(body) => body.opening.0,
            Body::Closing(body) => body.opening.0,
        };
        require!(its_opening == digest, "it is a record of another run");
        let is_signer = |person: &&Person| file::is_signed_by(&self.envelope, person, opening.console.as_ref());
        let signers: Vec<&Person> = people.iter().copied().filter(is_signer).collect();
        require!(
            !signers.is_empty(),
            "it has no valid signature of a participant. It was changed after it was signed, or it is forged, or the \
             folder lacks the exception by which its signer replaced a participant"
        );
        let named = signers.into_iter().find(|person| file::name(&self.body, &self.envelope, person) == self.name);
        named.ok_or_else(|| Invalid("it is a renamed record or a copy of one; restore its name, or delete it".into()))
    }
}

fn add<T: Clone>(all: &mut BTreeMap<Digest, Found<T>>, one: &Parsed<'_>, body: &T, signer: &Person) {
    let digest = content_digest(&one.envelope);
    let found = all.entry(digest).or_insert_with(|| {
        let envelope = Envelope { signatures: Vec::new(), ..one.envelope.clone() };
        let record = Signed { digest, body: body.clone(), envelope, signers: Vec::new(), missing: Vec::new() };
        Found { record, names: Vec::new() }
    });
    found.record.signers.push(signer.clone());
    found.names.push(one.name.into());
}

/// Sorts by `key`, and by digest where keys are equal.
fn sorted<T>(all: BTreeMap<Digest, Found<T>>, key: impl Fn(&T) -> u64) -> Vec<Found<T>> {
    let mut all: Vec<_> = all.into_values().collect();
    all.sort_by_key(|found| key(&found.record.body));
    all
}

impl<T> Found<T> {
    /// An error that names the record's first file.
    pub(super) fn error(&self, problem: impl std::fmt::Display) -> Invalid {
        in_file(self.names.first().map_or("", String::as_str), problem)
    }

    /// Returns a record that all of these people must sign, and nobody else may.
    pub(super) fn signed_by_all(mut self, people: &[Person]) -> Result<Signed<T>, Invalid> {
        let stranger = self.record.signers.iter().zip(&self.names).find(|(signer, _)| !people.contains(signer));
        if let Some((signer, name)) = stranger {
            return Err(in_file(name, format_args!("{} may not sign this record", signer.name)));
        }
        self.record.missing = people.iter().filter(|person| !self.record.signers.contains(person)).cloned().collect();
        Ok(self.record)
    }
}
