//! Requests that ask for approval: with presignatures, with HSM keys, from the command line and across a new bundle.

use crate::harness::admins::{self, ALICE, BOB, TestBundle};
use crate::harness::approvers::*;
use crate::harness::cluster::Cluster;
use crate::harness::raw;
use crate::harness::requests::*;
use crate::key_retirement::tally;
use crate::presignatures::wait_pool_filled;
use tally_client::{ClientError, RequestParams};
use tally_domain::{HsmScheme, Purpose, Reason};
use tally_proto::v1::ReadOutcomeRequest;
use tally_proto::v1::peer_service_client::PeerServiceClient;

const ASKED: &str =
    r#"@id("asked") @approvals("1 of treasury") permit (principal, action == Action::"sign", resource);"#;

const LIMITS: &str = r#"
[[limit]]
id = "unapproved"
asset = "USDC"
max = "100"
per = "24h"
by = ["key"]
unless_approval_asked = true

[[limit]]
id = "total"
asset = "USDC"
max = "500"
per = "24h"
by = ["key"]
"#;

async fn start() -> (Cluster, TestBundle) {
    let cluster = Cluster::prepare(3).with_rules(ASKED);
    cluster.enable_presignatures();
    std::fs::write(cluster.file("policy/limits.toml"), LIMITS).unwrap();
    let first = admins::sign_first(&cluster, 24 * 60 * 60 * 1_000);
    let cluster = cluster.started().await;
    create_hot(&cluster.at(0)).await;
    (cluster, first)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn approvers_lift_only_the_limit_that_says_so_for_threshold_and_hsm_keys() {
    let (cluster, first) = start().await;
    let client = cluster.at(0);
    create_hsm(&client, "safe", &in_hsm_of(0, HsmScheme::EcdsaSecp256k1, Purpose::Transaction)).await.unwrap();
    for name in ["hot", "safe"] {
        let pay =
            |nonce, whole: u128| RequestParams::sign_evm(key(name), "eip155:1", usdc(1, nonce, whole * 1_000_000));
        let refused_by = async |params| {
            let error = sign(&client, params).await.unwrap_err();
            let refused = error.refused().unwrap();
            (refused.metadata["limit"].clone(), refused.may_ask_approval())
        };
        sign(&client, pay(0, 30)).await.unwrap();
        sign(&client, pay(1, 30)).await.unwrap();
        if name == "hot" {
            wait_pool_filled(&cluster, name).await;
        }
        // More than is left, and more than the whole budget.
        for whole in [41, 101] {
            assert_eq!(refused_by(pay(2, whole)).await, ("unapproved".into(), true), "{name}");
        }
        assert_eq!(refused_by(pay(2, 501).ask_approval()).await, ("total".into(), false), "{name}");

        let id = submit_pending(&client, pay(2, 410).ask_approval()).await.request_id();
        assert!(wait_for_verdicts(&cluster, 1, id, 0).await.summary.contains("\nthe client asks for approval"));
        submit_approval(&cluster.at(1), id, "alice").await.unwrap();
        assert_eq!(wait_for_signature(&cluster, 0, id).await.rule, "asked");
        assert_eq!(refused_by(pay(3, 31)).await, ("total".into(), false), "{name}");
        for (whole, expected) in [(30, "APPROVALS_REQUIRED"), (31, "VELOCITY_LIMIT")] {
            let intent = client.sign_intent(pay(3, whole).ask_approval()).unwrap();
            let simulated = client.simulate(&intent, None).await.unwrap();
            assert_eq!((simulated.verdict.as_str(), simulated.reason.as_deref()), ("needs-approval", Some(expected)));
        }
        assert_eq!(sign(&client, pay(3, 30)).await.unwrap().rule, "payouts-small");
    }
    std::fs::write(cluster.file("trusted.bundle"), first.bytes()).unwrap();
    for command in ["audit export --out logs", "audit verify logs --bundle trusted.bundle"] {
        let (code, output) = tally(&cluster, command);
        assert_eq!(code, 0, "{output}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pending_request_is_denied_when_a_new_bundle_has_only_a_permit_without_approvals() {
    let (cluster, first) = start().await;
    let intent = submit_pending(&cluster.at(0), pay(0, 1).ask_approval()).await;
    wait_for_verdicts(&cluster, 2, intent.request_id(), 0).await;
    wait_for_verdicts(&cluster, 1, intent.request_id(), 0).await;

    // A leader that had missed the request would learn from a holder that it may be signed.
    let mut holder = PeerServiceClient::new(raw::as_node(&cluster, 0, 1).await);
    let inquiry = ReadOutcomeRequest { intent: Some(raw::envelope_of(&intent)), epoch: 1 };
    assert!(holder.read_outcome(inquiry).await.unwrap().into_inner().may_be_signed);

    let second = first.next(2, ("policy.cedar", ASKED, ""), &[ALICE, BOB]);
    admins::propose(&cluster.at(0), &second).await.unwrap();
    for i in 0..3 {
        admins::wait_active(&cluster, i, &second).await;
    }
    for i in 0..3 {
        assert_only_warns(cluster.at(i).sign(&intent).await.unwrap_err(), Reason::PolicyDenied);
    }
    sign(&cluster.at(0), pay(0, 1)).await.unwrap();
}

/// Checks that the denial of a pending request has the warning, and no advice to send another.
fn assert_only_warns(error: ClientError, expected: Reason) {
    let refused = error.refused().unwrap();
    assert_eq!(refused.reason, expected);
    assert!(!refused.may_ask_approval() && !refused.metadata.contains_key("hint"), "{refused:?}");
    let message = error.to_string().to_lowercase();
    assert!(message.contains("unless it is cancelled") && !message.contains("change the request"), "{message}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn approved_request_that_waits_for_a_limit_gets_no_advice_to_ask() {
    let cluster = Cluster::prepare(3).with_rules(ASKED);
    let limits = LIMITS.replace(r#""100""#, r#""1500""#).replace(r#""500""#, r#""5000""#);
    std::fs::write(cluster.file("policy/limits.toml"), limits).unwrap();
    admins::sign_first(&cluster, 24 * 60 * 60 * 1_000);
    let cluster = cluster.started().await;
    let client = cluster.at(0);
    create_hot(&client).await;
    create_hsm(&client, "safe", &in_hsm_of(0, HsmScheme::EcdsaSecp256k1, Purpose::Transaction)).await.unwrap();

    for name in ["hot", "safe"] {
        let pay =
            |nonce, whole: u128| RequestParams::sign_evm(key(name), "eip155:1", usdc(1, nonce, whole * 1_000_000));
        sign(&client, pay(0, 400)).await.unwrap();
        let intent = submit_pending(&client, pay(1, 1_200)).await;
        submit_approval(&client, intent.request_id(), "alice").await.unwrap();
        assert_only_warns(client.sign(&intent).await.unwrap_err(), Reason::VelocityLimit);

        client.cancel_request(intent.request_id()).await.unwrap();
        let error = client.sign(&intent).await.unwrap_err();
        assert_eq!(error.refused().unwrap().reason, Reason::Cancelled);
        assert!(!error.to_string().contains("still pending"), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn command_line_suggests_asking_and_asks() {
    let (cluster, _) = start().await;
    std::fs::write(cluster.file("tx.hex"), hex::encode(usdc(1, 0, 200_000_000))).unwrap();
    let (code, output) = tally(&cluster, "sign hot --evm-tx tx.hex");
    assert!(code == 3 && output.to_string().contains("--ask-approval"), "{output}");
    assert!(output.to_string().contains("cancel this request"), "{output}");
    for command in ["policy simulate", "sign"] {
        let (code, output) = tally(&cluster, &format!("{command} hot --evm-tx tx.hex --ask-approval"));
        assert_eq!(code, 4, "{output}");
    }
}
