//! Classification of policy changes. The list of restrictive changes is closed, and every other change is permissive.

use crate::common::bundle::*;
use crate::common::treasury::*;
use tally_policy::{Direction, changes, is_restrictive};

/// (direction, item, words) of each change.
fn diff(old: &Files, new: &Files) -> Vec<(Direction, String, String)> {
    changes(&bundle(old), &bundle(new)).into_iter().map(|c| (c.direction, c.item, c.description.into())).collect()
}

fn one(old: &Files, new: &Files) -> (Direction, String, String) {
    let [change] = diff(old, new).try_into().unwrap_or_else(|all| panic!("{all:?}"));
    change
}

const PERMIT: &str =
    "\n@id(\"extra\") permit (principal, action == Action::\"sign\", resource) when { context.tx.asset == \"ETH\" };\n";

fn with_rule(files: &Files, rule: &str) -> Files {
    let mut files = files.clone();
    let policy = text(&files, "policy.cedar") + rule;
    files.insert("policy.cedar".into(), policy.into_bytes());
    files
}

use Direction::{Permissive, Restrictive};

#[test]
fn s_2_3_change_and_its_reverse_are_classified_by_the_fixed_list() {
    let base = treasury();
    let forbid = "\n@id(\"extra\") forbid (principal, action, resource) when { context.now.weekday == 7 };\n";
    let sparing_protection =
        forbid.replace("};", "} unless { action in [Action::\"freeze\", Action::\"veto_policy\"] };");
    let cases = [
        ("permit", with_rule(&base, PERMIT), Permissive, Restrictive),
        ("forbid", with_rule(&base, &sparing_protection), Restrictive, Permissive),
        ("forbid that also blocks freeze and veto", with_rule(&base, forbid), Permissive, Permissive),
        ("limit lower", changed("limits.toml", "2_000_000", "1_999_999.999999"), Restrictive, Permissive),
        ("count lower", changed("limits.toml", "count = 20", "count = 19"), Restrictive, Permissive),
        (
            "quorum",
            changed("policy.cedar", "2 of treasury, 1 of risk", "2 of treasury, 2 of risk"),
            Restrictive,
            Permissive,
        ),
        (
            "quorum of nobody",
            changed("policy.cedar", "@approvals(\"2 of treasury, 1 of risk\")\n", ""),
            Permissive,
            Restrictive,
        ),
        (
            "another quorum",
            changed("policy.cedar", "2 of treasury, 1 of risk", "3 of treasury"),
            Permissive,
            Permissive,
        ),
        (
            "allow-list",
            changed("lists/vendors.txt", "# Vendors", "0x00000000000000000000000000000000000a11ce # Vendors"),
            Permissive,
            Permissive,
        ),
        (
            "deny-list",
            changed("lists/blocked.txt", "# Addresses", "0x00000000000000000000000000000000000a11ce # Addresses"),
            Restrictive,
            Permissive,
        ),
        ("condition", changed("policy.cedar", "decimal(\"1000\")", "decimal(\"999\")"), Permissive, Permissive),
        ("window", changed("limits.toml", "24h", "23h"), Permissive, Permissive),
        ("counted by", changed("limits.toml", "by = [\"key\"]", "by = []"), Permissive, Permissive),
        (
            "roster",
            changed("roster.toml", "groups = [\"payouts\"]", "groups = [\"payouts\", \"auditors\"]"),
            Permissive,
            Restrictive,
        ),
        ("admins", changed("roster.toml", "admins_needed = 2", "admins_needed = 3"), Permissive, Permissive),
        (
            "persons",
            changed("groups.toml", "persons = [\"alice\", \"bob\", \"carol\"]", "persons = [\"bob\", \"carol\"]"),
            Restrictive,
            Permissive,
        ),
        ("assets", changed("assets.toml", "decimals = 6", "decimals = 7"), Permissive, Permissive),
        ("delay", changed("bundle.toml", "24h", "48h"), Permissive, Permissive),
        ("edition", changed("bundle.toml", "edition = 2", ""), Permissive, Permissive),
    ];
    for (what, other, forward, reverse) in cases {
        let direction = |old: &Files, new: &Files| {
            let changes = changes(&bundle(old), &bundle(new));
            assert!(!changes.is_empty(), "{what}");
            if is_restrictive(&changes) { Restrictive } else { Permissive }
        };
        assert_eq!((direction(&base, &other), direction(&other, &base)), (forward, reverse), "{what}");
    }
}

#[test]
fn edits_that_affect_no_decision_are_not_reported_as_changes() {
    let same = [
        changed("policy.cedar", "// Requests", "// requests"),
        changed("policy.cedar", "Nobody is asked.", "None is asked."),
        changed("policy.cedar", "decimal(\"1000\")", "decimal(\"1000.0\")"),
        changed("limits.toml", "2_000_000", "2000000.0"),
        changed("lists/vendors.txt", "0x70997970C51812dc3A010C7d01b50e0d17dc79C8", VENDOR),
        changed("tests/payouts.case.toml", "up to the last unit", "of 1000"),
        next(2),
    ];
    for other in same {
        assert_eq!(diff(&treasury(), &other), []);
        assert_ne!(bundle(&treasury()).digest(), bundle(&other).digest());
    }
    let mut reordered = treasury();
    let policy = text(&reordered, "policy.cedar");
    let at = policy.find("@id(\"never-to-these\")").unwrap();
    let (before, last) = policy.split_at(at);
    reordered.insert("policy.cedar".into(), format!("{last}{before}").into_bytes());
    assert_eq!(diff(&treasury(), &reordered), []);
}

