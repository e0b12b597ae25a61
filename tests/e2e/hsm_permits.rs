//! The permit of an HSM signature or a wrapping call shares the result's commit. The store still refuses that commit
//! after a freeze or a change of bundle, and a signature's permit is logged even if there is no result.

use crate::freezes::{freeze, key_scope, unfreeze};
use crate::harness::admins::{self, ALICE, BOB, RESTRICTIVE};
use crate::harness::cluster::Cluster;
use crate::harness::requests::*;
use crate::harness::vault::{create_kek, verify_audit_logs, wrap_request};
use crate::harness::wait::wait_until;
use crate::hsm_faults::Faults;
use tally_audit::event::{Event, EventBody, Verdict};
use tally_client::{Client, RequestParams, SignedIntent};
use tally_domain::{HsmScheme, Purpose, Reason, RequestId};

async fn create_jwt(client: &Client) {
    create_hsm(client, "jwt", &in_hsm_of(0, HsmScheme::EcdsaP256, Purpose::Message)).await.unwrap();
}

fn jwt_intent(client: &Client, message: &[u8]) -> SignedIntent {
    client.sign_intent(RequestParams::sign_message(key("jwt"), message.to_vec())).unwrap()
}

/// The decisions on a request and its completion, in the order of the node's audit log.
async fn history(node: &Client, id: RequestId) -> Vec<&'static str> {
    let size = node.checkpoint().await.unwrap().size;
    let mut entries = Vec::new();
    node.read_log(size, |entry| entries.push(entry)).await.unwrap();
    let step = |entry: &Vec<u8>| match Event::from_entry(entry).unwrap().body {
        EventBody::Decided { request_id, verdict, .. } if request_id == id => {
            Some(if matches!(verdict, Verdict::Permitted { .. }) { "permitted" } else { "refused" })
        }
        EventBody::Completed { request_id, .. } if request_id == id => Some("completed"),
        _ => None,
    };
    entries.iter().filter_map(step).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn freeze_or_new_bundle_before_the_commit_withholds_the_hsms_output() {
    let (cluster, first) = admins::start().await;
    let home = cluster.at(0);
    create_jwt(&cluster.client("payouts-1")).await;
    create_kek(&cluster.client("payouts-1"), "vault", 0).await.unwrap();

    // A freeze's own write completes a request too, but its failpoint is `freeze`.
    let intent = jwt_intent(&home, b"frozen");
    let scope = key_scope("jwt");
    let pause = cluster.pause_at(0, "complete.before");
    let (signed, frozen) = tokio::join!(home.sign(&intent), async {
        pause.wait_reached().await;
        assert!(history(&home, intent.request_id()).await.is_empty(), "the permit waits for the result");
        let frozen = freeze(&home, &scope).await.unwrap();
        drop(pause);
        frozen
    });
    assert_eq!(reason(signed), Reason::Frozen);
    assert_eq!(history(&home, intent.request_id()).await, ["permitted"]);
    unfreeze(&home, &scope, &[&frozen]).await.unwrap();
    home.sign(&intent).await.unwrap();
    assert_eq!(history(&home, intent.request_id()).await, ["permitted", "completed"]);

    // The second bundle forbids messages of more than 64 bytes.
    let second = first.next(2, RESTRICTIVE, &[ALICE, BOB]);
    let to_sign = jwt_intent(&home, &[b'x'; 65]);
    let (params, plaintext) = wrap_request(&home, "vault", RequestId([7; 16]), b"data key");
    let to_wrap = home.sign_intent(params).unwrap();
    let pauses = ["complete.before", "wrap.before"].map(|failpoint| cluster.pause_at(0, failpoint));
    let (signed, wrapped, ()) = tokio::join!(home.sign(&to_sign), home.wrap(&to_wrap, &plaintext), async {
        for pause in &pauses {
            pause.wait_reached().await;
        }
        admins::propose(&home, &second).await.unwrap();
        admins::wait_active(&cluster, 0, &second).await;
        drop(pauses);
    });
    assert_eq!((reason(signed), reason(wrapped)), (Reason::PolicyDenied, Reason::BundleMismatch));
    assert_eq!(history(&home, to_sign.request_id()).await, ["refused"]);
    home.wrap(&to_wrap, &plaintext).await.unwrap();
    for i in 1..3 {
        admins::wait_active(&cluster, i, &second).await;
    }
    admins::verify_logs(&cluster, &[&first, &second]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn permit_is_logged_once_if_the_hsm_is_slow_or_its_signature_is_wrong() {
    let mut cluster = Cluster::prepare(3);
    let faults = Faults::install(&cluster, 0);
    // The HSM's timeout must not end the slow call.
    let config = cluster.nodes[0].dir.join("node.toml");
    let text = std::fs::read_to_string(&config).unwrap();
    std::fs::write(&config, text.replacen("[hsm]\n", "[hsm]\ntimeout = \"30s\"\n", 1)).unwrap();
    let module = cluster.nodes[0].hsm.module.display().to_string();
    let env = [("P11FAULT_MODULE", module.as_str()), ("P11FAULT_FILE", faults.env())];
    for i in 0..3 {
        cluster.launch(i, if i == 0 { &env } else { &[] });
    }
    cluster.wait_all_serving().await;
    create_jwt(&cluster.client("payouts-1")).await;

    let home = cluster.at(0);
    let wrong = jwt_intent(&home, b"wrong");
    faults.set_rules("C_Sign flip");
    for _ in 0..2 {
        assert_eq!(reason(home.sign(&wrong).await), Reason::Hsm);
    }
    cluster.kill(0);
    faults.set_rules("");
    // The test timings would leave the slow call's permit unlogged for much longer.
    cluster.production_timings();
    cluster.launch(0, &env);
    cluster.wait_serving(0).await;
    let home = cluster.at(0);
    assert_eq!(history(&home, wrong.request_id()).await, ["permitted"]);

    let slow = jwt_intent(&home, b"slow");
    faults.set_rules("C_Sign hang");
    let (signed, ()) = tokio::join!(home.sign(&slow), async {
        wait_until("the permit is logged", async || home.request(slow.request_id()).await.is_ok()).await;
        faults.set_rules("");
    });
    signed.unwrap();
    assert_eq!(history(&home, slow.request_id()).await, ["permitted", "completed"]);
    verify_audit_logs(&cluster).await;
}
