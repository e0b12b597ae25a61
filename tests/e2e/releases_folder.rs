//! The current code opens the data directories that each release has written.
//!
//! `tests/compat/<version>/folder.tar.gz` is a whole cluster as that release's programs wrote it; `TALLY_RECORD=1`
//! writes the newest one. Its last bundle has expired, so the admins sign the next one first.

mod cards;
pub mod permits;
mod record;
mod since_0_2;
mod vote;

use crate::freezes::{key_scope, wait_for_freezes};
use crate::harness::admins::{self, ALICE, BOB, NO_CHANGE, TestBundle, now};
use crate::harness::cluster::{Cluster, NATIVE_ENGINE};
use crate::harness::custody::recovery_share_args;
use crate::harness::processor::{self, TestProcessor, Tls};
use crate::harness::recorded::{PORT, Recording};
use crate::harness::released::{self, Fixtures, LIMIT};
use crate::harness::requests::*;
use crate::harness::wait::wait_until;
use crate::harness::{ports, replicas};
use crate::proofs;
use serde_json::{Value, json};
use tally_client::{BackupItem, Client, RequestState};
use tally_domain::token::CardToken;
use tally_domain::{EditionRule, PublicKey, Reason, RequestId};
use tally_store_replica::testing::{Postgres, url};

/// The one release whose folder has nothing of what [`since_0_2`] checks.
const FIRST_RELEASE: &str = "0.1.0";

/// The releases whose stores need a migration and a compaction.
const UNPACKED_RELEASES: [&str; 2] = [FIRST_RELEASE, "0.2.0"];

/// Whole USDC that the release has paid.
const PAID_USDC: u128 = 400;

/// The limit's window is a year, after which the recorded payment no longer counts.
const REMEMBERED_MS: u64 = 364 * 24 * 3_600_000;

/// Each release after 0.2.0 has its own port, so that its test can run beside the others.
fn recording(version: &str) -> Recording {
    let position = released::VERSIONS.lines().position(|listed| listed == version).unwrap();
    Recording { archive: "folder.tar.gz", subnet: 76, port: PORT + u16::try_from(position.saturating_sub(1)).unwrap() }
}

/// Returns a release's cluster and its recorded facts.
fn unpack(version: &str) -> (Cluster, Value) {
    let cluster = recording(version).unpack(version);
    let facts = serde_json::from_slice(&std::fs::read(cluster.file("facts.json")).unwrap()).unwrap();
    (cluster, facts)
}

fn recorded_fixtures(facts: &Value) -> Fixtures {
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let bytes = |name: &str| hex::decode(text(&facts[name])).unwrap();
    let card = |pair: &Value| (text(&pair[0]), CardToken::parse(&text(&pair[1])).unwrap());
    Fixtures {
        hot: bytes("hot"),
        fast: bytes("fast"),
        tap: bytes("tap"),
        board: bytes("board"),
        jwt: PublicKey::from_spki(&bytes("jwt")).unwrap(),
        wrapped: bytes("wrapped"),
        cards: facts["cards"].as_array().unwrap().iter().map(card).collect(),
        request: text(&facts["request"]),
    }
}

/// Declares one test for each release before the newest.
macro_rules! earlier_releases {
    ($($test:ident: $version:literal,)*) => {
        $(
            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn $test() {
                open($version).await;
            }
        )*

        #[test]
        fn every_release_has_a_test() {
            assert_eq!(released::VERSIONS.lines().collect::<Vec<_>>(), [$($version,)* released::newest()]);
        }
    };
}

