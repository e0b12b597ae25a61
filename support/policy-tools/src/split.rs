//! Splits a draft into two bundles, so that its restrictive changes need not wait for the time lock of its permissive
//! ones.
//!
//! The *first* bundle is the active one with the draft's restrictive changes. The *second* is the whole draft, with the
//! next version number. Both are ordinary bundles: nodes classify each themselves, and never apply part of one. Nothing
//! here has to be trusted, because every candidate for the first bundle is loaded and classified as a node would.

mod apply;
mod gaps;
mod lists;

pub use gaps::interruptions;

use crate::cases::Case;
use crate::edit::Edit;
use std::fmt;
use tally_domain::{Coded, Text, coded};
use tally_policy::internals::{Step, case_file_name};
use tally_policy::{Bundle, Change, Direction, Files, changes, is_restrictive, node_change};

/// The maximum number of candidates for the first bundle. Each is loaded, which takes up to a second with long lists.
/// Most drafts need one, and a change that cannot stand alone costs a few more.
const ATTEMPTS_MAX: usize = 64;

/// A bundle, with the files that it was loaded from.
#[derive(Clone, Copy)]
pub struct BundleSource<'a> {
    pub bundle: &'a Bundle,
    pub files: &'a Files,
}

/// The result of splitting a draft.
#[derive(Default)]
pub struct Split {
    /// The two bundles. `None` if the draft is not time-locked, or if nothing can be separated from it.
    pub pair: Option<BundlePair>,
    /// The changes that take something away, or may, and still have to wait for the time lock.
    pub deferred: Vec<DeferredChange>,
}

/// Two unsigned bundles that together make a draft's changes.
pub struct BundlePair {
    /// The bundle that has only restrictive changes. It has the draft's version number.
    pub first: Bundle,
    /// The files of that bundle.
    pub first_files: Files,
    /// The draft's files, with the next version number.
    pub second_files: Files,
}

/// A change that could not be moved to the first bundle.
pub struct DeferredChange {
    pub change: Change,
    /// Why it has to wait.
    pub reason: Text,
}

impl fmt::Display for DeferredChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text())
    }
}

impl Coded for DeferredChange {
    fn text(&self) -> Text {
        coded!("split.deferred", "{change} ({reason})", change = self.change, reason = self.reason)
    }
}

/// Splits a draft that follows the `active` bundle. The result depends only on the arguments, so each admin can compute
/// it again before signing.
pub fn split(active: BundleSource<'_>, draft: BundleSource<'_>) -> Split {
    let all = changes(active.bundle, draft.bundle);
    if is_restrictive(&all) || !node_change(active.bundle, draft.bundle).is_ok_and(|change| change.is_empty()) {
        return Split::default();
    }
    let mut search = Search { active, draft, accepted: None, failures: Vec::new(), attempts: 0 };
    let mut units = units(&all);
    // A change can depend on a later one. For example, a group can be removed only after its views.
    while !units.is_empty() {
        let rejected = search.add(&units);
        if rejected.len() == units.len() {
            break;
        }
        units = rejected;
    }
    let pair = search.accepted.and_then(|(files, bundle)| finish(files, &bundle, active.bundle, draft));
    let mut deferred = deferred_changes(pair.as_ref().map_or(active.bundle, |pair| &pair.first), draft.bundle);
    for DeferredChange { change, reason } in &mut deferred {
        let is_same = |failed: &Change| (&failed.item, &failed.step) == (&change.item, &change.step);
        if let Some(failure) = search.failures.iter().rfind(|failure| is_same(&failure.change)) {
            reason.clone_from(&failure.reason);
        }
    }
    Split { pair, deferred }
}

/// Returns the changes that take something away, or may, but wait for the time lock of the `second` bundle.
pub fn deferred_changes(first: &Bundle, second: &Bundle) -> Vec<DeferredChange> {
    let remaining = changes(first, second);
    if is_restrictive(&remaining) {
        return Vec::new();
    }
    let is_blocked =
        |change: &Change| change.step == Some(Step::BlockEntries) && lists::is_blocked(&change.item, first, second);
    let with_reason = |change: Change| {
        let reason = match change.direction {
            Direction::Restrictive => {
                coded!("split.inseparable", "it cannot be separated from the other changes automatically")
            }
            Direction::Permissive if change.only_revokes_protection() => {
                coded!("split.protection", "removing a right to freeze or veto is always time-locked")
            }
            Direction::Permissive => coded!(
                "split.unproven",
                "nodes cannot verify that it is only restrictive; a new forbid needs no time lock"
            ),
        };
        DeferredChange { change, reason }
    };
    remaining.into_iter().filter(|change| change.may_restrict && !is_blocked(change)).map(with_reason).collect()
}

