//! The version numbers that a bundle's successor can have. Each stored proposal takes its number for good.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use tally_domain::{Edition, EditionRule};

/// The maximum version increase to a bundle of edition 4 or earlier. Released nodes and auditors enforce it.
pub const VERSION_STEP_MAX: u64 = 16;

/// The maximum increase to a later bundle. Admins cannot sign so many failed proposals in a row, and even at this step
/// the numbers last for 10^12 bundles.
pub const LARGE_VERSION_STEP_MAX: u64 = 1_000_000;

/// The versions that a bundle of this edition can have, if its predecessor has version `previous`.
pub fn allowed(previous: u64, edition: Edition) -> RangeInclusive<u64> {
    let step = if edition.has(EditionRule::LargeVersionSteps) { LARGE_VERSION_STEP_MAX } else { VERSION_STEP_MAX };
    previous.saturating_add(1)..=previous.saturating_add(step)
}

/// The lowest version above `active` that is not taken. It may be [`allowed`] only for a newer edition.
pub fn lowest_free(active: u64, taken: impl IntoIterator<Item = u64>) -> u64 {
    let taken: BTreeSet<_> = taken.into_iter().collect();
    (active.saturating_add(1)..u64::MAX).find(|version| !taken.contains(version)).unwrap_or(u64::MAX)
}

/// What to do when every allowed version is taken.
pub fn remedy() -> String {
    format!(
        "update every node, then activate a bundle with `edition = {}`, whose version may be far higher",
        EditionRule::LargeVersionSteps.since()
    )
}
