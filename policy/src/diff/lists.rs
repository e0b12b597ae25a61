//! Compares the payee lists of two bundles. A change can be restrictive only if it adds to a list that is used solely
//! as a deny-list, or removes from one that is used solely as an allow-list.

use super::protective_rights::ProtectiveRights;
use super::{ADDED, Change, Direction, REMOVED, Step, join_first, payees};
use crate::bundle::name_use::{NameUse, SetName};
use crate::bundle::{Bundle, ListEntry};
use std::collections::BTreeSet;
use tally_domain::{Edition, Phrase, coded};

pub(super) fn changes(old: &Bundle, new: &Bundle, edition: Edition, rights: &ProtectiveRights<'_>) -> Vec<Change> {
    let names: BTreeSet<&String> = old.lists.keys().chain(new.lists.keys()).collect();
    let mut all = Vec::new();
    for name in names {
        let list = SetName::List(name);
        let used = list.use_for_change(old, new, edition);
        let change = |restrictive_use: NameUse, bundle: &Bundle, entries: &[&ListEntry], verb: Phrase| {
            let direction = if used == restrictive_use { Direction::Restrictive } else { Direction::Permissive };
            let shown = join_first(entries.iter().map(|entry| bundle.describe_entry(entry)));
            let description = coded!("change.entries", "{count} {verb}: {shown}", count = entries.len());
            Change::new(direction, &format!("lists/{name}.txt"), name, description)
                .revoking(rights.affected_through(list, old, new))
        };
        let added = difference(name, new, old);
        let removed = difference(name, old, new);
        if !added.is_empty() {
            let may_deny = matches!(list.used_by(new.rules.list(), edition), NameUse::Deny | NameUse::Mixed);
            all.push(change(NameUse::Deny, new, &added, ADDED).made_by(Step::AddEntries).may_restrict(may_deny));
        }
        if !removed.is_empty() {
            let may_allow = used == NameUse::Mixed
                && matches!(list.used_by(old.rules.list(), edition), NameUse::Allow | NameUse::Mixed);
            let step = if may_allow { Step::BlockEntries } else { Step::RemoveEntries };
            all.push(change(NameUse::Allow, old, &removed, REMOVED).made_by(step).may_restrict(may_allow));
        }
    }
    all.extend(payees::changes(old, new));
    all
}

/// The entries that a list has in `bundle` but not in `other`, in ascending order.
pub fn difference<'a>(list: &str, bundle: &'a Bundle, other: &'a Bundle) -> Vec<&'a ListEntry> {
    match (bundle.lists.get(list), other.lists.get(list)) {
        (Some(entries), Some(others)) => entries.difference(others).collect(),
        (entries, _) => entries.into_iter().flatten().collect(),
    }
}

/// The entries that `new` removes from a list, except those that it has on another list that may permit paying them.
pub fn dropped_payees<'a>(list: &str, old: &'a Bundle, new: &'a Bundle) -> Vec<&'a ListEntry> {
    let others: Vec<_> = new.lists.iter().filter(|(name, _)| !new.is_deny_list(name)).collect();
    let mut removed = difference(list, old, new);
    removed.retain(|entry| !others.iter().any(|(_, entries)| entries.contains(*entry)));
    removed
}
