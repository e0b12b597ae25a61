//! Approvals on real nodes. A pending request is signed once it has enough approvals, by whichever nodes are available
//! then. A rejection is final on every node.

mod asking;
pub mod rejecting;
mod window;

use crate::harness::approvers::*;
use crate::harness::cluster::{Cluster, NODE_1, NODE_2, NODE_3, NODE_5};
use crate::harness::requests::*;
use crate::harness::telemetry;
use crate::signing::export_logs;
use tally_audit_verify::verify::{TrustedInputs, verify_together};
use tally_client::{Client, RequestParams, RequestState};
use tally_domain::approval::Verdict;
use tally_domain::{Digest, HsmScheme, KeySpec, Purpose, Reason, RequestId, Scheme, Threshold};

const NO_VERDICT: usize = 0;
const ONE_VERDICT: usize = 1;

const HOUR_MS: u64 = 3_600_000;

async fn verify_logs(cluster: &Cluster) {
    let bundle = tally_node::load_bundle(&cluster.dir.path().join("policy")).unwrap();
    let approvers = BundleApprovers(&bundle);
    let logs = export_logs(cluster).await;
    verify_together(TrustedInputs::from(bundle.roster()).with_rules(&[&approvers]), &logs).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn request_with_two_approvals_is_signed_in_the_background_and_fetched_later() {
    let cluster = Cluster::start().await;
    let client = cluster.at(NODE_1);
    let board = create_board(&client).await;
    let params = board_message("the minutes");
    let intent = client.sign_intent(params).unwrap();
    let id = intent.request_id();

    let refusal = client.sign(&intent).await.unwrap_err();
    let refused = refusal.refused().unwrap();
    assert_eq!(
        (refused.reason, &*refused.metadata["missing_1"]),
        (Reason::ApprovalsRequired, "minutes: 2 of treasury")
    );

    let mut displayed = Vec::new();
    for i in 0..3 {
        displayed.push(wait_for_verdicts(&cluster, i, id, NO_VERDICT).await);
        let state = cluster.at(i).request(id).await.unwrap().state;
        assert!(
            matches!(&state, RequestState::AwaitingApproval(Some(p)) if p.needs == displayed[i].needs),
            "{state:?}"
        );
        assert_eq!(cluster.at(i).pending().await.unwrap().len(), 1);
    }
    assert!(
        displayed.iter().all(|p| p.summary == displayed[0].summary && p.summary_digest == displayed[0].summary_digest)
    );
    let message = format!("text message of 11 bytes\n  SHA-256 {}\n  > the minutes", Digest::of(b"the minutes"));
    assert_eq!(displayed[0].summary, format!("client payouts-1 asks to sign with key board\n{message}"));
    assert_eq!(displayed[2].owner.as_str(), "node-1");
    // carol operates the client.
    let requested: Vec<_> = displayed[1].approvers.iter().map(|(approver, _)| approver.as_str()).collect();
    assert_eq!(requested, ["alice", "bob"]);

    let waiting = |i| telemetry::metric_value(&cluster, i, "tally_requests_waiting_for_persons");
    assert_eq!([NODE_1, NODE_2, NODE_3].map(waiting), [1.0; 3]);

    let after_one = submit_approval(&cluster.at(NODE_2), id, "alice").await.unwrap();
    assert_eq!((after_one.state.as_str(), &after_one.needs[0][0].missing), ("waiting", &vec![("treasury".into(), 1)]));
    for i in 0..3 {
        wait_for_verdicts(&cluster, i, id, ONE_VERDICT).await;
    }

    // A retry at any node is still pending approval.
    for i in 0..3 {
        let refusal = cluster.at(i).sign(&intent).await.unwrap_err();
        assert_eq!(refusal.refused().unwrap().metadata["missing_1"], "minutes: 1 of treasury", "node {i}");
    }

    drop(client);
    let last = submit_approval(&cluster.at(NODE_3), id, "bob").await.unwrap();
    assert_eq!(last.state, "approved");
    let signed = wait_for_signature(&cluster, NODE_1, id).await;
    verify_ed25519(&board, b"the minutes", &signed.signature);
    assert_eq!(signed.rule, "minutes");
    for i in 0..3 {
        assert_eq!(wait_for_signature(&cluster, i, id).await, signed);
        assert_eq!(cluster.at(i).sign(&intent).await.unwrap(), signed);
        let reported = cluster.at(i).request(id).await.unwrap().said;
        assert_eq!(reported.iter().map(|s| s.person.as_str()).collect::<Vec<_>>(), ["alice", "bob"]);
        assert_eq!(reason(cluster.at(i).summary(id).await), Reason::NotWaiting);
    }
    assert_eq!([NODE_1, NODE_2, NODE_3].map(waiting), [0.0; 3]);
    verify_logs(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rejection_is_final_at_every_node_and_after_a_restart() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    create_board(&client).await;
    let intent = submit_pending(&client, board_message("no")).await;
    let id = intent.request_id();
    submit_approval(&cluster.at(NODE_1), id, "alice").await.unwrap();
    let displayed = wait_for_verdicts(&cluster, NODE_2, id, ONE_VERDICT).await;

    let rejected = submit_verdict(&cluster.at(NODE_2), id, "bob", Verdict::Reject).await.unwrap();
    assert_eq!(rejected.state, "rejected");

    for round in 0..2 {
        for i in 0..3 {
            let is_rejected = async |c: Client| match c.request(id).await.ok()?.state {
                RequestState::Refused(word) if word == "REJECTED" => Some(()),
                _ => None,
            };
            poll_request(&cluster, i, "it must be rejected", is_rejected).await;
            let refusal = cluster.at(i).sign(&intent).await.unwrap_err();
            let refused = refusal.refused().unwrap();
            assert_eq!((refused.reason, &*refused.metadata["rejected_by"]), (Reason::Rejected, "bob"), "{round} {i}");

            let late = signed_by(&displayed, "alice", Verdict::Approve);
            let again = build_verdict(&displayed, "alice", Verdict::Approve).sign(&key_of("alice-2"));
            assert_eq!(reason(cluster.at(i).submit_approval(&again).await), Reason::Rejected);
            // Resubmitting the identical approval changes nothing.
            assert!(cluster.at(i).submit_approval(&late).await.is_ok_and(|p| p.state == "rejected"));
        }

        for i in 0..3 {
            cluster.kill(i);
            cluster.launch(i, &[]);
        }
        cluster.wait_all_serving().await;
    }
    verify_logs(&cluster).await;
}

/// From edition 3 on, approvals outlast a bundle, which `window` tests.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn approvals_survive_restarts_but_not_a_bundle_change() {
    let mut cluster = Cluster::prepare(3).with_edition(1).started().await;
    let client = cluster.client("payouts-1");
    let board = create_board(&client).await;
    let retained = submit_pending(&client, board_message("kept")).await;
    let recreated = submit_pending(&client, board_message("anew")).await;
    for intent in [&retained, &recreated] {
        submit_approval(&cluster.at(NODE_1), intent.request_id(), "alice").await.unwrap();
        for i in 0..3 {
            wait_for_verdicts(&cluster, i, intent.request_id(), ONE_VERDICT).await;
        }
    }

    restart(&mut cluster).await;
    let last = submit_approval(&cluster.at(NODE_2), retained.request_id(), "bob").await.unwrap();
    assert_eq!(last.state, "approved");
    verify_ed25519(&board, b"kept", &wait_for_signature(&cluster, NODE_3, retained.request_id()).await.signature);

    let before = cluster.at(NODE_2).summary(recreated.request_id()).await.unwrap();
    assert_eq!(before.summary, "client payouts-1 asks to sign with key board\ntext message of 4 bytes");
    let unsigned = cluster.at(NODE_2).pending_details(recreated.request_id()).await.unwrap().unsigned_facts;
    assert_eq!(unsigned, format!("  SHA-256 {}\n  > anew", Digest::of(b"anew")));

    std::fs::write(cluster.dir.path().join("policy/bundle.toml"), "version = 2\n").unwrap();
    restart(&mut cluster).await;
    for i in 0..3 {
        let displayed = wait_for_verdicts(&cluster, i, recreated.request_id(), NO_VERDICT).await;
        assert_ne!(displayed.bundle, before.bundle);
        assert_eq!(displayed.needs[0][0].missing, [("treasury".to_owned(), 2)]);
        let reported = cluster.at(i).explain(recreated.request_id()).await.unwrap().said;
        assert!(reported.len() == 1 && reported[0].void.as_ref().unwrap().contains("another bundle"), "{reported:?}");
        let old = signed_by(&before, "bob", Verdict::Approve);
        assert_eq!(reason(cluster.at(i).submit_approval(&old).await), Reason::ApprovalMismatch);
    }

    submit_approval(&cluster.at(NODE_3), recreated.request_id(), "bob").await.unwrap();
    wait_for_verdicts(&cluster, NODE_1, recreated.request_id(), ONE_VERDICT).await;
    submit_approval(&cluster.at(NODE_1), recreated.request_id(), "alice").await.unwrap();
    verify_ed25519(&board, b"anew", &wait_for_signature(&cluster, NODE_2, recreated.request_id()).await.signature);
}

async fn restart(cluster: &mut Cluster) {
    for i in 0..3 {
        cluster.stop(i);
        cluster.launch(i, &[]);
    }
    cluster.wait_all_serving().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_transfer_and_hsm_key_request_both_wait_for_approval() {
    let cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    let spec = KeySpec {
        scheme: Scheme::EcdsaSecp256k1,
        threshold: Threshold::new(2, 3).unwrap(),
        purpose: Purpose::Transaction,
    };
    let cold = client
        .create_key(&client.sign_intent(RequestParams::create_key(key("cold"), spec)).unwrap())
        .await
        .unwrap()
        .key;
    let from_cold = |Payment { nonce, whole_usdc }| {
        let chain_id = 1;
        RequestParams::sign_evm(key("cold"), "eip155:1", usdc(chain_id, nonce, whole_usdc * 1_000_000))
    };

    let transfer = from_cold(Payment { nonce: 7, whole_usdc: 250_000 }).valid_for(HOUR_MS);
    let intent = submit_pending(&cluster.at(NODE_3), transfer).await;
    let id = intent.request_id();
    let displayed = wait_for_verdicts(&cluster, NODE_1, id, NO_VERDICT).await;
    assert!(displayed.summary.contains("250000 USDC") && displayed.owner.as_str() == "node-3", "{displayed:?}");

    // alice, like bob, is in the treasury group, so an approval from the risk group is still missing.
    submit_approval(&cluster.at(NODE_1), id, "alice").await.unwrap();
    assert_eq!(
        wait_for_verdicts(&cluster, NODE_3, id, ONE_VERDICT).await.needs[0][0].missing,
        [("risk".to_owned(), 1)]
    );
    submit_approval(&cluster.at(NODE_1), id, "dora").await.unwrap();
    let signed = wait_for_signature(&cluster, NODE_2, id).await;
    assert_eq!(recover_public_key(&signed), cold.public_key);

    // The approval rule does not delay requests that need no approval.
    let small = from_cold(Payment { nonce: 8, whole_usdc: 1 });
    assert_eq!(sign(&client, small).await.unwrap().rule, "payouts-small");

    let seal = create_hsm(&client, "seal", &in_hsm_of(NODE_2, HsmScheme::Ed25519, Purpose::Message)).await.unwrap();
    let params = RequestParams::sign_message(key("seal"), b"sealed".to_vec()).valid_for(HOUR_MS);
    let intent = submit_pending(&client, params).await;
    let id = intent.request_id();
    for i in 0..3 {
        assert_eq!(wait_for_verdicts(&cluster, i, id, NO_VERDICT).await.owner.as_str(), "node-2");
    }

    // Approve through nodes that do not hold the key.
    submit_approval(&cluster.at(NODE_1), id, "alice").await.unwrap();
    wait_for_verdicts(&cluster, NODE_3, id, ONE_VERDICT).await;
    submit_approval(&cluster.at(NODE_3), id, "bob").await.unwrap();
    let signed = wait_for_signature(&cluster, NODE_2, id).await;
    seal.verify(b"sealed", &signed.signature).unwrap();
    assert_eq!(client.sign(&intent).await.unwrap(), signed);
    for i in [NODE_1, NODE_3] {
        assert_eq!(wait_for_signature(&cluster, i, id).await, signed);
    }
    verify_logs(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn owner_killed_after_the_last_approval_signs_on_restart_and_peers_sign_without_it() {
    let mut cluster = Cluster::start().await;
    let owner = NODE_1;
    let client = cluster.at(owner);
    let board = create_board(&client).await;

    // The owner crashes after storing the last approval, before any other node receives it.
    let id = submit_pending(&client, board_message("owner alone")).await.request_id();
    submit_approval(&cluster.at(NODE_2), id, "alice").await.unwrap();
    let displayed = wait_for_verdicts(&cluster, owner, id, ONE_VERDICT).await;
    cluster.kill(owner);
    cluster.launch(owner, &[("TALLY_FAILPOINT", "said.after")]);
    cluster.wait_serving(owner).await;
    assert!(cluster.at(owner).submit_approval(&signed_by(&displayed, "bob", Verdict::Approve)).await.is_err());
    cluster.wait_for_crash(owner).await;
    assert_eq!(cluster.at(NODE_2).summary(id).await.unwrap().said.len(), 1);

    cluster.launch(owner, &[]);
    cluster.wait_serving(owner).await;
    verify_ed25519(&board, b"owner alone", &wait_for_signature(&cluster, NODE_3, id).await.signature);

    // The owner stays down until the others have signed.
    let id = submit_pending(&client, board_message("others")).await.request_id();
    wait_for_verdicts(&cluster, NODE_2, id, NO_VERDICT).await;
    wait_for_verdicts(&cluster, NODE_3, id, NO_VERDICT).await;
    cluster.kill(owner);
    submit_approval(&cluster.at(NODE_2), id, "alice").await.unwrap();
    submit_approval(&cluster.at(NODE_2), id, "bob").await.unwrap();
    let signed = wait_for_signature(&cluster, NODE_3, id).await;
    verify_ed25519(&board, b"others", &signed.signature);

    cluster.launch(owner, &[]);
    cluster.wait_serving(owner).await;
    assert_eq!(wait_for_signature(&cluster, owner, id).await, signed);
    verify_logs(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_3_3_a_node_killed_around_a_durable_step_of_an_approval_loses_nothing() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    let board = create_board(&client).await;

    let places = ["await.before", "await.after", "said.before", "said.after"];
    for (n, (place, victim)) in (1u8..).zip(places.iter().flat_map(|place| [(*place, NODE_1), (*place, NODE_2)])) {
        let text = format!("{place} {victim}");
        let id = RequestId([n; 16]);
        let intent = client.sign_intent(board_message(&text).request_id(id)).unwrap();

        cluster.kill(victim);
        cluster.launch(victim, &[("TALLY_FAILPOINT", place)]);
        cluster.wait_serving(victim).await;
        cluster.at(NODE_1).sign(&intent).await.unwrap_err();
        if place.starts_with("said") {
            // The victim crashes while recording alice's approval, whether it came from a peer or from the client.
            let _ = submit_approval(&cluster.at(NODE_1), id, "alice").await;
        }
        cluster.wait_for_crash(victim).await;
        cluster.launch(victim, &[]);
        cluster.wait_serving(victim).await;

        // The callers retry, as real ones would.
        assert_eq!(reason(cluster.at(NODE_1).sign(&intent).await), Reason::ApprovalsRequired, "{place} {victim}");
        let displayed = wait_for_any_pending(&cluster, NODE_2, id).await;
        cluster.at(NODE_1).submit_approval(&signed_by(&displayed, "alice", Verdict::Approve)).await.unwrap();
        wait_for_verdicts(&cluster, NODE_2, id, ONE_VERDICT).await;
        submit_approval(&cluster.at(NODE_2), id, "bob").await.unwrap();

        let signed = wait_for_signature(&cluster, NODE_1, id).await;
        verify_ed25519(&board, text.as_bytes(), &signed.signature);
        assert_eq!(wait_for_signature(&cluster, NODE_2, id).await, signed, "{place} {victim}");
    }
    verify_logs(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn approved_request_still_gets_witness_votes_and_is_subject_to_limits() {
    let limit = "[[limit]]\nid = \"board-hour\"\nkey = \"board\"\ncount = 1\nper = \"1h\"\n";
    let cluster = Cluster::start_with_limits(limit).await;
    let client = cluster.client("payouts-1");
    let board = create_board(&client).await;
    let one = submit_pending(&client, board_message("one")).await.request_id();
    for i in 0..5 {
        wait_for_verdicts(&cluster, i, one, NO_VERDICT).await;
    }

    // Approve through a witness, which holds no share and forwards the approval.
    let witness = NODE_5;
    submit_approval(&cluster.at(witness), one, "alice").await.unwrap();
    wait_for_verdicts(&cluster, NODE_2, one, ONE_VERDICT).await;
    submit_approval(&cluster.at(NODE_2), one, "bob").await.unwrap();
    let signed = wait_for_signature(&cluster, NODE_1, one).await;
    verify_ed25519(&board, b"one", &signed.signature);

    // The second request is approved, but the limit is exhausted. It stays pending, and reports the reason.
    let two = submit_pending(&client, board_message("two")).await;
    submit_approval(&cluster.at(NODE_1), two.request_id(), "alice").await.unwrap();
    submit_approval(&cluster.at(NODE_1), two.request_id(), "bob").await.unwrap();
    let full = async |c: Client| {
        let pending = c.summary(two.request_id()).await.ok()?;
        let why = (pending.reason.as_deref()?, pending.limit.as_deref()?, pending.room_at.is_some());
        (pending.state == "approved" && why == ("VELOCITY_LIMIT", "board-hour", true)).then_some(())
    };
    poll_request(&cluster, NODE_1, "it must say why it is not signed", full).await;
    assert_eq!(reason(cluster.at(NODE_1).sign(&two).await), Reason::VelocityLimit);

    let displayed = cluster.at(NODE_1).request(two.request_id()).await.unwrap().state;
    assert!(
        matches!(&displayed, RequestState::AwaitingApproval(Some(p)) if p.limit.as_deref() == Some("board-hour")),
        "{displayed:?}"
    );
    let page_size = 10;
    let listed = cluster.at(NODE_1).requests(page_size, None).await.unwrap().requests;
    let listed = listed.into_iter().find(|r| r.request_id == two.request_id()).unwrap().state;
    assert!(matches!(listed, RequestState::AwaitingApproval(None)), "{listed:?}");
    let outcome = cluster.at(NODE_1).explain(two.request_id()).await.unwrap().outcome.unwrap();
    assert_eq!((outcome.state.as_str(), outcome.reason.as_deref()), ("approved", Some("VELOCITY_LIMIT")));
    assert_eq!(outcome.limit.as_deref(), Some("board-hour"));
    verify_logs(&cluster).await;
}

async fn wait_for_any_pending(cluster: &Cluster, i: usize, id: RequestId) -> tally_client::PendingInfo {
    poll_request(cluster, i, "it must hold the request", async |c: Client| c.summary(id).await.ok()).await
}
