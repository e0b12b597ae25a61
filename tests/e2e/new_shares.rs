//! Refresh, repair and reshare on real nodes. Addresses stay the same, signing continues, and old shares are erased.

mod faults;
mod kills;
mod tombstones;

use crate::cards_keys::connect_to_hsm;
use crate::harness::admins::now;
use crate::harness::approvers::*;
use crate::harness::cluster::{Cluster, tallyd};
use crate::harness::requests::*;
use crate::harness::sinks;
use crate::harness::states::{LONG_S, wait_all_connected, wait_key_active, wait_sessions_idle};
use crate::key_retirement::{stored, tally};
use crate::signing::export_logs;
use std::sync::atomic::{AtomicBool, Ordering};
use tally_audit_verify::verify::{TrustedInputs, verify_together};
use tally_client::{Client, ClientError, NewShares, RequestParams, Signed, SignedIntent};
use tally_domain::key::KeyRecord;
use tally_domain::key::change::{ShareChange, ShareChangeParams};
use tally_domain::{Epoch, KeySpec, NodeName, Purpose, Reason, Scheme, Threshold};
use tally_ports::hsm::{Hsm as _, HsmError, SealingKeyId};

const RULES: &str = r#"
@id("new-shares")
permit (principal in Group::"operators", action in [Action::"refresh_key", Action::"repair_key", Action::"reshare_key"], resource)
when { context.shares.n >= 3 };

@id("no-spare") @approvals("2 of treasury")
permit (principal in Group::"operators", action == Action::"reshare_key", resource) when { context.shares.nodes.contains("node-1") };

@id("ends")
permit (principal in Group::"operators", action in [Action::"retire_key", Action::"destroy_key"], resource);
"#;

pub fn first_refresh(name: &str) -> RequestParams {
    RequestParams::change_shares(key(name), &ShareChangeParams { from: Epoch(1), change: ShareChange::Refresh })
}

fn node(i: usize) -> NodeName {
    NodeName::parse(&format!("node-{}", i + 1)).unwrap()
}

fn reshare(t: u32, nodes: &[usize]) -> ShareChange {
    ShareChange::Reshare { t, nodes: nodes.iter().copied().map(node).collect() }
}

fn record(cluster: &Cluster, i: usize, name: &str) -> KeyRecord {
    KeyRecord::from_bytes(&stored(cluster, i, "record FROM key", name)).unwrap()
}

fn change_intent(cluster: &Cluster, name: &str, change: ShareChange) -> SignedIntent {
    let from = record(cluster, 0, name).epoch;
    cluster.at(0).seal(RequestParams::change_shares(key(name), &ShareChangeParams { from, change })).unwrap()
}

async fn submit_change(cluster: &Cluster, i: usize, intent: &SignedIntent) -> Result<NewShares, ClientError> {
    cluster.at(i).change_shares(intent).await
}

async fn prepare_shares(cluster: &Cluster, intent: &SignedIntent) {
    cluster.at(0).prepare_shares(intent).await.unwrap();
}

async fn signature(cluster: &Cluster, i: usize, intent: &SignedIntent) -> Result<Signed, ClientError> {
    cluster.at(i).sign(intent).await
}

async fn change(cluster: &Cluster, name: &str, change: ShareChange) -> Result<NewShares, ClientError> {
    submit_change(cluster, 0, &change_intent(cluster, name, change)).await
}

/// Waits until all nodes except those in `unreachable` have switched epochs and erased their old shares. The request is
/// idempotent and its response names the lagging nodes, so it serves as the probe. Every call must succeed.
async fn wait_confirmed(cluster: &Cluster, i: usize, intent: &SignedIntent, unreachable: &[NodeName]) -> NewShares {
    let by_all =
        async |_| Some(submit_change(cluster, i, intent).await.unwrap()).filter(|done| done.behind == unreachable);
    poll_request(cluster, i, "all that run must confirm the switch", by_all).await
}

/// A change that all nodes have confirmed.
async fn change_and_confirm(cluster: &Cluster, name: &str, change: ShareChange) -> NewShares {
    wait_confirmed(cluster, 0, &change_intent(cluster, name, change), &[]).await
}

/// Waits until all nodes have the key's newest epoch and have erased the old share. The erasure also uses up an
/// operator's consent to a repair.
async fn wait_for_newest_epoch(cluster: &Cluster, name: &str) {
    let newest = (0..cluster.nodes.len()).map(|i| record(cluster, i, name).epoch).max().unwrap();
    for i in 0..cluster.nodes.len() {
        poll_request(cluster, i, "it must switch", async |_| (record(cluster, i, name).epoch >= newest).then_some(()))
            .await;
        wait_no_epoch_rows(cluster, i, "state = 'replaced'").await;
    }
}

