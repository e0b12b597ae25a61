//! The current code opens the data directories that each release has written.
//!
//! `tests/compat/<version>/folder.tar.gz` is a whole cluster as that release's programs wrote it; `TALLY_RECORD=1` writes the newest
//! one. Its last bundle has expired, so the admins sign the next one first.

mod later;
mod record;

use crate::freezes::{knows, of_key};
use crate::harness::admins::{self, ALICE, BOB, SAME, Signed, now};
use crate::harness::cluster::Cluster;
use crate::harness::custody::parts;
use crate::harness::orders::*;
use crate::harness::released::{self, LIMIT, Made};
use crate::harness::wait::wait_for;
use crate::harness::{ports, replicas};
use serde_json::{Value, json};
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::process::Command;
use tally_client::{BackupItem, Client, RequestState};
use tally_domain::token::Token;
use tally_domain::{Edition, PublicKey, Reason, RequestId};
use tally_replica::testing::{Postgres, url};
use tempfile::TempDir;

/// The one release whose folder has nothing of what [`later`] checks.
const FIRST_RELEASE: &str = "0.1.0";

/// The addresses are fixed, because the recorded roster contains them. They are unusual loopback addresses, with a port
/// below the ephemeral range.
const PORT: u16 = 20_101;

fn host(node: usize) -> Ipv4Addr {
    Ipv4Addr::new(127, 84, 76, u8::try_from(node + 1).unwrap())
}

/// The placeholders in the recorded files for the directory and the PKCS#11 module.
const PLACES: [&str; 2] = ["/released", "/softhsm.so"];

/// Whole USDC that the release has paid.
const PAID: u128 = 400;

/// The limit's window is a year, after which the recorded payment no longer counts.
const REMEMBERED_MS: u64 = 364 * 24 * 3_600_000;

/// Waits for exclusive use of the fixed addresses, because another checkout may be running the same test.
async fn alone() -> TcpListener {
    wait_for("no other run uses the folders' addresses", async || TcpListener::bind((host(99), PORT)).ok()).await
}

fn replace(file: &Path, pairs: &[(String, String)]) {
    let text = std::fs::read_to_string(file).unwrap();
    let text = pairs.iter().fold(text, |text, (from, to)| text.replace(from, to));
    std::fs::write(file, text).unwrap();
}

/// Replaces this machine's paths with the placeholders, or the other way round.
fn name_places(cluster: &Cluster, pair: fn(String, &str) -> (String, String)) {
    for node in &cluster.nodes {
        let here = [cluster.dir.path().canonicalize().unwrap(), node.token.module.clone()];
        let pairs: Vec<_> =
            here.iter().zip(PLACES).map(|(here, there)| pair(here.display().to_string(), there)).collect();
        replace(&node.dir.join("node.toml"), &pairs);
        replace(&node.dir.join("token/softhsm2.conf"), &pairs);
    }
}

/// Unpacks the archive into a temporary directory. Returns the cluster and its recorded facts.
fn unpacked(version: &str) -> (Cluster, Value) {
    let dir = TempDir::new().unwrap();
    let root = dir.path().canonicalize().unwrap();
    let mut tar = Command::new("tar");
    tar.arg("-xpzf").arg(released::recorded(version, "folder.tar.gz")).args(["--no-same-owner", "-C"]).arg(&root);
    assert!(tar.status().unwrap().success());
    let facts: Value = serde_json::from_str(&std::fs::read_to_string(root.join("facts.json")).unwrap()).unwrap();
    let cluster = Cluster::again(dir);
    name_places(&cluster, |here, there| (there.into(), here));
    (cluster, facts)
}

