//! Checks the data that the archives of 0.2.0 and later add to that of 0.1.0: backups, a reshared key, a replaced node,
//! a PostgreSQL journal, a passkey and a sink's position.

use super::recording;
use crate::harness::approvers::{
    board_message, build_verdict, submit_approval, submit_pending, wait_for_signature, wait_for_verdicts,
};
use crate::harness::cluster::Cluster;
use crate::harness::custody::recovery_share_args;
use crate::harness::released::{self, Fixtures};
use crate::harness::requests::*;
use crate::harness::sinks::{self, Receiver, from_the_beginning};
use crate::harness::{ports, replicas};
use prost::Message as _;
use serde_json::Value;
use std::sync::Arc;
use tally_client::{KeyBacking, RequestParams};
use tally_domain::approval::{APPROVAL_TYPE, Verdict};
use tally_domain::dsse::{Envelope, Signature, SigningKey, content_digest};
use tally_domain::passkey::{Assertion, Passkey, PasskeySignature, RelyingParty};
use tally_domain::{ApproverName, Digest, Epoch};
use tally_policy::EnrolledPasskey;
use tally_store_replica::testing::{Postgres, url};

/// The key that was repaired for the replaced node, and then reshared to 3 of 3.
pub const RESHARED: &str = "reshared";

/// The exported log of the machine that was replaced.
pub const FORMER_LOG: &str = "node-3@former";

/// The first node's sink.
pub const SINK: &str = "signatures";

/// The relying party of the passkey, and the console page at which it is used. No test opens the page.
const RP_ID: &str = "tally.example";
const CONSOLE_URL: &str = "https://node-1.tally.example";

/// The servers that the first node needs.
pub struct Servers {
    receiver: Receiver,
    database: Postgres,
}

/// Checks the backups, and connects the first node to a database and a sink. No node has run yet, so today's programs
/// have written nothing.
pub async fn prepare(cluster: &Cluster, version: &str, facts: &Value) -> Servers {
    backups_decrypt(cluster, facts);
    let database = load_journal(cluster, version);
    let receiver = Receiver::start(None).await;
    sinks::configure(cluster, 0, &(sink(&receiver) + &store_section(cluster, version, &database)));
    // Without its own copy, the node must build its store from the snapshot and the journal.
    std::fs::rename(cluster.file("node-1/data"), cluster.file("released-copy")).unwrap();
    Servers { receiver, database }
}

/// Checks the running cluster, which has a valid bundle.
pub async fn check(cluster: &mut Cluster, servers: &Servers, created: &Fixtures, facts: &Value) {
    the_replaced_node_signs_with_its_new_share(cluster, facts).await;
    the_sink_resumes_where_it_stopped(cluster, &servers.receiver, facts).await;
    the_logs_verify_with_the_former_machine_and_the_passkey(cluster);
    approve_with_passkey(cluster, created, "approved with the recorded passkey").await;
    // A trigger moves the row. The owner must add it to the tables of 0.2.0.
    servers.database.wait_until("postgres", "SELECT one > 1 FROM tally_owner");
    the_released_copy_catches_up(cluster, created).await;
}

fn backups_decrypt(cluster: &Cluster, facts: &Value) {
    let drill = cluster.run_text(0, &format!("tally recovery drill medium-1 {}", recovery_share_args(0)));
    for item in ["hot", "fast", "tap", "board", RESHARED, "jwt", "vault", "fast-cards", "safe-cards"] {
        assert!(drill.contains(item), "the drill has not opened {item}: {drill}");
    }
    let custodians = [0, 1, 2].map(recovery_share_args).join(" ");
    let line = format!("tally-recover export {RESHARED} medium-1 medium-2 medium-3 --out reshared.txt {custodians}");
    let joined = cluster.run_json(0, &line);
    assert_eq!((joined["epoch"].as_u64(), &joined["public_key"]), (Some(3), &facts["reshared"]));
}

async fn the_replaced_node_signs_with_its_new_share(cluster: &Cluster, facts: &Value) {
    let client = cluster.at(2);
    let public_key = hex::decode(facts["reshared"].as_str().unwrap()).unwrap();
    let backing = client.key(&key(RESHARED)).await.unwrap().backing;
    let KeyBacking::Threshold { threshold, epoch, .. } = backing else { panic!("{backing:?}") };
    assert_eq!((threshold.t(), threshold.n(), epoch), (3, 3, Epoch(3)));
    let signed = sign(&client, RequestParams::sign_message(key(RESHARED), b"by all three".to_vec())).await.unwrap();
    verify_ed25519(&public_key, b"by all three", &signed.signature);
}

/// A sink that had lost its position would send the first event again, because of `since`.
pub fn sink(receiver: &Receiver) -> String {
    receiver.webhook(SINK, "since = \"beginning\"\nevents = [\"request.signed\"]")
}

async fn the_sink_resumes_where_it_stopped(cluster: &Cluster, receiver: &Receiver, facts: &Value) {
    let id = |event: &str| serde_json::from_str::<Value>(event).unwrap()["id"].as_str().unwrap().to_owned();
    let events = sinks::read(cluster, 0, from_the_beginning(&["request.signed"])).await;
    let (delivered, pending) = events.split_first().unwrap();
    assert_eq!(id(delivered), id(facts["delivered"].as_str().unwrap()));
    assert_eq!(receiver.receive_until(SINK, pending.last().unwrap()).await[..pending.len()], *pending);
}

