//! The lifecycle of KEK versions from creation to destruction, with nodes killed at every durable write.

use crate::harness::cluster::{Cluster, NODE_1};
use crate::harness::requests::*;
use crate::harness::vault::*;
use crate::harness::wait::wait_until;
use tally_client::{Client, ClientError, RequestParams, RequestState};
use tally_domain::{KekChange, KekNumber, Reason, RequestId};

pub async fn wait_destroyed(client: &Client, name: &str, number: u32) {
    let is_destroyed = async || state(client, name, number).await == "destroyed";
    wait_until(&format!("version {number} of {name} is destroyed"), is_destroyed).await;
}

/// Restarts a node with the failpoint `failpoint`, runs `work` to trigger it, and restarts the node after it dies.
pub async fn crash_at<T>(
    cluster: &mut Cluster,
    node: usize,
    failpoint: &str,
    work: impl AsyncFnOnce(Client) -> T,
) -> T {
    cluster.kill(node);
    cluster.launch(node, &[("TALLY_FAILPOINT", failpoint)]);
    cluster.wait_serving(node).await;
    let done = work(cluster.at(node)).await;
    cluster.wait_for_crash(node).await;
    cluster.launch(node, &[]);
    cluster.wait_serving(node).await;
    done
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_enabled_kek_versions_work_and_destruction_is_permanent() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    create_kek(&client, "vault", 0).await.unwrap();
    let first = KekNumber(1);
    let to_unwrap = async |client: &Client, blob: &[u8]| bytes(unwrap_with(client, "vault", ledger(), blob).await);
    let to_wrap = client.sign_intent(RequestParams::generate_data_key(key("vault"), ledger(), 32, true)).unwrap();
    let blob = client.generate_data_key(&to_wrap).await.unwrap().wrapped.blob;

    let off = change(&client, "vault", KekChange::Disable(first)).await.unwrap();
    assert_eq!(off.version.state, "disabled");
    for outcome in [
        to_unwrap(&client, &blob).await.map(drop),
        rewrap(&client, "vault", &blob, None).await.map(drop),
        generate_data_key(&client, "vault", 32, false).await.map(drop),
        // A retry of an earlier request does not return its data key while the version is disabled.
        client.generate_data_key(&to_wrap).await.map(drop),
    ] {
        assert_eq!(reason(outcome), Reason::KekDisabled);
    }
    assert_eq!(reason(change(&client, "vault", KekChange::Disable(first)).await), Reason::KekState);
    assert_eq!(reason(change(&client, "vault", KekChange::Cancel(first)).await), Reason::KekState);
    assert_eq!(reason(change(&client, "vault", KekChange::Enable(KekNumber(2))).await), Reason::KekVersionUnknown);
    change(&client, "vault", KekChange::Enable(first)).await.unwrap();
    let secret = to_unwrap(&client, &blob).await.unwrap();

    change(&client, "vault", KekChange::Rotate).await.unwrap();
    for seconds in [0, 30 * 24 * 3_600 + 1] {
        let outcome = change(&client, "vault", KekChange::Destroy(first, seconds)).await;
        assert_eq!(reason(outcome), Reason::ParameterRange);
    }
    // Schedule the destruction in one day, then cancel it.
    let intent =
        client.sign_intent(RequestParams::change_kek(key("vault"), KekChange::Destroy(first, 86_400))).unwrap();
    let pending = client.change_kek(&intent).await.unwrap();
    assert_eq!(pending.version.state, "pending-destruction");
    assert_eq!(reason(to_unwrap(&client, &blob).await), Reason::KekDisabled);
    cluster.kill(0);
    cluster.launch(0, &[]);
    cluster.wait_serving(0).await;
    let client = cluster.client("payouts-1");
    assert_eq!(state(&client, "vault", 1).await, "pending-destruction");
    assert_eq!(change(&client, "vault", KekChange::Cancel(first)).await.unwrap().version.state, "disabled");
    // Repeating the intent returns the original response and changes nothing.
    assert_eq!(client.change_kek(&intent).await.unwrap(), pending);
    assert_eq!(state(&client, "vault", 1).await, "disabled");
    change(&client, "vault", KekChange::Enable(first)).await.unwrap();
    assert_eq!(to_unwrap(&client, &blob).await.unwrap(), secret);
    let recreated = rewrap(&client, "vault", &blob, None).await.unwrap().blob;

    change(&client, "vault", KekChange::Destroy(first, 1)).await.unwrap();
    wait_destroyed(&client, "vault", 1).await;
    assert_eq!(reason(to_unwrap(&client, &blob).await), Reason::KekDestroyed);
    assert_eq!(reason(rewrap(&client, "vault", &recreated, Some(1)).await), Reason::KekDestroyed);
    for undo in [KekChange::Enable(first), KekChange::Cancel(first), KekChange::Destroy(first, 1)] {
        assert_eq!(reason(change(&client, "vault", undo).await), Reason::KekDestroyed);
    }
    assert_eq!(to_unwrap(&client, &recreated).await.unwrap(), secret);
    assert_eq!(generate_data_key(&client, "vault", 32, false).await.unwrap().wrapped.by.version, KekNumber(2));
    verify_audit_logs(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_3_3_home_node_killed_at_any_durable_write_has_one_kek_and_one_outcome() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    for failpoint in ["name.before", "name.after", "activate.before", "activate.after"] {
        let name = format!("kek-{}", failpoint.replace('.', "-"));
        let intent = client.sign_intent(RequestParams::create_kek(key(&name), home(0))).unwrap();
        crash_at(&mut cluster, NODE_1, failpoint, async |node| node.create_kek(&intent).await.unwrap_err()).await;
        let created = client.create_kek(&intent).await.unwrap().kek;
        let again = client.create_kek(&intent).await.unwrap().kek;
        assert_eq!(
            (&created.versions, created.state.as_str(), created.versions.len()),
            (&again.versions, "active", 1),
            "{failpoint}"
        );
        let blob = wrap(&client, &name, b"secret").await.unwrap().blob;
        assert_eq!(unwrap_blob(&client, &name, &blob).await, b"secret", "{failpoint}");
    }
    let name = "kek-name-after";
    for (n, failpoint) in (1u8..).zip(["wrap.before", "wrap.after"]) {
        let id = RequestId([n; 16]);
        let (params, plain) = wrap_request(&client, name, id, failpoint.as_bytes());
        let intent = client.sign_intent(params).unwrap();
        crash_at(&mut cluster, NODE_1, failpoint, async |node| node.wrap(&intent, &plain).await.unwrap_err()).await;
        let stored = cluster.at(0).request(id).await;
        match failpoint {
            // Neither the request ID reservation nor the permit's audit log entry was stored.
            "wrap.before" => assert_eq!(reason(stored), Reason::RequestNotFound),
            _ => assert_eq!(stored.unwrap().state, RequestState::Completed(None)),
        }
        let wrapped = client.wrap(&intent, &plain).await.unwrap();
        assert_eq!(client.wrap(&intent, &plain).await.unwrap(), wrapped);
        assert_eq!(unwrap_blob(&client, name, &wrapped.blob).await, failpoint.as_bytes());
        // An unwrap interrupted before its response succeeds on retry, and is logged once.
        let intent = client.sign_intent(RequestParams::unwrap(key(name), ledger(), &wrapped.blob)).unwrap();
        crash_at(&mut cluster, NODE_1, failpoint, async |node| {
            node.unwrap(&intent, &wrapped.blob).await.map(drop).unwrap_err();
        })
        .await;
        for _ in 0..2 {
            let outcome = bytes(client.unwrap(&intent, &wrapped.blob).await);
            assert_eq!(outcome.unwrap(), failpoint.as_bytes());
        }
    }
    for (number, failpoint) in (2..).zip(["rotate.before", "rotate.after"]) {
        let intent = client.sign_intent(RequestParams::change_kek(key(name), KekChange::Rotate)).unwrap();
        crash_at(&mut cluster, NODE_1, failpoint, async |node| node.change_kek(&intent).await.unwrap_err()).await;
        assert_eq!(client.change_kek(&intent).await.unwrap().version.number, KekNumber(number), "{failpoint}");
        assert_eq!(client.kek(&key(name)).await.unwrap().versions.len(), number as usize, "{failpoint}");
    }
    verify_audit_logs(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn interrupted_destruction_completes_at_the_next_start() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    create_kek(&client, "vault", 0).await.unwrap();
    let places = ["destroying.before", "destroying.after", "destroyed.before", "destroyed.after"];
    for (number, failpoint) in (1..).zip(places) {
        let blob = wrap(&client, "vault", failpoint.as_bytes()).await.unwrap().blob;
        change(&client, "vault", KekChange::Rotate).await.unwrap();
        crash_at(&mut cluster, NODE_1, failpoint, async |node| {
            // A slow node reaches the failpoint before it sends the response. Its death shows that it accepted the
            // request.
            let outcome = change(&node, "vault", KekChange::Destroy(KekNumber(number), 1)).await;
            assert!(matches!(outcome, Ok(_) | Err(ClientError::Unreachable { .. })), "{outcome:?}");
        })
        .await;
        wait_destroyed(&client, "vault", number).await;
        assert_eq!(reason(bytes(unwrap_with(&client, "vault", ledger(), &blob).await)), Reason::KekDestroyed);
        let next = wrap(&client, "vault", b"next").await.unwrap();
        assert_eq!(
            (next.by.version, unwrap_blob(&client, "vault", &next.blob).await),
            (KekNumber(number + 1), b"next".to_vec())
        );
    }
    verify_audit_logs(&cluster).await;
}