#[test]
fn changes_have_readable_descriptions() {
    let describe = |other: Files| {
        let (_, item, description) = one(&treasury(), &other);
        format!("{item}: {description}")
    };
    assert_eq!(describe(with_rule(&treasury(), PERMIT)), "extra: a permit is added");
    assert_eq!(
        describe(changed("policy.cedar", "2 of treasury, 1 of risk", "1 of risk")),
        "payouts-large: approvals change from 2 of treasury, 1 of risk to 1 of risk"
    );
    assert_eq!(describe(changed("limits.toml", "count = 20", "count = 21")), "vendor-hour: the limit is higher");
    let edition =
        ": the bundle edition changes from 2 to 1, which affects how requests are decoded, charged and displayed";
    assert_eq!(describe(changed("bundle.toml", "edition = 2", "")), edition);
    assert_eq!(describe(changed("bundle.toml", "24h", "48h")), ": the time lock changes from 24h to 2d");
    let description = describe(changed("lists/blocked.txt", "0x00000000000000000000000000000000deadbeef", ""));
    assert_eq!(description, "blocked: 1 removed: 0x00000000000000000000000000000000deadbeef");
}

/// If no limit uses a list, its use in rules classifies a change. Each case has the result for adding and for removing
/// an entry.
#[test]
fn list_change_is_classified_by_how_rules_use_the_list() {
    let rule = |effect: &str, condition: &str| {
        format!("@id(\"r\") {effect} (principal, action == Action::\"sign\", resource) {condition};\n")
    };
    let within = "context.tx.to in List::\"x\"";
    let cases = [
        (rule("permit", &format!("when {{ {within} && context.now.hour > 6 || {within} }}")), Permissive, Restrictive),
        (rule("forbid", &format!("when {{ {within} }}")), Restrictive, Permissive),
        (rule("forbid", "when { context.tx.to in [List::\"x\", List::\"vendors\"] }"), Restrictive, Permissive),
        (rule("permit", &format!("when {{ !({within}) }}")), Permissive, Permissive),
        (rule("permit", &format!("unless {{ {within} }}")), Permissive, Permissive),
        (rule("forbid", &format!("unless {{ {within} }}")), Permissive, Permissive),
        (rule("permit", &format!("when {{ ({within}) == true }}")), Permissive, Permissive),
        (
            rule("permit", &format!("when {{ if {within} then context.now.hour > 6 else true }}")),
            Permissive,
            Permissive,
        ),
        // The condition can overflow, and an error denies. Removing the entry would skip the overflow, so that is
        // permissive too.
        (
            rule("permit", &format!("when {{ {within} && context.now.hour + 9223372036854775807 > 0 }}")),
            Permissive,
            Permissive,
        ),
        (
            rule("forbid", &format!("when {{ {within} && context.now.hour + 9223372036854775807 > 0 }}")),
            Restrictive,
            Permissive,
        ),
        (String::new(), Permissive, Permissive),
    ];
    let both = format!("{}{}", cases[0].0, cases[1].0.replace("\"r\"", "\"s\""));
    let cases = cases.into_iter().chain([(both, Permissive, Permissive)]);
    for (rules, added, removed) in cases {
        let mut without = example_with("policy.cedar", &rules);
        let mut with_entry = without.clone();
        without.insert("lists/x.txt".into(), vec![]);
        with_entry.insert("lists/x.txt".into(), STRANGER.as_bytes().to_vec());
        assert_eq!(one(&without, &with_entry).0, added, "{rules}");
        assert_eq!(one(&with_entry, &without).0, removed, "{rules}");
    }
}

/// A list change is classified by the rules of both bundles, so a list can be added together with its rule.
#[test]
fn list_change_is_classified_by_the_rules_of_both_bundles() {
    let forbid = "\n@id(\"x\") forbid (principal, action == Action::\"sign\", resource) when { context.tx.to in List::\"x\" };\n";
    let mut new = with_rule(&treasury(), forbid);
    new.insert("lists/x.txt".into(), STRANGER.as_bytes().to_vec());
    assert!(is_restrictive(&changes(&bundle(&treasury()), &bundle(&new))));
    assert!(!is_restrictive(&changes(&bundle(&new), &bundle(&treasury()))));
    // Removing a permit that can overflow is permissive, because its errors caused denials.
    let failing = with_rule(
        &treasury(),
        "\n@id(\"x\") permit (principal, action == Action::\"sign\", resource) when { context.now.hour + 9223372036854775807 < 0 };\n",
    );
    assert_eq!(one(&failing, &treasury()).0, Permissive);
}
