//! Compares the approvers and admins of two bundles, and classifies each change as restrictive or permissive. An
//! approver who is listed as *operating* a client may not approve that client's requests.

use super::console::can_approve_or_sign;
use super::protective_rights::ProtectiveRights;
use super::{Change, Direction, Step};
use crate::bundle::tables::{ADMIN, APPROVER, GROUP, Table};
use crate::bundle::{Admins, Approver, Bundle, GROUPS, ROSTER};
use std::collections::BTreeSet;
use tally_domain::{ApproverName, ClientId, Edition, EditionRule, Text, coded};

use Direction::{Permissive, Restrictive};

/// Changes to approvers and their groups. Fewer approvers can approve less, so removing an approver, a key or a group
/// membership is normally restrictive.
pub(super) fn approvers(old: &Bundle, new: &Bundle, rights: &ProtectiveRights<'_>) -> Vec<Change> {
    let change = |direction, item: &str, description: Text| Change::new(direction, GROUPS, item, description);
    let mut all = Vec::new();
    for (name, _) in old.groups.approvers().filter(|(name, _)| new.groups.approver(name).is_none()) {
        let removal = change(Restrictive, name.as_str(), coded!("person.removed", "the approver is removed"))
            .made_by(Step::Row(APPROVER));
        all.push(removal.revoking_from_user(rights.held_through_passkeys(old, |user| user == name)));
    }
    for (name, current) in new.groups.approvers() {
        match old.groups.approver(name) {
            None => all.push(change(Permissive, name.as_str(), coded!("person.added", "the approver is added"))),
            Some(previous) => all.extend(approver(name, previous, current, old.edition(), new)),
        }
    }
    let names: BTreeSet<_> = old.groups.sizes().into_keys().chain(new.groups.sizes().into_keys()).collect();
    for name in &names {
        let before = old.groups.group(name);
        let after = new.groups.group(name);
        match (before, after) {
            (Some(members), None) => {
                let removal =
                    leaving(old, new, name, members, coded!("group.removed", "the approver group is removed"));
                all.push(removal.made_by(Step::Row(GROUP)));
            }
            (None, Some(members)) => {
                let description =
                    coded!("group.added", "the approver group is added: {names}", names = join_names(members.iter()));
                all.push(change(Permissive, name, description));
            }
            _ => {}
        }
        let (Some(before), Some(after)) = (before, after) else { continue };
        let is_bound = new.groups.is_device_bound(name);
        if old.edition().has(EditionRule::DeviceBoundPasskeys) && old.groups.is_device_bound(name) != is_bound {
            let (direction, verb) = if is_bound {
                (Restrictive, coded!("group.now", "now"))
            } else {
                (Permissive, coded!("group.no_longer", "no longer"))
            };
            let description = coded!("group.device_bound", "the approver group {verb} requires device-bound passkeys");
            // A passkey that has become synced since its enrolment stops working, even for freezes and vetoes.
            let revoked = rights.held_through_passkeys(old, |user| {
                is_bound && after.contains(user) && old.groups.device_bound_group(user).is_none()
            });
            let requirement = change(direction, name, description).made_by(Step::Field(GROUP, "passkeys"));
            all.push(requirement.revoking_from_users(revoked));
        }
        let joined = after - before;
        let left = before - after;
        if !left.is_empty() {
            let description =
                coded!("group.left", "removed from the approver group: {names}", names = join_names(left.iter()));
            all.push(leaving(old, new, name, &left, description).made_by(Step::Remove(
                GROUP,
                "persons",
                left.iter().map(ToString::to_string).collect(),
            )));
        }
        if !joined.is_empty() {
            all.push(change(
                Permissive,
                name,
                coded!("group.joined", "added to the approver group: {names}", names = join_names(joined.iter())),
            ));
        }
    }
    all
}

/// The change in which `users` leave `group`. From edition 3 on, leaving one's last device-bound group enables any
/// passkey that was refused for having become synced. That is permissive if the passkey can still approve or sign.
fn leaving(old: &Bundle, new: &Bundle, group: &str, users: &BTreeSet<ApproverName>, description: Text) -> Change {
    let was_bound = old.edition().has(EditionRule::DeviceBoundPasskeys) && old.groups.is_device_bound(group);
    let passkeys = new.console().into_iter().flat_map(|console| &console.passkeys);
    let unbound: BTreeSet<_> = passkeys
        .filter(|one| was_bound && users.contains(&one.user) && new.groups.device_bound_group(&one.user).is_none())
        .filter(|one| can_approve_or_sign(new, one))
        .map(|one| &one.user)
        .collect();
    if unbound.is_empty() {
        return Change::new(Restrictive, GROUPS, group, description);
    }
    let names = join_names(unbound.iter());
    let description =
        coded!("group.unbound", "{description}; {names} can then approve or sign bundles with synced passkeys");
    Change::new(Permissive, GROUPS, group, description).may_restrict(true)
}

