//! Data folders that nodes of the last release have left, opened whole by today's.
//!
//! `released/folder.tar.gz` is a cluster as the release's programs wrote it; `TALLY_RECORD=1` has them write another. Its bundle was
//! valid for minutes, so that the test is the same on any later day: admins sign the next one first.

use crate::freezes::{freeze, of_key};
use crate::harness::admins::{self, ALICE, BOB, SAME, Signed, now};
use crate::harness::cluster::{CLUSTER, Cluster};
use crate::harness::custody::parts;
use crate::harness::orders::*;
use crate::harness::people::{asked, minute};
use crate::harness::released::{self, LIMIT, Made};
use crate::harness::{ports, replicas};
use rcgen::SanType;
use serde_json::{Value, json};
use std::net::{IpAddr, Ipv4Addr, TcpListener};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use tally_client::{Client, RequestState};
use tally_domain::token::Token;
use tally_domain::{PublicKey, Reason, RequestId};
use tally_replica::testing::{Postgres, url};
use tempfile::TempDir;

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../released/folder.tar.gz");

/// The roster names addresses, so they are the same for ever: loopback ones of which nobody else has heard, with a port below those
/// that systems give away.
const PORT: u16 = 20_101;

fn host(node: usize) -> Ipv4Addr {
    Ipv4Addr::new(127, 84, 76, u8::try_from(node + 1).unwrap())
}

/// Long enough to fill the folder on a busy machine.
const VALID_MS: u64 = 15 * 60_000;

/// What its files say in place of the directory, and of the PKCS#11 module.
const PLACES: [&str; 2] = ["/released", "/softhsm.so"];

/// Whole USDC that the release has paid.
const PAID: u128 = 400;

/// The limit's window is a year: what was paid is forgotten after that, as it should be.
const REMEMBERED_MS: u64 = 364 * 24 * 3_600_000;

