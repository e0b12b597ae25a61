//! Approvals: who may approve, what an approval covers, and how many are needed (S-2.2 step 13).

mod edition_three;

use crate::common::bundle::*;
use crate::common::treasury::*;
use Verdict::{Approve, Reject};
use tally_domain::approval::{Approval, Verdict};
use tally_domain::dsse::Envelope;
use tally_domain::facts::{Facts, MessageFacts};
use tally_domain::{ApproverName, ClusterId, Digest, Reason, RequestId, Tenant, UnixMillis};
use tally_policy::{
    APPROVAL_VALIDITY_MAX_MS, APPROVALS_MAX, ApprovalRequirement, Approvals, ClientText, Decision, InvalidApproval,
    MESSAGE_DISPLAY_MAX_BYTES, approval_text, approval_text_with, check_approval, decide_approved, summary_digest,
};

fn large() -> Facts {
    Facts::Transaction(transfer(vec![whole_usdc(5_000, STRANGER_2)]))
}

const STRANGER_2: &str = "0x00000000000000000000000000000000000a11ce";

fn needs(decision: Decision) -> Vec<ApprovalRequirement> {
    match decision {
        Decision::NeedsApproval(needs) => needs,
        other => panic!("{other:?}"),
    }
}

/// The rule and missing approvals of the path closest to completion, for a decision with a single requirement.
fn missing(decision: Decision) -> (String, String) {
    let [need] = needs(decision).try_into().unwrap();
    let path = &need.paths[0];
    let missing: Vec<_> = path.missing.iter().map(|q| format!("{} {}", q.needed, q.group)).collect();
    (path.rule.clone(), missing.join(", "))
}

#[test]
fn request_is_pending_until_each_group_has_enough_approvals() {
    let fixture = ApprovalFixture::new(large());
    let all = [("bob", BOB, Approve), ("carol", CAROL, Approve), ("dave", DAVE, Approve)];
    let after = |n: usize| missing(fixture.decide(&all[..n]));
    let path = |text: &str| ("payouts-large".to_owned(), text.to_owned());
    assert_eq!(after(0), path("2 treasury, 1 risk"));
    assert_eq!(after(1), path("1 treasury, 1 risk"));
    // Carol is in both groups and counts for one of them.
    assert_eq!(after(2), path("1 risk"));
    assert_eq!(fixture.decide(&all), permit("payouts-large"));
    // Group order does not matter. Dave can count only for risk, so Carol counts for treasury.
    let reordered = ApprovalFixture::with(
        &changed("policy.cedar", "2 of treasury, 1 of risk", "1 of risk, 1 of treasury"),
        large(),
    );
    assert_eq!(reordered.decide(&all[1..]), permit("payouts-large"));
}

#[test]
fn permit_without_required_approvals_applies_immediately() {
    let fixture = ApprovalFixture::new(Facts::Transaction(transfer(vec![whole_usdc(1_000, VENDOR)])));
    assert_eq!(fixture.decide(&[]), permit("payouts-small"));
    // No approval is required, so a rejection has no effect.
    assert_eq!(fixture.decide(&[("dave", DAVE, Reject)]), permit("payouts-small"));
}

#[test]
fn the_initiator_and_second_keys_do_not_count() {
    let fixture = ApprovalFixture::new(large());
    // Alice operates the client that asks.
    let verdicts = [("alice", ALICE, Approve), ("bob", BOB, Approve), ("dave", DAVE, Approve)];
    assert_eq!(missing(fixture.decide(&verdicts)).1, "1 treasury");
    let by_alice = fixture.approval("alice", Approve).sign(&key(ALICE));
    assert_eq!(
        check_approval(&fixture.bundle, &fixture.subject(), &by_alice, EVENING),
        Err(InvalidApproval::Initiator)
    );
    // Bob approves with both of his keys.
    let verdicts = [("bob", BOB, Approve), ("bob", BOBS_SECOND, Approve), ("dave", DAVE, Approve)];
    assert_eq!(missing(fixture.decide(&verdicts)).1, "1 treasury");
    // Alice counts if she does not operate the requesting client.
    let files = changed("groups.toml", "clients = [\"payout-service\"]\n", "");
    let fixture = ApprovalFixture::with(&files, large());
    let verdicts = [("alice", ALICE, Approve), ("bob", BOB, Approve), ("dave", DAVE, Approve)];
    assert_eq!(fixture.decide(&verdicts), permit("payouts-large"));
}

