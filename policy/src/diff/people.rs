//! Changes of who approves requests, and of who signs bundles.

use super::{Change, Direction};
use crate::bundle::{Admins, Bundle, GROUPS, Person, ROSTER};
use std::collections::BTreeSet;
use tally_domain::{ClientId, PersonName};

use Direction::{Looser, Tighter};

/// Changes to approvers and their groups. Fewer approvers can approve less, so every removal is restrictive.
pub(super) fn approvers(old: &Bundle, new: &Bundle) -> Vec<Change> {
    let change = |direction, item: &str, words: String| Change::new(direction, GROUPS, item, words);
    let mut all = Vec::new();
    for (name, _) in old.groups.persons().filter(|(name, _)| new.groups.person(name).is_none()) {
        all.push(change(Tighter, name.as_str(), "the approver is removed".into()));
    }
    for (name, is) in new.groups.persons() {
        match old.groups.person(name) {
            None => all.push(change(Looser, name.as_str(), "the approver is added".into())),
            Some(was) => all.extend(person(name, was, is, new)),
        }
    }
    let names: BTreeSet<_> = old.groups.sizes().into_keys().chain(new.groups.sizes().into_keys()).collect();
    for name in &names {
        let (before, after) = (old.groups.group(name), new.groups.group(name));
        match (before, after) {
            (Some(_), None) => all.push(change(Tighter, name, "the approver group is removed".into())),
            (None, Some(persons)) => {
                let words = format!("the approver group is added: {}", listed(persons.iter()));
                all.push(change(Looser, name, words));
            }
            _ => {}
        }
        let (Some(before), Some(after)) = (before, after) else { continue };
        let (joined, left) = (after - before, before - after);
        if !left.is_empty() {
            all.push(change(Tighter, name, format!("removed from the approver group: {}", listed(left.iter()))));
        }
        if !joined.is_empty() {
            all.push(change(Looser, name, format!("added to the approver group: {}", listed(joined.iter()))));
        }
    }
    all
}

fn person(name: &PersonName, was: &Person, is: &Person, new: &Bundle) -> Vec<Change> {
    let change = |direction, words: String| Change::new(direction, GROUPS, name.as_str(), words);
    let keys = |person: &Person| person.keys.iter().map(ToString::to_string).collect::<BTreeSet<_>>();
    let mut all = keys_changed(&keys(was), &keys(is), &change);
    let more = &is.clients - &was.clients;
    if !more.is_empty() {
        let words = format!("now operates {}, and cannot approve their requests", listed(more.iter()));
        all.push(change(Tighter, words));
    }
    // A removed client makes no requests that its former operator could approve.
    let is_left = |client: &&ClientId| new.roster().client(client).is_some();
    let fewer: Vec<_> = was.clients.difference(&is.clients).filter(is_left).collect();
    if !fewer.is_empty() {
        let words = format!("no longer operates {}, and may approve their requests", listed(fewer.into_iter()));
        all.push(change(Looser, words));
    }
    all
}

/// Changes to the admins, and to the number who must sign the next bundle.
pub(super) fn admins(old: &Admins, new: &Admins) -> Vec<Change> {
    let change = |direction, item: &str, words: String| Change::new(direction, ROSTER, item, words);
    let (before, after) = (old.keys_by_name(), new.keys_by_name());
    // If too few admins remain, they can sign nothing unless the required number is lowered.
    let enough = old.needed().is_some_and(|needed| after.len() >= needed);
    let mut all = Vec::new();
    for name in before.keys().filter(|name| !after.contains_key(*name)) {
        let direction = if enough { Tighter } else { Looser };
        all.push(change(direction, name, "the admin is removed".into()));
    }
    for (name, keys) in &after {
        let owned = |keys: &BTreeSet<&str>| keys.iter().map(|key| (*key).to_owned()).collect();
        let change = |direction, words| change(direction, name, words);
        match before.get(name) {
            None => all.push(change(Looser, "the admin is added".into())),
            Some(was) => all.extend(keys_changed(&owned(was), &owned(keys), &change)),
        }
    }
    if old.needed() != new.needed() {
        let shown = |needed: Option<usize>| needed.map_or("none".into(), |needed| needed.to_string());
        let words = format!("the number of admins who must sign changes from {} to {}", shown(old.needed()), shown(new.needed()));
        all.push(change(Looser, "", words));
    }
    all
}

fn keys_changed(
    before: &BTreeSet<String>,
    after: &BTreeSet<String>,
    change: &dyn Fn(Direction, String) -> Change,
) -> Vec<Change> {
    let gone = before.difference(after).map(|key| change(Tighter, format!("key {key} is removed")));
    gone.chain(after.difference(before).map(|key| change(Looser, format!("key {key} is added")))).collect()
}

fn listed<T: ToString>(names: impl Iterator<Item = T>) -> String {
    names.map(|name| name.to_string()).collect::<Vec<_>>().join(", ")
}