earlier_releases! {
    todays_nodes_open_the_folder_of_0_1_0: "0.1.0",
    todays_nodes_open_the_folder_of_0_2_0: "0.2.0",
    todays_nodes_open_the_folder_of_0_3_0: "0.3.0",
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn todays_nodes_open_the_folder_of_the_newest_release() {
    if std::env::var_os("TALLY_RECORD").is_some() {
        record::run().await;
    }
    open(released::newest()).await;
}

/// This is separate from [`open`], which must not need Go.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn go_verifies_the_proof_of_a_request_of_every_release() {
    for version in released::VERSIONS.lines() {
        let _alone = recording(version).lock();
        let (cluster, facts) = unpack(version);
        let _servers =
            if version == FIRST_RELEASE { None } else { Some(since_0_2::prepare(&cluster, version, &facts).await) };
        let cluster = cluster.started().await;
        proofs::assert_proven(&cluster, RequestId::from_hex(&recorded_fixtures(&facts).request).unwrap()).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn native_engine_signs_with_the_shares_that_0_2_0_has_written() {
    let version = "0.2.0";
    let _alone = recording(version).lock();
    let (cluster, facts) = unpack(version);
    let _servers = since_0_2::prepare(&cluster, version, &facts).await;
    let cluster = cluster.started().await;
    let renewal = renew(&cluster, recorded_bundles(&cluster).last().unwrap()).await;
    released::wait_all_updated(&cluster).await;
    let edit = ("bundle.toml", "edition = 2\n", NATIVE_ENGINE);
    let native = renewal.next(renewal.bundle.version() + 1, edit, &[ALICE, BOB]);
    admins::propose(&cluster.at(0), &native).await.unwrap();
    for i in 0..3 {
        admins::wait_active(&cluster, i, &native).await;
    }
    for i in 0..3 {
        released::check_payment(&cluster.at(i), &recorded_fixtures(&facts), 1 + i as u64, 1).await;
    }
}

async fn open(version: &str) {
    open_and_then(version, async |_, _| {}).await;
}

/// `last_check` gets the running cluster and its chain of bundles.
async fn open_and_then(version: &str, last_check: impl AsyncFnOnce(&Cluster, &[TestBundle])) {
    let _alone = recording(version).lock();
    let (mut cluster, facts) = unpack(version);
    let created = recorded_fixtures(&facts);
    let servers = if version == FIRST_RELEASE {
        to_postgres_and_back(&mut cluster, &created).await;
        (0..3).for_each(|i| cluster.enable_backups(i));
        None
    } else {
        Some(since_0_2::prepare(&cluster, version, &facts).await)
    };
    let processor = TestProcessor::start(Tls::Modern).unwrap();
    processor::configure(&cluster, "test", &processor);
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    if UNPACKED_RELEASES.contains(&version) {
        conversion_is_logged(&cluster).await;
    }
    let client = cluster.client("payouts-1");

    // The signed request is still stored. The pending request is also stored, although it may have expired.
    let request = client.request(RequestId::from_hex(&created.request).unwrap()).await.unwrap();
    let RequestState::Completed(Some(signed)) = request.state else { panic!("{request:?}") };
    verify_ed25519(&created.fast, b"the first", &signed.signature);
    let proof = proofs::save_proof(&cluster, request.request_id).await;
    cluster.run_text(0, &format!("tally audit proof {proof} --bundle policy"));
    let waiting = RequestId::from_hex(facts["waiting"].as_str().unwrap()).unwrap();
    client.request(waiting).await.unwrap();

    let mut chain = recorded_bundles(&cluster);
    vote::wait_finished(&cluster, chain.last().unwrap()).await;
    let renewal = renew(&cluster, chain.last().unwrap()).await;
    chain.push(renewal);
    freeze_is_remembered(&cluster, &client, &created).await;
    for i in 0..3 {
        released::check_signing(&cluster.client("payouts-1").rotated(i), &created, &format!("opened {i}")).await;
    }
    released::check_stored_data(&client, &created, "opened").await;
    released::check_approvals(&cluster, &created, 1, "opened").await;
    if now().0 < facts["time"].as_u64().unwrap() + REMEMBERED_MS {
        assert_eq!(reason(sign(&client, pay(1, LIMIT - PAID_USDC + 1)).await), Reason::VelocityLimit);
    }
    released::check_payment(&client, &created, 2, LIMIT - PAID_USDC).await;
    assert_eq!(reason(sign(&cluster.at(2), pay(3, LIMIT)).await), Reason::VelocityLimit);
    let active = chain.last_mut().unwrap();
    if !active.bundle.edition().has(EditionRule::NewShares) {
        let next = permit_refresh(&cluster, active).await;
        chain.push(next);
    }
    backed_up_and_refreshed(&cluster, &created).await;
    if let Some(servers) = &servers {
        since_0_2::check(&mut cluster, servers, &created, &facts).await;
    }
    let with_routes = cards::complete_and_charge(&cluster, &processor, &created, chain.last_mut().unwrap()).await;
    chain.push(with_routes);
    // The audit logs hold the release's entries, followed by those of the current code.
    let reports = admins::verify_logs(&cluster, &chain.iter().collect::<Vec<_>>()).await;
    assert!(reports.iter().all(|report| report.keys > 4), "{reports:?}");
    last_check(&cluster, &chain).await;
}

async fn conversion_is_logged(cluster: &Cluster) {
    let is_compacted = async || cluster.log_of(2).contains("the store is compacted");
    wait_until("the node has compacted its store", is_compacted).await;
    assert!(["migrating the store", "compacting the store"].iter().all(|line| cluster.log_of(2).contains(line)));
}

/// Replaces the expired bundle.
async fn renew(cluster: &Cluster, last: &TestBundle) -> TestBundle {
    let renewal = last.next(last.bundle.version() + 1, NO_CHANGE, &[ALICE, BOB]);
    assert_eq!(admins::propose(&cluster.client("payouts-1"), &renewal).await.unwrap().proposal.state, "active");
    for i in 0..3 {
        admins::wait_active(cluster, i, &renewal).await;
    }
    renewal
}

/// `first.bundle`, `2.bundle` and so on.
fn recorded_bundles(cluster: &Cluster) -> Vec<TestBundle> {
    let later = (2..).map(|version| cluster.file(&format!("{version}.bundle"))).take_while(|file| file.exists());
    std::iter::once(cluster.file("first.bundle")).chain(later).map(|file| TestBundle::read(&file)).collect()
}

/// Migrates the first node's store, as the release left it, to PostgreSQL. Then migrates it back to an empty disk, with
/// the same rows.
async fn to_postgres_and_back(cluster: &mut Cluster, created: &Fixtures) {
    let server = Postgres::start(ports::free());
    let dir = cluster.nodes[0].dir.clone();
    let config = dir.join("node.toml");
    let alone = std::fs::read_to_string(dir.join("node.toml")).unwrap();
    let section = replicas::section(
        &dir,
        "database",
        &url(&[server.port], "postgres"),
        &recording(FIRST_RELEASE).address(0).to_string(),
    );
    std::fs::write(&config, [alone.as_str(), &section].concat()).unwrap();
    let count = "SELECT (SELECT COUNT(*) FROM log), (SELECT COUNT(*) FROM token), (SELECT COUNT(*) FROM key)";
    let file = rusqlite::Connection::open(dir.join("data/tally.db")).unwrap();
    let released: (i64, i64, i64) = file.query_row(count, [], |row| row.try_into()).unwrap();
    drop(file);
    let there = replicas::move_store(&config, "postgres");
    let rows = |name: &str| {
        there["tables"].as_array().unwrap().iter().find(|t| t["table"] == name).unwrap()["rows"].as_i64().unwrap()
    };
    assert_eq!((there["log"]["size"].as_i64().unwrap(), rows("token"), rows("key")), released);
    std::fs::remove_dir_all(dir.join("data")).unwrap();
    let back = replicas::move_store(&config, "sqlite");
    assert_eq!((&back["tables"], &back["log"]), (&there["tables"], &there["log"]));

    // Migrate again, and this time run the node in between.
    replicas::move_store(&config, "postgres");
    cluster.launch(0, &[]);
    cluster.wait_serving(0).await;
    cluster.at(0).request(RequestId::from_hex(&created.request).unwrap()).await.unwrap();
    cluster.stop(0);
    std::fs::write(&config, &alone).unwrap();
    assert!(cluster.refuses_to_start(0).contains("has moved to PostgreSQL"));
    std::fs::write(&config, [alone.as_str(), &section].concat()).unwrap();
    assert!(replicas::move_store(&config, "sqlite")["log"]["size"].as_i64() > Some(released.0));
    std::fs::write(&config, alone).unwrap();
}

/// Activates a bundle of edition 2 that permits new shares.
async fn permit_refresh(cluster: &Cluster, active: &mut TestBundle) -> TestBundle {
    active.files.get_mut("policy.cedar").unwrap().extend(released::KEY_RULES.as_bytes());
    let next = active.next(3, ("bundle.toml", "version = 3", "version = 3\nedition = 2"), &[ALICE, BOB]);
    admins::propose(&cluster.at(0), &next).await.unwrap();
    for i in 0..3 {
        admins::wait_active(cluster, i, &next).await;
    }
    next
}

/// The release's keys get backups and new shares, and stay the same keys.
async fn backed_up_and_refreshed(cluster: &Cluster, created: &Fixtures) {
    for i in 0..3 {
        for name in ["hot", "fast", "tap", "board"] {
            let is_saved = |item: &BackupItem| item.kind == "share" && item.name == name && item.made.is_some();
            cluster.wait_for_backups(i, |backups| backups.items.iter().any(is_saved)).await;
        }
    }
    for name in ["hot", "fast", "tap"] {
        cluster.run_text(0, &format!("tally key refresh {name}"));
    }
    released::check_signing(&cluster.client("payouts-1"), created, "refreshed").await;
    cluster.wait_for_share_backups().await;
    let line = format!(
        "tally-recover export hot medium-1 medium-2 --out hot.txt {} {}",
        recovery_share_args(0),
        recovery_share_args(1)
    );
    let joined = cluster.run_json(0, &line);
    assert_eq!((&joined["epoch"], &joined["public_key"]), (&json!(2), &json!(hex::encode(&created.hot))));
}

async fn freeze_is_remembered(cluster: &Cluster, client: &Client, created: &Fixtures) {
    let params = || tally_client::RequestParams::sign_message(key("tap"), b"frozen?".to_vec());
    for i in 0..3 {
        assert_eq!(reason(sign(&cluster.at(i), params()).await), Reason::Frozen, "node {i}");
    }
    let freezes = client.freezes().await.unwrap();
    assert_eq!(freezes.len(), 1);
    let lift = tally_client::RequestParams::unfreeze(&key_scope("tap"), freezes.into_iter().map(|f| f.name).collect())
        .unwrap();
    client.unfreeze(&client.sign_intent(lift).unwrap()).await.unwrap();
    for i in 0..3 {
        wait_for_freezes(cluster, i, 0).await;
    }
    assert_eq!(sign(client, params()).await.unwrap().public_key, created.tap);
}