/// Returns an error's reason and one of its metadata values.
fn refusal(outcome: Result<NewShares, ClientError>, fact: &str) -> (Reason, String) {
    let refused = outcome.unwrap_err().refused().unwrap().clone();
    (refused.reason, refused.metadata.get(fact).cloned().unwrap_or_else(|| panic!("{refused:?}")))
}

fn accept_repair(cluster: &Cluster, i: usize, name: &str, repaired: usize) {
    let mut command = tallyd(&cluster.nodes[i].dir.join("node.toml"));
    assert!(command.args(["--accept-repair", name, node(repaired).as_str()]).output().unwrap().status.success());
}

fn database(cluster: &Cluster, i: usize) -> rusqlite::Connection {
    rusqlite::Connection::open(cluster.nodes[i].dir.join("data/tally.db")).unwrap()
}

/// Waits until none of a node's epoch rows matches the SQL condition.
async fn wait_no_epoch_rows(cluster: &Cluster, i: usize, condition: &str) {
    let sql = format!("SELECT count(*) = 0 FROM key_epoch WHERE {condition}");
    poll_request(cluster, i, condition, async |_| {
        database(cluster, i).query_row(&sql, [], |row| row.get::<_, bool>(0)).unwrap().then_some(())
    })
    .await;
}

async fn start(cluster: &mut Cluster, i: usize, env: &[(&str, &str)]) {
    cluster.launch(i, env);
    cluster.wait_serving(i).await;
}

async fn create_3_of(cluster: &Cluster, name: &str, scheme: Scheme, purpose: Purpose) -> Vec<u8> {
    let threshold = Threshold::new(3, cluster.nodes.len() as u32).unwrap();
    let client = cluster.client("payouts-1");
    client
        .create_key(
            &client.sign_intent(RequestParams::create_key(key(name), KeySpec { scheme, purpose, threshold })).unwrap(),
        )
        .await
        .unwrap();
    client.key(&key(name)).await.unwrap().public_key
}

async fn assert_fast_signs(cluster: &Cluster, i: usize, public_key: &[u8]) {
    let intent = cluster.at(i).seal(message_params("same key")).unwrap();
    verify_ed25519(public_key, b"same key", &signature(cluster, i, &intent).await.unwrap().signature);
}

/// Starts five signers with the key `fast`, as [`create_reshared`] leaves it. Also returns its public key.
async fn start_with_fast() -> (Cluster, Vec<u8>) {
    let cluster = Cluster::prepare(5).with_rules(RULES).started().await;
    let fast = create_reshared(&cluster, "fast", Scheme::Ed25519, Purpose::Message).await;
    (cluster, fast)
}

/// Creates a key on all nodes, reshares it to 2 of nodes 1 to 3, and refreshes it. Returns its original public key.
async fn create_reshared(cluster: &Cluster, name: &str, scheme: Scheme, purpose: Purpose) -> Vec<u8> {
    let public_key = create_3_of(cluster, name, scheme, purpose).await;
    for i in 0..cluster.nodes.len() {
        wait_key_active(cluster, i, name).await;
    }
    assert_eq!(change_and_confirm(cluster, name, reshare(2, &[0, 1, 2])).await.epoch, Epoch(2));
    assert_eq!(change_and_confirm(cluster, name, ShareChange::Refresh).await.epoch, Epoch(3));
    // A holder needs the former holders until it has copied their request IDs.
    for i in 0..3 {
        wait_no_epoch_rows(cluster, i, "until = -1").await;
    }
    public_key
}

async fn assert_logs_verify_and_nobody_is_banned(cluster: &Cluster) {
    let bundle = tally_node::load_bundle(&cluster.file("policy")).unwrap();
    let logs = export_logs(cluster).await;
    verify_together(TrustedInputs::from(bundle.roster()).with_rules(&[&BundleApprovers(&bundle)]), &logs).unwrap();
    for i in 0..cluster.nodes.len() {
        assert_eq!(cluster.at(i).node().await.unwrap().bans, []);
    }
}

