//! Compares the payee names of two bundles. Approvers rely on these names, so every change of a name is time-locked.

use super::{Change, Direction, join_first};
use crate::bundle::{Bundle, ListEntry};
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::{EditionRule, Text, coded};

/// The path under which changes to payee names are reported. A payee's name applies to all lists, not to one file.
pub const LISTS: &str = "lists";

/// The maximum number of address changes that are reported one by one, so that a diff stays readable. The others are
/// counted.
const ADDRESS_CHANGES_MAX: usize = 100;

/// A known payee's name is given to another address or account. Invoice fraud works this way.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct AddressChange {
    pub name: String,
    /// The addresses that lose the name, as text. Empty if the payee gets an additional address.
    pub from: String,
    /// The addresses that get the name, as text.
    pub to: String,
}

pub(super) fn changes(old: &Bundle, new: &Bundle) -> Vec<Change> {
    let named: Vec<_> =
        new.payee_names.iter().filter(|(payee, name)| old.payee_names.get(*payee) != Some(*name)).collect();
    // An entry that is on no list has no name that could mislead. From edition 3 on, deny-lists name nobody.
    let gives_names = |list: &str| old.edition().lacks(EditionRule::DenyListsNameNobody) || !new.is_deny_list(list);
    let lists: Vec<_> = new.lists.iter().filter(|(name, _)| gives_names(name)).collect();
    let is_listed = |payee: &ListEntry| lists.iter().any(|(_, entries)| entries.contains(payee));
    let unnamed = old.payee_names.keys().filter(|payee| !new.payee_names.contains_key(*payee) && is_listed(payee));
    let renamed =
        named.iter().map(|(payee, name)| coded!("payee.named", "{address} is called {name}", address = payee.as_str()));
    let unnamed = unnamed.map(|payee| coded!("payee.unnamed", "{address} has no name", address = payee.as_str()));
    let texts = join_first(renamed.chain(unnamed));
    if texts.is_empty() {
        return Vec::new();
    }
    let change = |description: Text| Change::new(Direction::Permissive, LISTS, "", description);
    let mut all = vec![change(coded!("payee.names", "payee names change: {texts}"))];
    let moved = address_changes(old, new, &named);
    let unreported = moved.len().saturating_sub(ADDRESS_CHANGES_MAX);
    for payee in moved.into_iter().take(ADDRESS_CHANGES_MAX) {
        let AddressChange { name, from, to } = &payee;
        let description = if from.is_empty() {
            coded!("payee.address_added", "payee {name} gets the additional address {to}")
        } else {
            coded!("payee.address_changed", "the address of payee {name} changes from {from} to {to}")
        };
        all.push(Change { payee: Some(payee), ..change(description) });
    }
    all.extend((unreported > 0).then(|| change(coded!("payee.more", "{unreported} more payees get another address"))));
    all
}

/// Finds the payees that an `earlier` bundle knew, that `old` no longer names, and that return in `new` with another
/// address. The second bundle of a split draft changes an address in this way.
pub fn returning_payees(earlier: &Bundle, old: &Bundle, new: &Bundle) -> Vec<AddressChange> {
    let known: BTreeSet<_> = old.payee_names.values().map(|name| name_key(name)).collect();
    let is_new = |(payee, name): &(&ListEntry, &String)| {
        old.payee_names.get(*payee) != Some(*name) && !known.contains(&name_key(name))
    };
    let named: Vec<_> = new.payee_names.iter().filter(is_new).collect();
    address_changes(earlier, new, &named).into_iter().take(ADDRESS_CHANGES_MAX).collect()
}

/// Finds the newly `named` entries whose name the old bundle gave to other entries.
fn address_changes(old: &Bundle, new: &Bundle, named: &[(&ListEntry, &String)]) -> Vec<AddressChange> {
    let has_name = |bundle: &Bundle, entry: &ListEntry, key: &str| {
        bundle.payee_names.get(entry).is_some_and(|name| name_key(name) == key)
    };
    let text = |entries: &[&ListEntry]| join_first(entries.iter().map(|entry| entry.as_str())).to_string();
    let mut known = by_name(old.payee_names.iter());
    let change = |(key, mut to): (String, Vec<&ListEntry>)| {
        let mut from = known.remove(&key)?;
        from.retain(|entry| !has_name(new, entry, &key));
        to.retain(|entry| !has_name(old, entry, &key));
        Some(AddressChange { name: new.payee_names.get(*to.first()?)?.clone(), from: text(&from), to: text(&to) })
    };
    by_name(named.iter().copied()).into_iter().filter_map(change).collect()
}

/// Groups entries by the [`name_key`] of their payee names.
pub fn by_name<'a>(names: impl Iterator<Item = (&'a ListEntry, &'a String)>) -> BTreeMap<String, Vec<&'a ListEntry>> {
    let mut entries = BTreeMap::<_, Vec<_>>::new();
    for (entry, name) in names {
        entries.entry(name_key(name)).or_default().push(entry);
    }
    entries
}

/// Reduces a name to its letters and digits, because an approver reads "ACME Ltd." and "Acme Ltd" as one payee.
pub fn name_key(name: &str) -> String {
    name.chars().filter(|c| c.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}
