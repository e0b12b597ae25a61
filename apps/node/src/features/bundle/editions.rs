//! Checks that every node supports a bundle's edition. A node that does not would reject the bundle after a quorum
//! activated it, and could no longer take part in anything. So no node votes for a bundle until all nodes are known to
//! support it.

use crate::features::bundle::BundleContext;
use std::collections::BTreeSet;
use tally_domain::activation::is_quorum;
use tally_domain::{Edition, EditionRule, HsmLevel, NodeName, Reason, Refusal};
use tally_policy::Bundle;

/// Refuses a bundle of a newer edition than the active one while a node of the roster cannot read it, or has not
/// reported its edition since this node's start. Ignores the nodes in `gone`, which are being removed or replaced.
///
/// # Errors
/// `BUNDLE_EDITION`, which names the nodes.
pub fn check(ctx: &BundleContext, active: &Bundle, next: Edition, gone: &BTreeSet<NodeName>) -> Result<(), Refusal> {
    if active.edition().has(EditionRule::SharesLevel) && next.lacks(EditionRule::SharesLevel) {
        let mut remaining = active.roster().nodes.iter().filter(|node| !gone.contains(&node.name));
        return remaining.try_for_each(|node| check_full_level(ctx, &node.name));
    }
    if next <= active.edition() {
        return Ok(());
    }
    let others =
        active.roster().nodes.iter().map(|n| &n.name).filter(|name| *name != ctx.name() && !gone.contains(name));
    let reported = others.map(|name| (name, ctx.peers.status(name).edition));
    refusal(next, reported).map_or(Ok(()), Err)
}

/// Refuses to change membership or exclude nodes from a quorum while a remaining node may run version 0.1, which
/// supports neither. The bundle's edition need not be raised first, so this works in a cluster that has lost a node.
///
/// # Errors
/// `BUNDLE_EDITION`, which names the nodes.
pub fn check_remaining_nodes(ctx: &BundleContext, active: &Bundle, gone: &BTreeSet<NodeName>) -> Result<(), Refusal> {
    if active.edition().has(EditionRule::NodeChanges) || !active.roster().earlier.is_empty() {
        return Ok(());
    }
    let others =
        active.roster().nodes.iter().map(|n| &n.name).filter(|name| *name != ctx.name() && !gone.contains(name));
    refusal(EditionRule::NodeChanges.since(), others.map(|name| (name, ctx.peers.status(name).edition)))
        .map_or(Ok(()), Err)
}

/// Whether the nodes that may be newer than version 0.1 form a quorum. Version 0.1 does not treat the
/// removal of a right as a restrictive change, and votes only after the time lock. A node votes for only one successor
/// of the active bundle, so an early vote that cannot reach a quorum would block all other proposals until the time
/// lock ends.
pub fn quorum_is_newer_than_0_1(ctx: &BundleContext, active: &Bundle) -> bool {
    let names = active.roster().nodes.iter().map(|n| &n.name);
    is_quorum(&newer(names.map(|name| (name, ctx.peers.status(name).edition))), active.roster())
}

/// The nodes not known to run version 0.1. A node that has not reported its edition may be newer.
fn newer<'a>(reported: impl Iterator<Item = (&'a NodeName, Option<u32>)>) -> BTreeSet<NodeName> {
    reported
        .filter(|(_, supported)| !EditionRule::RevocationsAreImmediate.is_missing_at(*supported))
        .map(|(name, _)| name.clone())
        .collect()
}

/// A node at the HSM level `shares` could not start again under an edition without that level.
fn check_full_level(ctx: &BundleContext, node: &NodeName) -> Result<(), Refusal> {
    let level = if node == ctx.name() { Some(ctx.config.hsm.level) } else { ctx.peers.status(node).hsm_level };
    let detail = match level {
        Some(HsmLevel::Full) => return Ok(()),
        Some(HsmLevel::Shares) => format!("{node} has the HSM level `shares`, which needs edition 5; replace it first"),
        None => format!("{node} has not reported its HSM level, which may need edition 5"),
    };
    Err(Refusal::new(Reason::BundleEdition).with("detail", detail))
}

fn refusal<'a>(edition: Edition, reported: impl Iterator<Item = (&'a NodeName, Option<u32>)>) -> Option<Refusal> {
    let mut older = Vec::new();
    let mut unreported = Vec::new();
    for (name, supported) in reported {
        match supported {
            None => unreported.push(name.as_str()),
            Some(supported) if supported < edition.number() => older.push(name.as_str()),
            Some(_) => {}
        }
    }
    if older.is_empty() && unreported.is_empty() {
        return None;
    }
    let mut refusal = Refusal::new(Reason::BundleEdition).with("edition", edition.to_string());
    for (field, nodes) in [("update_first", older), ("not_heard_of", unreported)] {
        if !nodes.is_empty() {
            refusal = refusal.with(field, nodes.join(", "));
        }
    }
    Some(refusal)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_with_older_or_unreported_edition_support_are_named() {
        let names: Vec<_> = ["a", "b", "c", "d"].map(|name| NodeName::parse(name).unwrap()).into();
        let reported = |supported: [Option<u32>; 4]| refusal(Edition::Two, names.iter().zip(supported));
        assert_eq!(reported([Some(2), Some(2), Some(3), Some(2)]), None);
        let refused = reported([Some(2), Some(1), None, Some(1)]).unwrap();
        assert_eq!(refused.reason, Reason::BundleEdition);
        let field = |name: &str| refused.metadata.get(name).map(String::as_str);
        assert_eq!(
            (field("edition"), field("update_first"), field("not_heard_of")),
            (Some("2"), Some("b, d"), Some("c"))
        );
        let newer = newer(names.iter().zip([Some(2), Some(1), None, Some(3)]));
        assert_eq!(newer.iter().map(NodeName::as_str).collect::<Vec<_>>(), ["a", "c", "d"]);
    }
}