/// Changes that are valid only together.
type Unit<'a> = Vec<&'a Change>;

/// Selects the changes to try. A removed client forms one unit with the rules and limits that name it.
fn units(all: &[Change]) -> Vec<Unit<'_>> {
    let is_candidate =
        |change: &&Change| change.direction == Direction::Restrictive || change.step == Some(Step::BlockEntries);
    let mut units: Vec<Unit<'_>> = Vec::new();
    // In reverse, a client comes before its rules and limits.
    for change in all.iter().rev().filter(is_candidate) {
        let is_its_client = |other: &&Change| {
            other.step == Some(Step::Row(tally_policy::internals::CLIENT))
                && change.removed_with.as_ref().is_some_and(|client| client.as_str() == other.item)
        };
        match units.iter_mut().find(|unit| unit.first().is_some_and(is_its_client)) {
            Some(unit) => unit.push(change),
            None => units.push(vec![change]),
        }
    }
    units.reverse();
    units
}

/// The search for a first bundle with as many changes as possible.
struct Search<'a> {
    active: BundleSource<'a>,
    draft: BundleSource<'a>,
    /// The best candidate so far.
    accepted: Option<(Files, Bundle)>,
    failures: Vec<DeferredChange>,
    attempts: usize,
}

impl Search<'_> {
    /// Adds the units to the candidate, bisecting to find those that cannot be added. Returns the latter.
    fn add<'c>(&mut self, units: &[Unit<'c>]) -> Vec<Unit<'c>> {
        if self.attempts == ATTEMPTS_MAX {
            return units.to_vec();
        }
        self.attempts += 1;
        match (self.candidate(&units.concat()), units) {
            (Ok(candidate), _) => {
                self.accepted = Some(candidate);
                Vec::new()
            }
            (Err(reason), [unit]) => {
                let failure = |change: &&Change| DeferredChange { change: (*change).clone(), reason: reason.clone() };
                self.failures.extend(unit.iter().map(failure));
                units.to_vec()
            }
            (Err(_), _) => units.chunks(units.len().div_ceil(2)).flat_map(|half| self.add(half)).collect(),
        }
    }

    fn candidate(&self, more: &[&Change]) -> Result<(Files, Bundle), Text> {
        let files = self.accepted.as_ref().map_or(self.active.files, |(files, _)| files).clone();
        let files = apply::apply(files, more, self.active, self.draft);
        let bundle = Bundle::load(&files).map_err(|error| {
            coded!(
                "split.invalid",
                "without the permissive changes, {file} is invalid: {problem}",
                file = error.file,
                problem = error.problem
            )
        })?;
        bundle.check_size(&files, None).map_err(|error| error.text())?;
        bundle
            .check_admins_can_sign(Some(self.active.bundle))
            .map_err(|_| coded!("split.lockout", "without the other changes, it would lock the admins out"))?;
        match changes(self.active.bundle, &bundle).iter().find(|change| change.direction == Direction::Permissive) {
            Some(change) => Err(coded!("split.permissive", "without the other changes, it is permissive: {change}")),
            None => Ok((files, bundle)),
        }
    }
}

/// Numbers the two bundles, and confirms that the first is restrictive and changes something.
fn finish(mut files: Files, candidate: &Bundle, active: &Bundle, draft: BundleSource<'_>) -> Option<BundlePair> {
    // Test cases that name a removed client or approver would fail `tally policy check`.
    files.retain(|path, content| {
        case_file_name(path).is_none()
            || Case::load_all(candidate, &Files::from([(path.clone(), content.clone())])).is_ok()
    });
    let version = draft.bundle.version();
    let first_files = Edit::Version { version }.apply(files).ok()?;
    let second_files = Edit::Version { version: version.checked_add(1)? }.apply(draft.files.clone()).ok()?;
    let first = Bundle::load(&first_files).ok()?;
    let made = changes(active, &first);
    (!made.is_empty() && is_restrictive(&made)).then_some(BundlePair { first, first_files, second_files })
}
