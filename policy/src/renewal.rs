//! Renewals. A renewal has the files of its predecessor, with only a new version number and validity period. It is
//! *scheduled* if it is proposed before that period starts (docs/adr/0029-renewals-yield-to-changes.md).

use crate::bundle::{Bundle, SignedBundle, Validity};
use crate::error::BundleVerifyError;
use tally_domain::{EditionRule, UnixMillis};

/// How far a bundle that should start now is backdated, because an admin's clock may be ahead of the nodes'.
pub const BACKDATE_MS: u64 = 5 * 60_000;

/// Whether renewals of this bundle can be scheduled, and yield to pending changes.
pub fn is_supported(active: &Bundle) -> bool {
    active.edition().has(EditionRule::ScheduledRenewals)
}

/// Checks that nodes accept the validity period of a successor that is proposed at `now`. Returns its start if it is a
/// scheduled renewal.
///
/// A scheduled renewal must start before its predecessor expires. This prevents an outage between the two, and bounds
/// how far ahead the admins' signatures reach.
///
/// # Errors
/// [`BundleVerifyError::Expired`], [`BundleVerifyError::NotSchedulable`], [`BundleVerifyError::StartsAfterExpiry`].
pub fn check_start(
    active: &Bundle,
    next: &SignedBundle,
    now: UnixMillis,
) -> Result<Option<UnixMillis>, BundleVerifyError> {
    let not_before = match next.header().check_time(now) {
        Err(BundleVerifyError::NotYetValid { not_before }) => not_before,
        outcome => return outcome.map(|()| None),
    };
    if !is_supported(active) || next.files_digest()? != active.files_digest() {
        return Err(BundleVerifyError::NotSchedulable { not_before });
    }
    match active.header().validity {
        Some(Validity { not_after: expiry, .. }) if expiry <= not_before => {
            Err(BundleVerifyError::StartsAfterExpiry { not_before, expiry })
        }
        _ => Ok(Some(not_before)),
    }
}
