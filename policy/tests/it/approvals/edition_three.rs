//! Approvals under edition 3: which survive a new bundle, the `@approval_window` annotation, and the text.

use super::*;
use tally_domain::facts::{CANCEL_NONCE, TransactionFacts};
use tally_policy::{Bundle, Direction, changes};

const QUORUMS: &str = r#"@approvals("2 of treasury, 1 of risk")"#;

fn of_edition(edition: u32, version: u64) -> Files {
    let mut files = treasury();
    files.insert("bundle.toml".into(), format!("version = {version}\nedition = {edition}\n").into());
    files
}

fn edited(edition: u32, path: &str, from: &str, to: &str) -> Files {
    let mut files = of_edition(edition, 2);
    change(&mut files, path, from, to);
    files
}

fn with_window(edition: u32, window: &str) -> Files {
    edited(edition, "policy.cedar", QUORUMS, &format!("{QUORUMS} @approval_window(\"{window}\")"))
}

#[test]
fn approval_survives_a_new_bundle_only_if_it_passes_every_check_again() {
    let old = ApprovalFixture::with(&of_edition(3, 1), large());
    let approvers = [("bob", BOB), ("carol", CAROL), ("dave", DAVE)];
    let given = approvers.map(|(name, seed)| old.approval(name, Approve).sign(&key(seed)));
    let decide = |files: &Files, verdicts: &[Envelope]| {
        let new = ApprovalFixture::with(files, large());
        let approvals = Approvals::collect(&new.bundle, &new.subject(), verdicts, EVENING);
        decide_approved(&new.bundle, &new.request(), &approvals, EVENING)
    };
    assert_eq!(decide(&of_edition(3, 2), &given), permit("payouts-large"));

    let mut payee_named = of_edition(3, 2);
    payee_named.insert("lists/names.txt".into(), format!("{STRANGER_2} = Mallory\n").into());
    let [daves, other] = [DAVE, 99].map(|seed| key(seed).verifying_key().to_string());
    let rejection = [old.approval("carol", Reject).sign(&key(CAROL))];
    for (what, files) in [
        ("edition 2", of_edition(2, 2)),
        ("another text", payee_named),
        ("another key", edited(3, "groups.toml", &daves, &other)),
        ("left the group", edited(3, "groups.toml", r#"["carol", "dave"]"#, r#"["carol", "bob"]"#)),
        (
            "operates the client",
            edited(3, "groups.toml", "name = \"dave\"", "name = \"dave\"\nclients = [\"payout-service\"]"),
        ),
        ("more approvals", edited(3, "policy.cedar", QUORUMS, &QUORUMS.replace("1 of", "2 of"))),
    ] {
        assert!(matches!(decide(&files, &given), Decision::NeedsApproval(_)), "{what}");
        assert_eq!(denied(decide(&files, &rejection)).reason, Reason::Rejected, "{what}");
    }
}

#[test]
fn approval_window_is_refused_where_it_is_out_of_range_or_has_no_effect() {
    let error = |files: &Files| Bundle::load(files).err().unwrap().to_string();
    for bad in ["8d", "169h", "23h", "7", "", "1w", "7 d", "99999999999999999999d"] {
        assert!(error(&with_window(3, bad)).contains("from 24h to 7d"), "{bad}");
    }
    assert!(error(&with_window(2, "7d")).contains("edition = 3"));
    assert!(error(&edited(3, "policy.cedar", QUORUMS, "@approval_window(\"7d\")")).contains("requires @approvals"));
    let mut files = of_edition(3, 1);
    let rule = r#"@id("end") @approvals("1 of risk") @approval_window("2d")
        permit (principal, action == Action::"retire_key", resource);"#;
    files.get_mut("policy.cedar").unwrap().extend(rule.bytes());
    assert!(error(&files).contains("only signing actions"));
}

#[test]
fn longer_approval_window_is_permissive_and_a_shorter_one_restrictive() {
    let directions = |old: &Files, new: &Files| {
        changes(&bundle(old), &bundle(new)).iter().map(|change| change.direction).collect::<Vec<_>>()
    };
    let default = of_edition(3, 1);
    let week = with_window(3, "7d");
    assert_eq!(directions(&default, &week), [Direction::Permissive]);
    assert_eq!(directions(&week, &with_window(3, "3d")), [Direction::Restrictive]);
    assert!(directions(&default, &with_window(3, "24h")).is_empty());
    let mut stricter_but_longer = week.clone();
    change(&mut stricter_but_longer, "policy.cedar", QUORUMS, &QUORUMS.replace("1 of", "2 of"));
    assert!(directions(&default, &stricter_but_longer).contains(&Direction::Permissive));
}

#[test]
fn only_edition_three_has_the_plain_wording() {
    let cancel = Facts::Transaction(TransactionFacts { method: CANCEL_NONCE.into(), ..transfer(Vec::new()) });
    let text = |edition| summary(&bundle(&of_edition(edition, 1)), &cancel);
    assert!(text(2).starts_with("cancels what else has nonce"));
    assert!(text(3).starts_with("cancels any other transaction with nonce"));
}