/// The logs have one approval by passkey so far: the one that the release accepted.
fn the_logs_verify_with_the_former_machine_and_the_passkey(cluster: &Cluster) {
    cluster.run_text(0, "tally audit export --out logs");
    std::fs::rename(cluster.file(FORMER_LOG), cluster.file("logs").join(FORMER_LOG)).unwrap();
    let report = cluster.run_text(0, "tally audit verify logs --bundle first.bundle --verbose");
    assert!(report.contains("node-3 (former machine): verified"), "{report}");
    assert!(report.contains(&passkey().to_string()), "{report}");
}

/// The release's replica starts on its own file, and follows what today's program has added to the journal.
async fn the_released_copy_catches_up(cluster: &mut Cluster, created: &Fixtures) {
    let intent = cluster.at(0).seal(message_params("only in the journal")).unwrap();
    cluster.at(0).sign(&intent).await.unwrap();
    cluster.stop(0);
    std::fs::remove_dir_all(cluster.file("node-1/data")).unwrap();
    std::fs::rename(cluster.file("released-copy"), cluster.file("node-1/data")).unwrap();
    cluster.launch(0, &[]);
    cluster.wait_serving(0).await;
    verify_ed25519(
        &created.fast,
        b"only in the journal",
        &wait_for_signature(cluster, 0, intent.request_id()).await.signature,
    );
}

/// `[store]` of the first node.
pub fn store_section(cluster: &Cluster, version: &str, server: &Postgres) -> String {
    let url = url(&[server.port], "postgres");
    replicas::section(&cluster.nodes[0].dir, "database", &url, &recording(version).address(0).to_string())
}

/// Writes the rows of each table in the text format of `COPY`, which all major versions of PostgreSQL read. The output
/// of `pg_dump` has settings that older servers refuse.
pub fn dump_journal(cluster: &Cluster, server: &Postgres) {
    std::fs::create_dir(cluster.file("journal")).unwrap();
    for table in server.sql("postgres", "SELECT tablename FROM pg_tables WHERE schemaname = 'public'").lines() {
        let rows = server.sql("postgres", &format!("COPY {table} TO STDOUT"));
        std::fs::write(cluster.file("journal").join(table), rows).unwrap();
    }
}

/// Starts a server with the release's tables and the recorded rows.
fn load_journal(cluster: &Cluster, version: &str) -> Postgres {
    let server = Postgres::start(ports::free());
    server.sql("postgres", &std::fs::read_to_string(released::recorded_path(version, "tables.sql")).unwrap());
    for file in std::fs::read_dir(cluster.file("journal")).unwrap().map(Result::unwrap) {
        let table = file.file_name().into_string().unwrap();
        server.put(&table, &std::fs::read_to_string(file.path()).unwrap());
        server.sql("postgres", &format!("COPY {table} FROM '{table}'"));
    }
    let both = "SELECT EXISTS (SELECT FROM tally_journal, tally_snapshot s WHERE tally_journal.seq > s.seq)";
    assert_eq!(server.sql("postgres", both), "t", "the folder must have a snapshot, and entries after it");
    server
}

/// The private key of alice's passkey. Authenticators mostly use P-256.
fn authenticator() -> SigningKey {
    SigningKey::p256(&[77; 32]).unwrap()
}

fn passkey() -> Passkey {
    let party = Arc::new(RelyingParty { id: RP_ID.into(), consoles: Default::default(), consoles_needed: 1 });
    Passkey {
        id: b"alice's phone".into(),
        key: authenticator().verifying_key().into(),
        synced: false,
        relying_party: party,
        rules: Default::default(),
    }
}

/// Enrols the passkey for alice, as an approver and as an admin.
pub fn console_toml() -> String {
    let approver = ApproverName::parse("alice").unwrap();
    let entry = EnrolledPasskey { user: approver, admin: true, label: "phone".into(), passkey: passkey() }.entry();
    format!("rp_id = \"{RP_ID}\"\n[pages]\nnode-1 = \"{CONSOLE_URL}\"\n{entry}")
}

/// The passkey's signature for an envelope with this content digest.
pub fn passkey_signature(digest: Digest) -> Signature {
    let assertions = vec![Assertion::simulated(&authenticator(), RP_ID, CONSOLE_URL, digest.as_bytes())];
    let signature = PasskeySignature { assertions, batch: Vec::new() }.encode_to_vec();
    Signature { key_id: passkey().to_string(), signature }
}

/// Obtains a signature that alice approves with her passkey, and bob with a key file.
pub async fn approve_with_passkey(cluster: &Cluster, created: &Fixtures, text: &str) {
    let client = cluster.at(0);
    let id = submit_pending(&client, board_message(text)).await.request_id();
    let payload = build_verdict(&wait_for_verdicts(cluster, 0, id, 0).await, "alice", Verdict::Approve).to_bytes();
    let mut approval = Envelope { payload, payload_type: APPROVAL_TYPE.into(), signatures: Vec::new() };
    approval.signatures.push(passkey_signature(content_digest(&approval)));
    client.submit_approval(&approval).await.unwrap();
    submit_approval(&client, id, "bob").await.unwrap();
    for i in 0..3 {
        verify_ed25519(&created.board, text.as_bytes(), &wait_for_signature(cluster, i, id).await.signature);
    }
}
