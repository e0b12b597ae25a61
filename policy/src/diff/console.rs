//! Compares `console.toml` in two bundles: console URLs, passkeys and views (grants of read access to user groups).
//! Removals are restrictive, and additions are permissive.

use super::{Change, Direction};
use crate::bundle::{CONSOLE, Console, EnrolledPasskey, View};

use Direction::{Permissive, Restrictive};

pub(super) fn changes(old: Option<&Console>, new: Option<&Console>) -> Vec<Change> {
    let change = |direction, item: &str, description: String| Change::new(direction, CONSOLE, item, description);
    let mut all = Vec::new();
    if let Some((old, new)) = old.zip(new) {
        if old.relying_party.id != new.relying_party.id {
            all.push(change(
                Permissive,
                "",
                format!("rp_id changes from {} to {}", old.relying_party.id, new.relying_party.id),
            ));
        }
        let (before, after) = (old.relying_party.consoles_needed, new.relying_party.consoles_needed);
        if before != after {
            let direction = if after > before { Restrictive } else { Permissive };
            all.push(change(
                direction,
                "",
                format!("the number of consoles needed for a passkey approval changes from {before} to {after}"),
            ));
        }
    }
    for (direction, verb, this, counterpart) in [(Restrictive, "removed", old, new), (Permissive, "added", new, old)] {
        let Some(this) = this else { continue };
        let has_url =
            |node, url| counterpart.is_some_and(|counterpart| counterpart.declared_urls.get(node) == Some(url));
        for (node, url) in this.declared_urls.iter().filter(|(node, url)| !has_url(node, url)) {
            all.push(change(direction, node.as_str(), format!("the console URL {url} is {verb}")));
        }
        let has_passkey = |one: &EnrolledPasskey| {
            counterpart.is_some_and(|counterpart| counterpart.passkeys.iter().any(|other| covers(other, one)))
        };
        for one in this.passkeys.iter().filter(|one| !has_passkey(one)) {
            let kind = if one.passkey.synced { "synced" } else { "device-bound" };
            let admin_note = if one.admin { ", which signs bundles," } else { "" };
            let description = format!(
                "the {kind} passkey {:?}{admin_note} is {verb}; fingerprint: {}",
                one.label,
                one.fingerprint_words()
            );
            all.push(change(direction, one.user.as_str(), description));
        }
        let has_view = |view: &View| counterpart.is_some_and(|counterpart| counterpart.views.contains(view));
        for view in this.views.iter().filter(|view| !has_view(view)) {
            all.push(change(direction, &view.group, format!("a view is {verb}: {view}")));
        }
    }
    all
}

/// Whether `one` is the same passkey as `other`, with at least the same rights. The label and ID affect no decision.
fn covers(one: &EnrolledPasskey, other: &EnrolledPasskey) -> bool {
    let is_same =
        (&one.user, &one.passkey.key, one.passkey.synced) == (&other.user, &other.passkey.key, other.passkey.synced);
    is_same && one.admin >= other.admin
}
