//! Follows docs/operate/upgrades.md: a cluster of the last release is upgraded node by node, and then switches to
//! the native ECDSA engine, while clients keep signing.

use crate::backups::rebuild::{grant, serve};
use crate::harness::admins::{self, ALICE, BOB, TestBundle, wait_active};
use crate::harness::cluster::{Cluster, NATIVE_ENGINE};
use crate::harness::requests::*;
use crate::harness::states::wait_all_connected;
use crate::harness::wait::{wait_for, wait_until};
use crate::harness::{programs, released};
use crate::key_retirement::stored;
use crate::policy_refusals::raw_bundle;
use crate::releases::restart_with;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use tally_client::{Client, RequestParams, Signed, SignedIntent};
use tally_domain::{Purpose, Reason, Scheme};
use tokio::task::JoinHandle;

/// An encrypted share of the native engine is smaller than this. One of the legacy engine is many times larger.
const SCALAR_SHARE_MAX_BYTES: usize = 1_000;

/// A payment of a millionth of a USDC. It is under a limit, so every node must vote for it.
fn payment(number: u64) -> RequestParams {
    RequestParams::sign_evm(key("hot"), "eip155:1", usdc(1, number, 1))
}

/// A message. It is under no limit, so any two nodes can sign it.
fn message(number: u64) -> RequestParams {
    RequestParams::sign_personal_message(key("said"), format!("message {number}").into_bytes())
}

/// A client that signs one request after the other, each with the next node as its leader.
struct Caller {
    count: Arc<AtomicU64>,
    stop: Arc<AtomicBool>,
    task: JoinHandle<()>,
}

impl Caller {
    fn start(client: Client, public_key: Vec<u8>, params: fn(u64) -> RequestParams) -> Self {
        let count = Arc::new(AtomicU64::new(0));
        let stop = Arc::new(AtomicBool::new(false));
        let counted = count.clone();
        let stopped = stop.clone();
        let task = tokio::spawn(async move {
            let mut nonce_points = BTreeSet::new();
            for number in (0..).take_while(|_| !stopped.load(SeqCst)) {
                let intent = client.sign_intent(params(number)).unwrap();
                let leader = number as usize;
                let signed = result(client.rotated(leader % 3), intent.clone()).await;
                assert_eq!(recover_public_key(&signed), public_key);
                assert!(nonce_points.insert(signed.signature[..32].to_vec()));
                assert_eq!(result(client.rotated((leader + 1) % 3), intent).await, signed, "signed twice");
                counted.fetch_add(1, SeqCst);
            }
        });
        Self { count, stop, task }
    }
}

/// Submits a request again for as long as the error says that this may help.
async fn result(client: Client, intent: SignedIntent) -> Signed {
    wait_for("the request is signed", async move || match client.sign(&intent).await {
        Err(error) if error.is_transient() => None,
        outcome => Some(outcome.unwrap()),
    })
    .await
}

