//! Changes to console URLs, passkeys and views.

use super::{Change, Direction};
use crate::bundle::{CONSOLE, Console, Enrolled, View};

use Direction::{Looser, Tighter};

pub(super) fn changes(old: Option<&Console>, new: Option<&Console>) -> Vec<Change> {
    let change = |direction, item: &str, words: String| Change::new(direction, CONSOLE, item, words);
    let mut all = Vec::new();
    if let Some((old, new)) = old.zip(new) {
        if old.party.id != new.party.id {
            all.push(change(Looser, "", format!("rp_id changes from {} to {}", old.party.id, new.party.id)));
        }
        let (before, after) = (old.party.pages_needed, new.party.pages_needed);
        if before != after {
            let direction = if after > before { Tighter } else { Looser };
            all.push(change(direction, "", format!("the number of consoles needed for a passkey approval changes from {before} to {after}")));
        }
    }
    for (direction, word, here, there) in [(Tighter, "removed", old, new), (Looser, "added", new, old)] {
        let Some(here) = here else { continue };
        let has_page = |node, page| there.is_some_and(|there| there.stated_pages.get(node) == Some(page));
        for (node, page) in here.stated_pages.iter().filter(|(node, page)| !has_page(node, page)) {
            all.push(change(direction, node.as_str(), format!("the console URL {page} is {word}")));
        }
        let has_passkey =
            |one: &Enrolled| there.is_some_and(|there| there.passkeys.iter().any(|other| covers(other, one)));
        for one in here.passkeys.iter().filter(|one| !has_passkey(one)) {
            let sort = if one.passkey.synced { "synced" } else { "device-bound" };
            let power = if one.admin { ", which signs bundles," } else { "" };
            let words = format!("the {sort} passkey {:?}{power} is {word}; fingerprint: {}", one.label, one.words());
            all.push(change(direction, one.person.as_str(), words));
        }
        let has_view = |view: &View| there.is_some_and(|there| there.views.contains(view));
        for view in here.views.iter().filter(|view| !has_view(view)) {
            all.push(change(direction, &view.group, format!("a view is {word}: {view}")));
        }
    }
    all
}

/// Whether `one` is the same passkey as `other`, with at least the same rights. The label and ID affect no decision.
fn covers(one: &Enrolled, other: &Enrolled) -> bool {
    let is_same = (&one.person, &one.passkey.key, one.passkey.synced)
        == (&other.person, &other.passkey.key, other.passkey.synced);
    is_same && one.admin >= other.admin
}
