//! Imports signing keys into a node's HSM: approvals, restarts and crashes, duplicates, expiry, and a restore.

use crate::harness::admins;
use crate::harness::approvers::{submit_approval, wait_for_verdicts};
use crate::harness::cluster::Cluster;
use crate::harness::custody::recovery_share_args;
use crate::harness::requests::{key, reason, sign};
use crate::harness::secrets::Secrets;
use crate::harness::sinks;
use crate::harness::states::{restart_ahead, wait_all_connected, wait_key_active};
use crate::harness::vault::verify_audit_logs;
use crate::harness::wait::wait_until;
use crate::hsm_backups::restore;
use crate::key_import::assert_refused;
use tally_client::{Client, ClientError, RequestParams, SignedIntent};
use tally_domain::key::import::WrappedKeyFile;
use tally_domain::{Digest, ExactReason, Reason, RequestId};
use tally_node::timings::Task;

const RULES: &str = r#"
@id("imports")
permit (principal in Group::"operators", action == Action::"import_hsm_key", resource)
unless { resource == Key::"release" || resource == Key::"denied" };

@id("imports-with-approval") @approvals("2 of treasury")
permit (principal in Group::"operators", action == Action::"import_hsm_key", resource == Key::"release");

@id("ends")
permit (principal in Group::"operators", action in [Action::"retire_key", Action::"destroy_key"], resource);
"#;

const MINUTE_MS: u64 = 60_000;
const DAY_MS: u64 = 24 * 60 * MINUTE_MS;
const DESTROYED: &str = "destroyed the one-time key of an import";

fn copy_key_files(cluster: &Cluster) {
    for name in ["rsa2048.p12", "rsa2048.spki", "p256.pem", "secp256k1.pem"] {
        std::fs::copy(tally_checkout::path("support/key-file/tests/signing-keys").join(name), cluster.file(name))
            .unwrap();
    }
    std::fs::write(cluster.file("password"), "\u{feff}tiger\r\n").unwrap();
}

fn request_command(name: &str, scheme: &str, home: usize) -> String {
    let options = format!("--backing hsm --scheme {scheme} --purpose message --home node-{}", home + 1);
    format!("tally key import-request {name} {options} --out {name}.request")
}

fn wrap_command(name: &str, key_file: &str, id: &str) -> String {
    format!("tally-recover wrap {key_file} --request {name}.request --confirm {id} --out {name}.wrapped")
}

/// Requests a one-time key, and returns the ID that the home node's operator reads.
fn request(cluster: &Cluster, name: &str, scheme: &str, home: usize) -> String {
    cluster.run_json(0, &request_command(name, scheme, home));
    let endpoint = cluster.at(home).endpoints().next().unwrap().to_owned();
    let shown = cluster.run_json(0, &format!("tally key import-request {name} --show --node {endpoint}"));
    shown["one_time_keys"][0]["id"].as_str().unwrap().into()
}

fn wrap(cluster: &Cluster, name: &str, key_file: &str, id: &str) -> WrappedKeyFile {
    cluster.run_json(0, &format!("{} --password-file password", wrap_command(name, key_file, id)));
    WrappedKeyFile::parse(&std::fs::read(cluster.file(&format!("{name}.wrapped"))).unwrap()).unwrap()
}

fn prepare(cluster: &Cluster, name: &str, scheme: &str, home: usize, key_file: &str) -> WrappedKeyFile {
    wrap(cluster, name, key_file, &request(cluster, name, scheme, home))
}

fn intent(client: &Client, file: &WrappedKeyFile, minutes: u64) -> SignedIntent {
    client.sign_intent(RequestParams::import_hsm_key(file).valid_for(minutes * MINUTE_MS)).unwrap()
}

async fn import(client: Client, file: &WrappedKeyFile) -> Result<(), ClientError> {
    client.import_hsm_key(&intent(&client, file, 9), file).await.map(drop)
}

async fn start(cluster: &mut Cluster, env: &[(&str, &str)]) {
    cluster.launch(0, env);
    cluster.wait_all_serving().await;
    wait_all_connected(cluster).await;
}

/// Kills the first node at a failpoint of an import, and starts it again.
async fn crash(cluster: &mut Cluster, failpoint: &str, intent: &SignedIntent, file: &WrappedKeyFile) {
    cluster.stop(0);
    start(cluster, &[("TALLY_FAILPOINT", failpoint)]).await;
    assert!(cluster.at(0).import_hsm_key(intent, file).await.unwrap_err().is_transient(), "{failpoint}");
    cluster.wait_for_crash(0).await;
    start(cluster, &[]).await;
}

async fn assert_signs_as_imported(cluster: &Cluster, file: &WrappedKeyFile) {
    let name = &file.request.target.name;
    let signed = sign(&cluster.at(0), RequestParams::sign_message(name.clone(), b"hello".to_vec())).await.unwrap();
    file.public_key.verify_message(b"hello", &signed.signature).unwrap();
    assert_eq!(cluster.run_json(0, &format!("tally key show {name}"))["imported"], true);
}

