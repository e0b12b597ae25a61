//! Writes the newest release's `folder.tar.gz`. Every node and command here runs a program of that release.

use super::since_0_2::{self, RESHARED};
use super::{PAID_USDC, recording, vote};
use crate::freezes::{freeze, key_scope};
use crate::harness::admins::{self, DAY_MS, TestBundle, now, wait_active};
use crate::harness::approvers::{board_message, poll_request, submit_pending};
use crate::harness::cluster::{Cluster, HOLD_FILE};
use crate::harness::custody::backup_dir;
use crate::harness::ports;
use crate::harness::released;
use crate::harness::requests::*;
use crate::harness::sinks::{self, Receiver};
use crate::recorded_stores::record::command;
use crate::recorded_stores::released_bundles::{self, ADMINS};
use serde_json::{Value, json};
use tally_client::{Client, RequestParams};
use tally_domain::roster::RosterNode;
use tally_domain::{Purpose, Scheme};
use tally_policy::renewal::BACKDATE_MS;
use tally_store_replica::testing::Postgres;

/// The remaining validity of the last two bundles: long enough to finish recording on a busy machine. The recording
/// waits until they have expired, so the test behaves the same whenever it runs.
const VALID_MS: u64 = 60_000;

pub async fn run() {
    let recording = recording(released::newest());
    let _alone = recording.lock();
    let mut cluster = released::prepare_unsigned();
    for i in 0..3 {
        recording.fix_address(&cluster, i);
        make_recovery_key(&cluster, i);
        cluster.enable_backups(i);
    }
    let first = released_bundles::sign_first(&cluster, 0);
    let (reshared, delivered) = sign_with_a_sink(&mut cluster).await;
    let server = move_to_postgres(&mut cluster).await;
    let second = enrol_passkey(&cluster, first).await;
    let third = replace_third_node(&mut cluster, &second).await;
    repair_and_reshare(&cluster);

    let client = cluster.client("payouts-1");
    let fixtures = released::create_fixtures(&client).await;
    released::check_payment(&client, &fixtures, 0, PAID_USDC).await;
    since_0_2::approve_with_passkey(&cluster, &fixtures, "approved with a passkey").await;

    let mut renewal = sign_expiring(&cluster, &third, 4, "--key bob.key").envelope;
    renewal.attach(since_0_2::passkey_signature(renewal.digest()));
    activate(&cluster, &TestBundle::of(renewal)).await;
    let waiting = submit_pending(&client, board_message("waits")).await.request_id();
    freeze(&cluster.at(0), &key_scope("tap")).await.unwrap();
    cluster.wait_for_share_backups().await;
    cluster.wait_for_backups(0, |backups| backups.missing_count == 0).await;
    let unfinished = sign_expiring(&cluster, &third, 5, ADMINS);
    vote::record(&mut cluster, &unfinished).await;

    since_0_2::dump_journal(&cluster, &server);
    let facts = json!({
        "time": now().0, "waiting": waiting.to_string(),
        "hot": hex::encode(fixtures.hot), "fast": hex::encode(fixtures.fast), "tap": hex::encode(fixtures.tap),
        "board": hex::encode(fixtures.board), "jwt": hex::encode(fixtures.jwt.to_spki()), "wrapped": hex::encode(fixtures.wrapped),
        "cards": fixtures.cards.iter().map(|(domain, token)| json!([domain, token.as_str()])).collect::<Vec<_>>(),
        "request": fixtures.request, "reshared": hex::encode(reshared), "delivered": delivered,
    });
    pack(&cluster, &facts);
}

/// Signs a renewal that has [`VALID_MS`] left. `tally` takes only whole days, so it signs almost a day ago.
fn sign_expiring(cluster: &Cluster, renewed: &TestBundle, version: u64, keys: &str) -> TestBundle {
    let age_ms = DAY_MS - BACKDATE_MS - VALID_MS;
    released_bundles::sign(cluster, &renewed.files, version, age_ms, &format!("--days 1 {keys}"))
}

fn make_recovery_key(cluster: &Cluster, i: usize) {
    let name = &cluster.nodes[i].name;
    std::fs::create_dir(cluster.file(&backup_dir(i))).unwrap();
    let parts = [1, 2, 3].map(|part| format!("--part {name}.part-{part}")).join(" ");
    command(cluster, &format!("tally-recover keygen --development --node {name} --out {name}.pem --needed 2 {parts}"));
}

