//! Compares `console.toml` in two bundles: console URLs, passkeys and views (grants of read access to user groups).
//! Removals are restrictive, and additions are permissive. A removal is permissive too if a user may need
//! that URL or passkey to freeze or veto.

use super::protective_rights::ProtectiveRights;
use super::{ADDED, Change, Direction, REMOVED, Step};
use crate::bundle::{Bundle, CONSOLE, EnrolledPasskey, View};
use tally_domain::{EditionRule, Phrase, Text, coded, phrase};

use Direction::{Permissive, Restrictive};

const STILL_SIGNS: Phrase = phrase!(
    "console.still_signs",
    "the passkey keeps working until the time lock ends. To stop its approvals and bundle \
     signatures immediately, first propose a bundle that sets `admin = false` on it and removes the user from all \
     approver groups"
);

pub(super) fn changes(active: &Bundle, next: &Bundle, rights: &ProtectiveRights<'_>) -> Vec<Change> {
    let old = active.console();
    let new = next.console();
    let change = |direction, item: &str, description: Text| Change::new(direction, CONSOLE, item, description);
    let edition = active.edition();
    let mut all = Vec::new();
    if let Some((old, new)) = old.zip(new) {
        if old.relying_party.id != new.relying_party.id {
            all.push(change(
                Permissive,
                "",
                coded!(
                    "console.rp_id",
                    "rp_id changes from {from} to {to}",
                    from = old.relying_party.id,
                    to = new.relying_party.id
                ),
            ));
        }
        let before = old.relying_party.consoles_needed;
        let after = new.relying_party.consoles_needed;
        if before != after {
            let direction = if after > before { Restrictive } else { Permissive };
            all.push(
                change(
                    direction,
                    "",
                    coded!(
                        "console.needed",
                        "the number of consoles needed for a passkey approval changes from {before} to {after}"
                    ),
                )
                .made_by(Step::Setting("pages_needed")),
            );
        }
    }
    for (direction, verb, this, counterpart) in [(Restrictive, REMOVED, old, new), (Permissive, ADDED, new, old)] {
        let Some(this) = this else { continue };
        let has_url =
            |node, url| counterpart.is_some_and(|counterpart| counterpart.declared_urls.get(node) == Some(url));
        for (node, url) in this.declared_urls.iter().filter(|(node, url)| !has_url(node, url)) {
            let is_lost = direction == Restrictive && this.relying_party.consoles.contains_key(node);
            let change = change(direction, node.as_str(), coded!("console.url", "the console URL {url} is {verb}"));
            all.push(
                change.made_by(Step::RemoveUrl).revoking_from_users(rights.held_through_passkeys(active, |_| is_lost)),
            );
        }
        let has_passkey = |one: &EnrolledPasskey| {
            let id_matters = edition.has(EditionRule::MoreTimeLockedChanges)
                || !rights.held_through_passkeys(active, |user| *user == one.user).is_empty();
            counterpart
                .is_some_and(|counterpart| counterpart.passkeys.iter().any(|other| covers(other, one, id_matters)))
        };
        for one in this.passkeys.iter().filter(|one| !has_passkey(one)) {
            let kind = if one.passkey.synced {
                coded!("console.synced", "synced")
            } else {
                coded!("console.device_bound", "device-bound")
            };
            let admin_note =
                if one.admin { coded!("console.admin", ", which signs bundles,") } else { Text::default() };
            let description = coded!(
                "console.passkey",
                "the {kind} passkey {label:?}{admin_note} is {verb}; fingerprint: {words}",
                label = one.label,
                words = one.fingerprint_words()
            );
            // A passkey that only stops signing bundles can still freeze and veto.
            let is_lost = direction == Restrictive && !has_passkey(&EnrolledPasskey { admin: false, ..one.clone() });
            let revoked = rights.held_through_passkeys(active, |user| is_lost && *user == one.user);
            let mut change = change(direction, one.user.as_str(), description).revoking_from_user(revoked);
            if change.only_revokes_protection() && can_approve_or_sign(active, one) {
                change.description = coded!("console.with_advice", "{text}; {STILL_SIGNS}", text = change.description);
            }
            all.push(change.made_by(Step::Passkey(one.passkey.id.clone())));
        }
        let has_view = |view: &View| counterpart.is_some_and(|counterpart| counterpart.views.contains(view));
        for (index, view) in this.views.iter().enumerate().filter(|(_, view)| !has_view(view)) {
            all.push(
                change(direction, &view.group, coded!("console.view", "a view is {verb}: {view}"))
                    .made_by(Step::RemoveView(index)),
            );
        }
    }
    all
}

pub(super) fn can_approve_or_sign(bundle: &Bundle, passkey: &EnrolledPasskey) -> bool {
    passkey.admin || !bundle.groups.groups_containing(&passkey.user).is_empty()
}

/// Whether `one` is the same passkey as `other`, with at least the same rights. The console looks passkeys up by ID, so
/// changing the ID disables a passkey. Editions before 3 ignore that, unless the passkey can freeze or veto.
fn covers(one: &EnrolledPasskey, other: &EnrolledPasskey, id_matters: bool) -> bool {
    let is_same =
        (&one.user, &one.passkey.key, one.passkey.synced) == (&other.user, &other.passkey.key, other.passkey.synced);
    is_same && (!id_matters || one.passkey.id == other.passkey.id) && one.admin >= other.admin
}
