//! Expired tombstones: an old intent is never carried out again, whatever happens to the clocks and the machines.

mod edition_five;

use super::{HOUR_MS, prepare};
use crate::harness::cards::{CANARY, bind_card, create_domain, hybrid, reveal_params, spec};
use crate::harness::cluster::{Cluster, tallyd};
use crate::harness::replicas::{self, Replica, owner};
use crate::harness::requests::{create_fast, key, message_params, reason, sign};
use crate::harness::states::wait_all_connected;
use crate::harness::vault::{create_kek, home, ledger, verify_audit_logs, wrap_request};
use crate::harness::wait::wait_until;
use crate::harness::{admins, ports, programs};
use std::path::PathBuf;
use tally_client::{Client, ClientError, RequestParams, Wrapped};
use tally_domain::{Reason, RequestId, UnixMillis};
use tally_node::timings::{TEST_TIMINGS, Task};
use tally_store_replica::testing::{Postgres, url};
use tally_tokenization::Call;
use tally_tokenization::pan::Form;

pub(super) const PERIOD_MS: u64 = 48 * HOUR_MS;
const ID: RequestId = RequestId([7; 16]);

/// A clock that running nodes share through libfaketime.
pub(super) struct Clock {
    file: PathBuf,
    library: PathBuf,
    hours_ahead: u64,
}

impl Clock {
    pub(super) fn new(file: PathBuf) -> Self {
        let mut clock = Self { file, library: programs::libfaketime(), hours_ahead: 0 };
        clock.set(0);
        clock
    }

    pub(super) fn set(&mut self, hours_ahead: u64) {
        self.hours_ahead = hours_ahead;
        let new = self.file.with_extension("new");
        std::fs::write(&new, format!("+{hours_ahead}h\n")).unwrap();
        std::fs::rename(new, &self.file).unwrap();
    }

    pub(super) fn now(&self) -> UnixMillis {
        admins::now().plus(self.hours_ahead * HOUR_MS)
    }

    fn env(&self) -> [(&str, &str); 4] {
        [
            ("LD_PRELOAD", self.library.to_str().unwrap()),
            ("FAKETIME_TIMESTAMP_FILE", self.file.to_str().unwrap()),
            ("FAKETIME_NO_CACHE", "1"),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
        ]
    }

    pub(super) fn launch(&self, replica: &mut Replica) {
        let mut command = tallyd(&replica.config);
        command.env(TEST_TIMINGS, "1").envs(self.env());
        replica.launch_with(command);
    }
}

pub(super) fn enable_expiry(cluster: &Cluster, i: usize, retention: &str) {
    cluster.enable_archive(i, Some(retention));
    cluster.set_archive(i, "tombstone_expiry", Some("\"2d\""));
}

/// Starts the cluster with expiry and the KEK `vault` at its first node.
async fn start(cluster: &mut Cluster, clocks: [&Clock; 3]) {
    enable_expiry(cluster, 0, "1s");
    (0..3).for_each(|i| cluster.launch(i, &clocks[i].env()));
    cluster.wait_all_serving().await;
    wait_all_connected(cluster).await;
    create_kek(&cluster.at(0), "vault", 0).await.unwrap();
}

/// Starts the cluster with two replicas of its first node, of which the first is the owner, and creates `vault`.
pub(super) async fn start_replicas(cluster: &mut Cluster, clock: &Clock, server: &Postgres) -> Vec<Replica> {
    let mut all = replicas::prepare(cluster, &vec![url(&[server.port], "postgres"); 2]).await;
    (1..3).for_each(|i| cluster.launch(i, &clock.env()));
    for followers in 0..2 {
        clock.launch(&mut all[followers]);
        owner(cluster, &all, None, followers).await;
    }
    wait_ready(cluster).await;
    create_kek(&cluster.at(0), "vault", 0).await.unwrap();
    all
}

async fn wait_ready(cluster: &Cluster) {
    for client in (0..3).map(|i| cluster.at(i)) {
        wait_until("the node serves", async || client.healthy().await.unwrap_or(false)).await;
    }
    wait_all_connected(cluster).await;
}

/// Kills the first replica, and waits until the second serves.
pub(super) async fn fail_over(cluster: &Cluster, all: &mut [Replica]) {
    all[0].kill();
    owner(cluster, all, Some(0), 0).await;
    wait_ready(cluster).await;
}

/// Wraps under [`ID`]. The same time gives the same intent.
pub(super) async fn wrap_at(client: &Client, kek: &str, time: UnixMillis) -> Result<Wrapped, ClientError> {
    let (params, plain) = wrap_request(client, kek, ID, b"secret");
    client.wrap(&client.sign_intent(params.issued_at(time)).unwrap(), &plain).await
}

/// Wraps, and lets the request shrink to a tombstone. Returns the intent's time.
async fn leave_tombstone(cluster: &Cluster) -> UnixMillis {
    let time = admins::now();
    wrap_at(&cluster.at(0), "vault", time).await.unwrap();
    cluster.drop_log(0).await;
    time
}

