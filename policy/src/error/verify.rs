//! Errors from verifying a signed bundle.

use super::{BundleError, Lockout};
use crate::versions::{LARGE_VERSION_STEP_MAX, VERSION_STEP_MAX};
use tally_domain::time::format_duration;
use tally_domain::{ClusterId, Coded, Digest, Edition, EditionRule, Text, UnixMillis};

/// Why a signed bundle fails verification.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BundleVerifyError {
    /// The input is too large to be a signed bundle.
    #[error("the signed bundle is larger than {limit} bytes; check that this is the right file, or shorten its lists")]
    Oversized { limit: usize },
    /// The signed bundle exceeds the size limit of its own edition, or of its predecessor's.
    #[error(
        "with its signatures, the bundle has {bytes} bytes, but bundle edition {edition} allows {limit}; shorten its lists{}",
        if .edition.lacks(EditionRule::LargeBundles) { ", or first activate a bundle with `edition = 3`, which allows 16 MiB" } else { "" }
    )]
    TooLarge {
        /// The size of the signed bundle.
        bytes: usize,
        limit: usize,
        /// The edition whose limit applies.
        edition: Edition,
    },
    #[error("this is not a signed bundle: the envelope has the wrong type or a non-canonical encoding")]
    NotCanonical,
    /// A layout that this version does not know.
    #[error("the bundle has format {found}, but this program reads format {known}; use a version that supports it")]
    UnknownFormat {
        /// The bundle's layout.
        found: u32,
        /// The layout that this version reads.
        known: u32,
    },
    /// A signature is invalid or is not an admin's.
    #[error(
        "the signature of `{key}` does not verify, or the key does not belong to an admin; remove it, or sign again"
    )]
    Signature {
        /// The key that the signature names.
        key: String,
    },
    /// Not enough admins.
    #[error("{have} of the {need} required admins have signed; collect more signatures")]
    TooFewSignatures {
        /// The number of distinct admins who have signed.
        have: usize,
        need: usize,
    },
    /// Nobody may sign.
    #[error("the roster names no admins, so nobody can sign; add `[[admin]]` and `admins_needed` to roster.toml")]
    NoAdmins,
    /// No bundle could follow this one.
    #[error(transparent)]
    Lockout(Lockout),
    /// The change of nodes from the previous bundle is not allowed.
    #[error("{0}")]
    Nodes(tally_domain::quorum::BadRosterChange),
    /// The bundle combines a change to the nodes with another change.
    #[error(
        "a bundle that changes nodes must change nothing else; move this change to the next bundle: {file}: {words}"
    )]
    MixedNodeChange {
        /// The file of the first other change.
        file: String,
        /// A description of the first other change.
        words: String,
    },
    /// The bundle selects the legacy ECDSA engine, and its predecessor selects the native one.
    #[error(
        "the cluster uses the native ECDSA engine and cannot return to the legacy one; bundle.toml must have the line \
         `ecdsa_engine = \"native\"`, which requires `edition = 3`"
    )]
    LegacyEngine,
    #[error("the bundle expired at {not_after}; sign a new one")]
    Expired { not_after: UnixMillis },
    #[error("the bundle is not valid before {not_before}; wait, or check the clock")]
    NotYetValid {
        /// The start of the validity period.
        not_before: UnixMillis,
    },
    /// The bundle starts in the future, but is not a renewal under edition 3.
    #[error(
        "the bundle is not valid before {not_before}, and only a renewal of a bundle with `edition = 3` can be \
         proposed before its start; wait, or check the clock"
    )]
    NotSchedulable {
        /// The start of the validity period.
        not_before: UnixMillis,
    },
    /// A scheduled renewal would leave the cluster without a valid bundle.
    #[error(
        "the renewal would start at {not_before}, but the active bundle is valid only until {expiry}; choose an \
         earlier start, or renew now"
    )]
    StartsAfterExpiry {
        /// The start of the renewal.
        not_before: UnixMillis,
        /// The end of the active bundle.
        expiry: UnixMillis,
    },
    /// The validity period is empty or too long.
    #[error("the bundle is valid for {}; the validity period must be greater than zero and at most {} (`max_validity` in bundle.toml)", format_duration(*.ms), format_duration(*.most_ms))]
    Validity {
        /// The length of the validity period.
        ms: u64,
        most_ms: u64,
    },
    /// The bundle has the same version as the active one, but a different digest.
    #[error(
        "a different bundle with version {version} is already active ({active}), so this one is a fork; use a higher \
         version"
    )]
    Forked {
        /// The version of both.
        version: u64,
        /// The digest of the active one.
        active: Digest,
    },
    /// A version before the active one.
    #[error("the bundle has version {version}, but {active} is active; nodes never downgrade, so use a higher version")]
    Downgraded {
        version: u64,
        /// The active version.
        active: u64,
    },
    /// The active bundle itself.
    #[error("this bundle is already active")]
    AlreadyActive,
    /// The bundle is not a valid successor of the active one.
    #[error(
        "version {version} does not follow the active bundle: a successor must name {active} as its predecessor, and \
         be at most {VERSION_STEP_MAX} above version {active_version}, or {LARGE_VERSION_STEP_MAX} with `edition = 5`"
    )]
    BrokenChain {
        version: u64,
        active_version: u64,
        /// The digest of the active one.
        active: Digest,
    },
    #[error("the bundle is for cluster `{found}`, not `{expected}`")]
    OtherCluster {
        /// Our cluster.
        expected: ClusterId,
        found: ClusterId,
    },
    /// The bundle does not have the expected digest.
    #[error("the bundle has digest {found}, not {expected}; check that this is the intended bundle file")]
    OtherDigest { expected: Digest, found: Digest },
    /// The files are not a valid bundle.
    #[error(transparent)]
    Content(BundleError),
}

impl Coded for BundleVerifyError {
    fn text(&self) -> Text {
        match self {
            Self::Content(error) => error.text(),
            Self::Lockout(lockout) => lockout.text(),
            other => other.to_string().into(),
        }
    }
}
