//! Requests that wait for days, across a new bundle and a restored node.

use crate::harness::admins::{self, ALICE, BOB, TestBundle};
use crate::harness::approvers::*;
use crate::harness::cluster::{Cluster, tallyd};
use crate::harness::requests::*;
use crate::harness::states::restart_ahead;
use crate::harness::wait::wait_until;
use crate::key_retirement::tally;
use crate::rollback::{copy, wait_accepted};
use std::os::unix::fs::PermissionsExt as _;
use tally_client::{RequestParams, RequestState};
use tally_domain::approval::Verdict;
use tally_domain::{Approval, HsmScheme, Purpose, Reason, RequestId};

const DAY: u64 = 24 * 60 * 60 * 1_000;

async fn start() -> (Cluster, TestBundle) {
    let mut cluster = Cluster::prepare(3);
    let root = cluster.dir.path().to_owned();
    let rules = std::fs::read_to_string(root.join("policy/policy.cedar")).unwrap();
    let rules = rules.replace(r#"@id("minutes")"#, r#"@id("minutes") @approval_window("7d")"#);
    std::fs::write(root.join("policy/policy.cedar"), rules).unwrap();
    for approver in ["alice", "bob"] {
        let file = root.join(format!("{approver}.key"));
        std::fs::write(&file, format!("ed25519:{}\n", hex::encode(seed_of(approver)))).unwrap();
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o400)).unwrap();
    }
    let first = admins::sign_first(&cluster, 30 * DAY);
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    (cluster, first)
}

/// Approves with the command line, which is given the request ID as a UUID.
fn approve(cluster: &Cluster, id: RequestId, approver: &str) {
    let id = id.to_string();
    let uuid = [0..8, 8..12, 12..16, 16..20, 20..32].map(|part| id.get(part).unwrap()).join("-");
    let (code, output) = tally(cluster, &format!("approve {uuid} --key {approver}.key --yes"));
    assert_eq!(code, 0, "{output}");
}

