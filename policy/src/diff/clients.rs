//! Changes of clients.

use super::name_use::{NameUse, Named};
use super::powers::Powers;
use super::{Change, Direction};
use crate::bundle::{Bundle, ROSTER};
use std::collections::BTreeSet;
use tally_domain::roster::{AUDITORS, RosterClient};

use Direction::{Looser, Tighter};

pub(super) fn changes(old: &Bundle, new: &Bundle, powers: &Powers<'_>) -> Vec<Change> {
    let gone = old.roster().clients.iter().filter(|was| new.roster().client(&was.id).is_none());
    let deleted = |was: &RosterClient| {
        let change = Change::new(Tighter, ROSTER, was.id.as_str(), format!("the client is removed ({})", described(was)));
        change.taking(powers.held_by(&was.id))
    };
    let mut all: Vec<_> = gone.map(deleted).collect();
    for is in &new.roster().clients {
        match old.roster().client(&is.id) {
            None => {
                let words = format!("the client is added ({})", described(is));
                all.push(Change::new(Looser, ROSTER, is.id.as_str(), words));
            }
            Some(was) => all.extend(changed(was, is, old, new, powers)),
        }
    }
    all
}

fn described(client: &RosterClient) -> String {
    let groups = if client.groups.is_empty() { "none".into() } else { client.groups.join(", ") };
    format!("tenant {}, groups {groups}", client.tenant)
}

fn changed(was: &RosterClient, is: &RosterClient, old: &Bundle, new: &Bundle, powers: &Powers<'_>) -> Vec<Change> {
    // The pattern is exhaustive, so a new roster field does not compile until it is handled here. The operators'
    // passkeys are compared separately, per user.
    let RosterClient { id, tenant, intent_key, tls_spki_sha256, groups, operators: _ } = is;
    let change = |direction, words: String| Change::new(direction, ROSTER, id.as_str(), words);
    let mut all = Vec::new();
    if was.tenant != *tenant {
        all.push(change(Looser, format!("the client moves from tenant {} to {tenant}", was.tenant)));
    }
    if was.intent_key != *intent_key {
        let keys = (Some(was.intent_key.to_string()), Some(intent_key.to_string()));
        all.push(change(Looser, "the client's intent key has changed".into()).with(keys.0, keys.1));
    }
    let (before, after) = (set(&was.tls_spki_sha256), set(tls_spki_sha256));
    // This may be the key used for monitoring, while the client's other key is locked in a safe.
    let lost = |key: &&String| change(Tighter, format!("TLS key {key} is removed")).taking(powers.held_by(id));
    all.extend((&before - &after).iter().map(lost));
    all.extend((&after - &before).iter().map(|key| change(Looser, format!("TLS key {key} is added"))));
    let (before, after) = (set(&was.groups), set(groups));
    let used = |group| {
        let group = Named::Group(group);
        group.used_by(old.rules.list()).and(group.used_by(new.rules.list()))
    };
    let taken = |group| {
        let mut taken = powers.reached_through(Named::Group(group), old, new);
        taken.retain(|taken| taken.client == *id);
        taken
    };
    for group in &before - &after {
        // Leaving a group that a forbid names lets the client do more.
        let tightens = matches!(used(group), NameUse::Nowhere | NameUse::Allow);
        let direction = if tightens { Tighter } else { Looser };
        all.push(change(direction, format!("the client leaves group {group}")).taking(taken(group)));
    }
    for group in &after - &before {
        let direction = if used(group) == NameUse::Deny && group != AUDITORS { Tighter } else { Looser };
        all.push(change(direction, format!("the client joins group {group}")).taking(taken(group)));
    }
    all
}

fn set(names: &[String]) -> BTreeSet<&String> {
    names.iter().collect()
}