fn approver(
    name: &ApproverName,
    previous: &Approver,
    current: &Approver,
    edition: Edition,
    new: &Bundle,
) -> Vec<Change> {
    let change = |direction, description: Text| Change::new(direction, GROUPS, name.as_str(), description);
    let keys = |approver: &Approver| approver.keys.iter().map(ToString::to_string).collect::<BTreeSet<_>>();
    let mut all = keys_changed(APPROVER, &keys(previous), &keys(current), &change);
    let added = &current.clients - &previous.clients;
    if !added.is_empty() {
        let description = coded!(
            "person.operates",
            "now operates {clients}, and cannot approve their requests",
            clients = join_names(added.iter())
        );
        all.push(if edition.has(EditionRule::MoreTimeLockedChanges) {
            let description =
                coded!("person.protects", "{description}, but can freeze, unfreeze, veto and cancel as them");
            change(Permissive, description).may_restrict(true)
        } else {
            let clients = added.iter().map(ToString::to_string).collect();
            change(Restrictive, description).made_by(Step::Add(APPROVER, "clients", clients))
        });
    }
    // A removed client makes no requests that its former operator could approve.
    let remains = |client: &&ClientId| new.roster().client(client).is_some();
    let removed: Vec<_> = previous.clients.difference(&current.clients).filter(remains).collect();
    if !removed.is_empty() {
        let description = coded!(
            "person.stops_operating",
            "no longer operates {clients}, and may approve their requests",
            clients = join_names(removed.into_iter())
        );
        all.push(change(Permissive, description));
    }
    all
}

/// Changes to the admins, and to the number who must sign the next bundle.
pub(super) fn admins(old: &Admins, new: &Admins) -> Vec<Change> {
    let change = |direction, item: &str, description: Text| Change::new(direction, ROSTER, item, description);
    let before = old.keys_by_name();
    let after = new.keys_by_name();
    // If too few admins remain, they can sign nothing unless the required number is lowered.
    let enough_admins_remain = old.needed().is_some_and(|needed| after.len() >= needed);
    let mut all = Vec::new();
    for name in before.keys().filter(|name| !after.contains_key(*name)) {
        let direction = if enough_admins_remain { Restrictive } else { Permissive };
        all.push(
            change(direction, name, coded!("admin.removed", "the admin is removed"))
                .made_by(Step::Row(ADMIN))
                .may_restrict(true),
        );
    }
    for (name, keys) in &after {
        let owned = |keys: &BTreeSet<&str>| keys.iter().map(|key| (*key).to_owned()).collect();
        let change = |direction, description| change(direction, name, description);
        match before.get(name) {
            None => all.push(change(Permissive, coded!("admin.added", "the admin is added"))),
            Some(previous) => all.extend(keys_changed(ADMIN, &owned(previous), &owned(keys), &change)),
        }
    }
    if old.needed() != new.needed() {
        let render =
            |needed: Option<usize>| needed.map_or(coded!("admin.unset", "none"), |needed| needed.to_string().into());
        let description = coded!(
            "admin.needed",
            "the number of admins who must sign changes from {from} to {to}",
            from = render(old.needed()),
            to = render(new.needed())
        );
        all.push(change(Permissive, "", description));
    }
    all
}

fn keys_changed(
    table: Table,
    before: &BTreeSet<String>,
    after: &BTreeSet<String>,
    change: &dyn Fn(Direction, Text) -> Change,
) -> Vec<Change> {
    let removed = before.difference(after).map(|key| {
        change(Restrictive, coded!("person.key_removed", "key {key} is removed")).made_by(Step::Remove(
            table,
            "keys",
            vec![key.clone()],
        ))
    });
    removed
        .chain(after.difference(before).map(|key| change(Permissive, coded!("person.key_added", "key {key} is added"))))
        .collect()
}

fn join_names<T: ToString>(names: impl Iterator<Item = T>) -> Text {
    Text::list(names.map(|name| name.to_string()))
}