/// Nobody else on this machine may have the addresses meanwhile: another checkout runs the same test.
async fn alone() -> TcpListener {
    let end = Instant::now() + Duration::from_secs(300);
    loop {
        match TcpListener::bind((host(99), PORT)) {
            Ok(held) => return held,
            Err(e) => assert!(Instant::now() < end, "another run has {}: {e}", host(99)),
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

fn replace(file: &Path, pairs: &[(String, String)]) {
    let text = std::fs::read_to_string(file).unwrap();
    let text = pairs.iter().fold(text, |text, (from, to)| text.replace(from, to));
    std::fs::write(file, text).unwrap();
}

/// Gives the nodes the addresses of the folder, and certificates for them.
fn settle(cluster: &Cluster) {
    let root = cluster.dir.path();
    let place = |(i, node): (usize, &crate::harness::cluster::NodeProcess)| {
        (format!("127.0.0.1:{}\"", node.port), format!("{}:{PORT}\"", host(i)))
    };
    let places: Vec<_> = cluster.nodes.iter().enumerate().map(place).collect();
    replace(&root.join("policy/roster.toml"), &places);
    replace(&root.join("payouts-1/profile.toml"), &places);
    for (i, node) in cluster.nodes.iter().enumerate() {
        replace(&node.dir.join("node.toml"), &places);
        let uri = format!("spiffe://{CLUSTER}/node/{}", node.name);
        let address = SanType::IpAddress(IpAddr::V4(host(i)));
        let tls = cluster.authority.renew_as(&uri, &node.tls, |params| params.subject_alt_names.push(address));
        std::fs::write(node.dir.join("node.pem"), tls.cert).unwrap();
    }
}

async fn record() {
    let mut cluster = released::prepare_unsigned();
    settle(&cluster);
    admins::sign_first(&cluster, VALID_MS);
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.all_serving().await;
    let client = cluster.client("payouts-1");
    let made = released::make(&client).await;
    released::pays(&client, &made, 0, PAID).await;
    let waiting = asked(&client, minute("waits")).await.request_id();
    freeze(&client, &of_key("tap")).await.unwrap();
    (0..3).for_each(|i| cluster.stop(i));
    name_places(&cluster, |here, there| (here, there.into()));
    let root = cluster.dir.path();
    let facts = json!({
        "time": now().0, "waiting": waiting.to_string(),
        "hot": hex::encode(made.hot), "fast": hex::encode(made.fast), "tap": hex::encode(made.tap),
        "board": hex::encode(made.board), "jwt": hex::encode(made.jwt.to_spki()), "wrapped": hex::encode(made.wrapped),
        "cards": made.cards.iter().map(|(domain, token)| json!([domain, token.as_str()])).collect::<Vec<_>>(),
        "request": made.request,
    });
    std::fs::write(root.join("facts.json"), facts.to_string()).unwrap();
    let mut pack = Command::new("tar");
    pack.args([
        "--exclude=tallyd.log",
        "--exclude=intents",
        "--sort=name",
        "--owner=0",
        "--group=0",
        "-I",
        "gzip -9n",
        "-cf",
        FOLDER,
        "-C",
    ]);
    assert!(pack.arg(root).arg(".").status().unwrap().success());
}

/// Replaces paths of this machine by those of the folder, or the other way round.
fn name_places(cluster: &Cluster, pair: fn(String, &str) -> (String, String)) {
    for node in &cluster.nodes {
        let here = [cluster.dir.path().canonicalize().unwrap(), node.token.module.clone()];
        let pairs: Vec<_> =
            here.iter().zip(PLACES).map(|(here, there)| pair(here.display().to_string(), there)).collect();
        replace(&node.dir.join("node.toml"), &pairs);
        replace(&node.dir.join("token/softhsm2.conf"), &pairs);
    }
}

/// Unpacks the folder elsewhere; gives what was made.
fn unpacked() -> (Cluster, Value) {
    let dir = TempDir::new().unwrap();
    let root = dir.path().canonicalize().unwrap();
    assert!(
        Command::new("tar").args(["-xpzf", FOLDER, "--no-same-owner", "-C"]).arg(&root).status().unwrap().success()
    );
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
async fn todays_nodes_open_what_nodes_of_the_release_have_left() {
    let _alone = alone().await;
    if std::env::var_os("TALLY_RECORD").is_some() {
        record().await;
    }
    let (mut cluster, facts) = unpacked();
    let made = made(&facts);
    to_postgres_and_back(&mut cluster, &made).await;
    (0..3).for_each(|i| cluster.back_up(i));
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.all_serving().await;
    let client = cluster.client("payouts-1");

    // What was signed is there; what waited has ended or waits.
    let request = client.request(RequestId::from_hex(&made.request).unwrap()).await.unwrap();
    let RequestState::Completed(Some(signed)) = request.state else { panic!("{request:?}") };
    verified_ed25519(&made.fast, b"the first", &signed.signature);
    let waiting = RequestId::from_hex(facts["waiting"].as_str().unwrap()).unwrap();
    client.request(waiting).await.unwrap();

    let first = Signed::read(&cluster.dir.path().join("first.bundle"));
    let mut second = first.next(2, SAME, &[ALICE, BOB]);
    assert_eq!(admins::propose(&client, &second).await.unwrap().proposal.state, "active");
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
    let third = backed_up_and_refreshed(&cluster, &mut second, &made).await;
    // The release's leaves with today's behind them.
    let reports = admins::logs_verify(&cluster, &[&first, &second, &third]).await;
    assert!(reports.iter().all(|report| report.keys > 4), "{reports:?}");
}

/// The first node's folder moves to PostgreSQL as the release has left it. It comes back on an empty disk, with the same rows.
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

    // Once more, and the node runs in between.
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

/// The release's keys get backups and new shares, and stay the same keys. Gives the bundle that this takes.
async fn backed_up_and_refreshed(cluster: &Cluster, active: &mut Signed, made: &Made) -> Signed {
    for i in 0..3 {
        cluster
            .backups_are(i, |b| b.items.iter().filter(|item| item.kind == "share" && item.made.is_some()).count() == 4)
            .await;
    }
    let rule =
        br#"@id("refresh") permit (principal in Group::"operators", action == Action::"refresh_key", resource);"#;
    active.files.get_mut("policy.cedar").unwrap().extend(rule);
    let next = active.next(3, ("bundle.toml", "version = 3", "version = 3\nedition = 2"), &[ALICE, BOB]);
    admins::propose(&cluster.at(0), &next).await.unwrap();
    for i in 0..3 {
        admins::decides_by(cluster, i, &next).await;
    }
    for name in ["hot", "fast", "tap"] {
        cluster.printed(0, &format!("tally key refresh {name}"));
    }
    released::signs_all(&cluster.client("payouts-1"), made, "refreshed").await;
    let line = format!("tally-recover export hot medium-1 medium-2 --out hot.txt {} {}", parts(0), parts(1));
    let joined = cluster.answer(0, &line);
    assert_eq!((&joined["epoch"], &joined["public_key"]), (&json!(2), &json!(hex::encode(&made.hot))));
    next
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
    assert_eq!(sign(client, order()).await.unwrap().public_key, made.tap);
}