/// Starts the nodes, creates [`RESHARED`] and signs with it. Returns its public key and the event that the sink has
/// received.
async fn sign_with_a_sink(cluster: &mut Cluster) -> (Vec<u8>, String) {
    let receiver = Receiver::start(None).await;
    sinks::configure(cluster, 0, &since_0_2::sink(&receiver));
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    let client = cluster.at(0);
    let public_key = create(&client, RESHARED, Scheme::Ed25519, Purpose::Message).await;
    sign(&client, RequestParams::sign_message(key(RESHARED), b"delivered".to_vec())).await.unwrap();
    let delivered = receiver.wait_for_count(since_0_2::SINK, 1).await.remove(0).body;
    let is_level = async |c: Client| c.node().await.ok().filter(|node| node.sinks[0].behind_leaves == 0);
    poll_request(cluster, 0, "its sink is at the end of the log", is_level).await;
    (public_key, delivered)
}

/// Restarts the first node on PostgreSQL and without its sink. All that it writes from now on is in the journal and not
/// in the snapshot, and its sink falls behind.
async fn move_to_postgres(cluster: &mut Cluster) -> Postgres {
    let server = Postgres::start(ports::free());
    cluster.stop(0);
    sinks::configure(cluster, 0, &since_0_2::store_section(cluster, released::newest(), &server));
    command(cluster, "tallyd --config node-1/node.toml --store-to postgres");
    cluster.launch(0, &[]);
    cluster.wait_serving(0).await;
    server
}

async fn enrol_passkey(cluster: &Cluster, mut first: TestBundle) -> TestBundle {
    first.files.insert("console.toml".into(), since_0_2::console_toml().into());
    let second = released_bundles::sign(cluster, &first.files, 2, 0, ADMINS);
    activate(cluster, &second).await;
    second
}

async fn activate(cluster: &Cluster, bundle: &TestBundle) {
    admins::propose(&cluster.at(0), bundle).await.unwrap();
    for i in 0..3 {
        wait_active(cluster, i, bundle).await;
    }
    save_bundle(cluster, bundle);
}

fn save_bundle(cluster: &Cluster, bundle: &TestBundle) {
    std::fs::write(cluster.file(&format!("{}.bundle", bundle.bundle.version())), bundle.bytes()).unwrap();
}

/// Replaces the third node's machine. The former machine's log stays in the archive, as an auditor would keep it.
async fn replace_third_node(cluster: &mut Cluster, active: &TestBundle) -> TestBundle {
    command(cluster, "tally audit export --out exported");
    std::fs::rename(cluster.file("exported/node-3"), cluster.file(since_0_2::FORMER_LOG)).unwrap();
    std::fs::remove_dir_all(cluster.file("exported")).unwrap();
    let recording = recording(released::newest());
    let machine = RosterNode { address: recording.address(2).to_string(), ..cluster.new_machine(2, "signer") };
    recording.fix_address(cluster, 2);
    cluster.enable_backups(2);
    let files = active.with_nodes(3, &active.nodes_with(&machine), &[]).files;
    let next = released_bundles::sign(cluster, &files, 3, 0, ADMINS);
    cluster.change_nodes(active, &next).await;
    cluster.pin(2, &next);
    vote::launch_third_node(cluster);
    cluster.wait_synced(2).await;
    // The release reports the end of state sync shortly before it accepts calls.
    poll_request(cluster, 2, "it takes calls", async |c: Client| c.keys().await.ok()).await;
    for i in 0..2 {
        let reaches_all =
            async |c: Client| c.node().await.ok().filter(|n| n.peers.iter().all(|p| p.reachable && !p.learning));
        poll_request(cluster, i, "it works with the new machine", reaches_all).await;
    }
    next
}

/// Gives the new machine its share, and then makes the key 3 of 3, so that no signature is possible without that share.
fn repair_and_reshare(cluster: &Cluster) {
    for node in ["node-1", "node-2"] {
        command(cluster, &format!("tallyd --config {node}/node.toml --accept-repair {RESHARED} node-3"));
    }
    command(cluster, &format!("tally key repair {RESHARED} --node node-3"));
    command(cluster, &format!("tally key reshare {RESHARED} --threshold 3 --nodes node-1,node-2,node-3"));
}

/// Removes all that belongs to this machine or this run, and writes the archive.
fn pack(cluster: &Cluster, facts: &Value) {
    sinks::configure(cluster, 0, "");
    std::fs::write(cluster.file("facts.json"), facts.to_string()).unwrap();
    let excluded = ["tallyd.log", "intents", "database.url", HOLD_FILE, "*.reached", vote::FULL_DISK_FILE];
    recording(released::newest()).pack(cluster, &excluded);
}
