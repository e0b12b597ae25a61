//! Everything that reads a node's audit log, after the node has dropped it: with the archive, and without.

use crate::harness::admins;
use crate::harness::cluster::Cluster;
use crate::harness::requests::*;
use crate::harness::sinks::{self, Receiver, from_the_beginning};
use crate::payments::payroll;
use serde_json::Value;
use tally_client::{ClientError, ExplanationInfo, RequestParams};
use tally_domain::{ExactReason, HsmScheme, Purpose, Reason, RequestId, UnixMillis};

pub async fn start(cluster: &mut Cluster, nodes: &[usize]) {
    nodes.iter().for_each(|i| cluster.launch(*i, &[]));
    for i in nodes {
        cluster.wait_serving(*i).await;
    }
}

/// What the first node says about a part of its log.
#[derive(Debug, PartialEq)]
struct Answers {
    entries: Vec<Vec<u8>>,
    events: Vec<String>,
    explanations: Vec<ExplanationInfo>,
    replayed: u64,
    report: Vec<Value>,
}

async fn answers(cluster: &Cluster, size: u64, requests: &[RequestId], draft: &[u8]) -> Answers {
    let client = cluster.at(0);
    let mut entries = Vec::new();
    let mut explanations = Vec::new();
    client.read_log(size, |entry| entries.push(entry)).await.unwrap();
    for id in requests {
        explanations.push(client.explain(*id).await.unwrap());
    }
    let events = sinks::read(cluster, 0, from_the_beginning(&["request", "key"])).await;
    let replayed = client.replay(draft.to_vec(), UnixMillis(0), |_| ()).await.unwrap().unchanged;
    Answers { entries, events, explanations, replayed, report: report_rows(cluster) }
}

/// A command line that asks the first node alone.
fn command(cluster: &Cluster, arguments: &str) -> String {
    let profile = std::fs::read_to_string(cluster.file("payouts-1/profile.toml")).unwrap();
    let others: String = profile.split_inclusive('\n').filter(|line| !line.starts_with("endpoints")).collect();
    let endpoints = format!("endpoints = [\"{}\"]\n", cluster.client("payouts-1").profile().endpoints[0]);
    std::fs::write(cluster.file("payouts-1/first.toml"), endpoints + &others).unwrap();
    format!("tally --profile payouts-1/first.toml {arguments}")
}

fn report_rows(cluster: &Cluster) -> Vec<Value> {
    let report = cluster.run_json(0, &command(cluster, "report --since 30d"));
    let tables = report["tables"].as_array().unwrap().iter().filter(|table| table["id"] != "roots");
    tables.map(|table| table["rows"].clone()).collect()
}

#[track_caller]
fn assert_needs_archive<T: std::fmt::Debug>(outcome: Result<T, ClientError>) {
    let error = outcome.unwrap_err();
    let refused = error.refused().unwrap();
    assert_eq!(ExactReason::of(refused.reason, &refused.metadata), Some(ExactReason::ARCHIVE_UNAVAILABLE), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dropped_log_gives_the_same_answers_and_only_old_questions_need_the_archive() {
    let mut cluster = Cluster::prepare(3);
    let draft = admins::sign_first(&cluster, 30 * 86_400_000).bytes();
    cluster.enable_archive(0, None);
    start(&mut cluster, &[0, 1, 2]).await;
    let client = cluster.at(0);
    let mut requests = Vec::new();
    create_hot(&client).await;
    create_hsm(&client, "bank", &in_hsm_of(0, HsmScheme::EcdsaSecp256k1, Purpose::Transaction)).await.unwrap();
    let file = || RequestParams::sign_payment(key("bank"), payroll(300, 1).into_bytes());
    for params in [pay(0, 5), pay(1, 7), file()] {
        let intent = client.sign_intent(params).unwrap();
        client.sign(&intent).await.unwrap();
        requests.push(intent.request_id());
    }
    let denied = client.sign_intent(pay(2, 900_000_000)).unwrap();
    assert_eq!(reason(client.sign(&denied).await), Reason::PolicyDenied);
    requests.push(denied.request_id());
    let size = cluster.fill_segment(0).await;
    let before = answers(&cluster, size, &requests, &draft).await;
    assert!(before.events.iter().any(|event| event.contains("\"transaction_id\":\"0x")));
    let search = command(&cluster, "request list --state signed");
    assert_eq!(cluster.run_json(0, &search)["requests"].as_array().unwrap().len(), 3);

    cluster.stop(0);
    // As after an upgrade, the node has to compute its tree hashes before it can drop anything.
    let store = rusqlite::Connection::open(cluster.nodes[0].dir.join("data/tally.db")).unwrap();
    assert_eq!(store.execute("DELETE FROM tree_hash", []).unwrap(), 1);
    drop(store);
    cluster.enable_archive(0, Some("1s"));
    start(&mut cluster, &[0]).await;
    cluster.wait_for_archive(0, |status| status.dropped_entries >= size).await;
    assert_eq!(answers(&cluster, size, &requests, &draft).await, before);
    let found = cluster.run_json(0, &search);
    assert!(found["requests"].as_array().unwrap().is_empty() && found["complete_since_ms"].is_u64(), "{found}");
    assert!(cluster.run_text(0, &search).contains("the list is complete only from"));

    // The node starts without its archive and its search index, and with two new sinks.
    cluster.stop(0);
    cluster.unmount_archive(0);
    std::fs::remove_dir_all(cluster.nodes[0].dir.join("data/console")).unwrap();
    let receiver = Receiver::start(None).await;
    let signed = "events = [\"request.signed\"]";
    let from_start = receiver.webhook("all", &format!("{signed}\nsince = \"beginning\""));
    sinks::configure(&cluster, 0, &(receiver.webhook("live", signed) + &from_start));
    start(&mut cluster, &[0]).await;
    let client = cluster.at(0).once();
    assert_needs_archive(client.read_log(size, drop).await);
    assert_needs_archive(client.explain(requests[0]).await);
    // Only the HSM key's home node has decided this request.
    let unexplained = cluster.run_json(5, &format!("tally policy explain {}", requests[2]));
    assert!(unexplained.to_string().contains("ARCHIVE_UNAVAILABLE"), "{unexplained}");
    assert_needs_archive(client.replay(draft, UnixMillis(0), |_| ()).await);
    assert_needs_archive(client.report(tally_client::Tenants::Own, UnixMillis(0)..admins::now(), "en").await);
    // The same file is uploaded and logged again.
    let again = client.sign_intent(file()).unwrap();
    client.sign(&again).await.unwrap();
    assert_eq!(client.explain(again.request_id()).await.unwrap().decisions[0].verdict, "permit");
    assert_eq!(receiver.wait_for_count("live", 1).await[0].json()["data"]["movement_count"], 300);
    assert_eq!(cluster.run_json(0, &search)["requests"].as_array().unwrap().len(), 1);

    cluster.mount_archive(0);
    cluster.sighup(0);
    assert!(before.events.contains(&receiver.wait_for_count("all", 4).await[0].body));
    let rebuilt = report_rows(&cluster);
    assert_eq!((&rebuilt[0][1][1], &rebuilt[3..9]), (&Value::from("4"), &before.report[3..9]), "{rebuilt:?}");
    assert_eq!(rebuilt[9], serde_json::json!([["EUR", "600", "0"], ["USDC", "12", "0"]]));
    cluster.run_json(0, "tally audit export --out logs");
    cluster.run_json(0, "tally audit verify logs --bundle first.bundle");
}