/// Checks the audit logs, the bans and the events that a scenario has left.
async fn assert_clean_history(cluster: &Cluster) {
    sinks::assert_emitted(cluster, 0, &["key.reshared"]).await;
    assert_logs_verify_and_nobody_is_banned(cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_get_new_shares_and_keep_their_addresses() {
    let cluster = Cluster::prepare(4).with_rules(RULES).started().await;
    let hot = create_reshared(&cluster, "hot", Scheme::EcdsaSecp256k1, Purpose::Transaction).await;
    let fast = create_reshared(&cluster, "fast", Scheme::Ed25519, Purpose::Message).await;
    assert_eq!(recover_public_key(&sign(&cluster.at(1), pay(0, 1)).await.unwrap()), hot);
    assert_fast_signs(&cluster, 2, &fast).await;
    assert_eq!(reason(sign(&cluster.at(3), pay(1, 1)).await), Reason::NoShare);
    assert!(stored(&cluster, 3, "sealed_share FROM key", "hot").is_empty());
    assert_logs_verify_and_nobody_is_banned(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_scheme_signs_while_its_shares_change() {
    let cluster = &Cluster::prepare(5).with_rules(RULES).started().await;
    let fast = &create_3_of(cluster, "fast", Scheme::Ed25519, Purpose::Message).await;
    let hot = create_3_of(cluster, "hot", Scheme::EcdsaSecp256k1, Purpose::Transaction).await;
    let tap = create_3_of(cluster, "tap", Scheme::Taproot, Purpose::Message).await;
    let client = cluster.client("payouts-1");
    let is_done = AtomicBool::new(false);
    let old = record(cluster, 4, "hot");
    let sealed = stored(cluster, 4, "sealed_share FROM key", "hot");
    let changing = async {
        for name in ["hot", "tap", "fast"] {
            let child =
                client.derive(&key(name), &tally_domain::DerivationPath::parse("m/0/7").unwrap()).await.unwrap();
            // The second leader holds no share.
            let first = change_and_confirm(cluster, name, reshare(2, &[0, 1, 2])).await;
            let second = wait_confirmed(cluster, 4, &change_intent(cluster, name, ShareChange::Refresh), &[]).await;
            assert_eq!((first.epoch, second.epoch), (Epoch(2), Epoch(3)));
            assert_eq!(
                client.derive(&key(name), &tally_domain::DerivationPath::parse("m/0/7").unwrap()).await.unwrap(),
                child
            );
        }
        is_done.store(true, Ordering::Relaxed);
    };
    let signing = async {
        for nonce in 0.. {
            let is_last = is_done.load(Ordering::Relaxed);
            assert_eq!(recover_public_key(&sign(&client, pay(nonce, 1)).await.unwrap()), hot);
            assert_eq!(
                sign(&client, RequestParams::sign_message(key("tap"), b"hi".to_vec())).await.unwrap().public_key,
                tap
            );
            verify_ed25519(fast, b"same key", &sign(&client, message_params("same key")).await.unwrap().signature);
            if is_last {
                break;
            }
        }
    };
    tokio::join!(changing, signing);
    assert_eq!(reason(sign(&cluster.at(4), pay(0, 1)).await), Reason::NoShare);
    assert!(stored(cluster, 4, "sealed_share FROM key", "hot").is_empty());
    let hsm = tokio::task::block_in_place(|| connect_to_hsm(&cluster.nodes[4].hsm));
    let opened = hsm.unseal(
        SealingKeyId::derive(&old.name, old.epoch, &old.request_id),
        old.share_aad(&node(4)).0.to_vec(),
        sealed,
    );
    assert!(matches!(opened.await, Err(HsmError::KeyNotFound { .. })), "a copy of the old database is worthless");
    assert_clean_history(cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_changes_are_refused_with_a_reason() {
    let (cluster, _) = &mut start_with_fast().await;
    create_reshared(cluster, "tap", Scheme::Taproot, Purpose::Message).await;
    let client = cluster.at(0);
    for (bad, expected_text) in [
        (reshare(4, &[0, 1, 2]), "threshold 4 of 3"),
        (reshare(2, &[0, 1, 8]), "node-9 is not a signer"),
        (ShareChange::Repair([node(4)].into()), "node-5 is not a holder"),
        (ShareChange::Repair([node(0), node(1)].into()), "from their backups"),
    ] {
        let (reason, detail) = refusal(change(cluster, "fast", bad).await, "detail");
        assert!(reason == Reason::ParameterRange && detail.contains(expected_text), "{reason:?}: {detail}");
    }
    assert_eq!(reason(change(cluster, "fast", reshare(2, &[3, 4])).await), Reason::PolicyDenied);
    let stale = submit_change(cluster, 0, &client.sign_intent(first_refresh("fast")).unwrap()).await;
    assert_eq!(refusal(stale, "epoch"), (Reason::StaleEpoch, "3".into()));

    let [one, other] = [(); 2].map(|()| change_intent(cluster, "fast", ShareChange::Refresh));
    // Concurrent requests may block each other. Retrying each then shows which one has won.
    let raced = tokio::join!(submit_change(cluster, 0, &one), submit_change(cluster, 1, &other));
    assert!(raced.0.is_err() || raced.1.is_err(), "{raced:?}");
    wait_sessions_idle(cluster, 0..5).await;
    let one = submit_change(cluster, 0, &one).await;
    let other = submit_change(cluster, 1, &other).await;
    assert!((raced.0.is_err() || one.is_ok()) && (raced.1.is_err() || other.is_ok()), "{raced:?} {one:?} {other:?}");
    assert_ne!(one.is_ok(), other.is_ok(), "{one:?} {other:?}");
    assert_eq!(reason(one.and(other)), Reason::StaleEpoch);
    wait_for_newest_epoch(cluster, "fast").await;

    assert_eq!(tally(cluster, "freeze --key fast").0, 0);
    // The command skips a slow node, so the freeze may have been sent to a different one.
    poll_request(cluster, 0, "it must hear of the freeze", async |c: Client| c.freezes().await.ok()?.pop()).await;
    assert_eq!(reason(change(cluster, "fast", reshare(2, &[0, 1, 3])).await), Reason::Frozen);
    change_and_confirm(cluster, "fast", ShareChange::Refresh).await;
    assert_eq!(tally(cluster, "unfreeze --key fast").0, 0);

    cluster.kill(2);
    let (exit, reported) = tally(cluster, "key refresh fast");
    assert!(
        exit == 5
            && ["PARTICIPANTS", r#""waits_for":"node-3""#, "until"].iter().all(|w| reported.to_string().contains(w)),
        "{reported}"
    );
    // A reshare can drop an unreachable holder, which catches up when it returns.
    wait_confirmed(cluster, 0, &change_intent(cluster, "tap", reshare(2, &[0, 1, 3])), &[node(2)]).await;
    start(cluster, 2, &[]).await;
    let is_erased = async |_| stored(cluster, 2, "sealed_share FROM key", "tap").is_empty().then_some(());
    poll_request(cluster, 2, "it must erase its share", is_erased).await;
    wait_all_connected(cluster).await;
    assert_clean_history(cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn prepared_shares_are_activated_or_discarded() {
    let (cluster, fast) = &mut start_with_fast().await;
    let before = record(cluster, 1, "fast");
    let (exit, reported) = tally(cluster, "key reshare fast --threshold 3 --nodes node-1,node-2,node-4 --dry-run");
    assert_eq!((exit, &reported["plan"]["after"]["nodes"][2]), (0, &"node-4".into()), "{reported}");
    let prepare =
        |cluster: &Cluster| tally(cluster, "key refresh fast --prepare").1["request_id"].as_str().unwrap().to_owned();
    let stopped = prepare(cluster);
    assert!(!stored(cluster, 1, "max(sealed_share) FROM key_epoch", "fast").is_empty());
    assert_eq!(tally(cluster, &format!("request cancel {stopped}")).0, 0);
    assert_eq!(tally(cluster, &format!("key refresh fast --request-id {stopped}")).1["reason"], "CANCELLED");
    wait_no_epoch_rows(cluster, 1, "state IN ('prepared', 'discarded')").await;

    // A prepared share expires with its request. The test moves that time into the past instead of waiting for it.
    let requested_at = now();
    let (exit, reported) = tally(cluster, &format!("key refresh fast --prepare --valid-for {LONG_S}s"));
    assert_eq!(exit, 0, "{reported}");
    let expiry = requested_at.plus(LONG_S * 1_000).0..=now().plus(LONG_S * 1_000).0;
    wait_sessions_idle(cluster, 0..3).await;
    for i in 0..3 {
        cluster.kill(i);
        let sql = "UPDATE key_epoch SET until = 1 WHERE state = 'prepared' AND until BETWEEN ?1 AND ?2";
        let between = [expiry.start(), expiry.end()].map(|ms| i64::try_from(*ms).unwrap());
        assert_eq!(database(cluster, i).execute(sql, between).unwrap(), 1, "node {i}");
        start(cluster, i, &[]).await;
    }
    wait_all_connected(cluster).await;
    for i in 0..3 {
        wait_no_epoch_rows(cluster, i, "state IN ('prepared', 'discarded')").await;
    }

    let taken = prepare(cluster);
    let share = stored(cluster, 1, "max(sealed_share) FROM key_epoch", "fast");
    assert_fast_signs(cluster, 1, fast).await;
    assert_eq!(record(cluster, 1, "fast"), before);
    for _ in 0..2 {
        let (_, reported) = tally(cluster, &format!("key refresh fast --request-id {taken}"));
        assert_eq!(
            (&reported["verdict"], &reported["epoch"]),
            (&"switched".into(), &(before.epoch.0 + 1).into()),
            "{reported}"
        );
    }
    wait_for_newest_epoch(cluster, "fast").await;
    assert_eq!(stored(cluster, 1, "sealed_share FROM key", "fast"), share);
    assert_clean_history(cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repair_needs_every_operator() {
    let (cluster, fast) = &mut start_with_fast().await;
    cluster.kill(2);
    database(cluster, 2)
        .execute_batch("DELETE FROM key WHERE name = 'fast'; DELETE FROM key_epoch WHERE name = 'fast'")
        .unwrap();
    start(cluster, 2, &[]).await;
    wait_all_connected(cluster).await;
    let repair = async || change(cluster, "fast", ShareChange::Repair([node(2)].into())).await;
    assert_eq!(
        refusal(change(cluster, "fast", ShareChange::Refresh).await, "node"),
        (Reason::RepairNeeded, "node-3".into())
    );
    assert_eq!(refusal(repair().await, "node"), (Reason::RepairNotAccepted, "node-1,node-2".into()));
    accept_repair(cluster, 0, "fast", 2);
    accept_repair(cluster, 1, "hot", 2);
    assert_eq!(refusal(repair().await, "node"), (Reason::RepairNotAccepted, "node-2".into()));
    faults::an_impostor_cannot_lead_itself_to_a_share(cluster).await;
    accept_repair(cluster, 1, "fast", 2);
    let (exit, reported) = tally(cluster, "key repair fast --node node-9 --dry-run");
    assert!(exit == 2 && reported.to_string().contains("node-9 holds no share of fast"), "{exit}: {reported}");
    assert_eq!(tally(cluster, "key repair fast --node node-3").1["verdict"], "switched");
    wait_for_newest_epoch(cluster, "fast").await;
    assert_fast_signs(cluster, 2, fast).await;
    assert_eq!(reason(repair().await), Reason::RepairNotAccepted, "a consent serves once");
    assert_clean_history(cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reshare_needs_approval_and_key_can_still_be_retired() {
    let cluster = &Cluster::prepare(5).with_rules(RULES).started().await;
    create_reshared(cluster, "tap", Scheme::Taproot, Purpose::Message).await;
    let client = cluster.at(0);
    let intent = change_intent(cluster, "tap", reshare(2, &[0, 4]));
    assert_eq!(reason(submit_change(cluster, 0, &intent).await), Reason::ApprovalsRequired);
    let displayed = wait_for_verdicts(cluster, 1, intent.request_id(), 0).await;
    assert!(format!("{displayed:?}").contains("signers afterwards: 2 of node-1,node-5"), "{displayed:?}");
    for approver in ["alice", "bob"] {
        submit_approval(&client, intent.request_id(), approver).await.unwrap();
    }
    // Only one holder stays, so a departing holder must also act as a dealer.
    assert_eq!(submit_change(cluster, 0, &intent).await.unwrap().rule.as_deref(), Some("no-spare"));
    wait_for_newest_epoch(cluster, "tap").await;
    signature(cluster, 4, &client.sign_intent(RequestParams::sign_message(key("tap"), b"hi".to_vec())).unwrap())
        .await
        .unwrap();

    let late = change_intent(cluster, "tap", reshare(2, &[0, 1, 2]));
    prepare_shares(cluster, &late).await;
    assert_eq!(tally(cluster, "key retire tap --yes").0, 0);
    assert_eq!(reason(submit_change(cluster, 0, &late).await), Reason::KeyRetired);
    assert_eq!(tally(cluster, "key destroy tap --yes").0, 0);
    wait_no_epoch_rows(cluster, 1, "name = 'tap' AND state NOT IN ('active', 'erased')").await;
    assert_clean_history(cluster).await;
}