fn made(facts: &Value) -> Made {
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let bytes = |name: &str| hex::decode(text(&facts[name])).unwrap();
    let card = |pair: &Value| (text(&pair[0]), Token::parse(&text(&pair[1])).unwrap());
    Made {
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn todays_nodes_open_the_folder_of_every_release() {
    // All folders have the same addresses, so they are opened one after the other.
    let _alone = alone().await;
    if std::env::var_os("TALLY_RECORD").is_some() {
        record::run().await;
    }
    for version in released::VERSIONS.lines() {
        println!("opening the folder of {version}");
        open(version).await;
    }
}

async fn open(version: &str) {
    let (mut cluster, facts) = unpacked(version);
    let made = made(&facts);
    let servers = if version == FIRST_RELEASE {
        to_postgres_and_back(&mut cluster, &made).await;
        (0..3).for_each(|i| cluster.back_up(i));
        None
    } else {
        Some(later::prepare(&cluster, version, &facts).await)
    };
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.all_serving().await;
    let client = cluster.client("payouts-1");

    // The signed request is still stored. The pending request is also stored, although it may have expired.
    let request = client.request(RequestId::from_hex(&made.request).unwrap()).await.unwrap();
    let RequestState::Completed(Some(signed)) = request.state else { panic!("{request:?}") };
    verified_ed25519(&made.fast, b"the first", &signed.signature);
    let waiting = RequestId::from_hex(facts["waiting"].as_str().unwrap()).unwrap();
    client.request(waiting).await.unwrap();

    let mut chain = recorded_bundles(&cluster);
    let last = chain.last().unwrap();
    let renewal = last.next(last.bundle.version() + 1, SAME, &[ALICE, BOB]);
    assert_eq!(admins::propose(&client, &renewal).await.unwrap().proposal.state, "active");
    for i in 0..3 {
        admins::decides_by(&cluster, i, &renewal).await;
    }
    chain.push(renewal);
    freeze_is_remembered(&cluster, &client, &made).await;
    for i in 0..3 {
        released::signs_all(&cluster.client("payouts-1").rotated(i), &made, &format!("opened {i}")).await;
    }
    released::keeps(&client, &made, "opened").await;
    released::waits_for_persons(&cluster, &made, 1, "opened").await;
    if now().0 < facts["time"].as_u64().unwrap() + REMEMBERED_MS {
        assert_eq!(reason(sign(&client, pay(1, LIMIT - PAID + 1)).await), Reason::VelocityLimit);
    }
    released::pays(&client, &made, 2, LIMIT - PAID).await;
    assert_eq!(reason(sign(&cluster.at(2), pay(3, LIMIT)).await), Reason::VelocityLimit);
    let active = chain.last_mut().unwrap();
    if active.bundle.edition() == Edition::One {
        let next = permit_refresh(&cluster, active).await;
        chain.push(next);
    }
    backed_up_and_refreshed(&cluster, &made).await;
    if let Some(servers) = &servers {
        later::check(&mut cluster, servers, &made, &facts).await;
    }
    // The audit logs hold the release's entries, followed by those of the current code.
    let reports = admins::logs_verify(&cluster, &chain.iter().collect::<Vec<_>>()).await;
    assert!(reports.iter().all(|report| report.keys > 4), "{reports:?}");
}

/// `first.bundle`, `2.bundle` and so on.
fn recorded_bundles(cluster: &Cluster) -> Vec<Signed> {
    let later = (2..).map(|version| cluster.file(&format!("{version}.bundle"))).take_while(|file| file.exists());
    std::iter::once(cluster.file("first.bundle")).chain(later).map(|file| Signed::read(&file)).collect()
}

/// Migrates the first node's store, as the release left it, to PostgreSQL. Then migrates it back to an empty disk, with
/// the same rows.
async fn to_postgres_and_back(cluster: &mut Cluster, made: &Made) {
    let (server, dir) = (Postgres::start(ports::free()), cluster.nodes[0].dir.clone());
    let (config, alone) = (dir.join("node.toml"), std::fs::read_to_string(dir.join("node.toml")).unwrap());
    let section = replicas::section(&dir, "database", &url(&[server.port], "postgres"), &format!("{}:{PORT}", host(0)));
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
    cluster.serving(0).await;
    cluster.at(0).request(RequestId::from_hex(&made.request).unwrap()).await.unwrap();
    cluster.stop(0);
    std::fs::write(&config, &alone).unwrap();
    assert!(cluster.refuses_to_start(0).contains("has moved to PostgreSQL"));
    std::fs::write(&config, [alone.as_str(), &section].concat()).unwrap();
    assert!(replicas::move_store(&config, "sqlite")["log"]["size"].as_i64() > Some(released.0));
    std::fs::write(&config, alone).unwrap();
}

/// Activates a bundle of edition 2 that permits new shares.
async fn permit_refresh(cluster: &Cluster, active: &mut Signed) -> Signed {
    active.files.get_mut("policy.cedar").unwrap().extend(released::KEY_RULES.as_bytes());
    let next = active.next(3, ("bundle.toml", "version = 3", "version = 3\nedition = 2"), &[ALICE, BOB]);
    admins::propose(&cluster.at(0), &next).await.unwrap();
    for i in 0..3 {
        admins::decides_by(cluster, i, &next).await;
    }
    next
}

/// The release's keys get backups and new shares, and stay the same keys.
async fn backed_up_and_refreshed(cluster: &Cluster, made: &Made) {
    for i in 0..3 {
        for name in ["hot", "fast", "tap", "board"] {
            let is_saved = |item: &BackupItem| item.kind == "share" && item.name == name && item.made.is_some();
            cluster.backups_are(i, |backups| backups.items.iter().any(is_saved)).await;
        }
    }
    for name in ["hot", "fast", "tap"] {
        cluster.printed(0, &format!("tally key refresh {name}"));
    }
    released::signs_all(&cluster.client("payouts-1"), made, "refreshed").await;
    cluster.shares_are_backed_up().await;
    let line = format!("tally-recover export hot medium-1 medium-2 --out hot.txt {} {}", parts(0), parts(1));
    let joined = cluster.answer(0, &line);
    assert_eq!((&joined["epoch"], &joined["public_key"]), (&json!(2), &json!(hex::encode(&made.hot))));
}

async fn freeze_is_remembered(cluster: &Cluster, client: &Client, made: &Made) {
    let order = || tally_client::Order::sign_message(key("tap"), b"frozen?".to_vec());
    for i in 0..3 {
        assert_eq!(reason(sign(&cluster.at(i), order()).await), Reason::Frozen, "node {i}");
    }
    let freezes = client.freezes().await.unwrap();
    assert_eq!(freezes.len(), 1);
    let lift = tally_client::Order::unfreeze(&of_key("tap"), freezes.into_iter().map(|f| f.name).collect()).unwrap();
    client.unfreeze(&client.seal(lift).unwrap()).await.unwrap();
    for i in 0..3 {
        knows(cluster, i, 0).await;
    }
    assert_eq!(sign(client, order()).await.unwrap().public_key, made.tap);
}
