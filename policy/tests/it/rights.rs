//! Removing a right takes effect immediately, except for the two protective rights, freeze and veto.

use crate::common::bundle::*;
use crate::common::treasury::{change, changed, key, treasury};
use tally_domain::{ClientId, KeyName, Scope};
use tally_policy::{
    Change, Decision, PolicyAction, changes, is_restrictive, revokes_only_from, was_restrictive_in_0_1,
};

fn between(old: &Files, new: &Files) -> Vec<Change> {
    changes(&bundle(old), &bundle(new))
}

/// Returns the restrictive and the permissive changes, each as `item: words`.
fn classified(old: &Files, new: &Files) -> (Vec<String>, Vec<String>) {
    let (restrictive, permissive): (Vec<_>, Vec<_>) =
        between(old, new).into_iter().partition(|change| is_restrictive(std::slice::from_ref(change)));
    let describe = |all: Vec<Change>| all.into_iter().map(|c| format!("{}: {}", c.item, c.description)).collect();
    (describe(restrictive), describe(permissive))
}

const SERVICE: &str = r#"[[client]]
id = "payout-service"
tenant = "acme"
intent_key = "ed25519:d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a"
tls_spki_sha256 = ["4444444444444444444444444444444444444444444444444444444444444444"]
groups = ["payouts"]
"#;

#[test]
fn removing_a_principal_is_reported_by_name_and_takes_effect_immediately() {
    let base = treasury();
    // Remove the client together with its own rule and limit, and its mention under the approver who operates it.
    let mut before = base.clone();
    let own = "@id(\"own\") forbid (principal == Client::\"payout-service\", action, resource) when { context.now.hour == 1 };\n";
    change(&mut before, "policy.cedar", "@id(\"deed-seven\")", &format!("{own}@id(\"deed-seven\")"));
    change(
        &mut before,
        "limits.toml",
        "[[limit]]",
        "[[limit]]\nid = \"own\"\nclient = \"payout-service\"\ncount = 9\nper = \"1h\"\n\n[[limit]]",
    );
    let mut removed = base.clone();
    change(&mut removed, "roster.toml", SERVICE, "");
    change(&mut removed, "roster.toml", "groups = [\"operators\"]", "groups = [\"operators\", \"payouts\"]");
    change(&mut removed, "groups.toml", "clients = [\"payout-service\"]\n", "");
    let (restrictive, permissive) = classified(&before, &removed);
    assert_eq!(permissive, [""; 0]);
    let expected = [
        "own: a forbid is removed with payout-service, the only client it applied to",
        "own: a limit is removed with payout-service, the only client it applied to",
        "payout-service: the client is removed (tenant acme, groups payouts)",
    ];
    assert_eq!(restrictive, expected);
    let (_, back) = classified(&removed, &base);
    assert!(back.contains(&"payout-service: the client is added (tenant acme, groups payouts)".to_owned()), "{back:?}");

    let spki = "4".repeat(64);
    let second = changed("roster.toml", &format!("[\"{spki}\"]"), &format!("[\"{spki}\", \"{}\"]", "6".repeat(64)));
    assert_eq!(
        classified(&second, &base),
        (vec![format!("payout-service: TLS key {} is removed", "6".repeat(64))], vec![])
    );
    assert_eq!(classified(&base, &second).0, [""; 0]);

    let keys = |file, from: &str, to: &str| classified(&base, &changed(file, from, to));
    let bobs = "    \"ed25519:91a28a0b74381593a4d9469579208926afc8ad82c8839b7644359b9eba9a4b3a\",\n";
    assert!(keys("groups.toml", bobs, "").0[0].starts_with("bob: key ed25519:91a28a0b"));
    let graces = "    \"ed25519:66cd608b928b88e50e0efeaa33faf1c43cefe07294b0b87e9fe0aba6a3cf7633\",\n";
    assert!(keys("roster.toml", graces, "").0[0].starts_with("grace: key ed25519:66cd608b"));
    let frank = "[[admin]]\nname = \"frank\"\nkeys = [\"ed25519:d04ab232742bb4ab3a1368bd4615e4e6d0224ab71a016baf8520a332c9778737\"]\n";
    assert_eq!(keys("roster.toml", frank, ""), (vec!["frank: the admin is removed".into()], vec![]));
    // Replacing a key is also a permissive change.
    let (restrictive, permissive) =
        keys("groups.toml", "91a28a0b74381593a4d9469579208926afc8ad82c8839b7644359b9eba9a4b3a", &public(77));
    assert!(
        restrictive[0].ends_with("is removed") && permissive[0].ends_with("is added"),
        "{restrictive:?} {permissive:?}"
    );
}

/// The hex digits of a public key that nobody has yet.
fn public(seed: u8) -> String {
    key(seed).verifying_key().to_string().trim_start_matches("ed25519:").to_owned()
}

