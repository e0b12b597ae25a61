//! Frozen KEKs on real nodes. Nothing is wrapped, unwrapped, changed or destroyed until a majority lifts the freeze.
//! The result of an HSM call that was already running is withheld.

use crate::freezes::{freeze, key_scope, unfreeze, wait_for_freezes};
use crate::harness::cluster::Cluster;
use crate::harness::requests::*;
use crate::harness::vault::*;
use crate::harness::wait::wait_until;
use crate::hsm_faults::Faults;
use tally_client::{Client, ClientError, RequestParams};
use tally_domain::{HsmScheme, KekChange, KekNumber, Purpose, Reason, Scope};

async fn wait_destroyed(client: &Client, name: &str, number: u32) {
    let description = format!("version {number} of {name} is destroyed");
    wait_until(&description, async || state(client, name, number).await == "destroyed").await;
}

/// The number of KEK versions that a node's HSM has destroyed since the node started.
async fn destroyed_count(node: &Client) -> u64 {
    let hsm = node.node().await.unwrap().hsm;
    hsm.latencies.iter().find(|l| l.operation == "destroying a KEK").map_or(0, |l| l.count)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn frozen_kek_cannot_be_used_or_changed_until_a_majority_unfreezes_it() {
    let cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    for name in ["vault", "other"] {
        create_kek(&client, name, 0).await.unwrap();
    }
    let first = KekNumber(1);
    let second = KekNumber(2);
    let (params, plain) = wrap_request(&client, "vault", client.new_request_id().unwrap(), b"secret");
    let wrapping = client.sign_intent(params).unwrap();
    let wrapped = client.wrap(&wrapping, &plain).await.unwrap();
    let showing = client.sign_intent(RequestParams::generate_data_key(key("vault"), ledger(), 32, true)).unwrap();
    let displayed = client.generate_data_key(&showing).await.unwrap();
    change(&client, "vault", KekChange::Rotate).await.unwrap();
    change(&client, "vault", KekChange::Destroy(second, 86_400)).await.unwrap();

    let uses = async |name: &str, blob: &[u8]| -> Vec<Result<(), ClientError>> {
        vec![
            unwrap_with(&client, name, ledger(), blob).await.map(drop),
            rewrap(&client, name, blob, Some(1)).await.map(drop),
            generate_data_key(&client, name, 32, true).await.map(drop),
            generate_data_key(&client, name, 32, false).await.map(drop),
            wrap(&client, name, b"more").await.map(drop),
        ]
    };
    let changes = [
        KekChange::Rotate,
        KekChange::Disable(first),
        KekChange::Destroy(first, 86_400),
        KekChange::Cancel(second),
        KekChange::Replicate(first),
    ];
    // Impose the freeze at a node other than the home node.
    for scope in [key_scope("vault"), Scope::All] {
        let frozen = freeze(&cluster.at(1), &scope).await.unwrap();
        assert_eq!(client.kek(&key("vault")).await.unwrap().state, "frozen");
        for outcome in uses("vault", &wrapped.blob).await {
            let refusal = outcome.unwrap_err();
            let refused = refusal.refused().unwrap();
            assert_eq!((refused.reason, &*refused.metadata["scope"]), (Reason::Frozen, scope.as_str()));
            assert_eq!(refused.metadata["freeze"], frozen.freeze.name.id.to_string());
        }
        for wanted in changes {
            assert_eq!(reason(change(&client, "vault", wanted).await), Reason::Frozen, "{wanted:?}");
        }
        // A retry does not return a plaintext data key again. It does return a wrapped blob, which is not secret.
        assert_eq!(reason(client.generate_data_key(&showing).await.map(drop)), Reason::Frozen);
        assert_eq!(client.wrap(&wrapping, &plain).await.unwrap(), wrapped);
        if scope == Scope::All {
            assert_eq!(reason(create_kek(&client, "new", 0).await), Reason::Frozen);
        } else {
            let blob = wrap(&client, "other", b"goes on").await.unwrap().blob;
            assert!(uses("other", &blob).await.iter().all(Result::is_ok));
            change(&client, "other", KekChange::Rotate).await.unwrap();
        }
        unfreeze(&cluster.at(2), &scope, &[&frozen]).await.unwrap();
        assert_eq!(client.kek(&key("vault")).await.unwrap().state, "active");
    }
    assert!(uses("vault", &wrapped.blob).await.iter().all(Result::is_ok));
    assert_eq!(unwrap_blob(&client, "vault", &wrapped.blob).await, b"secret");
    let again = client.generate_data_key(&showing).await.unwrap();
    assert_eq!(again.plaintext.unwrap().expose(), displayed.plaintext.unwrap().expose());
    assert_eq!(change(&client, "vault", KekChange::Cancel(second)).await.unwrap().version.state, "disabled");
    create_kek(&client, "new", 0).await.unwrap();
    verify_audit_logs(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn result_of_a_running_hsm_call_is_withheld_when_its_kek_is_frozen() {
    let mut cluster = Cluster::prepare(3);
    let faults = Faults::install(&cluster, 0);
    let module = cluster.nodes[0].hsm.module.display().to_string();
    let file = faults.env().to_owned();
    let log = faults.log();
    for i in 0..3 {
        let env = [
            ("P11FAULT_MODULE", module.as_str()),
            ("P11FAULT_FILE", file.as_str()),
            ("P11FAULT_LOG", log.to_str().unwrap()),
        ];
        cluster.launch(i, if i == 0 { &env } else { &[] });
    }
    cluster.wait_all_serving().await;
    let client = cluster.client("payouts-1");
    let home = cluster.at(0);
    create_kek(&client, "vault", 0).await.unwrap();
    let scope = key_scope("vault");
    let showing = home.seal(RequestParams::generate_data_key(key("vault"), ledger(), 32, true)).unwrap();
    let displayed = home.generate_data_key(&showing).await.unwrap();

    let (params, plain) = wrap_request(&home, "vault", home.new_request_id().unwrap(), b"secret");
    let wrapping = home.seal(params).unwrap();
    // Test a new request, whose result would be stored, and a retry, which would only return an earlier result.
    for function in ["C_Encrypt", "C_Decrypt"] {
        faults.set_rules(&format!("{function} hang"));
        let at_work = async {
            match function {
                "C_Encrypt" => home.wrap(&wrapping, &plain).await.map(drop),
                _ => home.generate_data_key(&showing).await.map(drop),
            }
        };
        let freezing = async {
            let is_called = || std::fs::read_to_string(&log).unwrap_or_default().lines().any(|line| line == function);
            wait_until("the token is at work", async || is_called()).await;
            let frozen = freeze(&cluster.at(0), &scope).await.unwrap();
            faults.set_rules("");
            frozen
        };
        let (outcome, frozen) = tokio::join!(at_work, freezing);
        assert_eq!(reason(outcome), Reason::Frozen, "{function}");
        unfreeze(&client, &scope, &[&frozen]).await.unwrap();
    }
    let blob = home.wrap(&wrapping, &plain).await.unwrap().blob;
    assert_eq!(unwrap_blob(&client, "vault", &blob).await, b"secret");
    let again = home.generate_data_key(&showing).await.unwrap();
    assert_eq!(again.plaintext.unwrap().expose(), displayed.plaintext.unwrap().expose());
    verify_audit_logs(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn freeze_blocks_the_scheduled_destruction_of_a_kek_version() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    for name in ["vault", "other"] {
        create_kek(&client, name, 0).await.unwrap();
        for _ in 0..2 {
            change(&client, name, KekChange::Rotate).await.unwrap();
        }
    }
    // The home node dies after marking version 1 as destroying, and receives the freeze before it resumes.
    cluster.kill(0);
    cluster.launch(0, &[("TALLY_FAILPOINT", "destroying.after")]);
    cluster.wait_serving(0).await;
    change(&client, "vault", KekChange::Destroy(KekNumber(1), 1)).await.unwrap();
    cluster.wait_for_crash(0).await;
    let frozen = freeze(&cluster.at(1), &key_scope("vault")).await.unwrap();
    cluster.launch(0, &[]);
    cluster.wait_serving(0).await;
    // Each newly scheduled destruction of another KEK's version proves that one more background round has run.
    for number in [1, 2] {
        change(&client, "other", KekChange::Destroy(KekNumber(number), 1)).await.unwrap();
        wait_destroyed(&client, "other", number).await;
    }
    assert_eq!((state(&client, "vault", 1).await.as_str(), destroyed_count(&cluster.at(0)).await), ("destroying", 2));
    unfreeze(&client, &key_scope("vault"), &[&frozen]).await.unwrap();
    wait_destroyed(&client, "vault", 1).await;
    assert_eq!(destroyed_count(&cluster.at(0)).await, 3);

    // A destruction that was not yet due is also blocked. The home node is down when the KEK is frozen.
    change(&client, "vault", KekChange::Destroy(KekNumber(2), 5)).await.unwrap();
    cluster.kill(0);
    let frozen = freeze(&cluster.at(1), &key_scope("vault")).await.unwrap();
    cluster.launch(0, &[]);
    cluster.wait_serving(0).await;
    for _ in 0..2 {
        change(&client, "other", KekChange::Rotate).await.unwrap();
    }
    // The first of these destructions is due later than the frozen KEK's.
    for (number, seconds) in [(3, 5), (4, 1)] {
        change(&client, "other", KekChange::Destroy(KekNumber(number), seconds)).await.unwrap();
        wait_destroyed(&client, "other", number).await;
    }
    assert_eq!(
        (state(&client, "vault", 2).await.as_str(), destroyed_count(&cluster.at(0)).await),
        ("pending-destruction", 2)
    );
    assert_eq!(reason(change(&client, "vault", KekChange::Cancel(KekNumber(2))).await), Reason::Frozen);
    unfreeze(&client, &key_scope("vault"), &[&frozen]).await.unwrap();
    wait_destroyed(&client, "vault", 2).await;
    verify_audit_logs(&cluster).await;
}

/// The freeze arrives after the home node's decision: before it stores the name, or before it asks its peers.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn frozen_nodes_grant_no_name_to_a_new_hsm_key() {
    let cluster = Cluster::start().await;
    let home = cluster.at(0);
    let spec = in_hsm_of(0, HsmScheme::EcdsaP256, Purpose::Message);
    for (name, failpoint, expected) in
        [("late", "name.after", Reason::Participants), ("early", "name.before", Reason::Frozen)]
    {
        let intent = home.sign_intent(RequestParams::create_hsm_key(key(name), &spec)).unwrap();
        let pause = cluster.pause_at(0, failpoint);
        let freeze_meanwhile = async {
            pause.wait_reached().await;
            let frozen = freeze(&cluster.at(1), &Scope::All).await.unwrap();
            for i in 0..3 {
                wait_for_freezes(&cluster, i, 1).await;
            }
            drop(pause);
            frozen
        };
        let (created, frozen) = tokio::join!(home.create_key(&intent), freeze_meanwhile);
        assert_eq!(reason(created.map(drop)), expected);
        unfreeze(&home, &Scope::All, &[&frozen]).await.unwrap();
        for i in 0..3 {
            wait_for_freezes(&cluster, i, 0).await;
        }
        home.create_key(&intent).await.unwrap();
    }
    verify_audit_logs(&cluster).await;
}