async fn import_with_approvals(cluster: &mut Cluster) -> WrappedKeyFile {
    let fails_with = |line: &str, wanted: &str| {
        let text = cluster.run_text(1, line);
        assert!(text.contains(wanted) && !text.contains("tiger "), "{text}");
    };
    fails_with(&request_command("release", "rsa-2048-pkcs1", 2), "[recovery]");
    let id = request(cluster, "release", "rsa-2048-pkcs1", 0);
    fails_with(&wrap_command("release", "rsa2048.p12", &"0".repeat(32)), "matches no one-time key");
    fails_with(&wrap_command("release", "rsa2048.p12", &id), "--password-file");
    fails_with(&wrap_command("release", "rsa2048.p12 tiger", &id), "never the secret itself");
    fails_with(&wrap_command("release", "p256.pem", &id), "again with ecdsa-p256");
    let file = wrap(cluster, "release", "rsa2048.p12", &id);
    fails_with("tally key import release.wrapped --fingerprint 00", "for another key");
    let denied = cluster.at(0).request_hsm_import(&key("denied"), &file.request.target.spec).await;
    assert_eq!(reason(denied), Reason::PolicyDenied);
    assert_eq!(cluster.run_json(0, "tally key import release.wrapped --dry-run")["needs_approval"], true);

    let fingerprint = Digest::of(&std::fs::read(cluster.file("rsa2048.spki")).unwrap()).to_string();
    let command =
        |id| format!("tally key import release.wrapped --fingerprint {fingerprint} --request-id {id} --valid-for 1h");
    let cancelled = RequestId([6; 16]);
    cluster.run_json(4, &command(cancelled));
    cluster.run_json(0, &format!("tally request cancel {cancelled}"));
    let id = RequestId([7; 16]);
    cluster.run_json(4, &command(id));
    let text = wait_for_verdicts(cluster, 2, id, 0).await.summary;
    for part in ["import key release", "rsa-2048-pkcs1 in the HSM of node-1 for message", &fingerprint] {
        assert!(text.contains(part), "{text}");
    }
    cluster.kill(0);
    start(cluster, &[]).await;
    for approver in ["alice", "bob"] {
        submit_approval(&cluster.at(0), id, approver).await.unwrap();
    }
    for _again in 0..2 {
        assert_eq!(cluster.run_json(0, &command(id))["rule"], "imports-with-approval");
    }
    assert_eq!(cluster.at(0).request(id).await.unwrap().action, "import_hsm_key");
    assert_eq!(cluster.at(0).hsm_import_requests(&key("release")).await.unwrap(), []);
    file
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pkcs12_key_is_imported_with_approvals_restored_and_never_imported_again() {
    let cluster = Cluster::prepare(3).with_rules(RULES);
    let first = admins::sign_first(&cluster, 30 * DAY_MS);
    cluster.enable_backups(0);
    copy_key_files(&cluster);
    let mut cluster = cluster.started().await;
    let file = import_with_approvals(&mut cluster).await;
    assert_signs_as_imported(&cluster, &file).await;
    let events = sinks::read(&cluster, 0, sinks::from_the_beginning(&["*"])).await.concat();
    assert!(events.contains(r#""imported":true"#) && events.contains(r#""action":"import_hsm_key""#), "{events}");
    admins::verify_logs(&cluster, &[&first]).await;

    let mut secrets = Secrets::default();
    secrets.register(&file.carrier);
    secrets.register(&file.wrapped);
    secrets.register_text("the file", "TALLY WRAPPED KEY");
    for node in &cluster.nodes {
        for name in ["tallyd.log", "data/tally.db", "data/tally.db-wal"] {
            assert_eq!(secrets.find_in(&std::fs::read(node.dir.join(name)).unwrap()), None, "in {name}");
        }
    }

    let next = cluster.enrol_machine(0, "signer", &first).await;
    let backup = &cluster.backup_files(0, "home.")[0];
    let verified = cluster.run_text(0, &format!("tally backup verify {backup} {}", recovery_share_args(0)));
    assert!(verified.contains("signs for the recorded public key"), "{verified}");
    cluster.enable_backups(0);
    restore::grant(&cluster);
    restore::run(&cluster, true);
    start(&mut cluster, &[]).await;
    cluster.wait_synced(0).await;
    assert_signs_as_imported(&cluster, &file).await;

    cluster.run_text(0, "tally key retire release --yes");
    cluster.run_text(0, "tally key destroy release --yes");
    let other_padding = prepare(&cluster, "again", "rsa-2048", 0, "rsa2048.p12");
    let detail = ("detail", "it is the same as key release");
    assert_refused(import(cluster.at(0), &other_padding).await, ExactReason::KEY_ALREADY_HELD, detail);
    admins::verify_logs(&cluster, &[&first, &next]).await;
}

/// The home node keeps the key while a peer is silent, because that peer might have its certificate.
async fn expire_import(cluster: &mut Cluster) {
    let has_given_up = |cluster: &Cluster, i| cluster.log_of(i).contains("an unfinished import has expired");
    let offset = (6 * MINUTE_MS).to_string();
    let ahead = [("TALLY_TEST_CLOCK_OFFSET_MS", offset.as_str())];
    (0..3).for_each(|i| cluster.stop(i));
    (0..2).for_each(|i| cluster.launch(i, &ahead));
    cluster.wait_serving(0).await;
    wait_until("the peer gives the import up", async || has_given_up(cluster, 1)).await;
    cluster.wait_rounds(0, Task::Housekeeping, 3).await;
    assert!(!has_given_up(cluster, 0));
    cluster.launch(2, &ahead);
    cluster.wait_all_serving().await;
    wait_all_connected(cluster).await;
    wait_until("all give the import up", async || (0..3).all(|i| has_given_up(cluster, i))).await;
}

/// Two home nodes record the same key before either asks its peers. Returns the file that was refused.
async fn race(cluster: &Cluster, files: [WrappedKeyFile; 2]) -> WrappedKeyFile {
    let paused = [0, 1].map(|i| cluster.pause_at(i, "name.after"));
    let release = async move {
        for node in &paused {
            node.wait_reached().await;
        }
    };
    let [a, b] = files;
    let (outcome_a, outcome_b, ()) = tokio::join!(import(cluster.at(0), &a), import(cluster.at(1), &b), release);
    let (winner, loser, refused) = if outcome_a.is_ok() { (a, b, outcome_b) } else { (b, a, outcome_a) };
    let winner = winner.request.target.name;
    assert_refused(refused, ExactReason::KEY_ALREADY_HELD, ("detail", &format!("it is the same as key {winner}")));
    wait_key_active(cluster, 2, winner.as_str()).await;
    loser
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_import_can_be_repeated_and_only_one_of_two_succeeds() {
    let cluster = Cluster::prepare(3).with_rules(RULES);
    (0..2).for_each(|i| cluster.enable_backups(i));
    copy_key_files(&cluster);
    let mut cluster = cluster.started().await;

    let file = prepare(&cluster, "crashes", "ecdsa-secp256k1", 0, "secp256k1.pem");
    let mut damaged = file.clone();
    damaged.wrapped[9] ^= 1;
    let detail = ("detail", "the file does not unwrap to the private key of its public key");
    assert_refused(import(cluster.at(0), &damaged).await, ExactReason::IMPORT_INVALID, detail);
    let mut renamed = file.clone();
    renamed.request.target.name = key("renamed");
    assert_refused(import(cluster.at(0), &renamed).await, ExactReason::ONE_TIME_KEY_GONE, ("holder", "node-1"));
    let repeated = intent(&cluster.at(0), &file, 9);
    for failpoint in ["name.after", "activate.before", "activate.after"] {
        crash(&mut cluster, failpoint, &repeated, &file).await;
    }
    wait_until("the used one-time key is destroyed", async || cluster.log_of(0).contains(DESTROYED)).await;
    cluster.at(0).import_hsm_key(&repeated, &file).await.unwrap();
    assert_signs_as_imported(&cluster, &file).await;
    for i in 0..3 {
        wait_key_active(&cluster, i, "crashes").await;
    }

    // All nodes have granted this name, but nobody repeats the request before it expires.
    let abandoned = prepare(&cluster, "abandoned", "ecdsa-p256", 0, "p256.pem");
    let twins = [0, 1].map(|i| prepare(&cluster, &format!("twin-{i}"), "ecdsa-p256", i, "p256.pem"));
    let expiring = intent(&cluster.at(0), &abandoned, 2);
    crash(&mut cluster, "activate.before", &expiring, &abandoned).await;
    let detail = ("detail", "it is the same as key abandoned");
    assert_refused(import(cluster.at(1), &twins[1]).await, ExactReason::KEY_ALREADY_HELD, detail);
    expire_import(&mut cluster).await;
    let loser = race(&cluster, twins).await.request.target.name;
    assert!((0..2).all(|i| cluster.backup_files(i, &format!("resident.{loser}")).is_empty()));
    verify_audit_logs(&cluster).await;

    let unused = prepare(&cluster, "unused", "rsa-2048", 0, "rsa2048.p12");
    restart_ahead(&mut cluster, 15 * DAY_MS).await;
    assert_refused(cluster.at(0).check_hsm_import(&unused).await, ExactReason::ONE_TIME_KEY_GONE, ("holder", "node-1"));
    wait_until("all one-time keys are destroyed", async || cluster.log_of(0).matches(DESTROYED).count() == 4).await;
}