/// Waits until all tombstones that can expire have done so, and returns the mark.
async fn wait_expired(cluster: &Cluster, i: usize) -> Option<u64> {
    cluster.wait_for_archive(i, |s| s.expiry_mark_ms.is_some() && s.oldest_expirable_ms.is_none()).await.expiry_mark_ms
}

#[track_caller]
fn assert_refused<T>(outcome: Result<T, ClientError>, exact_reason: &str) {
    let error = outcome.map(drop).unwrap_err();
    assert_eq!(error.refused().map(|refused| refused.exact_reason()), Some(exact_reason), "{error:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_intents_are_refused_with_the_clocks_set_back_and_new_ones_take_their_ids() {
    let mut cluster = prepare(None, None);
    let mut clock = Clock::new(cluster.file("clock"));
    start(&mut cluster, [&clock; 3]).await;
    let client = cluster.at(0);
    create_fast(&client).await;
    create_domain(&client, &spec("cards", hybrid())).await.unwrap();
    let [signed, unsent] = ["signed", "unsent"].map(|text| client.sign_intent(message_params(text)).unwrap());
    client.sign(&signed).await.unwrap();
    let (id, card) = bind_card(&client, CANARY, None);
    let params = RequestParams::tokens(key("cards"), "", Call::Tokenize { card: card.commitment() });
    let to_tokenize = client.sign_intent(params.request_id(id)).unwrap();
    let token = client.tokenize(&to_tokenize, &card).await.unwrap().token;
    let reveal = || reveal_params("cards", &token, Form::Full, "refund");
    let to_reveal = client.sign_intent(reveal()).unwrap();
    client.reveal(&to_reveal).await.unwrap();
    let time = leave_tombstone(&cluster).await;

    clock.set(47);
    cluster.wait_rounds(0, Task::Archive, 2).await;
    assert_refused(wrap_at(&client, "vault", clock.now()).await, "REQUEST_ID_CONFLICT");
    for hours_ahead in [49, 0] {
        clock.set(hours_ahead);
        wait_expired(&cluster, 0).await;
        let faults = cluster.archive_status(0).await.faults;
        assert_eq!(faults.iter().any(|fault| fault.contains("expiry mark")), hours_ahead == 0, "{faults:?}");
        assert_refused(wrap_at(&client, "vault", time).await, "REQUEST_FORGOTTEN");
        assert_refused(client.tokenize(&to_tokenize, &card).await, "REQUEST_FORGOTTEN");
        assert_refused(client.reveal(&to_reveal).await, "REQUEST_FORGOTTEN");
        assert_refused(cluster.client("payouts-1").rotated(1).reveal(&to_reveal).await, "REQUEST_FORGOTTEN");
        assert_refused(client.sign(&signed).await, "ALREADY_SIGNED");
        assert_eq!(reason(client.request(ID).await), Reason::RequestNotFound);
    }
    let metrics = crate::harness::telemetry::node_metrics(&cluster, 0);
    assert!(!metrics.contains("tally_refusals_total{reason=\"EXPIRED\""), "{metrics}");
    client.sign(&unsent).await.expect("the mark does not apply to signatures");

    clock.set(49);
    let under = |params: RequestParams, id| params.request_id(id).issued_at(clock.now());
    wrap_at(&client, "vault", clock.now()).await.unwrap();
    client.reveal(&client.sign_intent(under(reveal(), to_reveal.request_id())).unwrap()).await.unwrap();
    sign(&client, under(message_params("new"), id)).await.unwrap();
    assert_refused(sign(&client, under(message_params("new"), signed.request_id())).await, "REQUEST_ID_CONFLICT");
    assert_refused(wrap_at(&client, "vault", time).await, "REQUEST_ID_CONFLICT");

    assert!(cluster.run_text(0, "tally request list --key fast").contains(&id.to_string()));
    client.proof(id, tally_client::ProofOptions::default()).await.unwrap();
    super::retention::audit(&cluster);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_fast_clock_expires_nothing() {
    let mut cluster = prepare(None, None);
    let [mut own, mut others] = ["own", "others"].map(|name| Clock::new(cluster.file(name)));
    start(&mut cluster, [&own, &others, &others]).await;
    let time = leave_tombstone(&cluster).await;
    own.set(24 * 365);
    cluster.wait_rounds(0, Task::Archive, 3).await;
    assert_eq!(cluster.archive_status(0).await.expiry_mark_ms, None);
    assert_refused(wrap_at(&cluster.at(0), "vault", time).await, "ALREADY_SIGNED");

    others.set(49);
    assert!(wait_expired(&cluster, 0).await <= Some(time.0), "the mark is an intent's time, not a clock's");
    own.set(49);
    wrap_at(&cluster.at(0), "vault", own.now()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn edition_3_expires_nothing() {
    let mut cluster = prepare(None, None).with_edition(3);
    let mut clock = Clock::new(cluster.file("clock"));
    start(&mut cluster, [&clock; 3]).await;
    leave_tombstone(&cluster).await;
    let end = cluster.fill_segment(0).await;
    clock.set(49);
    cluster.wait_for_archive(0, |status| status.dropped_entries >= end).await;
    cluster.wait_rounds(0, Task::Archive, 3).await;
    assert_refused(wrap_at(&cluster.at(0), "vault", clock.now()).await, "REQUEST_ID_CONFLICT");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn voters_of_a_limit_free_the_id_too() {
    let limits = "[[limit]]\nid = \"hourly\"\naction = \"unwrap\"\ncount = 9\nper = \"1h\"\n";
    let mut cluster = prepare(None, Some(limits));
    let mut clock = Clock::new(cluster.file("clock"));
    (1..3).for_each(|i| enable_expiry(&cluster, i, "1s"));
    start(&mut cluster, [&clock; 3]).await;
    let client = cluster.at(0);
    let blob = wrap_at(&client, "vault", clock.now()).await.unwrap().blob;
    let unwrap_at = async |time| {
        let params = RequestParams::unwrap(key("vault"), ledger(), &blob).request_id(RequestId([8; 16]));
        client.unwrap(&client.sign_intent(params.issued_at(time)).unwrap(), &blob).await.map(drop)
    };
    let time = clock.now();
    unwrap_at(time).await.unwrap();
    tokio::join!(cluster.fill_segment(0), cluster.fill_segment(1), cluster.fill_segment(2));

    // A voter has no result, and keeps such a request whole for eight days.
    clock.set(9 * 24);
    for i in 0..3 {
        wait_expired(&cluster, i).await;
    }
    assert_refused(unwrap_at(time).await, "REQUEST_FORGOTTEN");
    unwrap_at(clock.now()).await.unwrap();
    verify_audit_logs(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_owner_refuses_a_replay() {
    let mut cluster = prepare(None, None);
    enable_expiry(&cluster, 0, "1s");
    let mut clock = Clock::new(cluster.file("clock"));
    let server = Postgres::start(ports::free());
    let mut all = start_replicas(&mut cluster, &clock, &server).await;
    let time = leave_tombstone(&cluster).await;
    clock.set(49);
    let mark = wait_expired(&cluster, 0).await;

    clock.set(0);
    fail_over(&cluster, &mut all).await;
    assert_eq!(cluster.archive_status(0).await.expiry_mark_ms, mark);
    assert_refused(wrap_at(&cluster.at(0), "vault", time).await, "REQUEST_FORGOTTEN");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_machine_takes_the_mark_of_its_sources_without_expiry_of_its_own() {
    let (mut cluster, first) = admins::prepare();
    admins::set_delay(&cluster, 1);
    let mut clock = Clock::new(cluster.file("clock"));
    start(&mut cluster, [&clock; 3]).await;
    let time = leave_tombstone(&cluster).await;
    cluster.enrol_machine(1, "signer", &first).await;
    clock.set(49);
    let mark = wait_expired(&cluster, 0).await;

    cluster.launch(1, &clock.env());
    cluster.wait_synced(1).await;
    wait_all_connected(&cluster).await;
    assert_eq!(cluster.archive_status(1).await.expiry_mark_ms, mark);
    let new = cluster.at(1);
    let params = RequestParams::create_kek(key("second"), home(1)).issued_at(clock.now());
    new.create_kek(&new.sign_intent(params).unwrap()).await.unwrap();
    clock.set(0);
    assert_refused(wrap_at(&new, "second", time).await, "REQUEST_FORGOTTEN");
    assert_refused(wrap_at(&cluster.client("payouts-1").rotated(1), "vault", time).await, "REQUEST_FORGOTTEN");
    clock.set(49);
    wrap_at(&new, "second", clock.now()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn source_with_a_mark_in_the_future_does_not_stop_a_new_machine() {
    let (cluster, first) = admins::prepare();
    admins::set_delay(&cluster, 1);
    let mut cluster = cluster.started().await;
    cluster.stop(0);
    let store = rusqlite::Connection::open(cluster.nodes[0].dir.join("data/tally.db")).unwrap();
    let lie = admins::now().plus(1_000 * PERIOD_MS);
    store.execute("INSERT OR REPLACE INTO expiry_mark VALUES (1, ?1)", [lie.0.cast_signed()]).unwrap();
    drop(store);
    cluster.launch(0, &[]);
    wait_ready(&cluster).await;

    cluster.replace_node(1, &first).await;
    wait_all_connected(&cluster).await;
    let mark = cluster.archive_status(1).await.expiry_mark_ms.unwrap();
    assert!(mark + PERIOD_MS <= admins::now().0);
    create_kek(&cluster.at(1), "vault", 1).await.unwrap();
    wrap_at(&cluster.at(1), "vault", admins::now()).await.unwrap();
}
