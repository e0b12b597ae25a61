//! Rejecting and cancelling a request after the policy's decision has changed, or when the nodes disagree about it.

use crate::harness::admins::{self, ALICE, BOB, TestBundle};
use crate::harness::approvers::*;
use crate::harness::cluster::Cluster;
use crate::harness::requests::*;
use crate::harness::states::{restart_ahead, wait_all_connected};
use serde_json::{Value, json};
use std::os::unix::fs::PermissionsExt as _;
use tally_client::RequestState;
use tally_domain::approval::Verdict;
use tally_domain::{Reason, RequestId};

const HOUR: u64 = 60 * 60 * 1_000;
const MINUTES: &str = r#"@id("minutes") @approvals("2 of treasury")"#;
const FORBID: &str = r#"@id("halt") forbid (principal, action == Action::"sign_message", resource)"#;

/// Runs `tally reject`, which must exit with `code`.
pub fn reject(cluster: &Cluster, code: i32, id: RequestId, approver: &str) -> Value {
    let file = cluster.file(&format!("{approver}.key"));
    if !file.exists() {
        std::fs::write(&file, format!("ed25519:{}\n", hex::encode(seed_of(approver)))).unwrap();
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o400)).unwrap();
    }
    cluster.run_json(code, &format!("tally reject {id} --key {approver}.key --yes"))
}

pub async fn pending_everywhere(cluster: &Cluster) -> RequestId {
    let id = submit_pending(&cluster.at(0), board_message("unwanted")).await.request_id();
    for i in 0..3 {
        wait_for_verdicts(cluster, i, id, 0).await;
    }
    id
}

pub async fn wait_refused(cluster: &Cluster, id: RequestId, why: Reason) {
    let refused = RequestState::Refused(why.as_str().into());
    for i in 0..3 {
        let is_refused = async |c: tally_client::Client| c.request(id).await.ok().filter(|r| r.state == refused);
        poll_request(cluster, i, why.as_str(), is_refused).await;
    }
}

async fn activate(cluster: &Cluster, active: &TestBundle, change: (&str, &str, &str)) -> TestBundle {
    let next = active.next(active.bundle.version() + 1, change, &[ALICE, BOB]);
    admins::propose(&cluster.at(0), &next).await.unwrap();
    for i in 0..3 {
        admins::wait_active(cluster, i, &next).await;
    }
    next
}

pub async fn forbid_messages(cluster: &Cluster, active: &TestBundle) -> TestBundle {
    activate(cluster, active, ("policy.cedar", MINUTES, &format!("{FORBID};\n{MINUTES}"))).await
}