#[test]
fn a_rejection_is_final() {
    let fixture = ApprovalFixture::new(large());
    let all = [("bob", BOB, Approve), ("carol", CAROL, Approve), ("dave", DAVE, Approve)];
    let with = |verdicts: (&'static str, u8, Verdict)| fixture.decide(&[all[0], all[1], all[2], verdicts]);
    let d = denied(with(("carol", CAROL, Reject)));
    assert_eq!((d.reason, d.rejected_by), (Reason::Rejected, vec![ApproverName::parse("carol").unwrap()]));
    // Neither a user outside the required groups nor the initiator can reject.
    let mut files = treasury();
    let groups = text(&files, "groups.toml").replace("persons = [\"alice\", ", "persons = [")
        + "\n[[group]]\nname = \"guests\"\npersons = [\"alice\"]\n";
    files.insert("groups.toml".into(), groups.into_bytes());
    let guests = ApprovalFixture::with(&files, large());
    assert_eq!(guests.decide(&[all[0], all[1], all[2], ("alice", ALICE, Reject)]), permit("payouts-large"));
    // A rejection survives its expiry and changes to the bundle or approval text. Only a new request starts afresh.
    let rejection = Approval {
        bundle: Digest([1; 32]),
        summary_digest: Digest([2; 32]),
        expires_at: UnixMillis(0),
        ..fixture.approval("dave", Reject)
    };
    let signed = rejection.sign(&key(DAVE));
    assert_eq!(check_approval(&fixture.bundle, &fixture.subject(), &signed, EVENING), Ok(rejection.clone()));
    let other = Approval { request_id: RequestId([9; 16]), ..rejection }.sign(&key(DAVE));
    assert_eq!(
        check_approval(&fixture.bundle, &fixture.subject(), &other, EVENING),
        Err(InvalidApproval::OtherRequest)
    );
}

#[test]
fn approval_is_bound_to_request_approval_text_and_bundle() {
    let fixture = ApprovalFixture::new(large());
    let good = fixture.approval("dave", Approve);
    let check = |a: &Approval, now| check_approval(&fixture.bundle, &fixture.subject(), &a.sign(&key(DAVE)), now);
    assert_eq!(check(&good, EVENING), Ok(good.clone()));
    let digest = Digest([1; 32]);
    for (invalid, why) in [
        (Approval { cluster: ClusterId::parse("other").unwrap(), ..good.clone() }, InvalidApproval::OtherRequest),
        (Approval { tenant: Tenant::parse("other").unwrap(), ..good.clone() }, InvalidApproval::OtherRequest),
        (Approval { request_id: RequestId([9; 16]), ..good.clone() }, InvalidApproval::OtherRequest),
        (Approval { intent_digest: digest, ..good.clone() }, InvalidApproval::OtherIntent),
        (Approval { summary_digest: digest, ..good.clone() }, InvalidApproval::OtherSummary),
        (Approval { bundle: digest, ..good.clone() }, InvalidApproval::OtherBundle),
        (
            Approval { approver: ApproverName::parse("bob").unwrap(), ..good.clone() },
            InvalidApproval::Bad(tally_domain::approval::BadApproval::Signature),
        ),
        (
            Approval { approver: ApproverName::parse("mallory").unwrap(), ..good.clone() },
            InvalidApproval::UnknownApprover,
        ),
        (Approval { expires_at: EVENING, ..good.clone() }, InvalidApproval::Expired),
        (
            Approval { expires_at: EVENING.plus(APPROVAL_VALIDITY_MAX_MS + 1_001), ..good.clone() },
            InvalidApproval::TooLong,
        ),
    ] {
        assert_eq!(check(&invalid, EVENING), Err(why));
    }
    assert!(check(&good, UnixMillis(good.expires_at.0 - 1)).is_ok());
    assert_eq!(check(&good, good.expires_at), Err(InvalidApproval::Expired));
    // Once all approvals have expired, the request is pending again.
    let verdicts = [("bob", BOB, Approve), ("carol", CAROL, Approve), ("dave", DAVE, Approve)];
    assert_eq!(fixture.decide_at(&verdicts, EVENING.plus(3_600_000 - 1)), permit("payouts-large"));
    assert_eq!(missing(fixture.decide_at(&verdicts, EVENING.plus(3_600_000))).1, "2 treasury, 1 risk");
}

#[test]
fn all_approvals_are_ignored_if_there_are_more_than_the_maximum() {
    let fixture = ApprovalFixture::new(large());
    let verdicts = [("bob", BOB), ("carol", CAROL), ("dave", DAVE)];
    let mut envelopes: Vec<Envelope> =
        verdicts.map(|(who, seed)| fixture.approval(who, Approve).sign(&key(seed))).into();
    envelopes.resize(APPROVALS_MAX, envelopes[0].clone());
    let decide = |envelopes: &[Envelope]| {
        let approvals = Approvals::collect(&fixture.bundle, &fixture.subject(), envelopes, EVENING);
        decide_approved(&fixture.bundle, &fixture.request(), &approvals, EVENING)
    };
    assert_eq!(decide(&envelopes), permit("payouts-large"));
    envelopes.push(envelopes[0].clone());
    assert_eq!(missing(decide(&envelopes)).1, "2 treasury, 1 risk");
}

#[test]
fn any_approval_path_suffices_and_the_closest_to_completion_is_listed_first() {
    let mut files = treasury();
    let policy = text(&files, "policy.cedar")
        + "\n@id(\"board\") @approvals(\"1 of risk\") permit (principal, action == Action::\"sign\", resource) when { context.tx.asset == \"USDC\" };\n";
    files.insert("policy.cedar".into(), policy.into_bytes());
    let fixture = ApprovalFixture::with(&files, large());
    let [need] = needs(fixture.decide(&[])).try_into().unwrap();
    let rules: Vec<_> = need.paths.iter().map(|p| p.rule.as_str()).collect();
    assert_eq!(rules, ["board", "payouts-large"]);
    assert_eq!(fixture.decide(&[("dave", DAVE, Approve)]), permit("board"));
    // Approvals cannot override a forbid.
    let blocked = ApprovalFixture::with(&files, Facts::Transaction(transfer(vec![whole_usdc(1, STRANGER)])));
    let d = denied(blocked.decide(&[("dave", DAVE, Approve)]));
    assert_eq!(d.forbidden_by, ["never-to-these"]);
}

#[test]
fn each_movement_has_its_own_approval_requirements() {
    let both = |a, b| {
        ApprovalFixture::new(Facts::Transaction(transfer(vec![
            whole_usdc(1, VENDOR),
            whole_usdc(a, STRANGER_2),
            whole_usdc(b, STRANGER_2),
        ])))
    };
    let all = [("bob", BOB, Approve), ("carol", CAROL, Approve), ("dave", DAVE, Approve)];
    assert_eq!(needs(both(2, 3).decide(&[])).len(), 1);
    assert_eq!(both(2, 3).decide(&all), permit("payouts-small,payouts-large"));
    // One unpermitted movement denies the whole request, without asking for approvals.
    assert!(matches!(both(2, 500_001).decide(&[]), Decision::Deny(_)));
}

/// The example with a rule that requires approval for every message.
fn messages_need_approval(edition: &str) -> Files {
    let mut files = changed("bundle.toml", "edition = 2", edition);
    let policy = text(&files, "policy.cedar")
        + "\n@id(\"texts\") @approvals(\"1 of risk\") permit (principal, action == Action::\"sign_message\", resource);\n";
    files.insert("policy.cedar".into(), policy.into_bytes());
    files
}

#[test]
fn approvers_see_the_approval_text_and_the_clients_note() {
    let message = "I give my half of the boat to Ines.\n\u{202e}agreed by  all\n";
    let facts = || Facts::Message(MessageFacts { bytes: message.len() as u64, text: true, on_behalf: None });
    let client_text =
        ClientText { message: Some(message.as_bytes()), note: "as agreed \u{200b}on Monday", ..ClientText::default() };
    let render = |edition| {
        let fixture = ApprovalFixture::with(&messages_need_approval(edition), facts());
        let rendered = approval_text_with(&fixture.bundle, &fixture.request(), &client_text);
        assert_eq!(rendered.digest, summary_digest(&rendered.text));
        rendered.text
    };
    let head = format!("client payout-service asks to sign with key hot\ntext message of {} bytes", message.len());
    assert_eq!(render(""), head, "edition 1 shows the same text as the first release");
    let below = format!(
        "\n  SHA-256 {}\n  > I give my half of the boat to Ines.\n  > \\u{{202e}}agreed by  all\n  it ends with a newline\n\
         note of the client: as agreed \\u{{200b}}on Monday",
        Digest::of(message.as_bytes())
    );
    assert_eq!(render("edition = 2"), format!("{head}{below}"));
}

#[test]
fn request_too_long_to_display_in_full_cannot_be_approved() {
    let decide = |edition, bytes| {
        let facts = Facts::Message(MessageFacts { bytes, text: true, on_behalf: None });
        ApprovalFixture::with(&messages_need_approval(edition), facts).decide(&[])
    };
    assert_eq!(needs(decide("edition = 2", MESSAGE_DISPLAY_MAX_BYTES)).len(), 1);
    assert_eq!(needs(decide("", MESSAGE_DISPLAY_MAX_BYTES + 1)).len(), 1);
    let d = denied(decide("edition = 2", MESSAGE_DISPLAY_MAX_BYTES + 1));
    assert!(d.errors[0].contains("65536 bytes") && d.errors[0].contains("SHA-256"), "{d:?}");
}

#[test]
fn groups_are_parsed_strictly() {
    let e = |from, to| load_error(&changed("groups.toml", from, to)).to_string();
    for (from, to, start) in [
        ("name = \"bob\"", "name = \"alice\"", "groups.toml:9:8: approver `alice` appears twice"),
        (
            "persons = [\"carol\", \"dave\"]",
            "persons = [\"carol\", \"eve\"]",
            "groups.toml:29:21: there is no approver `eve`",
        ),
        ("[\"carol\", \"dave\"]", "[\"carol\", \"carol\"]", "groups.toml:29:21: approver `carol` appears twice"),
        ("name = \"risk\"", "name = \"treasury\"", "groups.toml:28:8: group `treasury` appears twice"),
        ("\"payout-service\"", "\"nobody\"", "groups.toml:6:12: there is no client `nobody`"),
        ("0beef5", "0b5", "groups.toml:17:9: `ed25519:0b5a9e6"),
        (
            "ed25519:0beef5a9e679e6a3e134fe27837bff32c7cb5f5d44ea09bcb0e542bad6a4c0cc",
            "p256:0360fed4ba255a9d31c961eb74c6356d68c049b8923b61fa6ce669622e60f29fb6",
            "groups.toml:17:9: `p256:",
        ),
        (
            "66be7e332c7a453332bd9d0a7f7db055f5c5ef1a06ada66d98b39fb6810c473a",
            "0b513ad9b4924015ca0902ed079044d3ac5dbec2306f06948c10da8eb6e39f2d",
            "groups.toml:11:5: public key `ed25519:0b513ad",
        ),
        // Nobody approves with the key of a client.
        (
            "66be7e332c7a453332bd9d0a7f7db055f5c5ef1a06ada66d98b39fb6810c473a",
            "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a",
            "groups.toml:5:9: public key `ed25519:d75a98",
        ),
        (
            "[\"ed25519:d9bf2148748a85c89da5aad8ee0b0fc2d105fd39d41a4c796536354f0ae2900c\"]",
            "[]",
            "groups.toml:21:8: `dave` has no keys",
        ),
        ("persons =", "people =", "groups.toml:25:1: unknown field `people`"),
        ("name = \"risk\"", "name = \"ri sk\"", "groups.toml:28:8: `ri sk` is not a valid group"),
    ] {
        let e = e(from, to);
        assert!(e.starts_with(start), "{from}: {e}");
    }
}

#[test]
fn unsatisfiable_quorums_fail_to_load() {
    let e = |approvals: &str| load_error(&changed("policy.cedar", "2 of treasury, 1 of risk", approvals)).to_string();
    let value = "is not a valid list of approvals";
    for (approvals, part) in [
        ("4 of treasury", "group `treasury` has 3 approvers, fewer than the 4"),
        ("1 of owners", "there is no approver group `owners`"),
        // Carol cannot count for both groups. They have four approvers in total, and five are needed.
        ("3 of treasury, 2 of risk", "needs more approvers than its groups have together"),
        ("", value),
        ("0 of risk", value),
        ("two of risk", value),
        ("1 of risk and 1 of treasury", value),
        ("1 of risk,", value),
        ("1 of risk, 1 of risk", value),
        ("1 risk", value),
        ("+1 of risk", value),
        ("99999999999999999999 of risk", value),
    ] {
        let e = e(approvals);
        assert!(e.starts_with("policy.cedar:13:1: ") && e.contains(part), "{approvals}: {e}");
    }
    assert!(bundle(&changed("policy.cedar", "2 of treasury, 1 of risk", "3 of  treasury,1 of risk")).has_limits());
    let e = load_error(&changed(
        "policy.cedar",
        "@id(\"never-to-these\")",
        "@id(\"never-to-these\")\n@approvals(\"1 of risk\")",
    ));
    assert!(e.to_string().contains("a forbid cannot have @approvals"), "{e}");
}

/// S-2.2 step 14: the approval text is built from the decoded content, and the digest covers all of it.
#[test]
fn approval_text_shows_parties_asset_and_amount() {
    let fixture = ApprovalFixture::new(large());
    let text = "client payout-service asks to sign with key hot\n\
                transfer on eip155:1\n  \
                5000 USDC (0xa0b86991c6218b36c1d19d4a2e9eb0ce3606eb48) to 0x00000000000000000000000000000000000a11ce\n  \
                fee at most 0.001 ETH";
    assert_eq!(approval_text(&fixture.bundle, &fixture.request()).text, text);
    let digest = |facts: Facts| ApprovalFixture::new(facts).subject().summary_digest;
    let tx = transfer(vec![whole_usdc(5_000, STRANGER_2)]);
    let mut fee = tx.clone();
    fee.fee_max = amount(1_000_000_000_000_001);
    let others = [
        transfer(vec![usdc(5_000_000_001, STRANGER_2)]),
        transfer(vec![whole_usdc(5_000, STRANGER)]),
        transfer(vec![whole_usdc(5_000, STRANGER_2), usdc(0, STRANGER_2)]),
        fee,
    ];
    for other in others {
        assert_ne!(digest(Facts::Transaction(other)), digest(Facts::Transaction(tx.clone())));
    }
    let foreign = tally_domain::facts::TransactionFacts { chain: "eip155:5".into(), ..tx };
    let shown = summary(&fixture.bundle, &Facts::Transaction(foreign));
    assert!(shown.contains("5000000000 smallest units of 0xa0b86991"), "{shown}");
}

#[test]
fn quorum_that_is_unsatisfiable_without_the_initiator_is_detected() {
    let unmet = |files: &Files| -> Vec<(String, String, usize, usize, Vec<String>)> {
        let found = bundle(files).unsatisfiable_quorums().into_iter();
        found
            .map(|u| {
                let operators = u.operators.iter().map(ToString::to_string).collect();
                (format!("{} {}", u.rule, u.client), u.required.group, u.required.needed, u.missing, operators)
            })
            .collect()
    };
    assert_eq!(unmet(&treasury()), []);
    // Alice operates the client of the rule, so two of three are left; nobody operates any other client.
    let alice = || vec!["alice".to_owned()];
    let three = changed("policy.cedar", "2 of treasury, 1 of risk", "3 of treasury");
    let who = || "payouts-large payout-service".to_owned();
    assert_eq!(unmet(&three), [(who(), "treasury".into(), 3, 1, alice())]);
    // Bob and carol fill treasury, and without dave nobody is left for risk.
    let mut shared = treasury();
    change(&mut shared, "groups.toml", "persons = [\"carol\", \"dave\"]", "persons = [\"alice\", \"carol\"]");
    assert_eq!(unmet(&shared).len(), 1, "{:?}", unmet(&shared));
    // The decision agrees: the request stays pending even with everyone's approval.
    let fixture = ApprovalFixture::with(&three, large());
    let all = [("alice", ALICE, Approve), ("bob", BOB, Approve), ("carol", CAROL, Approve), ("dave", DAVE, Approve)];
    assert_eq!(missing(fixture.decide(&all)).1, "1 treasury");
    // Only the rule's scope determines which clients are considered.
    let scoped = |scope: &str| {
        let permit = "@approvals(\"2 of treasury, 1 of risk\")\npermit (principal in Group::\"payouts\"";
        changed("policy.cedar", permit, &format!("@approvals(\"3 of treasury\")\npermit ({scope}"))
    };
    for (scope, named) in [
        ("principal in Group::\"operators\"", 0),
        ("principal == Client::\"operator\"", 0),
        ("principal == Client::\"payout-service\"", 1),
        ("principal is Client in Group::\"payouts\"", 1),
        ("principal", 1),
    ] {
        assert_eq!(unmet(&scoped(scope)).len(), named, "{scope}");
    }
}
