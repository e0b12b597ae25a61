//! Compares the payee lists of two bundles. A change can be restrictive only if it adds to a list that is used solely
//! as a deny-list, or removes from one that is used solely as an allow-list.

use super::name_use::{NameUse, SetName};
use super::protective_rights::ProtectiveRights;
use super::{Change, Direction, join_first};
use crate::bundle::{Bundle, ListEntry, Lists};
use std::collections::BTreeSet;

/// The path under which changes to payee names are reported. A payee's name applies to all lists, not to one file.
const LISTS: &str = "lists";

pub(super) fn changes(old: &Bundle, new: &Bundle, rights: &ProtectiveRights<'_>) -> Vec<Change> {
    let names: BTreeSet<&String> = old.lists.keys().chain(new.lists.keys()).collect();
    let mut all = Vec::new();
    for name in names {
        let entries = |lists: &'_ Lists| lists.get(name).cloned().unwrap_or_default();
        let (before, after) = (entries(&old.lists), entries(&new.lists));
        let list = SetName::List(name);
        let use_in_bundle = |bundle: &Bundle| {
            let limited = bundle.limits.iter().any(|l| l.scope.list.as_ref() == Some(name));
            list.used_by(bundle.rules.list()).combine(if limited { NameUse::Mixed } else { NameUse::Unused })
        };
        // Consider the rules of both bundles, because either set of rules may use the list while its bundle is active.
        let list_use = use_in_bundle(old).combine(use_in_bundle(new));
        let (added, removed) = (&after - &before, &before - &after);
        let file = format!("lists/{name}.txt");
        let mut changed = |restrictive_use: NameUse, entries: &BTreeSet<ListEntry>, verb: &str| {
            if entries.is_empty() {
                return;
            }
            let direction = if list_use == restrictive_use { Direction::Restrictive } else { Direction::Permissive };
            let description = format!(
                "{} {verb}: {}",
                entries.len(),
                join_first(entries.iter().map(|entry| entry.as_str().to_owned()))
            );
            all.push(
                Change::new(direction, &file, name, description).revoking(rights.affected_through(list, old, new)),
            );
        };
        changed(NameUse::Deny, &added, "added");
        changed(NameUse::Allow, &removed, "removed");
    }
    all.extend(payee_name_change(old, new));
    all
}

/// Approvers rely on payee names, so every change of a name is time-locked. A payee who is no longer in any list is
/// ignored, because it has no name that could mislead.
fn payee_name_change(old: &Bundle, new: &Bundle) -> Option<Change> {
    let changed = new.payee_names.iter().filter(|(payee, name)| old.payee_names.get(*payee) != Some(*name));
    let listed = |payee: &ListEntry| new.lists.values().any(|entries| entries.contains(payee));
    let unnamed = old.payee_names.iter().filter(|(payee, _)| !new.payee_names.contains_key(*payee) && listed(payee));
    let renamed = changed.map(|(payee, name)| format!("{} is called {name}", payee.as_str()));
    let all: Vec<String> = renamed.chain(unnamed.map(|(payee, _)| format!("{} has no name", payee.as_str()))).collect();
    let description = format!("payee names change: {}", join_first(all.iter().cloned()));
    (!all.is_empty()).then(|| Change::new(Direction::Permissive, LISTS, "", description))
}
