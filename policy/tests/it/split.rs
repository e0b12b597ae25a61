//! Splitting a draft into a restrictive bundle and a time-locked one, and the classification of edition 3.

use crate::common::bundle::*;
use crate::common::treasury::*;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use tally_domain::facts::Facts;
use tally_policy::{Bundle, Decision, changes, is_restrictive, revokes_only_from};
use tally_policy_tools::{BundleSource, Case, Edit, Split, interruptions, split};

const NEW: &str = "0x00000000000000000000000000000000000000aa";
const INK: &str = "0x3c44cdddb6a900fa2b585dd299e03d12fa4293bc";

/// A file, a text in it, and its replacement. An empty text appends to the file.
pub type Replacement<'a> = (&'a str, &'a str, &'a str);

pub fn with(files: &Files, edits: &[Replacement<'_>]) -> Files {
    let mut files = files.clone();
    for (path, from, to) in edits {
        if from.is_empty() {
            files.entry((*path).into()).or_default().extend(format!("\n{to}\n").bytes());
        } else {
            change(&mut files, path, from, to);
        }
    }
    files
}

/// The treasury example with a console and named vendors. Zoe operates the client that may freeze and veto.
pub fn active(edition: u8) -> Files {
    let mut files = crate::console::files();
    files.insert("bundle.toml".into(), format!("version = 1\nedition = {edition}\n").into());
    files.insert("lists/vendors.txt".into(), format!("# Vendors\n{VENDOR} = Paper, Ltd\n{INK} = Ink\n").into());
    with(&files, &[("groups.toml", "[]\nclients = [\"payout-service\"]", "[]\nclients = [\"operator\"]")])
}

/// Without this, a limit counts by the list `vendors`, so that removing a vendor is permissive.
const UNLIMITED: Replacement<'static> = ("limits.toml", "list = \"vendors\"", "key = \"hot\"");

/// Returns the split and what stops working, after checking what must hold for every split.
pub fn checked_split(old_files: &Files, draft_files: &Files) -> (Split, String) {
    let draft_files = &Edit::Version { version: 2 }.apply(draft_files.clone()).unwrap();
    let old = bundle(old_files);
    let new = bundle(draft_files);
    let draft = BundleSource { bundle: &new, files: draft_files };
    let found = split(BundleSource { bundle: &old, files: old_files }, draft);
    let Some(pair) = &found.pair else { return (found, String::new()) };
    assert!(is_restrictive(&changes(&old, &bundle(&pair.first_files))));
    assert_eq!(pair.first.version(), 2);
    assert_eq!(pair.second_files, with(draft_files, &[("bundle.toml", "version = 2", "version = 3")]));
    assert!(Case::load_all(&pair.first, &pair.first_files).is_ok());
    assert!(text(&pair.first_files, "groups.toml").starts_with("# Approvers."));
    let between = interruptions(&old, &pair.first, draft).join("\n");
    (found, between)
}

fn pays(bundle: &Bundle, whole: u128, to: &str) -> bool {
    matches!(sign(bundle, &Facts::Transaction(transfer(vec![usdc(whole * 1_000_000, to)]))), Decision::Permit { .. })
}

fn deferred(found: &Split) -> Vec<String> {
    found.deferred.iter().map(ToString::to_string).collect()
}

#[test]
fn replaced_address_is_reported_by_name_and_stops_being_payable_in_the_first_bundle() {
    for old in [2, 3].into_iter().flat_map(|edition| [active(edition), with(&active(edition), &[UNLIMITED])]) {
        let replaced = with(&old, &[("lists/vendors.txt", VENDOR, NEW)]);
        for draft in [with(&replaced, &[("lists/blocked.txt", "", VENDOR)]), replaced] {
            let payee = changes(&bundle(&old), &bundle(&draft)).into_iter().find_map(|change| change.payee).unwrap();
            assert_eq!([payee.name, payee.from, payee.to], ["Paper, Ltd", VENDOR, NEW]);
            let (found, between) = checked_split(&old, &draft);
            assert_eq!(deferred(&found), [""; 0]);
            let first = found.pair.unwrap().first;
            assert_eq!([VENDOR, NEW, INK].map(|to| pays(&first, 10, to)), [false, false, true]);
            assert!(between.contains(&format!("do not permit {NEW} (Paper, Ltd) yet")), "{between}");
        }
    }
}

#[test]
fn replaced_only_key_removes_its_holder_until_the_second_bundle() {
    for (file, seed, holder) in [("groups.toml", DAVE, "dave: the approver"), ("roster.toml", ERIN, "erin: the admin")]
    {
        let [stolen, fresh] = [seed, 77].map(|seed| key(seed).verifying_key().to_string());
        let (found, between) = checked_split(&active(3), &with(&active(3), &[(file, &stolen, &fresh)]));
        assert!(!text(&found.pair.unwrap().first_files, file).contains(&stolen));
        assert!(between.contains(&format!("{holder} is removed; but this waits")), "{between}");
    }
}

#[test]
fn removed_client_takes_its_rules_and_references_along() {
    let rule = "@id(\"own\") forbid (principal == Client::\"payout-service\", action, resource == Key::\"cold\");";
    let rename = |file| (file, "\"payout-service\"", "\"successor\"");
    let draft = with(&active(3), &[rename("roster.toml"), rename("groups.toml")]);
    let (found, between) = checked_split(&with(&active(3), &[("policy.cedar", "", rule)]), &draft);
    assert_eq!(found.pair.unwrap().first.roster().clients.len(), 1);
    assert!(between.contains("successor: the client is added"), "{between}");
}

#[test]
fn restrictions_that_must_wait_are_named_with_the_reason() {
    let only_new = "@id(\"only\") forbid (principal, action == Action::\"sign\", resource) unless { context.tx.to in List::\"new\" };";
    for (edits, reason) in [
        (vec![("policy.cedar", "", only_new), ("lists/new.txt", "", NEW)], "only: a forbid is added (without the"),
        (vec![("policy.cedar", "\"1000\"", "\"500\"")], "nodes cannot verify"),
        (vec![("roster.toml", "\"5555", "\"6555")], "always time-locked"),
    ] {
        let (found, _) = checked_split(&active(3), &with(&active(3), &edits));
        assert!(found.pair.is_none() && deferred(&found).concat().contains(reason), "{:?}", deferred(&found));
    }
}

#[test]
fn a_removed_entry_is_blocked_in_the_tested_field_or_reported_as_delayed() {
    for (action, tested, rule) in [
        ("sign", "context.tx.from", Some("removed-tx-from-2-sign")),
        ("consolidate", "context.tx.to", Some("removed-payees-2-consolidate")),
        ("sign_allowance", "context.allowance.owner", Some("removed-allowance-owner-2-sign_allowance")),
        ("sign_typed_data", "context.typed.contract", Some("removed-typed-contract-2-sign_typed_data")),
        ("sign_opaque", "context.opaque.to", Some("removed-opaque-to-2-sign_opaque")),
        ("sign", "(if context.tx.durable then context.tx.from else context.tx.to)", None),
    ] {
        let only = format!(
            r#"@id("only") forbid (principal, action == Action::"{action}", resource) unless {{ {tested} in List::"own" }};"#
        );
        let draft = with(&active(4), &[("policy.cedar", "", &only), ("lists/own.txt", "", INK)]);
        let (found, _) = checked_split(&with(&draft, &[("lists/own.txt", "", NEW)]), &draft);
        assert_eq!(deferred(&found).is_empty(), rule.is_some(), "{tested}");
        let first = found.pair.map(|pair| text(&pair.first_files, "policy.cedar")).unwrap_or_default();
        assert!(rule.is_none_or(|id| first.contains(&format!("@id(\"{id}\")"))), "{tested}: {first}");
    }
}

const RESTRICTIVE: [Replacement<'static>; 14] = [
    (
        "policy.cedar",
        "",
        "@id(\"big\") forbid (principal, action == Action::\"sign\", resource) when { context.tx.units > 900000000 };",
    ),
    ("policy.cedar", "@id(\"deed-seven\")", "@id(\"deed-seven\") @approvals(\"1 of risk\")"),
    ("limits.toml", "2_000_000", "500"),
    ("limits.toml", "", "[[limit]]\nid = \"new\"\nkey = \"hot\"\ncount = 5\nper = \"1h\""),
    ("lists/vendors.txt", "0x7099", "# 0x7099"),
    ("lists/blocked.txt", "", INK),
    ("groups.toml", "[\"alice\", \"bob\"", "[\"bob\""),
    ("groups.toml", "    \"ed25519:0b51", "# \"ed25519:0b51"),
    ("groups.toml", "name = \"risk\"", "name = \"risk\"\npasskeys = \"device-bound\""),
    ("roster.toml", "    \"ed25519:2040", "# \"ed25519:2040"),
    ("roster.toml", "[\"4444", "[] # \"4444"),
    ("console.toml", "[[view]]\ngroup = \"treasury\"\ntenants = [\"acme\"]\nkeys = [\"hot\"]", ""),
    ("console.toml", "pages_needed = 1", "consoles_needed = 2"),
    ("bundle.toml", "", "max_validity = \"20d\""),
];

const PERMISSIVE: [Replacement<'static>; 6] = [
    ("policy.cedar", "", "@id(\"all\") permit (principal, action == Action::\"sign\", resource == Key::\"hot\");"),
    ("limits.toml", "count = 20", "count = 30"),
    ("lists/vendors.txt", "", NEW),
    ("lists/blocked.txt", STRANGER, ""),
    ("groups.toml", "\"bob\", \"carol\"]", "\"bob\", \"carol\", \"dave\"]"),
    ("roster.toml", "admins_needed = 2", "admins_needed = 3"),
];

#[test]
fn first_bundle_of_a_random_draft_has_exactly_its_restrictive_edits() {
    let old = with(&active(3), &[UNLIMITED, ("console.toml", "pages_needed = 2", "pages_needed = 1")]);
    let some = |edits: &[Replacement<'static>]| proptest::sample::subsequence(edits.to_vec(), 0..=edits.len());
    let config = Config { cases: 32, failure_persistence: None, ..Config::default() };
    let mut runner = TestRunner::new_with_rng(config, TestRng::from_seed(RngAlgorithm::ChaCha, &[34; 32]));
    let outcome = runner.run(&(some(&RESTRICTIVE), some(&PERMISSIVE)), |(restrictive, permissive)| {
        let expected = with(&old, &restrictive);
        let (found, _) = checked_split(&old, &with(&expected, &permissive));
        assert_eq!(deferred(&found), [""; 0]);
        assert_eq!(found.pair.is_some(), !restrictive.is_empty() && !permissive.is_empty());
        if let Some(pair) = found.pair {
            let expected = bundle(&expected);
            assert_eq!(changes(&expected, &pair.first), []);
            for (whole, to) in [10, 600, 950].into_iter().flat_map(|n| [VENDOR, INK, NEW, STRANGER].map(|to| (n, to))) {
                assert_eq!(pays(&pair.first, whole, to), pays(&expected, whole, to));
            }
        }
        Ok(())
    });
    outcome.unwrap();
}

#[test]
fn edition_3_time_locks_the_permissive_changes_that_edition_2_applies_immediately() {
    let branch = "@id(\"branch\") permit (principal, action == Action::\"sign\", resource)\n\
         when { context.tx.to in (if context.tx.to in List::\"few\" then List::\"few\" else List::\"vendors\") };";
    for edition in [2, 3] {
        let old = with(
            &active(edition),
            &[
                ("groups.toml", "name = \"bob\"", "name = \"bob\"\nclients = [\"operator\"]"),
                ("groups.toml", "name = \"risk\"", "name = \"risk\"\npasskeys = \"device-bound\""),
                ("console.toml", "pages_needed = 2", ""),
                ("policy.cedar", "", branch),
                ("lists/few.txt", "", NEW),
            ],
        );
        let without_passkey = Edit::RemovePasskey { id: "ZQ".into() }.apply(old.clone()).unwrap();
        let own = revokes_only_from(&changes(&bundle(&old), &bundle(&without_passkey)), &"operator".parse().unwrap());
        assert!(own, "a stolen passkey cannot veto its own removal");
        // These take away a freeze or a veto, which no edition does immediately.
        for draft in [
            Edit::RemovePerson { name: "bob".into() }.apply(old.clone()).unwrap(),
            without_passkey,
            with(&old, &[("console.toml", "node-2 =", "# node-2 =")]),
            with(&old, &[("console.toml", "id = \"ZQ\"", "id = \"ZWU\"")]),
        ] {
            let found = changes(&bundle(&old), &bundle(&draft));
            assert!(found.iter().any(|change| change.only_revokes_protection()), "{found:?}");
            let logged = tally_policy::AuditBundle::from(bundle(&draft)).is_restrictive_change_of(&bundle(&old).into());
            assert_eq!(logged, edition == 2);
        }
        for draft in [
            with(&old, &[("groups.toml", "name = \"carol\"", "name = \"carol\"\nclients = [\"operator\"]")]),
            with(&old, &[("groups.toml", "passkeys = \"device-bound\"", "")]),
            with(&old, &[("lists/few.txt", NEW, "")]),
        ] {
            let found = changes(&bundle(&old), &bundle(&draft));
            assert_eq!(is_restrictive(&found), edition == 2, "{found:?}");
        }
    }
    // Here Bob operates no client, so he loses no right to freeze or veto.
    let without_bob = Edit::RemovePerson { name: "bob".into() }.apply(active(3)).unwrap();
    assert!(is_restrictive(&changes(&bundle(&active(3)), &bundle(&without_bob))));
}

#[test]
fn aliases_mean_the_same_in_edition_3_and_are_refused_before() {
    let aliases = [
        ("groups.toml", "[[person]]\nname = \"bob\"", "[[approver]]\nname = \"bob\""),
        ("groups.toml", "persons =", "members ="),
        ("console.toml", "[pages]", "[urls]"),
        ("console.toml", "pages_needed", "consoles_needed"),
        ("console.toml", "person =", "approver ="),
    ];
    for alias in aliases {
        assert!(load_error(&with(&active(2), &[alias])).to_string().contains("requires bundle edition 3"));
    }
    let both = [active(3), with(&active(3), &aliases)];
    assert_eq!(changes(&bundle(&both[0]), &bundle(&both[1])), []);
    let [one, other] = both.map(|files| bundle(&Edit::RemovePerson { name: "bob".into() }.apply(files).unwrap()));
    assert_eq!(changes(&one, &other), []);
}
