//! Changes to nodes. They are not time-locked; each operator confirms them manually instead.

use super::{Change, Direction, changes};
use crate::bundle::{Bundle, ROSTER};
use crate::error::OpenError;
use tally_domain::quorum;
use tally_domain::roster::{Roster, RosterNode};

/// Returns a bundle's change to the nodes, if it is allowed. Such a bundle must change nothing else, so that the
/// operators' consent cannot carry other changes.
///
/// # Errors
/// [`OpenError::Nodes`], [`OpenError::NodesAndMore`].
pub fn node_change(old: &Bundle, new: &Bundle) -> Result<quorum::Change, OpenError> {
    let change = quorum::may_follow(old.roster(), new.roster()).map_err(OpenError::Nodes)?;
    if change.is_empty() {
        return Ok(change);
    }
    let own = described(old.roster(), new.roster());
    match changes(old, new).into_iter().find(|other| !own.contains(other)) {
        Some(other) => Err(OpenError::NodesAndMore { file: other.file, words: other.words }),
        None => Ok(change),
    }
}

pub(super) fn described(old: &Roster, new: &Roster) -> Vec<Change> {
    let node = |item: &str, words: &str| Change::new(Direction::Looser, ROSTER, item, words);
    let gone = old.nodes.iter().filter(|was| new.node(&was.name).is_none());
    let mut all: Vec<_> =
        gone.map(|was| node(was.name.as_str(), "the node is removed").with(Some(entry(was)), None)).collect();
    for is in &new.nodes {
        let was = old.node(&is.name);
        let words = match was {
            None => "the node is added",
            Some(was) if was.identity != is.identity => "the node's machine is replaced",
            Some(was) if was != is => "the node's address, role or TLS keys have changed",
            Some(_) => continue,
        };
        all.push(node(is.name.as_str(), words).with(was.map(entry), Some(entry(is))));
    }
    if old.tolerance != new.tolerance {
        let of = |r: &Roster| Some(format!("faulty = {}, restored = {}", r.tolerance.faulty, r.tolerance.restored));
        all.push(node("", "the fault tolerance of voting has changed").with(of(old), of(new)));
    }
    let lost = new.earlier.iter().skip(old.earlier.len()).flat_map(|earlier| &earlier.keys_lost);
    all.extend(lost.map(|key| node(key.as_str(), "the key is declared lost")));
    if all.is_empty() && (&old.cluster, &old.nodes, &old.earlier) != (&new.cluster, &new.nodes, &new.earlier) {
        all.push(node("", "the cluster's name, the order of its nodes or its earlier voters have changed"));
    }
    all
}

fn entry(node: &RosterNode) -> String {
    let tls: Vec<_> = node.tls_keys().collect();
    format!("{} at {}\nidentity {}\nTLS {}", node.role.as_str(), node.address, node.identity, tls.join(", "))
}
