//! The main job: make keys, sign what policy permits, refuse the rest, survive restarts, and prove it all from the
//! logs.

use crate::harness::cluster::{Cluster, NODE_1};
use crate::harness::requests::*;
use libc::{EXIT_FAILURE, EXIT_SUCCESS};
use tally_audit_verify::verify::{ExportedLog, verify_together};
use tally_client::RequestParams;
use tally_domain::{DerivationPath, NodeName, Reason};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_sign_what_policy_permits_and_refuse_the_rest() {
    sign_refuse_and_restart(Cluster::start().await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_sign_and_refuse_under_edition_1_with_the_legacy_engine() {
    sign_refuse_and_restart(Cluster::prepare(3).with_edition(1).started().await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_signature_has_a_proof_that_verifies_offline() {
    let cluster = Cluster::start().await;
    create_fast(&cluster.at(NODE_1)).await;
    std::fs::write(cluster.file("hello"), "hello").unwrap();

    let signed = cluster.run_json(EXIT_SUCCESS, "tally sign fast --message hello --proof hello.proof --proof-wait 2m");
    let signature = signed["signature"].as_str().unwrap();
    let verify = format!("tally audit proof hello.proof --bundle policy --content hello --signature {signature}");
    cluster.run_json(EXIT_SUCCESS, &verify);

    std::fs::write(cluster.file("hello"), "goodbye").unwrap();
    assert!(cluster.run_text(EXIT_FAILURE, &verify).contains("differs from the intent's content"));
}

async fn sign_refuse_and_restart(mut cluster: Cluster) {
    let client = cluster.client("payouts-1");
    let hot = create_hot(&client).await;
    let fast = create_fast(&client).await;

    // ECDSA, at the key and at a child, with an independent recovery and a stock BIP-32.
    let signed = sign(&client, Payment { nonce: 0, whole_usdc: 250 }.params()).await.unwrap();
    assert_eq!(signed.rule, "payouts-small");
    assert_eq!(recover_public_key(&signed), hot);

    let path = DerivationPath::parse("m/0/7").unwrap();
    let child = sign(&client, Payment { nonce: 1, whole_usdc: 250 }.params().path(path.clone())).await.unwrap();
    let xpub: bip32::XPub = client.key(&key("hot")).await.unwrap().xpub().unwrap().parse().unwrap();
    let expected = [0, 7].iter().fold(xpub, |k, i| k.derive_child(bip32::ChildNumber(*i)).unwrap());
    assert_eq!(recover_public_key(&child), expected.to_bytes());
    assert_eq!(client.derive(&key("hot"), &path).await.unwrap().public_key, expected.to_bytes());

    // Ed25519, with another library; a client whose intent key is P-256.
    let reported = sign(&client, message_params("hello")).await.unwrap();
    verify_ed25519(&fast, b"hello", &reported.signature);
    let other = cluster.client("payouts-2");
    verify_ed25519(&fast, b"p-256", &sign(&other, message_params("p-256")).await.unwrap().signature);

    // Denials name the rule and the condition. Content that cannot be decoded is opaque.
    let refused = sign(&client, Payment { nonce: 2, whole_usdc: 5_000 }.params()).await.unwrap_err();
    let refused = refused.refused().unwrap();
    assert_eq!((refused.reason, refused.metadata["rule"].as_str()), (Reason::PolicyDenied, "payouts-small"));
    assert!(refused.metadata["condition"].contains("1000"), "{:?}", refused.metadata);

    let chain_id = 1;
    let nonce = 3;
    let unknown = RequestParams::sign_evm(key("hot"), "eip155:1", call(chain_id, nonce, vec![0xde, 0xad, 0xbe, 0xef]));
    assert_eq!(reason(sign(&client, unknown).await), Reason::TxOpaque);

    // The same keys sign after all have been killed and started again.
    for i in 0..3 {
        cluster.kill(i);
        cluster.launch(i, &[]);
    }
    cluster.wait_all_serving().await;
    let client = cluster.client("payouts-1");
    let signed = sign(&client, Payment { nonce: 4, whole_usdc: 1 }.params()).await.unwrap();
    assert_eq!(recover_public_key(&signed), hot);
    verify_ed25519(&fast, b"again", &sign(&client, message_params("again")).await.unwrap().signature);

    verify_logs(&cluster).await;
}

/// Every node's log as it exports it.
pub async fn export_logs(cluster: &Cluster) -> Vec<ExportedLog> {
    let mut logs = Vec::new();
    for (i, node) in cluster.nodes.iter().enumerate() {
        let client = cluster.at(i);
        let checkpoint = client.checkpoint().await.unwrap();
        let mut entries = Vec::new();
        client.read_log(checkpoint.size, |entry| entries.push(entry)).await.unwrap();
        logs.push(ExportedLog { node: NodeName::parse(&node.name).unwrap(), entries, checkpoint: checkpoint.note });
    }
    logs
}

/// Every node's audit log verifies offline, alone and with the others, and shows permits and denials.
async fn verify_logs(cluster: &Cluster) {
    let bundle = tally_node::load_bundle(&cluster.dir.path().join("policy")).unwrap();
    let mut logs = export_logs(cluster).await;
    let reports = verify_together(bundle.roster(), &logs).unwrap();
    assert!(reports.iter().all(|r| r.keys == 2 && !r.permits.is_empty()), "{reports:?}");
    assert!(reports.iter().any(|r| r.refusals.iter().any(|l| l.reason == "POLICY_DENIED")));
    assert!(reports.iter().any(|r| r.refusals.iter().any(|l| l.reason == "TX_OPAQUE")));

    let entry = logs[0].entries.last_mut().unwrap();
    *entry.last_mut().unwrap() ^= 1;
    assert!(verify_together(bundle.roster(), &logs).is_err(), "a flipped byte must be found");
}
