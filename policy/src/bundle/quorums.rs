//! `@approvals("2 of treasury, 1 of risk")`: the number of approvers required from each group.
//!
//! A *quorum* here counts approvers, not nodes. A *slot* is one required approval: `2 of treasury` has two slots.

use super::groups::Groups;
use super::parse::valid_name;
use crate::error::Problem;
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::ApproverName;

/// The maximum number of groups that one rule can require.
const QUORUMS_MAX: usize = 8;

/// The maximum number of approvals per request. Each is a signature that every node verifies.
pub const APPROVALS_MAX: usize = 32;

const FORM: &str =
    "a list such as `2 of treasury, 1 of risk`, each group once, at most 8 groups and 32 approvers in total";

/// A required number of approvers from one group.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Quorum {
    /// The group, of `groups.toml`.
    pub group: String,
    /// The number of its members who must approve.
    pub needed: usize,
}

/// Parses the annotation. Checks that the groups exist and have enough members to meet all quorums simultaneously.
pub(crate) fn parse(text: &str, groups: &Groups) -> Result<Vec<Quorum>, Problem> {
    let quorums: Option<Vec<Quorum>> = text.split(',').map(quorum).collect();
    let is_valid = |q: &Vec<Quorum>| {
        let distinct: BTreeSet<_> = q.iter().map(|q| &q.group).collect();
        let members = q.iter().fold(0usize, |sum, q| sum.saturating_add(q.needed));
        distinct.len() == q.len() && q.len() <= QUORUMS_MAX && members <= APPROVALS_MAX
    };
    let quorums = quorums.filter(is_valid).ok_or_else(|| Problem::Value {
        what: "list of approvals",
        given: text.into(),
        want: FORM,
    })?;
    for quorum in &quorums {
        let group = &quorum.group;
        let members = groups.group(group).ok_or_else(|| Problem::UnknownName {
            what: "approver group",
            name: group.clone(),
            known: "approver groups are defined in groups.toml",
        })?;
        if members.len() < quorum.needed {
            let needed = quorum.needed;
            let members = members.len();
            return Err(Problem::GroupTooSmall { group: group.clone(), needed, persons: members });
        }
    }
    let everyone: BTreeSet<&ApproverName> = quorums.iter().filter_map(|q| groups.group(&q.group)).flatten().collect();
    if missing(&quorums, groups, &everyone).is_empty() {
        Ok(quorums)
    } else {
        Err(Problem::GroupsOverlap { approvals: text.into() })
    }
}

/// Returns the number of approvals that are still needed from each group, given those in `approved`.
///
/// An approver in several groups counts for only one, the one where it helps most. Approvers are assigned to slots by
/// augmenting paths (Kuhn's algorithm for bipartite matching).
pub(crate) fn missing(quorums: &[Quorum], groups: &Groups, approved: &BTreeSet<&ApproverName>) -> Vec<Quorum> {
    let slots: Vec<&str> = quorums.iter().flat_map(|q| std::iter::repeat_n(q.group.as_str(), q.needed)).collect();
    let mut assigned: BTreeMap<usize, &ApproverName> = BTreeMap::new();
    for approver in approved {
        let mut tried = BTreeSet::new();
        assign_slot(approver, &slots, groups, &mut assigned, &mut tried);
    }
    let filled =
        |group: &str| slots.iter().enumerate().filter(|(i, g)| **g == group && assigned.contains_key(i)).count();
    let shortfall = quorums.iter().map(|q| Quorum { group: q.group.clone(), needed: q.needed - filled(&q.group) });
    shortfall.filter(|q| q.needed > 0).collect()
}

/// Finds a slot for the approver, reassigning others if that frees one.
fn assign_slot<'a>(
    approver: &'a ApproverName,
    slots: &[&str],
    groups: &Groups,
    assigned: &mut BTreeMap<usize, &'a ApproverName>,
    tried: &mut BTreeSet<usize>,
) -> bool {
    for (slot, group) in slots.iter().enumerate() {
        let member = groups.group(group).is_some_and(|members| members.contains(approver));
        if !member || !tried.insert(slot) {
            continue;
        }
        let free = match assigned.get(&slot).copied() {
            None => true,
            Some(other) => assign_slot(other, slots, groups, assigned, tried),
        };
        if free {
            assigned.insert(slot, approver);
            return true;
        }
    }
    false
}

fn quorum(part: &str) -> Option<Quorum> {
    let mut words = part.split_ascii_whitespace();
    let number = words.next()?;
    let of = words.next()?;
    let group = words.next()?;
    let plain = number.bytes().all(|b| b.is_ascii_digit()) && !number.starts_with('0');
    let needed = number.parse().ok().filter(|_| plain && of == "of" && words.next().is_none())?;
    Some(Quorum { group: valid_name(group)?, needed })
}
