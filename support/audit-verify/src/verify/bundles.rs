//! The policy bundles that a log spans. This crate does not parse policy. The caller verifies each signed bundle in the
//! log against its predecessor, and passes the contents here.

use std::collections::BTreeMap;
use std::sync::Arc;
use tally_domain::activation::BundleName;
use tally_domain::roster::Roster;
use tally_domain::{Digest, UnixMillis};

/// The parts of a bundle that the check needs. The caller has verified the admins' signatures.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BundleFacts {
    pub name: BundleName,
    /// Its edition, which fixes how the nodes vote on its successor.
    pub edition: tally_domain::Edition,
    /// Its nodes and clients.
    pub roster: Roster,
    /// The time lock for permissive changes to this bundle.
    pub time_lock_ms: u64,
    /// Whether it is a restrictive change to its predecessor.
    pub restrictive: bool,
    /// Its validity period, if it is signed.
    pub validity: Option<std::ops::Range<UnixMillis>>,
    /// A digest that it shares with its renewals. `None` before edition 3, in which renewals have no special rules.
    pub files_digest: Option<Digest>,
}

/// The signed bundles of a cluster: the first one and its successors, each signed by the admins of its predecessor.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Bundles {
    first: Option<Digest>,
    by_digest: BTreeMap<Digest, Arc<BundleFacts>>,
}

/// The default when the caller supplies no bundles.
pub(super) static NO_BUNDLES: Bundles = Bundles { first: None, by_digest: BTreeMap::new() };

impl Bundles {
    /// A chain that begins with a pinned bundle.
    pub fn from_pinned(first: Digest, by_digest: impl IntoIterator<Item = BundleFacts>) -> Self {
        Self {
            first: Some(first),
            by_digest: by_digest.into_iter().map(|facts| (facts.name.digest, Arc::new(facts))).collect(),
        }
    }

    /// Adds the bundles of another branch, which were signed and never became active.
    #[must_use]
    pub fn merge(mut self, branch: Self) -> Self {
        self.by_digest.extend(branch.by_digest);
        self
    }

    pub(super) fn first(&self) -> Option<Digest> {
        self.first
    }

    pub(super) fn get(&self, digest: &Digest) -> Option<Arc<BundleFacts>> {
        self.by_digest.get(digest).cloned()
    }
}
