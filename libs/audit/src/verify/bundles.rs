//! The policy bundles that a log spans. This crate does not parse policy. The caller verifies each signed bundle in the
//! log ([`envelopes`]) against its predecessor, and passes the contents here.
//!
//! A `Walk` holds the results of verifying one log by itself.

use super::finding::{BundleProblem, Finding, Problem};
use super::walk::Walk;
use crate::event::{BundleEvent, Event, EventBody};
use std::collections::BTreeMap;
use tally_domain::activation::BundleName;
use tally_domain::roster::Roster;
use tally_domain::{Digest, NodeName, UnixMillis};

/// The parts of a bundle that the check needs. The caller has verified the admins' signatures.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BundleFacts {
    /// Identifies the bundle.
    pub name: BundleName,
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
    by_digest: BTreeMap<Digest, BundleFacts>,
}

/// The default when the caller supplies no bundles.
pub(super) static NO_BUNDLES: Bundles = Bundles { first: None, by_digest: BTreeMap::new() };

impl Bundles {
    /// A chain that begins with a pinned bundle.
    pub fn from_pinned(first: Digest, by_digest: impl IntoIterator<Item = BundleFacts>) -> Self {
        Self { first: Some(first), by_digest: by_digest.into_iter().map(|facts| (facts.name.digest, facts)).collect() }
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

    pub(super) fn get(&self, digest: &Digest) -> Option<&BundleFacts> {
        self.by_digest.get(digest)
    }

    /// Whether the caller supplied bundles. Without them, bundle contents cannot be checked.
    pub(super) fn are_supplied(&self) -> bool {
        self.first.is_some()
    }
}

/// Returns the encoded signed bundles in these entries. Skips unreadable entries, which verification reports.
pub fn envelopes(entries: &[Vec<u8>]) -> impl Iterator<Item = Vec<u8>> {
    entries.iter().filter_map(|entry| match Event::from_entry(entry).ok()?.body {
        EventBody::Bundle(
            BundleEvent::Pinned { envelope }
            | BundleEvent::Seen { envelope, .. }
            | BundleEvent::Activated { envelope, .. }
            | BundleEvent::Forked { envelope },
        ) => Some(envelope),
        _ => None,
    })
}

/// Cross-checks the bundle votes and activations of all logs.
pub(super) fn check(walks: &[Walk<'_>]) -> Vec<Finding> {
    let mut votes: BTreeMap<(&NodeName, Digest), Digest> = BTreeMap::new();
    let mut active: BTreeMap<Digest, (Digest, &NodeName)> = BTreeMap::new();
    let mut findings = Vec::new();
    for walk in walks {
        let node = &walk.report.node;
        let mut add_finding = |entry_index, problem: BundleProblem| {
            findings.push(Finding {
                node: node.clone(),
                entry_index: Some(entry_index),
                problem: Problem::Bundle(problem),
            });
        };
        for (entry_index, voter, previous, digest) in &walk.bundles.votes {
            if votes.entry((voter, *previous)).or_insert(*digest) != digest {
                add_finding(*entry_index, BundleProblem::TwoVotes { voter: voter.clone(), previous: *previous });
            }
        }
        for (entry_index, previous, digest) in &walk.bundles.activations {
            let (first, other) = active.entry(*previous).or_insert((*digest, node));
            if first != digest {
                add_finding(*entry_index, BundleProblem::TwoActive { previous: *previous, other: other.clone() });
            }
        }
    }
    findings
}