/// Waits until every node has been the first choice for a new request of each caller.
async fn wait_for_progress(callers: &[Caller]) {
    let wanted: Vec<_> = callers.iter().map(|caller| caller.count.load(SeqCst) + 4).collect();
    wait_until("the callers have signed", async || {
        assert!(callers.iter().all(|caller| !caller.task.is_finished()), "a caller has failed");
        callers.iter().zip(&wanted).all(|(caller, wanted)| caller.count.load(SeqCst) >= *wanted)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn released_cluster_is_upgraded_and_switched_to_the_native_engine_while_it_signs() {
    let mut cluster = released::prepare_unsigned().with_edition(2);
    // The limits and prices of later releases need a later edition.
    std::fs::remove_file(cluster.file("policy/prices.toml")).unwrap();
    std::fs::copy(released::recorded_path("0.2.0", "policy/limits.toml"), cluster.file("policy/limits.toml")).unwrap();
    let first = admins::sign_first(&cluster, 30 * admins::DAY_MS);
    (0..3).for_each(|i| cluster.enable_backups(i));
    serve(&mut cluster, &[0, 1, 2]).await;
    let client = cluster.client("payouts-1");
    let hot = create_hot(&client).await;
    let said = create(&client, "said", Scheme::EcdsaSecp256k1, Purpose::Message).await;
    cluster.wait_for_share_backups().await;
    let backup = |cluster: &Cluster| std::fs::read(cluster.file(&cluster.backup_files(0, "share.hot")[0])).unwrap();
    let address = |cluster: &Cluster| cluster.run_json(0, "tally key address hot --path m/0/7");
    let released_backup = backup(&cluster);
    let released_address = address(&cluster);

    let callers = [Caller::start(client.clone(), hot.clone(), payment), Caller::start(client, said, message)];
    wait_for_progress(&callers).await;
    for i in 0..3 {
        restart_with(&mut cluster, i, programs::path("tallyd")).await;
        wait_for_progress(&callers).await;
    }
    let second = switch(&cluster, &first).await;
    wait_for_progress(&callers).await;
    // The node loses its pairings, and its peers still have theirs.
    cluster.kill(1);
    serve(&mut cluster, &[1]).await;
    wait_for_progress(&callers).await;
    callers.iter().for_each(|caller| caller.stop.store(true, SeqCst));
    for caller in callers {
        caller.task.await.unwrap();
    }

    a_crash_interrupts_no_check(&mut cluster, &hot).await;
    the_switch_cannot_be_undone(&cluster, &second).await;
    for i in 0..3 {
        assert_eq!(cluster.at(i).node().await.unwrap().bans, []);
        assert!(!cluster.log_of(i).contains("cheated"), "node {i}");
    }
    admins::verify_logs(&cluster, &[&first, &second]).await;
    assert!(backup(&cluster) == released_backup);
    restore_and_refresh(&mut cluster, &second, &hot).await;
    assert_eq!(address(&cluster), released_address);
}

/// Raises the edition and selects the engine, in one bundle.
async fn switch(cluster: &Cluster, first: &TestBundle) -> TestBundle {
    released::wait_all_updated(cluster).await;
    let engine = || cluster.run_json(0, "tally policy show --active")["ecdsa_engine"].clone();
    assert_eq!(engine(), "legacy");
    let notices = async || {
        let findings = cluster.at(0).node_status().await.unwrap().health.unwrap().findings;
        ["old_edition", "legacy_engine"].map(|kind| findings.iter().any(|finding| finding.kind.as_str() == kind))
    };
    assert_eq!(notices().await, [true, true]);
    let second = first.next(2, ("bundle.toml", "edition = 2\n", NATIVE_ENGINE), &[ALICE, BOB]);
    assert_eq!(admins::propose(&cluster.at(0), &second).await.unwrap().proposal.state, "waiting");
    for i in 0..3 {
        wait_active(cluster, i, &second).await;
    }
    assert_eq!(engine(), "native");
    assert_eq!(notices().await, [true, false], "edition 3 is still old");
    second
}

/// Shows that the native engine signs, although the shares are still the legacy engine's. With the legacy engine, this
/// crash would count as an interrupted check, as in `interrupted_checks`.
async fn a_crash_interrupts_no_check(cluster: &mut Cluster, hot: &[u8]) {
    // After a restart, the leader has no presignature, and makes one in the session.
    cluster.stop(0);
    serve(cluster, &[0]).await;
    let interrupted = async |cluster: &Cluster| cluster.at(0).node().await.unwrap().suspicions.interrupted_checks;
    let before = interrupted(cluster).await;
    let leader = cluster.at(0);
    let vote = cluster.pause_at(0, "vote.before");
    let intent = leader.sign_intent(payment(2_000_000)).unwrap();
    let call = tokio::spawn(result(leader, intent));
    vote.wait_reached().await;
    cluster.kill(0);
    drop(vote);
    serve(cluster, &[0]).await;
    assert_eq!(recover_public_key(&call.await.unwrap()), hot);
    assert_eq!(interrupted(cluster).await, before);
}

async fn the_switch_cannot_be_undone(cluster: &Cluster, active: &TestBundle) {
    let mut files = active.files.clone();
    files.insert("bundle.toml".into(), b"version = 3\nedition = 3\n".to_vec());
    let back = raw_bundle(active, &files, |_| {});
    for i in 0..3 {
        let error = cluster.at(i).propose(back.clone()).await.unwrap_err();
        let refused = error.refused().unwrap();
        assert_eq!(refused.reason, Reason::BundleInvalid);
        assert!(refused.metadata["detail"].contains("`ecdsa_engine = \"native\"`"), "{refused:?}");
    }
}

/// The first node is lost, and restores the release's backup. The refresh that follows leaves shares that only the
/// native engine can use.
async fn restore_and_refresh(cluster: &mut Cluster, active: &TestBundle, hot: &[u8]) {
    let share_bytes = |cluster: &Cluster, i: usize| stored(cluster, i, "sealed_share FROM key", "hot").len();
    assert!((0..3).all(|i| share_bytes(cluster, i) > SCALAR_SHARE_MAX_BYTES));
    cluster.enrol_machine(0, "signer", active).await;
    cluster.enable_backups(0);
    grant(cluster, 0, "medium-1");
    let restored = cluster.run_text(0, "tallyd --config node-1/node.toml --restore medium-1.grant");
    assert!(restored.contains("key hot: epoch 1"), "{restored}");
    serve(cluster, &[0]).await;
    cluster.wait_synced(0).await;
    wait_all_connected(cluster).await;
    cluster.run_text(0, "tally key refresh hot");
    cluster.wait_for_share_backups().await;
    for i in 0..3 {
        assert!(share_bytes(cluster, i) < SCALAR_SHARE_MAX_BYTES, "{}", share_bytes(cluster, i));
        assert_eq!(recover_public_key(&sign(&cluster.at(i), payment(1_000_000 + i as u64)).await.unwrap()), hot);
    }
}
