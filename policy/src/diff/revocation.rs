//! Recognises a client's own revocation. The client may not veto it, or a thief of its keys could keep them for ever
//! (docs/adr/0017-who-loses-a-right.md).

use super::{Change, Direction, RevokedFrom, changes, clients, edition_change, is_restrictive, rules};
use crate::bundle::rules::Rule;
use crate::bundle::rules::static_match::{Holds, rule_matches};
use crate::bundle::{Bundle, CONSOLE, GROUPS, POLICY, ROSTER, actions};
use crate::versions;
use tally_domain::roster::RosterClient;
use tally_domain::{ClientId, Edition};

/// Whether `new` revokes rights of this client, or of someone who can veto as this client, and grants nothing.
pub fn is_own_revocation(old: &Bundle, new: &Bundle, client: &ClientId) -> bool {
    let mut changes = changes(old, new);

    // A thief whose vetoes have used up the versions can be stopped only together with a change of the edition.
    if !versions::allowed(old.version(), old.edition()).contains(&new.version()) {
        let needed = edition_change(old, new);
        changes.retain(|change| Some(change) != needed.as_ref());
    }

    if is_restrictive(&changes) {
        let own = clients_in_same_hands(old, client);
        return changes.iter().any(|change| singles_out(change, old, new, &own));
    }

    // A client that stays without TLS keys no longer needs the rule that has stopped it.
    if new.roster().client(client).is_some_and(|stays| stays.tls_spki_sha256.is_empty()) {
        changes.retain(|change| change.only_revokes_protection() || !removes_rule_of(change, old, client));
    }

    // The last client can be removed only if another takes its place, because someone must propose the next bundle.
    if old.roster().clients.iter().all(|other| other.id == *client || other.tls_spki_sha256.is_empty()) {
        changes.retain(|change| !adds_client_without_groups(change, old, new));
    }
    revokes_only_from(&changes, client)
}

fn removes_rule_of(change: &Change, old: &Bundle, client: &ClientId) -> bool {
    let mut own_rules = old.rules.list().iter().filter(|rule| rules::only_client(rule).as_ref() == Some(client));
    change.file == POLICY && change.after.is_none() && own_rules.any(|rule| rule.id == change.item)
}

fn adds_client_without_groups(change: &Change, old: &Bundle, new: &Bundle) -> bool {
    let added = new.roster().clients.iter().filter(|client| old.roster().client(&client.id).is_none());
    added.filter(|client| client.groups.is_empty()).any(|client| clients::addition(client) == *change)
}

/// The client, and the others that one of its operators can act as.
fn clients_in_same_hands<'a>(bundle: &'a Bundle, client: &ClientId) -> Vec<&'a RosterClient> {
    let operators = bundle.groups.approvers().filter(|(_, user)| user.clients.contains(client));
    let ids = operators.flat_map(|(_, user)| &user.clients).chain([client]);
    ids.filter_map(|id| bundle.roster().client(id)).collect()
}

/// Whether a restrictive change may be aimed at whoever holds the keys of these clients.
fn singles_out(change: &Change, old: &Bundle, new: &Bundle, own: &[&RosterClient]) -> bool {
    let is_item = |client: &RosterClient| client.id.as_str() == change.item;
    match change.file.as_str() {
        POLICY => {
            let mut rules = old.rules.list().iter().chain(new.rules.list()).filter(|rule| rule.id == change.item);
            rules.any(|rule| own.iter().any(|client| rule_singles_out(rule, client)))
        }
        ROSTER if own.iter().copied().any(is_item) => true,
        // A bundle does not say which admins and approvers also have a client's key files.
        ROSTER => old.admins().keys_by_name().contains_key(change.item.as_str()),
        GROUPS | CONSOLE => true,
        _ => false,
    }
}

/// A rule for all clients counts only if it covers unfreezing, because no freeze holds against a thief who may lift it.
fn rule_singles_out(rule: &Rule, client: &RosterClient) -> bool {
    let names_clients = !rule.entities("Client").is_empty() || !rule.entities("Group").is_empty();
    let mut actions = actions::names(|action| names_clients || action.name == "unfreeze");
    actions.any(|action| rule_matches(rule, client, action, Edition::NEWEST) != Holds::Never)
}

/// Whether the only time-locked changes remove freeze or veto rights from this client, or from one of its operators.
pub fn revokes_only_from(changes: &[Change], client: &ClientId) -> bool {
    let locked = || changes.iter().filter(|change| change.direction == Direction::Permissive);
    let user = locked().next().map(|change| &change.item);
    let concerns_one_user =
        locked().all(|change| change.revoked_from == RevokedFrom::OneUser && Some(&change.item) == user);
    let is_own_right = |change: &Change| {
        let own = change.revokes.iter().filter(|right| right.client == *client).count();
        let is_own = match change.revoked_from {
            RevokedFrom::Clients => own == change.revokes.len(),
            // One stolen passkey can veto as every client that its user operates.
            RevokedFrom::OneUser => concerns_one_user && own > 0,
            RevokedFrom::Users => false,
        };
        change.only_revokes_protection() && is_own
    };
    !is_restrictive(changes) && locked().all(is_own_right)
}
