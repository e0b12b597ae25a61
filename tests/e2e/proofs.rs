//! Proofs of a signature, from the command line to the node's log and back. Go's `sumdb` is the second verifier.

use crate::harness::cluster::{Cluster, ClusterSpec};
use crate::harness::log_witness::LogWitness;
use crate::harness::requests::*;
use crate::harness::wait::{wait_for, wait_until};
use crate::harness::{programs, released, sinks, stock};
use crate::rollback::{copy, wait_accepted};
use serde_json::{Value, json};
use std::process::Command;
use std::time::Duration;
use tally_audit::origin::PublicOrigin;
use tally_audit::proof::Proof;
use tally_audit_verify::proof::parse_proof;
use tally_client::{Client, ProofOptions};
use tally_domain::{HsmScheme, Purpose, RequestId, Scheme};

/// Lets a node that has just started reach its peers, even on a busy machine.
const WAIT: &str = "--proof-wait 2m";

fn patient() -> ProofOptions {
    ProofOptions::default().wait(Duration::from_secs(120))
}

fn text<'a>(value: &'a Value, name: &str) -> &'a str {
    value[name].as_str().unwrap()
}

/// Verifies a proof with `tally audit proof` and with Go.
#[track_caller]
fn verify(cluster: &Cluster, file: &str, options: &str) -> Value {
    let checked = cluster.run_json(0, format!("tally audit proof {file} --bundle policy {options}").trim());
    let mut go = Command::new(stock::go_tools().join("tlogcheck"));
    let output = go.arg("proof").arg(cluster.file(file)).arg(text(&checked, "verifier_key")).output().unwrap();
    assert!(output.status.success(), "{}", stock::output_text(&output));
    checked
}

/// Saves the proof of a request from the first node that has one. Returns the file's name.
pub async fn save_proof(cluster: &Cluster, id: RequestId) -> String {
    let client = cluster.client("payouts-1");
    // A request of an earlier release has a proof once the node has compacted it.
    wait_for("a node has the proof", async || client.proof(id, ProofOptions::default()).await.ok()).await;
    text(&cluster.run_json(0, &format!("tally request proof {id} {WAIT}")), "file").into()
}

/// Fetches and verifies the proof of a request.
pub async fn assert_proven(cluster: &Cluster, id: RequestId) -> Value {
    verify(cluster, &save_proof(cluster, id).await, "")
}

/// Signs at node `i`, and verifies that node's proof.
pub async fn assert_node_proves(cluster: &Cluster, i: usize) {
    let id = sign_message(&cluster.at(i), "proven").await;
    std::fs::write(cluster.file("proof"), fetch(&cluster.at(i), id).await.to_string()).unwrap();
    verify(cluster, "proof", "--without-intent");
}

async fn fetch(client: &Client, id: RequestId) -> Proof {
    parse_proof(&client.proof(id, patient()).await.unwrap().text).unwrap()
}

async fn refusal(client: &Client, id: RequestId) -> String {
    client.proof(id, ProofOptions::default()).await.unwrap_err().refused().unwrap().exact_reason().into()
}

