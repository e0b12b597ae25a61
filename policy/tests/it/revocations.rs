//! Nobody can veto their own revocation, in any form that docs/runbooks/stolen-keys.md advises.

use crate::common::bundle::bundle;
use crate::common::treasury::{key, text};
use crate::split::{active, with};
use tally_domain::Edition;
use tally_policy::{Files, is_own_revocation};
use tally_policy_tools::Edit;

const STOP: &str = "@id(\"stop-thief\") forbid (principal == Client::\"operator\", action, resource) \
    unless { action in [Action::\"freeze\", Action::\"veto_policy\"] };";

fn editions() -> impl Iterator<Item = Files> {
    (2..=Edition::NEWEST.number()).map(|edition| active(edition.try_into().unwrap()))
}

fn can_veto(client: &str, old: &Files, new: &Files, version: u64) -> bool {
    let new = Edit::Version { version }.apply(new.clone()).unwrap();
    !is_own_revocation(&bundle(old), &bundle(&new), &client.parse().unwrap())
}

fn without_operator(files: &Files) -> Files {
    let roster = text(files, "roster.toml");
    let entry = roster.split("[[").find(|entry| entry.contains("id = \"operator\"")).unwrap();
    with(files, &[("roster.toml", &format!("[[{entry}"), ""), ("groups.toml", "clients = [\"operator\"]", "")])
}

#[test]
fn only_other_clients_can_veto_the_steps_that_stop_and_remove_a_client() {
    for first in editions() {
        let stopped = with(&first, &[("policy.cedar", "", STOP)]);
        let group_stopped = with(&stopped, &[("policy.cedar", "== Client::\"operator\"", "in Group::\"operators\"")]);
        let without_tls = with(&stopped, &[("roster.toml", &format!("[\"{}\"]", "5".repeat(64)), "[]")]);
        let without_rule = with(&without_tls, &[("policy.cedar", STOP, "")]);
        let removed = without_operator(&first);
        for (old, new) in [
            (&first, &stopped),
            (&first, &group_stopped),
            (&stopped, &without_tls),
            (&stopped, &without_rule),
            (&stopped, &removed),
        ] {
            assert!(!can_veto("operator", old, new, 2));
            assert!(can_veto("payout-service", old, new, 2));
        }
    }
}

#[test]
fn a_stolen_passkey_or_laptop_cannot_veto_the_revocation_of_its_owner() {
    let no_unfreeze = "@id(\"stop-thief\") forbid (principal, action == Action::\"unfreeze\", resource);";
    for old in editions() {
        let no_admin = with(
            &old,
            &[
                ("console.toml", "admin = true", "admin = false"),
                ("roster.toml", "[[admin]]\nname = \"zoe\"\nkeys = []", ""),
            ],
        );
        assert!(!can_veto("operator", &old, &no_admin, 2));
        assert!(!can_veto("operator", &old, &with(&old, &[("policy.cedar", "", no_unfreeze)]), 2));

        let removed = Edit::RemovePerson { name: "zoe".into() }.apply(no_admin.clone()).unwrap();
        assert!(!can_veto("operator", &no_admin, &removed, 2));

        let operates_both = with(&old, &[("groups.toml", "[\"operator\"]", "[\"operator\", \"payout-service\"]")]);
        assert!(!can_veto("payout-service", &operates_both, &with(&operates_both, &[("policy.cedar", "", STOP)]), 2));
    }
}

#[test]
fn a_renewal_a_rule_for_everyone_and_a_grant_beside_a_revocation_can_be_vetoed() {
    let general = "@id(\"all\") forbid (principal, action == Action::\"sign\", resource == Key::\"hot\");";
    let grant = "@id(\"more\") permit (principal, action == Action::\"sign_message\", resource);";
    for old in editions() {
        for rules in ["", general, &format!("{STOP}\n{grant}")] {
            assert!(can_veto("operator", &old, &with(&old, &[("policy.cedar", "", rules)]), 2), "{rules}");
        }
    }
}

#[test]
fn a_thief_who_has_used_up_the_versions_cannot_veto_a_removal_that_needs_the_new_edition() {
    let old = active(4);
    let removed = without_operator(&active(5));
    assert!(!can_veto("operator", &old, &removed, 18));
    assert!(!can_veto("operator", &old, &with(&active(5), &[("policy.cedar", "", STOP)]), 18));
    assert!(can_veto("payout-service", &old, &removed, 18));
    assert!(can_veto("operator", &old, &removed, 17), "the edition need not change yet");
    assert!(can_veto("operator", &old, &active(5), 18), "nothing is revoked");
}

#[test]
fn the_last_client_cannot_veto_its_replacement_by_one_without_groups() {
    let two_clients = active(5);
    let one_client = with(&two_clients, &[("roster.toml", &format!("[\"{}\"]", "4".repeat(64)), "[]")]);
    let replaced = |old: &Files, groups: &str| {
        let keys = format!("intent_key = \"{}\"\ntls_spki_sha256 = [\"{}\"]", key(77).verifying_key(), "7".repeat(64));
        let entry = format!("[[client]]\nid = \"new\"\ntenant = \"acme\"\n{keys}\ngroups = [{groups}]");
        with(&without_operator(old), &[("roster.toml", "", &entry)])
    };
    assert!(!can_veto("operator", &one_client, &replaced(&one_client, ""), 2));
    assert!(can_veto("operator", &one_client, &replaced(&one_client, "\"payouts\""), 2));
    assert!(can_veto("operator", &two_clients, &replaced(&two_clients, ""), 2));
}