async fn pending_everywhere(cluster: &Cluster, params: RequestParams) -> RequestId {
    let id = submit_pending(&cluster.client("payouts-1"), params.valid_for(6 * DAY)).await.request_id();
    for i in 0..3 {
        wait_for_verdicts(cluster, i, id, 0).await;
    }
    id
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn approval_outlasts_a_bundle_and_three_days_but_an_approved_request_only_one_day() {
    let (mut cluster, first) = start().await;
    let client = cluster.client("payouts-1");
    let board = create_board(&client).await;
    create_hsm(&client, "seal", &in_hsm_of(1, HsmScheme::Ed25519, Purpose::Message)).await.unwrap();
    let slow = pending_everywhere(&cluster, board_message("slow")).await;
    let rejected = pending_everywhere(&cluster, board_message("rejected")).await;
    let stuck = pending_everywhere(&cluster, RequestParams::sign_message(key("seal"), b"stuck".to_vec())).await;
    approve(&cluster, slow, "alice");
    approve(&cluster, stuck, "alice");
    submit_verdict(&cluster.at(0), rejected, "bob", Verdict::Reject).await.unwrap();

    let second = first.next(2, ("policy.cedar", "\"7d\"", "\"6d\""), &[ALICE, BOB]);
    admins::propose(&client, &second).await.unwrap();
    for i in 0..3 {
        admins::wait_active(&cluster, i, &second).await;
        assert_eq!(cluster.at(i).summary(slow).await.unwrap().said.len(), 1);
    }
    assert_eq!(reason(submit_approval(&cluster.at(0), rejected, "alice").await), Reason::Rejected);
    assert_eq!(reason(sign(&client, board_message("long").valid_for(7 * DAY)).await), Reason::ValidityTooLong);
    wait_until("an event says that Alice's approval still counts", async || {
        let mut command = std::process::Command::new(crate::harness::programs::path("tally"));
        command.args(["--json", "events", "--since", "beginning", "--type", "request.waiting"]);
        let output = command.env("TALLY_PROFILE", cluster.dir.path().join("payouts-1/profile.toml")).output().unwrap();
        String::from_utf8_lossy(&output.stdout).contains(r#""approved_by":["alice"]"#)
    })
    .await;

    // `stuck` gets its final approval while its home node is down.
    cluster.stop(1);
    assert_eq!(reason(submit_approval(&cluster.at(0), stuck, "bob").await), Reason::ApprovalExpired);
    let bobs = build_verdict(&cluster.at(0).summary(stuck).await.unwrap(), "bob", Verdict::Approve);
    let until = |expires_at| Approval { expires_at, ..bobs.clone() }.sign(&key_of("bob"));
    let deadline = admins::now().plus(DAY);
    let approved = cluster.at(0).submit_approval(&until(deadline)).await.unwrap();
    assert_eq!((approved.state.as_str(), approved.expires_at), ("approved", deadline));
    cluster.launch(1, &[("TALLY_TEST_CLOCK_OFFSET_MS", &(3 * DAY).to_string())]);
    cluster.wait_serving(1).await;

    restart_ahead(&mut cluster, 3 * DAY).await;
    assert_eq!(cluster.at(0).request(stuck).await.unwrap().state, RequestState::Refused("EXPIRED".into()));
    assert_eq!(reason(cluster.at(0).submit_approval(&until(deadline.plus(3 * DAY))).await), Reason::Expired);
    assert_eq!(reason(cluster.at(1).submit_approval(&until(deadline)).await), Reason::ApprovalExpired);
    // Bob's clock is now three days behind the nodes'.
    approve(&cluster, slow, "bob");
    for i in 0..3 {
        verify_ed25519(&board, b"slow", &wait_for_signature(&cluster, i, slow).await.signature);
    }

    assert_eq!(tally(&cluster, "audit export --out logs").0, 0);
    let never_active = first.next(2, ("policy.cedar", "\"7d\"", "\"5d\""), &[ALICE, BOB]);
    for (bundle, expected) in [(&first, 0), (&second, 0), (&never_active, 1)] {
        std::fs::write(cluster.dir.path().join("trusted.bundle"), bundle.bytes()).unwrap();
        let (code, output) = tally(&cluster, "audit verify logs --bundle trusted.bundle");
        assert_eq!(code, expected, "{output}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restored_node_leaves_an_earlier_long_request_to_the_other_holders() {
    let (mut cluster, _) = start().await;
    let board = create_board(&cluster.at(0)).await;
    create_fast(&cluster.at(0)).await;
    let intent = submit_pending(&cluster.at(0), board_message("slow").valid_for(7 * DAY)).await;
    wait_for_verdicts(&cluster, 2, intent.request_id(), 0).await;
    let data = cluster.nodes[2].dir.join("data");
    let backup = cluster.dir.path().join("backup");
    cluster.set_paused(2, true);
    copy(&data, &backup);
    cluster.set_paused(2, false);
    sign(&cluster.at(2), message_params("forgotten")).await.unwrap();
    cluster.kill(2);
    copy(&backup, &data);
    cluster.launch(2, &[]);
    cluster.wait_serving(2).await;
    wait_until("it detects the restore", async || cluster.at(2).node().await.unwrap().recovering).await;
    (0..3).for_each(|i| cluster.stop(i));
    for node in &cluster.nodes[..2] {
        let output = tallyd(&node.dir.join("node.toml")).args(["--accept-restore", "node-3"]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    wait_accepted(&cluster, 2, &[0, 1]).await;

    cluster.stop(1);
    sign(&cluster.at(2), message_params("other requests are signed")).await.unwrap();
    ["alice", "bob"].into_iter().for_each(|approver| approve(&cluster, intent.request_id(), approver));
    for leader in [0, 2] {
        assert_eq!(reason(cluster.at(leader).sign(&intent).await), Reason::Recovering);
    }
    cluster.launch(1, &[]);
    cluster.wait_serving(1).await;
    verify_ed25519(&board, b"slow", &wait_for_signature(&cluster, 0, intent.request_id()).await.signature);
}
