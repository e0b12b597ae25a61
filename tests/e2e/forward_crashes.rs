//! A forward is sent at most once, although its home node is killed, replaced by a replica or restored.

use crate::console_calls::cancellation_of;
use crate::forward::{CVV, charge, code, give_cvv, send, signed, store_card};
use crate::harness::cards::{CANARY, create_domain};
use crate::harness::cluster::{Cluster, ClusterSpec, tallyd};
use crate::harness::processor::{self, Behavior, FORWARD_RULE, TestProcessor, wait_for_requests};
use crate::harness::replicas::{self, client_at, owner};
use crate::harness::states::wait_all_connected;
use crate::harness::vault::{found_in_files, verify_audit_logs};
use crate::harness::wait::wait_for;
use crate::harness::{admins, ports};
use crate::hsm_backups::restore;
use crate::rollback::{copy, wait_accepted, wait_for_peer_checkpoints};
use tally_client::forward::{Forward, SignedForward};
use tally_client::{Client, RequestState};
use tally_domain::token::CardToken;
use tally_domain::{RequestId, UnixMillis};
use tally_node::timings::Task;
use tally_store_replica::testing::{Postgres, url};

const THREE: ClusterSpec<'_> = ClusterSpec { signers: 3, witnesses: 0, limits: None };