fn verify_offline(cluster: &Cluster, first: &TestBundle) {
    std::fs::write(cluster.file("trusted.bundle"), first.bytes()).unwrap();
    cluster.run_json(0, "tally audit export --out logs");
    cluster.run_json(0, "tally audit verify logs --bundle trusted.bundle");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn approver_who_was_asked_can_reject_under_any_later_bundle() {
    let (cluster, first) = admins::start().await;
    create_board(&cluster.at(0)).await;
    let denied = pending_everywhere(&cluster).await;
    let reassigned = pending_everywhere(&cluster).await;
    let permitted = pending_everywhere(&cluster).await;

    let second = forbid_messages(&cluster, &first).await;
    assert_eq!(reason(submit_approval(&cluster.at(0), denied, "bob").await), Reason::PolicyDenied);
    assert_eq!(reason(submit_verdict(&cluster.at(0), denied, "dora", Verdict::Reject).await), Reason::PolicyDenied);
    assert_eq!(reject(&cluster, 3, denied, "carol")["reason"], "APPROVAL_INITIATOR");
    assert_eq!(reject(&cluster, 0, denied, "bob")["final"], true);
    assert!(reject(&cluster, 0, denied, "bob")["already_at"].is_string());

    // The peers get this rejection only from the first node.
    let by_risk = r#"@id("minutes") @approvals("1 of risk")"#;
    let third = activate(&cluster, &second, ("policy.cedar", &format!("{FORBID};\n{MINUTES}"), by_risk)).await;
    submit_verdict(&cluster.at(0), reassigned, "alice", Verdict::Reject).await.unwrap();
    let later = pending_everywhere(&cluster).await;
    assert_eq!(reject(&cluster, 3, later, "alice")["reason"], "NOT_AN_APPROVER");

    // The request is valid for too long to be signed without approvals. Only the third bundle has asked Dora.
    let fourth = activate(&cluster, &third, ("policy.cedar", by_risk, r#"@id("minutes")"#)).await;
    let second_key = format!(", \"{}\"", key_of("alice-2").verifying_key());
    activate(&cluster, &fourth, ("groups.toml", &second_key, "")).await;
    let shown = cluster.at(0).summary(permitted).await.unwrap();
    let by_removed_key = build_verdict(&shown, "alice", Verdict::Reject).sign(&key_of("alice-2"));
    assert_eq!(reason(cluster.at(0).submit_approval(&by_removed_key).await), Reason::ApprovalSignature);
    reject(&cluster, 0, permitted, "dora");

    for id in [denied, reassigned, permitted] {
        wait_refused(&cluster, id, Reason::Rejected).await;
    }
    verify_offline(&cluster, &first);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn approver_can_reject_under_edition_one_after_hours_and_after_the_bundle_has_expired() {
    let closed = [2, 3].map(|hours| admins::now().plus(hours * HOUR).hour_utc());
    let rule = format!("{FORBID} when {{ {closed:?}.contains(context.now.hour) }};\n");
    let cluster = Cluster::prepare(3).with_edition(1).with_rules(&rule);
    let first = admins::sign_first(&cluster, 4 * HOUR);
    let mut cluster = cluster.started().await;
    create_board(&cluster.at(0)).await;
    let after_hours = pending_everywhere(&cluster).await;
    let after_expiry = pending_everywhere(&cluster).await;

    restart_ahead(&mut cluster, 2 * HOUR).await;
    assert_eq!(cluster.at(0).summary(after_hours).await.unwrap().state, "denied");
    reject(&cluster, 0, after_hours, "bob");

    (0..3).for_each(|i| cluster.stop(i));
    (0..3).for_each(|i| cluster.launch(i, &[("TALLY_TEST_CLOCK_OFFSET_MS", &(5 * HOUR).to_string())]));
    for i in 0..3 {
        assert_eq!(wait_for_verdicts(&cluster, i, after_expiry, 0).await.reason.unwrap(), "BUNDLE_EXPIRED");
    }
    reject(&cluster, 0, after_expiry, "bob");

    for id in [after_hours, after_expiry] {
        wait_refused(&cluster, id, Reason::Rejected).await;
    }
    verify_offline(&cluster, &first);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_intents_under_one_id_are_both_listed_rejected_and_cancelled() {
    let mut cluster = Cluster::start().await;
    create_board(&cluster.at(0)).await;
    let ids = [RequestId([1; 16]), RequestId([2; 16])];
    let [rejected, cancelled] = ids;

    (1..3).for_each(|i| cluster.stop(i));
    for id in ids {
        submit_pending(&cluster.at(0), board_message("short").request_id(id)).await;
    }
    let lonely = submit_pending(&cluster.at(0), board_message("lonely")).await.request_id();
    assert_eq!(reject(&cluster, 5, lonely, "bob")["final"], false);
    assert_eq!(cluster.run_json(0, "tally approvals")["silent"].as_array().unwrap().len(), 2);

    cluster.stop(0);
    (1..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_serving(1).await;
    cluster.wait_serving(2).await;
    for id in ids {
        submit_pending(&cluster.at(1), board_message("a longer one").request_id(id)).await;
        wait_for_verdicts(&cluster, 2, id, 0).await;
    }
    cluster.launch(0, &[]);
    cluster.wait_serving(0).await;
    wait_all_connected(&cluster).await;
    wait_refused(&cluster, lonely, Reason::Rejected).await;

    let listed = cluster.run_text(0, "tally approvals");
    assert_eq!(["of 5 bytes", "of 12 bytes"].map(|text| listed.matches(text).count()), [2, 2], "{listed}");
    assert_eq!(reject(&cluster, 0, rejected, "bob")["not_taken_by"], json!([]));
    cluster.run_json(0, &format!("tally request cancel {cancelled}"));
    wait_refused(&cluster, rejected, Reason::Rejected).await;
    wait_refused(&cluster, cancelled, Reason::Cancelled).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn request_of_a_removed_client_can_be_rejected() {
    let (cluster, first) = admins::start().await;
    create_board(&cluster.at(0)).await;
    let id = submit_pending(&cluster.client_at("payouts-2", 0), board_message("stolen")).await.request_id();
    for i in 0..3 {
        wait_for_verdicts(&cluster, i, id, 0).await;
    }

    activate(&cluster, &first, ("roster.toml", "id = \"payouts-2\"", "id = \"payouts-3\"")).await;
    assert_eq!(reason(cluster.at(0).summary(id).await), Reason::UnknownClient);
    assert_eq!(reject(&cluster, 0, id, "bob")["final"], true);
    wait_refused(&cluster, id, Reason::Rejected).await;
    verify_offline(&cluster, &first);
}
