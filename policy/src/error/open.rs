//! Errors from verifying a signed bundle.

use super::BundleError;
use tally_domain::time::span_words;
use tally_domain::{ClusterId, Digest, UnixMillis};

/// Why a signed bundle fails verification.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The input is too large to be a signed bundle.
    #[error("the signed bundle is larger than {limit} bytes")]
    Oversized {
        /// The limit.
        limit: usize,
    },
    /// The encoding is not canonical.
    #[error("this is not a signed bundle: not an envelope of that type, or not in its one encoding")]
    NotCanonical,
    /// A layout that this version does not know.
    #[error("the bundle has layout {found}, this version reads {known}; use a version that knows it")]
    UnknownFormat {
        /// The bundle's layout.
        found: u32,
        /// The layout that this version reads.
        known: u32,
    },
    /// A signature is invalid or is not an admin's.
    #[error("the signature of `{key}` does not verify, or is of nobody who may sign; remove it, or sign again")]
    Signature {
        /// The key that the signature names.
        key: String,
    },
    /// Not enough admins.
    #[error("{have} of the {need} admins that are needed have signed; let more of them sign")]
    TooFewSignatures {
        /// The number of distinct admins who have signed.
        have: usize,
        /// The number required.
        need: usize,
    },
    /// Nobody may sign.
    #[error("the roster names no admins, so that nobody can sign; add `[[admin]]` and `admins_needed` to roster.toml")]
    NoAdmins,
    /// The change of nodes from the previous bundle is not allowed.
    #[error("{0}")]
    Nodes(tally_domain::quorum::BadChange),
    /// It changes nodes and something else.
    #[error("a bundle that changes nodes changes nothing else; leave this to the next one: {file}: {words}")]
    NodesAndMore {
        /// The file of the first other change.
        file: String,
        /// That change.
        words: String,
    },
    /// The bundle has expired.
    #[error("the bundle expired at {not_after}; sign a new one")]
    Expired {
        /// The expiry time.
        not_after: UnixMillis,
    },
    /// The bundle is not valid yet.
    #[error("the bundle is not valid before {not_before}; wait, or check the clock")]
    NotYetValid {
        /// The start of the validity period.
        not_before: UnixMillis,
    },
    /// Valid for too long, or never.
    #[error("the bundle is valid for {}; it must be more than none and at most {}", span_words(*.ms), span_words(*.most_ms))]
    Validity {
        /// The length of the validity period.
        ms: u64,
        /// The limit.
        most_ms: u64,
    },
    /// Another bundle of the active version.
    #[error("there is another bundle of version {version}: {active} is active; two of one version are a fork")]
    Forked {
        /// The version of both.
        version: u64,
        /// The digest of the active one.
        active: Digest,
    },
    /// A version before the active one.
    #[error("the bundle has version {version}, but {active} is active; a node never goes back")]
    Downgraded {
        /// Its version.
        version: u64,
        /// The active version.
        active: u64,
    },
    /// The active bundle itself.
    #[error("this is the bundle that is active already")]
    Known,
    /// The bundle is not a valid successor of the active one.
    #[error(
        "version {version} does not follow: the next is {active_version} + 1, or a few more where numbers were vetoed, with \
         {active} as the bundle before it"
    )]
    BrokenChain {
        /// Its version.
        version: u64,
        /// The active version.
        active_version: u64,
        /// The digest of the active one.
        active: Digest,
    },
    /// The bundle is for another cluster.
    #[error("the bundle is for cluster `{found}`, not `{expected}`")]
    OtherCluster {
        /// Our cluster.
        expected: ClusterId,
        /// The cluster of the bundle.
        found: ClusterId,
    },
    /// The bundle does not have the expected digest.
    #[error("the bundle has digest {found}, not {expected}")]
    OtherDigest {
        /// The expected digest.
        expected: Digest,
        /// The digest that the bundle has.
        found: Digest,
    },
    /// The files are not a valid bundle.
    #[error(transparent)]
    Content(BundleError),
}