/// The moment at which the node dies.
#[derive(Debug, Clone, Copy)]
enum Moment {
    /// It is paused at this failpoint.
    Write(&'static str),
    /// The processor has read the request, and has not responded.
    Waiting,
}

/// Each step of a forward, the charges after the node has died there and the intent was repeated, and whether the
/// repetition then gets a response.
const STEPS: [(Moment, usize, bool); 5] = [
    (Moment::Write("complete.before"), 1, true),
    (Moment::Write("complete.after"), 0, false),
    (Moment::Waiting, 1, false),
    (Moment::Write("finalize.before"), 1, false),
    (Moment::Write("finalize.after"), 1, true),
];

/// Sends a forward in the background, and returns when the first node has reached `moment`. The node stays there until
/// the returned guard is dropped.
async fn run_until(
    cluster: &Cluster,
    processor: &TestProcessor,
    forward: &SignedForward,
    moment: Moment,
) -> (tokio::task::JoinHandle<bool>, impl Sized + use<>) {
    let client = cluster.at(0);
    let forward = forward.clone();
    let before = processor.count();
    let hold = if let Moment::Write(failpoint) = moment { Some(cluster.pause_at(0, failpoint)) } else { None };
    processor.set(if hold.is_some() { Behavior::Approve } else { Behavior::Stall });
    let call = tokio::spawn(async move { client.forward(&forward).await.is_ok() });
    match &hold {
        Some(hold) => hold.wait_reached().await,
        None => drop(wait_for_requests(processor, before + 1).await),
    }
    (call, hold)
}

async fn assert_outcome(client: &Client, forward: &SignedForward, is_answered: bool, moment: Moment) {
    for _ in 0..2 {
        match client.forward(forward).await {
            Ok(response) => assert!(is_answered && response.status == 200, "{moment:?}: {response:?}"),
            refused => assert_eq!((code(refused).as_str(), is_answered), ("FORWARD_IN_DOUBT", false), "{moment:?}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_or_restored_home_node_never_sends_a_forward_again() {
    let (mut cluster, processor) = processor::prepare(THREE, FORWARD_RULE);
    let first = admins::sign_first(&cluster, 30 * admins::DAY_MS);
    cluster.enable_backups(0);
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    create_domain(&cluster.at(0), &processor::domain_spec()).await.unwrap();
    let token = store_card(&cluster.at(0), CANARY).await;

    for (moment, charges, is_answered) in STEPS {
        let forward = signed(&cluster.at(0), charge(&token, "pay", 100));
        let before = processor.count();
        let (call, hold) = run_until(&cluster, &processor, &forward, moment).await;
        cluster.kill(0);
        assert!(!call.await.unwrap(), "{moment:?}");
        drop(hold);
        processor.set(Behavior::Approve);
        cluster.launch(0, &[]);
        cluster.wait_serving(0).await;
        assert_outcome(&cluster.at(0), &forward, is_answered, moment).await;
        assert_eq!(processor.count(), before + charges, "{moment:?}");
    }
    admins::verify_logs(&cluster, &[&first]).await;

    // The disk is put back to a copy from before a charge.
    let data = cluster.nodes[0].dir.join("data");
    let snapshot = cluster.file("snapshot");
    cluster.set_paused(0, true);
    copy(&data, &snapshot);
    cluster.set_paused(0, false);
    let forgotten = signed(&cluster.at(0), charge(&token, "pay", 100));
    cluster.at(0).forward(&forgotten).await.unwrap();
    let first_attempt = admins::now();
    let lost = [(); 2].map(|()| cluster.at(0).new_request_id().unwrap());
    for id in lost {
        give_cvv(&cluster.at(0), &token).await;
        let forward = signed_as(&cluster.at(0), charge(&token, "pay-cvv", 100), id);
        assert_eq!(cluster.at(0).forward(&forward).await.unwrap().cvv_sent, Some(true));
    }
    let sent = processor.count();
    wait_for_peer_checkpoints(&cluster, 0).await;
    cluster.kill(0);
    copy(&snapshot, &data);
    for i in [1, 2] {
        cluster.stop(i);
    }
    // The backup may be newer than the copy, and the node would then refuse every call for cards.
    assert!(tallyd(&cluster.nodes[0].dir.join("node.toml")).arg("--accept-loss").output().unwrap().status.success());
    cluster.launch(0, &[]);
    cluster.wait_serving(0).await;
    assert_eq!(code(cluster.at(0).forward(&forgotten).await), "LOG_UNCONFIRMED");
    for i in [1, 2] {
        let config = cluster.nodes[i].dir.join("node.toml");
        cluster.launch(i, &[]);
        cluster.wait_serving(i).await;
        wait_for("the peer fences the restored node", async || {
            cluster.at(i).node().await.ok()?.peers.iter().any(|peer| peer.fenced).then_some(())
        })
        .await;
        cluster.stop(i);
        assert!(tallyd(&config).args(["--accept-restore", "node-1"]).output().unwrap().status.success());
        cluster.launch(i, &[]);
        cluster.wait_serving(i).await;
    }
    wait_accepted(&cluster, 0, &[1, 2]).await;
    // The time of the restore is that of the last acceptance.
    wait_for("both acceptances", async || {
        let accepted_by = |i| format!("has accepted this node as it is peer=node-{i}");
        [2, 3].into_iter().all(|i| cluster.log_of(0).contains(&accepted_by(i))).then_some(())
    })
    .await;
    assert_eq!((code(cluster.at(0).forward(&forgotten).await), processor.count()), ("FORWARD_IN_DOUBT".into(), sent));
    let cancelled = cluster.at(0).cancel_request(forgotten.intent().request_id()).await;
    assert_eq!([code(cancelled), code(cluster.at(0).forward(&forgotten).await)], ["FORWARD_IN_DOUBT"; 2]);
    let later = charge_after_restore(&cluster, &token).await;
    assert_only_new_forwards_count_as_unsent(&cluster, &token, lost, first_attempt).await;
    cluster.wait_rounds(0, Task::HsmBackup, 1).await;

    // The machine is lost, and a new one gets the cards from the backup, which has no requests.
    cluster.enrol_machine(0, "signer", &first).await;
    cluster.enable_backups(0);
    processor::configure(&cluster, "test", &processor);
    restore::grant(&cluster);
    restore::run(&cluster, true);
    cluster.launch(0, &[]);
    cluster.wait_all_serving().await;
    cluster.wait_synced(0).await;
    assert_eq!((code(cluster.at(0).forward(&later).await), processor.count()), ("FORWARD_IN_DOUBT".into(), sent + 1));
    charge_after_restore(&cluster, &token).await;
    assert_eq!(processor.count(), sent + 2);
}

/// Signs a new intent under `id`, with the least backdating.
fn signed_as(client: &Client, forward: Forward, id: RequestId) -> SignedForward {
    let params = forward.params(client.profile(), id).unwrap().valid_for(598_000);
    forward.with_intent(client.profile(), client.sign_intent(params).unwrap()).unwrap()
}

/// The restored home node has lost two forwards that it sent.
async fn assert_only_new_forwards_count_as_unsent(
    cluster: &Cluster,
    token: &CardToken,
    [dated, undated]: [RequestId; 2],
    first_attempt: UnixMillis,
) {
    let home = cluster.at(0);
    let pay = || charge(token, "pay-cvv", 100);

    let without_time = signed_as(&home, pay(), undated);
    let doubt = home.forward(&without_time).await.unwrap_err();
    let doubt = doubt.refused().unwrap();
    assert_eq!([doubt.exact_reason(), &doubt.metadata["this_attempt"]], ["FORWARD_IN_DOUBT", "CVV_MISSING"]);

    give_cvv(&home, token).await;
    let retry = signed_as(&home, pay().first_attempt_at(first_attempt), dated);
    assert_eq!(code(home.forward(&retry).await), "FORWARD_IN_DOUBT");
    assert_eq!(code(home.cancel_forward(dated, first_attempt).await), "FORWARD_IN_DOUBT");

    // A forward in doubt is never sent afterwards.
    for _ in 0..2 {
        assert_eq!(code(home.forward(&without_time).await), "FORWARD_IN_DOUBT");
    }
    assert_eq!(code(home.cancel_request(undated).await), "FORWARD_IN_DOUBT");
    let intent_key = cluster.clients["payouts-1"].intent_key();
    let cancellation = cancellation_of(without_time.intent().envelope()).sign(&intent_key);
    assert_eq!(code(cluster.at(1).send_cancellation(&cancellation).await), "FORWARD_IN_DOUBT");
    let report = home.request_report(undated).await.unwrap();
    assert_eq!((report.request.state, report.is_in_doubt), (RequestState::Received, true));

    let id = home.new_request_id().unwrap();
    let now = admins::now();
    let new = signed_as(&home, pay().value("unknown", "x").first_attempt_at(now), id);
    assert_eq!(code(home.forward(&new).await), "ROUTE_VALUE_INVALID");
    home.cancel_forward(id, now).await.unwrap();
    assert_eq!(code(home.forward(&new).await), "CANCELLED");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_never_reports_a_sent_forward_as_cancelled() {
    let (mut cluster, _processor) = processor::prepare(THREE, FORWARD_RULE);
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    wait_all_connected(&cluster).await;
    let home = cluster.at(0);
    let peer = cluster.at(1);
    create_domain(&home, &processor::domain_spec()).await.unwrap();
    wait_for("the peer knows the domain", async || peer.domains().await.ok()?.pop()).await;
    let forward = signed(&home, charge(&store_card(&home, CANARY).await, "pay", 100));
    let id = forward.intent().request_id();
    home.forward(&forward).await.unwrap();
    assert_eq!(code(home.cancel_request(id).await), "ALREADY_SIGNED");

    cluster.kill(0);
    assert_eq!(peer.request(id).await.unwrap().state, RequestState::Received);
    assert_eq!(code(peer.forward(&forward).await), "HOME_NODE");
    assert_eq!(code(peer.cancel_request(id).await), "IN_DOUBT");
    assert_eq!(code(cluster.client("payouts-1").find_request(id).await), "REQUEST_UNKNOWN");
}

/// Charges the card with an intent whose validity begins after this moment.
async fn charge_after_restore(cluster: &Cluster, token: &CardToken) -> SignedForward {
    let client = cluster.at(0);
    let restored = admins::now().plus(tally_domain::time::CLOCK_TOLERANCE_MS);
    let forward = charge(token, "pay", 100);
    // The longest validity leaves the SDK the least room to backdate the intent.
    let params = forward.params(client.profile(), client.new_request_id().unwrap()).unwrap().valid_for(598_000);
    let sign =
        async || Some(client.sign_intent(params.clone()).unwrap()).filter(|one| one.intent().not_before > restored);
    let forward = forward.with_intent(client.profile(), wait_for("a later intent", sign).await).unwrap();
    client.forward(&forward).await.unwrap();
    forward
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_takes_over_never_sends_a_forward_again_and_has_no_cvv() {
    let (mut cluster, processor) = processor::prepare(THREE, FORWARD_RULE);
    let server = Postgres::start(ports::free());
    let database = url(&[server.port], "postgres");
    let mut all = replicas::prepare(&cluster, &[database.clone(), database]).await;
    (1..3).for_each(|i| cluster.launch(i, &[]));
    all[0].launch();
    owner(&cluster, &all, None, 0).await;
    all[1].launch();
    owner(&cluster, &all, None, 1).await;
    wait_all_connected(&cluster).await;
    create_domain(&cluster.at(0), &processor::domain_spec()).await.unwrap();

    // A follower passes a CVV on to the owner, which then has it for a forward that the follower passes on too.
    let direct = client_at(&cluster, "payouts-1", all[1].direct);
    wait_for("the direct address", async || direct.node().await.ok()).await;
    let token = store_card(&direct, CANARY).await;
    send(&direct, charge(&token, "pay-cvv", 100)).await.unwrap();

    let mut current = 0;
    for (moment, charges, is_answered) in STEPS {
        give_cvv(&cluster.at(0), &token).await;
        let forward = signed(&cluster.at(0), charge(&token, "pay", 100));
        let before = processor.count();
        let (call, hold) = run_until(&cluster, &processor, &forward, moment).await;
        // This one is still unused when the owner dies.
        if matches!(moment, Moment::Waiting) {
            give_cvv(&cluster.at(0), &token).await;
        }
        all[current].kill();
        assert!(!call.await.unwrap(), "{moment:?}");
        drop(hold);
        processor.set(Behavior::Approve);
        let killed = current;
        (current, _) = owner(&cluster, &all, Some(killed), 0).await;
        let client = client_at(&cluster, "payouts-1", all[current].port);
        assert_outcome(&client, &forward, is_answered, moment).await;
        assert_eq!(code(send(&client, charge(&token, "pay-cvv", 100)).await), "CVV_MISSING", "{moment:?}");
        assert_eq!(processor.count(), before + charges, "{moment:?}");
        all[killed].launch();
        owner(&cluster, &all, None, 1).await;
    }
    // The journal is encrypted, but each replica has applied all of it to its own files.
    assert_eq!(found_in_files(&cluster, CANARY.as_bytes()), [""; 0]);
    assert_eq!(found_in_files(&cluster, format!("\"cvc\":\"{CVV}\"").as_bytes()), [""; 0]);
    verify_audit_logs(&cluster).await;
}
