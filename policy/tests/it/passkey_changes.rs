//! How edition 3 classifies changes that enable or disable passkeys, and who may veto them.

use crate::common::bundle::bundle;
use crate::split::{Replacement, active, with};
use tally_policy::{Change, Files, changes, is_restrictive, revokes_only_from};
use tally_policy_tools::Edit;

const BOB_OPERATES: Replacement<'static> =
    ("groups.toml", "name = \"bob\"", "name = \"bob\"\nclients = [\"operator\"]");
const NO_ADMIN: [Replacement<'static>; 2] =
    [("console.toml", "admin = true", "admin = false"), ("roster.toml", "[[admin]]\nname = \"zoe\"\nkeys = []", "")];
const VAULT: &str = "[[group]]\nname = \"vault\"\npersons = [\"dave\", \"bob\", \"zoe\"]\npasskeys = \"device-bound\"";
const ZOE_LEAVES: Replacement<'static> = ("groups.toml", "\"bob\", \"zoe\"]", "\"bob\"]");

fn diff(old: &Files, new: &Files) -> Vec<Change> {
    changes(&bundle(old), &bundle(new))
}

fn operator_can_veto(old: &Files, new: &Files) -> bool {
    let found = diff(old, new);
    !is_restrictive(&found) && !revokes_only_from(&found, &"operator".parse().unwrap())
}

#[test]
fn changing_a_passkey_id_can_be_vetoed() {
    let renamed = |edition| with(&active(edition), &[("console.toml", "id = \"Zg\"", "id = \"Zw\"")]);
    for edition in [2, 3] {
        assert!(operator_can_veto(&active(edition), &renamed(edition)));
    }
}

#[test]
fn lifting_or_imposing_the_device_bound_requirement_is_time_locked() {
    for edition in [2, 3] {
        let bound = with(&active(edition), &[("groups.toml", "", VAULT)]);
        // Zoe remains an admin, and Bob remains in another group.
        for edit in [ZOE_LEAVES, ("groups.toml", "\"bob\", \"zoe\"]", "\"zoe\"]"), ("groups.toml", VAULT, "")] {
            assert_eq!(is_restrictive(&diff(&bound, &with(&bound, &[edit]))), edition == 2, "{edit:?}");
        }
        let unbound = with(&bound, &[("groups.toml", "passkeys = \"device-bound\"", "")]);
        assert_eq!(operator_can_veto(&unbound, &bound), edition == 3);
    }
}

#[test]
fn client_can_veto_the_removal_of_two_operators_or_a_console_url() {
    let old = with(&with(&active(3), &NO_ADMIN), &[BOB_OPERATES, ("console.toml", "pages_needed = 2", "")]);
    let without_bob = Edit::RemovePerson { name: "bob".into() }.apply(old.clone()).unwrap();
    assert!(!operator_can_veto(&old, &without_bob));
    let without_both = Edit::RemovePerson { name: "zoe".into() }.apply(without_bob).unwrap();
    assert!(operator_can_veto(&old, &without_both));
    assert!(operator_can_veto(&old, &with(&old, &[("console.toml", "node-2 =", "# node-2 =")])));
}

#[test]
fn stolen_passkey_of_an_operator_can_be_stopped_from_approving_and_signing_immediately() {
    let old = with(&active(3), &[BOB_OPERATES, ("groups.toml", "", VAULT)]);
    let removed = Edit::RemovePasskey { id: "ZQ".into() }.apply(old.clone()).unwrap();
    assert!(diff(&old, &removed).iter().any(|change| change.description.contains("`admin = false`")));
    let found = diff(&old, &with(&with(&old, &NO_ADMIN), &[ZOE_LEAVES]));
    assert!(is_restrictive(&found), "{found:?}");
}