#[test]
fn removing_an_admin_while_lowering_the_admin_quorum_is_permissive() {
    let grace = "[[admin]]\nname = \"grace\"";
    let frank = "[[admin]]\nname = \"frank\"\nkeys = [\"ed25519:d04ab232742bb4ab3a1368bd4615e4e6d0224ab71a016baf8520a332c9778737\"]\n";
    let three = changed("roster.toml", "admins_needed = 2", "admins_needed = 3");
    let mut two = three.clone();
    change(&mut two, "roster.toml", "admins_needed = 3", "admins_needed = 2");
    change(&mut two, "roster.toml", frank, "");
    assert!(String::from_utf8(two["roster.toml"].clone()).unwrap().contains(grace));
    let (restrictive, permissive) = classified(&three, &two);
    assert_eq!((restrictive.len(), permissive.len()), (0, 2), "{restrictive:?} {permissive:?}");
    assert!(permissive.contains(&": the number of admins who must sign changes from 3 to 2".to_owned()));
}

#[test]
fn leaving_a_group_that_a_forbid_names_is_permissive() {
    let held = "@id(\"held\") forbid (principal in Group::\"held\", action == Action::\"sign\", resource);\n@id(\"deed-seven\")";
    let mut free = changed("policy.cedar", "@id(\"deed-seven\")", held);
    change(&mut free, "roster.toml", "groups = [\"operators\"]\nadmins", "groups = [\"operators\", \"held\"]\nadmins");
    let mut bound = free.clone();
    change(&mut bound, "roster.toml", "groups = [\"payouts\"]", "groups = [\"payouts\", \"held\"]");
    assert_eq!(classified(&free, &bound), (vec!["payout-service: the client joins group held".into()], vec![]));
    assert_eq!(classified(&bound, &free), (vec![], vec!["payout-service: the client leaves group held".into()]));
    // Auditors' access to the logs does not come from a rule, but granting it is still never immediate.
    let auditor = changed("roster.toml", "groups = [\"payouts\"]", "groups = [\"payouts\", \"auditors\"]");
    assert_eq!(
        classified(&auditor, &treasury()),
        (vec!["payout-service: the client leaves group auditors".into()], vec![])
    );
    assert_eq!(classified(&treasury(), &auditor).0, [""; 0]);
}

/// Of the example's two clients `operator` may freeze keys and veto.
#[test]
fn removing_freeze_or_veto_rights_is_never_immediate() {
    let base = treasury();
    let operator = ClientId::parse("operator").unwrap();
    let rule =
        |text: &str| changed("policy.cedar", "@id(\"deed-seven\")", &format!("@id(\"x\") {text}\n@id(\"deed-seven\")"));
    let mut left = changed("roster.toml", "groups = [\"operators\"]\n\n[[admin]]", "groups = []\n\n[[admin]]");
    let revocations = [
        changed(
            "policy.cedar",
            "@id(\"operators-veto\")\npermit (principal in Group::\"operators\", action == Action::\"veto_policy\", resource == Key::\"*\");",
            "",
        ),
        rule("forbid (principal == Client::\"operator\", action, resource);"),
        rule(
            "forbid (principal, action in [Action::\"freeze\", Action::\"create_key\"], resource) when { \
             context.now.hour == 3 };",
        ),
        left.clone(),
        changed("roster.toml", &format!("[\"{}\"]", "5".repeat(64)), "[]"),
    ];
    for (n, next) in revocations.iter().enumerate() {
        let all = between(&base, next);
        assert!(!is_restrictive(&all) && all.iter().any(Change::only_revokes_protection), "{n}: {all:?}");
        assert!(all.iter().any(|change| change.revokes.iter().any(|revoked| revoked.client == operator)), "{n}");
        assert!(all.iter().any(|change| change.description.contains(" from operator")), "{n}: {all:?}");
        assert!(revokes_only_from(&all, &operator), "nobody else has these powers: {n}");
        assert!(!revokes_only_from(&all, &ClientId::parse("payout-service").unwrap()), "{n}");
    }
    // Nodes of release 0.1 do not check for protective rights, so their logs call a new forbid restrictive.
    assert!(
        was_restrictive_in_0_1(&between(&base, &revocations[1])) && !was_restrictive_in_0_1(&between(&base, &left))
    );
    // If the client's keys are stolen, all its other rights can be removed immediately.
    let stop = "forbid (principal == Client::\"operator\", action, resource)\nunless { action in [Action::\"freeze\", Action::\"veto_policy\"] };";
    assert!(is_restrictive(&between(&base, &rule(stop))));
    // The client may veto a bundle that also takes another client's rights or has another permissive change.
    change(&mut left, "limits.toml", "count = 20", "count = 21");
    assert!(!revokes_only_from(&between(&base, &left), &operator));
}

#[test]
fn freeze_and_veto_remain_permitted_after_the_bundle_expires() {
    let first = crate::common::treasury::signed(&treasury(), None, &[16, 17]);
    let late = crate::common::treasury::month().not_after.plus(3_600_000);
    let expired = first.verify(tally_policy::Trust::PreviouslyVerified(first.digest()), late).unwrap();
    let key = KeyName::parse("hot").unwrap();
    let scope = Scope::Key(key);
    for (action, permitted) in [
        (PolicyAction::Freeze(&scope), true),
        (PolicyAction::VetoPolicy(2), true),
        (PolicyAction::Unfreeze(&scope, NO_FREEZES), false),
    ] {
        let decision = decide_action(&expired, "operator", "hot", action, late);
        assert_eq!(matches!(decision, Decision::Permit { .. }), permitted, "{decision:?}");
    }
}