async fn sign_message(client: &Client, message: &str) -> RequestId {
    let intent = client.sign_intent(message_params(message)).unwrap();
    client.sign(&intent).await.unwrap();
    intent.request_id()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_kind_of_key_has_a_proof_that_names_its_intent_and_signature() {
    let cluster = Cluster::start_edition_two(ClusterSpec { signers: 3, witnesses: 0, limits: None }, "").await;
    let client = cluster.client("payouts-1");
    create_hot(&client).await;
    create_fast(&client).await;
    create(&client, "root", Scheme::Taproot, Purpose::Raw).await;
    create_hsm(&client, "jwt", &in_hsm_of(2, HsmScheme::EcdsaP256, Purpose::Message)).await.unwrap();
    std::fs::write(cluster.file("tx"), hex::encode(usdc(1, 0, 25_000_000))).unwrap();
    std::fs::write(cluster.file("hello"), "hello").unwrap();
    std::fs::write(cluster.file("digests"), format!("{:064x}\n{:064x}\n", 1, 2)).unwrap();

    let contents =
        ["hot --evm-tx tx --path m/0/7", "fast --message hello", "root --raw-digests digests", "jwt --message hello"];
    let [(payment, paid), (message, _), (_, list), (_, by_hsm)] = contents.map(|content| {
        let file = format!("{}.proof", content.split(' ').next().unwrap());
        let signed = cluster.run_json(0, &format!("tally sign {content} --proof {file} {WAIT}"));
        let [id, signature, key] = ["request_id", "signature", "public_key"].map(|name| text(&signed, name));
        let checked = verify(&cluster, &file, &format!("--request-id {id} --signature {signature} --public-key {key}"));
        assert_eq!(checked["not_proven"], json!(["witnessed", "policy"]));
        (signed, checked)
    });
    assert_eq!((list["signatures"].as_array().unwrap().len(), text(&by_hsm, "node")), (2, "node-3"));
    assert!(text(&paid, "summary").contains("25 USDC") && payment.to_string().contains(text(&paid, "transaction_id")));
    let v = 27 + payment["recovery_id"].as_u64().unwrap();
    verify(&cluster, "hot.proof", &format!("--signature 0x{}{v:x}", text(&payment, "signature")));

    other_inputs_are_refused(&cluster, &payment);
    audit_takes_a_folder_of_proofs_and_intents(&cluster);
    only_clients_that_see_the_result_get_the_proof(&cluster, &payment, &message).await;
    missing_proof_does_not_fail_the_payment(&cluster).await;
}

fn audit_takes_a_folder_of_proofs_and_intents(cluster: &Cluster) {
    std::fs::create_dir(cluster.file("saved")).unwrap();
    for name in ["hot.proof", "hot.proof.intent"] {
        std::fs::copy(cluster.file(name), cluster.file("saved").join(name)).unwrap();
    }
    cluster.run_json(0, "tally audit export --out logs");
    cluster.run_json(0, "tally audit verify logs --bundle policy --checkpoint saved");
    let mistaken = cluster.run_json(2, "tally audit proof hot.proof.intent --bundle policy");
    assert!(mistaken.to_string().contains("is a signed intent"), "{mistaken}");
}

fn other_inputs_are_refused(cluster: &Cluster, payment: &Value) {
    let mut intent = std::fs::read(cluster.file("fast.proof.intent")).unwrap();
    *intent.last_mut().unwrap() ^= 1;
    std::fs::write(cluster.file("unsigned.intent"), intent).unwrap();
    for (option, value, finding) in [
        ("intent", "jwt.proof.intent", "names another intent"),
        ("intent", "unsigned.intent", "the intent is not signed"),
        ("content", "tx", "differs from the intent's content"),
        ("signature", text(payment, "signature"), "does not contain --signature"),
        ("public-key", text(payment, "public_key"), "another public key"),
        ("request-id", text(payment, "request_id"), "another request"),
    ] {
        let output = cluster.run_text(1, &format!("tally audit proof fast.proof --bundle policy --{option} {value}"));
        assert!(output.starts_with("NOT VERIFIED") && output.contains(finding), "{output}");
    }
    let proof = std::fs::read_to_string(cluster.file("fast.proof")).unwrap();
    std::fs::write(cluster.file("mailed"), format!("\u{feff}{}", proof.trim().replace('\n', " \r\n"))).unwrap();
    let check = "tally audit proof mailed --roster policy/roster.toml";
    assert!(cluster.run_text(2, check).contains("--without-intent"));
    cluster.run_text(0, &format!("{check} --intent fast.proof.intent --content hello"));
    let partial = cluster.run_json(0, &format!("{check} --without-intent"));
    assert_eq!(partial["proven"], json!(["logged", "current_machine", "valid_signature"]));
}

async fn only_clients_that_see_the_result_get_the_proof(cluster: &Cluster, payment: &Value, message: &Value) {
    let id = |signed: &Value| RequestId::from_hex(text(signed, "request_id")).unwrap();
    let reader = cluster.client("reader");
    assert_eq!(reader.proof(id(payment), patient()).await.unwrap().intent, None);
    let leader = cluster.at(0);
    let fresh = sign_message(&leader, "a credential").await;
    assert_eq!(refusal(&cluster.client_at("reader", 0), fresh).await, "ACL");
    assert_eq!(refusal(&leader, RequestId([9; 16])).await, "REQUEST_NOT_FOUND");

    // A checkpoint is shared as long as it covers the entry, although the log has grown.
    let before = fetch(&leader, fresh).await;
    let denied = leader.sign_intent(pay(1, 5_000)).unwrap();
    leader.sign(&denied).await.unwrap_err();
    assert_eq!(refusal(&leader, denied.request_id()).await, "NO_PROOF");
    assert_eq!(fetch(&leader, fresh).await, before);

    let fetched = cluster.run_json(0, &format!("tally request proof {} {WAIT}", id(message)));
    verify(cluster, text(&fetched, "file"), "--content hello");
}

async fn missing_proof_does_not_fail_the_payment(cluster: &Cluster) {
    let id = RequestId([8; 16]);
    let sign = format!("tally sign fast --message hello --request-id {id}");
    for wrong in ["--proof fast.proof", "--proof nowhere/p", "--proof p --witness-policy missing", "--cosignatures 1"] {
        cluster.run_text(2, &format!("{sign} {wrong}"));
    }
    assert_eq!(refusal(&cluster.at(0), id).await, "REQUEST_NOT_FOUND", "the options are checked before signing");

    let signed = cluster.run_json(0, &format!("{sign} --proof late --cosignatures 1 --proof-wait 1s"));
    assert!(signed["proof"]["saved"] == false && text(&signed["proof"], "error").contains("NOT_COSIGNED"), "{signed}");
    let later = format!("tally request proof {id} --out late");
    assert_eq!(signed["proof"]["next_steps"][0]["commands"][0], format!("{later} --cosignatures 1"));
    cluster.run_text(0, &format!("{later} {WAIT}"));
    verify(cluster, "late", &format!("--signature {}", text(&signed, "signature")));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn archived_request_has_a_proof_and_a_client_can_wait_for_a_cosignature() {
    let mut cluster = Cluster::prepare(3);
    cluster.enable_archive(0, Some("1s"));
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    // Only the home node has proofs of this key.
    create_hsm(&cluster.at(0), "fast", &in_hsm_of(0, HsmScheme::Ed25519, Purpose::Message)).await.unwrap();
    let id = sign_message(&cluster.at(0), "old").await;
    let dropped = cluster.drop_log(0).await;
    cluster.run_text(0, &format!("tally request proof {id} --out old {WAIT}"));
    let checked = verify(&cluster, "old", "");
    assert!(checked["index"].as_u64().unwrap() < dropped);
    assert_eq!(refusal(&cluster.client_at("reader", 0), id).await, "ACL");

    let witness = LogWitness::start("one.example");
    witness.register(text(&checked, "verifier_key"));
    cluster.stop(0);
    sinks::configure(&cluster, 0, &witness.sink("one"));
    cluster.unmount_archive(0);
    cluster.launch(0, &[]);
    cluster.wait_serving(0).await;
    assert_eq!(refusal(&cluster.at(0), id).await, "ARCHIVE_UNAVAILABLE");

    // A new entry's proof needs no archive.
    std::fs::write(cluster.file("trust"), format!("witness one {}\nquorum one\n", witness.verifier_key)).unwrap();
    cluster.run_text(0, "tally sign fast --message trust --proof new --witness-policy trust");
    assert_eq!(verify(&cluster, "new", "--witness-policy trust")["cosignatures"][0]["witness"], "one");
    let output = cluster.run_text(1, "tally audit proof old --bundle policy --witness-policy trust");
    assert!(output.contains("not a quorum"), "{output}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restoring_one_copy_twice_never_repeats_an_origin() {
    let mut cluster = Cluster::prepare(3);
    let config = cluster.file("node-3/node.toml");
    let settings = std::fs::read_to_string(&config).unwrap();
    std::fs::write(config, format!("origin_domain = \"example.com\"\n{settings}")).unwrap();
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    create_fast(&cluster.at(2)).await;
    let id = sign_message(&cluster.at(2), "in the copy").await;
    let origin = async |cluster: &Cluster| fetch(&cluster.at(2), id).await.checkpoint.unverified().origin.clone();
    let mut origins = vec![origin(&cluster).await];
    assert!(origins[0].starts_with("example.com/tally/") && origins[0].ends_with("/0"), "{origins:?}");
    let data = cluster.file("node-3/data");
    let backup = cluster.file("backup");
    cluster.stop(1);
    cluster.stop(2);
    copy(&data, &backup);

    for round in 0..2 {
        cluster.launch(2, &[]);
        cluster.wait_serving(2).await;
        wait_accepted(&cluster, 2, &[0]).await;
        assert_eq!(origin(&cluster).await, origins[round], "a restart keeps the origin");
        sign_message(&cluster.at(2), "forgotten").await;
        cluster.stop(2);
        cluster.stop(0);
        copy(&backup, &data);
        cluster.launch(2, &[]);
        cluster.wait_serving(2).await;
        if round == 0 {
            assert_eq!(refusal(&cluster.at(2), id).await, "LOG_UNCONFIRMED");
            cluster.launch(0, &[]);
            wait_until("node 3 is fenced", async || cluster.at(2).node().await.unwrap().recovering).await;
            assert_eq!(refusal(&cluster.at(2), id).await, "RECOVERING");
            cluster.wait_serving(0).await;
            cluster.stop(0);
        }
        cluster.run_text(0, "tallyd --config node-1/node.toml --accept-restore node-3");
        cluster.launch(0, &[]);
        cluster.wait_serving(0).await;
        let next = origin(&cluster).await;
        assert!(!origins.contains(&next), "{origins:?}");
        assert_eq!(PublicOrigin::parse(&next).unwrap().restore.unwrap().count, 1);
        origins.push(next);
        cluster.stop(2);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn upgraded_node_proves_a_request_of_the_release_beside_two_older_nodes() {
    let mut cluster = released::prepare_unsigned();
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    create_fast(&cluster.at(2)).await;
    let id = sign_message(&cluster.at(2), "before the upgrade").await;
    assert_proven(&cluster, id).await;
    cluster.stop(2);
    cluster.nodes[2].program = programs::path("tallyd");
    cluster.launch(2, &[]);
    cluster.wait_serving(2).await;
    std::fs::write(cluster.file("proof"), fetch(&cluster.at(2), id).await.to_string()).unwrap();
    assert_eq!(verify(&cluster, "proof", &format!("--without-intent --request-id {id}"))["node"], "node-3");
}
