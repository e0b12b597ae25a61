//! Changes of lists.

use super::name_use::{NameUse, Named};
use super::powers::Powers;
use super::{Change, Direction, first_of};
use crate::bundle::{Bundle, Listed, Lists};
use std::collections::BTreeSet;

/// Where changes of names are reported: a payee has one name in all lists.
const LISTS: &str = "lists";

pub(super) fn changes(old: &Bundle, new: &Bundle, powers: &Powers<'_>) -> Vec<Change> {
    let names: BTreeSet<&String> = old.lists.keys().chain(new.lists.keys()).collect();
    let mut all = Vec::new();
    for name in names {
        let entries = |lists: &'_ Lists| lists.get(name).cloned().unwrap_or_default();
        let (before, after) = (entries(&old.lists), entries(&new.lists));
        let list = Named::List(name);
        let using = |bundle: &Bundle| {
            let limited = bundle.limits.iter().any(|l| l.scope.list.as_ref() == Some(name));
            list.used_by(bundle.rules.list()).and(if limited { NameUse::Mixed } else { NameUse::Nowhere })
        };
        // Consider the rules of both bundles, because either set of rules may use the list while its bundle is active.
        let used = using(old).and(using(new));
        let (added, taken) = (&after - &before, &before - &after);
        let file = format!("lists/{name}.txt");
        let mut changed = |how: NameUse, entries: &BTreeSet<Listed>, what: &str| {
            if entries.is_empty() {
                return;
            }
            let direction = if used == how { Direction::Tighter } else { Direction::Looser };
            let words = format!(
                "{} {what}: {}",
                entries.len(),
                first_of(entries.iter().map(|entry| entry.as_str().to_owned()))
            );
            all.push(Change::new(direction, &file, name, words).taking(powers.reached_through(list, old, new)));
        };
        changed(NameUse::Deny, &added, "added");
        changed(NameUse::Allow, &taken, "removed");
    }
    all.extend(names_of_payees(old, new));
    all
}

/// Approvers rely on payee names, so every change of a name is time-locked. A payee who is no longer in any list is
/// ignored, because it has no name that could mislead.
fn names_of_payees(old: &Bundle, new: &Bundle) -> Option<Change> {
    let changed = new.names.iter().filter(|(payee, name)| old.names.get(*payee) != Some(*name));
    let listed = |payee: &Listed| new.lists.values().any(|entries| entries.contains(payee));
    let gone = old.names.iter().filter(|(payee, _)| !new.names.contains_key(*payee) && listed(payee));
    let called = changed.map(|(payee, name)| format!("{} is called {name}", payee.as_str()));
    let all: Vec<String> = called.chain(gone.map(|(payee, _)| format!("{} has no name", payee.as_str()))).collect();
    let words = format!("payee names change: {}", first_of(all.iter().cloned()));
    (!all.is_empty()).then(|| Change::new(Direction::Looser, LISTS, "", words))
}
