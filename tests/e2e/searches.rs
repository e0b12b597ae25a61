//! Searches and reports, which the console process answers.

use crate::archive_reads::start;
use crate::harness::admins;
use crate::harness::cluster::Cluster;
use crate::harness::requests::*;
use crate::harness::wait::{wait_for, wait_until};
use serde_json::{Value, json};
use tally_client::Tenants;
use tally_proto::v1::RequestFilter;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_needs_no_helper_and_an_unused_index_is_pruned() {
    let mut cluster = Cluster::prepare(3);
    let config = cluster.nodes[0].dir.join("node.toml");
    let without_metrics =
        std::fs::read_to_string(&config).unwrap().replace("[metrics]\nlisten = \"127.0.0.1:0\"\n", "");
    std::fs::write(config, without_metrics).unwrap();
    cluster.enable_archive(0, None);
    start(&mut cluster, &[0, 1, 2]).await;
    let client = cluster.at(0);
    create_hot(&client).await;
    sign(&client, pay(0, 5)).await.unwrap();
    let folder = cluster.nodes[0].dir.join("data/console");

    // The process cannot start without its folder. If it were running already, a search would fail with `STORAGE`.
    std::fs::remove_dir(&folder).unwrap();
    std::fs::write(&folder, "").unwrap();
    let listed = client.search_requests(RequestFilter::default(), 1, None).await.unwrap();
    assert!(matches!(listed.found[..], [(_, None)]) && listed.complete_since.is_none());
    let signed = RequestFilter { state: "signed".into(), ..RequestFilter::default() };
    let error = cluster.at(0).once().search_requests(signed.clone(), 1, None).await.unwrap_err();
    assert_eq!(error.refused().unwrap().exact_reason(), "HELPER_UNAVAILABLE");

    std::fs::remove_file(&folder).unwrap();
    let search = async || client.search_requests(signed.clone(), 1, None).await.ok()?.found.pop();
    let (request, details) = wait_for("the process answers", search).await;
    assert_eq!(request.request_id, listed.found[0].0.request_id);
    assert_eq!(details.unwrap().payment_count, 1);

    cluster.fill_segment(0).await;
    cluster.stop(0);
    let index = rusqlite::Connection::open(folder.join("activity.db")).unwrap();
    let has_payments = || index.prepare("SELECT 1 FROM payment").unwrap().exists([]).unwrap();
    assert!(has_payments());
    cluster.enable_archive(0, Some("1s"));
    start(&mut cluster, &[0]).await;
    wait_until("the payment leaves the index", async || !has_payments()).await;
}

/// The first row of the totals in the output of `tally report --json`.
fn paid(report: &Value) -> String {
    let totals = report["tables"].as_array().unwrap().iter().find(|table| table["id"] == "totals").unwrap();
    totals["rows"][0].to_string()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_names_its_downtime_and_the_report_has_what_it_missed() {
    let mut cluster = Cluster::start().await;
    create_hot(&cluster.at(0)).await;
    sign(&cluster.at(0), pay(0, 100)).await.unwrap();
    cluster.stop(0);
    let missed_at = admins::now();
    sign(&cluster.at(1), pay(1, 23)).await.unwrap();

    let without_a_signer = cluster.run_json(0, "tally report --since 1d");
    assert_eq!(without_a_signer["payments_complete"], false);
    assert_eq!(without_a_signer["unread"], json!(["node-1"]));

    start(&mut cluster, &[0]).await;
    let listed = cluster.at(0).search_signed(RequestFilter::default(), 10, None).await.unwrap();
    let downtimes = listed.coverage.unwrap().downtimes;
    assert!(downtimes.iter().any(|down| down.contains(&missed_at)), "{downtimes:?}");

    // An export of one tenant passes the node's check of its rows, even if it has only the warning.
    let empty = RequestFilter { key: "unused".into(), ..RequestFilter::default() };
    let export = cluster.client_at("payouts-2", 0).export_requests(Tenants::Own, empty, "en", None).await.unwrap();
    assert!(String::from_utf8(export.found).unwrap().contains("This node was stopped"));

    let merged = cluster.run_json(0, "tally report --since 1d");
    assert_eq!(merged["payments_complete"], true);
    assert!(paid(&merged).contains("\"123\""), "{merged}");
    cluster.run_json(0, "tally report --since 1d --by-signature --out all.csv");
    assert_eq!(std::fs::read_to_string(cluster.file("all.csv")).unwrap().lines().count(), 3);
}
