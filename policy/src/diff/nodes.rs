//! Compares the nodes in two bundles' rosters. Changes to nodes are not time-locked; each operator confirms them
//! manually instead.

use super::{Change, Direction, changes};
use crate::bundle::{Bundle, ROSTER};
use crate::error::BundleVerifyError;
use tally_domain::roster::{Roster, RosterNode};
use tally_domain::{Text, coded, quorum};

/// Returns a bundle's change to the nodes, if it is allowed. Such a bundle must change nothing else, because other
/// changes would otherwise bypass the time lock along with it.
///
/// # Errors
/// [`BundleVerifyError::Nodes`], [`BundleVerifyError::MixedNodeChange`].
pub fn node_change(old: &Bundle, new: &Bundle) -> Result<quorum::RosterChange, BundleVerifyError> {
    let change = quorum::check_successor(old.roster(), new.roster()).map_err(BundleVerifyError::Nodes)?;
    if change.is_empty() {
        return Ok(change);
    }
    let node_changes = roster_changes(old.roster(), new.roster());
    match changes(old, new).into_iter().find(|other| !node_changes.contains(other)) {
        Some(other) => Err(BundleVerifyError::MixedNodeChange { file: other.file, words: other.description.into() }),
        None => Ok(change),
    }
}

pub(super) fn roster_changes(old: &Roster, new: &Roster) -> Vec<Change> {
    let node = |item: &str, description: Text| Change::new(Direction::Permissive, ROSTER, item, description);
    let removed = old.nodes.iter().filter(|previous| new.node(&previous.name).is_none());
    let mut all: Vec<_> = removed
        .map(|previous| {
            node(previous.name.as_str(), coded!("node.removed", "the node is removed"))
                .with_before_after(Some(entry(previous)), None)
        })
        .collect();
    for current in &new.nodes {
        let previous = old.node(&current.name);
        let description = match previous {
            None => coded!("node.added", "the node is added"),
            Some(previous) if previous.identity != current.identity => {
                coded!("node.replaced", "the node's machine is replaced")
            }
            Some(previous) if previous != current => {
                coded!("node.changed", "the node's address, role or TLS keys have changed")
            }
            Some(_) => continue,
        };
        all.push(node(current.name.as_str(), description).with_before_after(previous.map(entry), Some(entry(current))));
    }
    if old.tolerance != new.tolerance {
        let tolerance =
            |r: &Roster| Some(format!("faulty = {}, restored = {}", r.tolerance.faulty, r.tolerance.restored));
        all.push(
            node("", coded!("node.tolerance", "the fault tolerance of voting has changed"))
                .with_before_after(tolerance(old), tolerance(new)),
        );
    }
    let lost = new.earlier.iter().skip(old.earlier.len()).flat_map(|earlier| &earlier.keys_lost);
    all.extend(lost.map(|key| node(key.as_str(), coded!("node.key_lost", "the key is declared lost"))));
    if all.is_empty() && (&old.cluster, &old.nodes, &old.earlier) != (&new.cluster, &new.nodes, &new.earlier) {
        all.push(node(
            "",
            coded!("node.cluster", "the cluster's name, the order of its nodes or its earlier voters have changed"),
        ));
    }
    all
}

fn entry(node: &RosterNode) -> String {
    let tls: Vec<_> = node.tls_keys().collect();
    format!("{} at {}\nidentity {}\nTLS {}", node.role.as_str(), node.address, node.identity, tls.join(", "))
}
