//! The policy bundles that a log spans. This crate does not parse policy. The caller verifies each signed bundle in the
//! log ([`envelopes`]) against its predecessor, and passes the contents here.

use super::finding::{BundleProblem, Finding, Problem};
use super::walk::Walk;
use crate::event::{BundleEvent, Event, What};
use std::collections::BTreeMap;
use tally_domain::activation::BundleName;
use tally_domain::roster::Roster;
use tally_domain::{Digest, NodeName};

/// The parts of a bundle that the check needs. The caller has verified the admins' signatures.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BundleFacts {
    /// Identifies the bundle.
    pub name: BundleName,
    /// Its nodes and clients.
    pub roster: Roster,
    /// The time lock for permissive changes to this bundle.
    pub loosening_delay_ms: u64,
    /// Whether it is a restrictive change to its predecessor.
    pub tightens: bool,
}

/// The signed bundles of a cluster: the first one and its successors, each signed by the admins of its predecessor.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Bundles {
    first: Option<Digest>,
    known: BTreeMap<Digest, BundleFacts>,
}

/// The default when the caller supplies no bundles.
pub(super) static NONE: Bundles = Bundles { first: None, known: BTreeMap::new() };

impl Bundles {
    /// A chain that begins with a pinned bundle.
    pub fn after(first: Digest, known: impl IntoIterator<Item = BundleFacts>) -> Self {
        Self { first: Some(first), known: known.into_iter().map(|facts| (facts.name.digest, facts)).collect() }
    }

    /// Adds the bundles of another branch, which were signed and never became active.
    #[must_use]
    pub fn and(mut self, others: Self) -> Self {
        self.known.extend(others.known);
        self
    }

    pub(super) fn first(&self) -> Option<Digest> {
        self.first
    }

    pub(super) fn get(&self, digest: &Digest) -> Option<&BundleFacts> {
        self.known.get(digest)
    }

    /// Whether the caller supplied bundles. Without them, bundle contents cannot be checked.
    pub(super) fn are_given(&self) -> bool {
        self.first.is_some()
    }
}

/// Returns the encoded signed bundles in these entries. Skips unreadable entries, which verification reports.
pub fn envelopes(entries: &[Vec<u8>]) -> impl Iterator<Item = Vec<u8>> {
    entries.iter().filter_map(|leaf| match Event::from_leaf(leaf).ok()?.what {
        What::Bundle(
            BundleEvent::Began { envelope }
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
        let mut find = |leaf, problem: BundleProblem| {
            findings.push(Finding { node: node.clone(), leaf: Some(leaf), problem: Problem::Bundle(problem) });
        };
        for (leaf, voter, previous, digest) in &walk.bundles.votes {
            if votes.entry((voter, *previous)).or_insert(*digest) != digest {
                find(*leaf, BundleProblem::TwoVotes { voter: voter.clone(), previous: *previous });
            }
        }
        for (leaf, previous, digest) in &walk.bundles.activations {
            let (first, other) = active.entry(*previous).or_insert((*digest, node));
            if first != digest {
                find(*leaf, BundleProblem::TwoActive { previous: *previous, other: other.clone() });
            }
        }
    }
    findings
}
