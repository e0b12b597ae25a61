//! Searches, which the console process answers, on a node that needs this process for nothing else.

use crate::archive_reads::start;
use crate::harness::cluster::Cluster;
use crate::harness::requests::*;
use crate::harness::wait::{wait_for, wait_until};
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
