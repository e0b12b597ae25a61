//! Compares the clients in two bundles' rosters, and classifies each change as restrictive or permissive.

use super::protective_rights::ProtectiveRights;
use super::{Change, Direction, Step};
use crate::bundle::name_use::{NameUse, SetName};
use crate::bundle::tables::CLIENT;
use crate::bundle::{Bundle, ROSTER};
use std::collections::BTreeSet;
use tally_domain::roster::{AUDITORS, RosterClient};
use tally_domain::{Edition, Text, coded};

use Direction::{Permissive, Restrictive};

pub(super) fn changes(old: &Bundle, new: &Bundle, edition: Edition, rights: &ProtectiveRights<'_>) -> Vec<Change> {
    let removed = old.roster().clients.iter().filter(|old_client| new.roster().client(&old_client.id).is_none());
    let deleted = |old_client: &RosterClient| {
        let change = Change::new(
            Restrictive,
            ROSTER,
            old_client.id.as_str(),
            coded!("client.removed", "the client is removed ({client})", client = describe(old_client)),
        );
        change.made_by(Step::Row(CLIENT)).revoking(rights.held_by(&old_client.id))
    };
    let mut all: Vec<_> = removed.map(deleted).collect();
    for new_client in &new.roster().clients {
        match old.roster().client(&new_client.id) {
            None => all.push(addition(new_client)),
            Some(old_client) => all.extend(client_changes(old_client, new_client, old, new, edition, rights)),
        }
    }
    all
}

pub(super) fn addition(client: &RosterClient) -> Change {
    let description = coded!("client.added", "the client is added ({client})", client = describe(client));
    Change::new(Permissive, ROSTER, client.id.as_str(), description)
}

fn describe(client: &RosterClient) -> Text {
    let groups =
        if client.groups.is_empty() { coded!("client.no_groups", "none") } else { Text::list(client.groups.clone()) };
    coded!("client.summary", "tenant {tenant}, groups {groups}", tenant = client.tenant)
}

fn client_changes(
    old_client: &RosterClient,
    new_client: &RosterClient,
    old: &Bundle,
    new: &Bundle,
    edition: Edition,
    rights: &ProtectiveRights<'_>,
) -> Vec<Change> {
    // The pattern is exhaustive, so a new roster field does not compile until it is handled here. The operators'
    // passkeys are compared separately, per user.
    let RosterClient { id, tenant, intent_key, tls_spki_sha256, groups, operators: _ } = new_client;
    let change = |direction, description: Text| Change::new(direction, ROSTER, id.as_str(), description);
    let mut all = Vec::new();
    if old_client.tenant != *tenant {
        all.push(change(
            Permissive,
            coded!("client.tenant", "the client moves from tenant {from} to {tenant}", from = old_client.tenant),
        ));
    }
    if old_client.intent_key != *intent_key {
        let keys = (Some(old_client.intent_key.to_string()), Some(intent_key.to_string()));
        all.push(
            change(Permissive, coded!("client.intent_key", "the client's intent key has changed"))
                .with_before_after(keys.0, keys.1)
                .may_restrict(true),
        );
    }
    let before = set(&old_client.tls_spki_sha256);
    let after = set(tls_spki_sha256);
    // Removing a TLS key may remove the client's ability to freeze or veto, because its other keys may be offline.
    let tls_key_removal = |key: &&String| {
        change(Restrictive, coded!("client.tls_removed", "TLS key {key} is removed"))
            .made_by(Step::Remove(CLIENT, "tls_spki_sha256", vec![(*key).clone()]))
            .revoking(rights.held_by(id))
    };
    all.extend((&before - &after).iter().map(tls_key_removal));
    all.extend(
        (&after - &before).iter().map(|key| change(Permissive, coded!("client.tls_added", "TLS key {key} is added"))),
    );
    let before = set(&old_client.groups);
    let after = set(groups);
    let group_use = |group| SetName::Group(group).use_for_change(old, new, edition);
    let revoked = |group| rights.affected_by_membership(id, SetName::Group(group), old, new);
    for group in &before - &after {
        // Leaving a group that a forbid names lets the client do more.
        let is_restrictive = matches!(group_use(group), NameUse::Unused | NameUse::Allow);
        let direction = if is_restrictive { Restrictive } else { Permissive };
        let step = Step::Remove(CLIENT, "groups", vec![group.clone()]);
        let leaves = change(direction, coded!("client.leaves", "the client leaves group {group}")).made_by(step);
        all.push(leaves.may_restrict(group_use(group) == NameUse::Mixed).revoking(revoked(group)));
    }
    for group in &after - &before {
        let direction = if group_use(group) == NameUse::Deny && group != AUDITORS { Restrictive } else { Permissive };
        let step = Step::Add(CLIENT, "groups", vec![group.clone()]);
        all.push(
            change(direction, coded!("client.joins", "the client joins group {group}"))
                .made_by(step)
                .revoking(revoked(group)),
        );
    }
    all
}

fn set(names: &[String]) -> BTreeSet<&String> {
    names.iter().collect()
}
