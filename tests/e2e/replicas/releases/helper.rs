//! A cluster of the last release that uses everything that the helper serves is updated with no change to its files.

use super::{DB, move_with_release, released_tallyd};
use crate::harness::admins::{ALICE, RESTRICTIVE};
use crate::harness::cluster::Cluster;
use crate::harness::replicas::{self, owner};
use crate::harness::requests::{create_fast, message_params};
use crate::harness::s3::{BUCKET, REGION, S3Server};
use crate::harness::sinks::{self, Receiver, from_the_beginning};
use crate::harness::states::wait_all_connected;
use crate::harness::wait::wait_until;
use crate::harness::{ports, programs, released, telemetry};
use crate::releases::restart_with;
use std::fs;
use std::path::Path;
use tally_domain::RequestId;
use tally_store_replica::testing::{Postgres, url};

/// The HTTP ports of one `tallyd`.
struct Pages {
    console: u16,
    metrics: u16,
}

impl Pages {
    fn add_to(config: &Path) -> Self {
        let console = ports::free();
        let metrics = ports::free();
        let text = fs::read_to_string(config).unwrap().replace("127.0.0.1:0", &format!("127.0.0.1:{metrics}"));
        fs::write(config, format!("{text}[console]\nlisten = \"127.0.0.1:{console}\"\nrp_id = \"localhost\"\n"))
            .unwrap();
        Self { console, metrics }
    }

    fn check(&self) {
        let page = telemetry::http(self.console, "GET / HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n");
        assert!(page.starts_with("HTTP/1.1 200"), "{page}");
        assert!(telemetry::metrics(self.metrics).contains("tally_sink_events_total{"));
    }
}

/// Signs at node `i`, and checks its webhook, archive and search index. `signed` has its earlier requests.
async fn exercise(cluster: &Cluster, i: usize, receiver: &Receiver, signed: &mut Vec<RequestId>) {
    wait_all_connected(cluster).await;
    let client = cluster.at(i);
    let intent = client.sign_intent(message_params("during the update")).unwrap();
    client.sign(&intent).await.unwrap();
    signed.push(intent.request_id());
    wait_until("a search finds every request", async || {
        let page = cluster.at(i).search_requests(Default::default(), 100, None).await;
        page.is_ok_and(|page| signed.iter().all(|id| page.found.iter().any(|(request, _)| request.request_id == *id)))
    })
    .await;
    let logged = sinks::read(cluster, i, from_the_beginning(&["request.signed"])).await;
    let delivered = receiver.receive_until(&cluster.nodes[i].name, logged.last().unwrap()).await;
    assert_eq!(delivered[..logged.len()], logged, "the sink continues at its position");
    wait_until("the sink has caught up", async || {
        let node = cluster.at(i).node().await.unwrap();
        node.sinks[0].behind_leaves == 0
    })
    .await;
    cluster.archive_log(i).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn console_search_metrics_sinks_and_archive_work_after_each_step_of_an_update() {
    let (mut cluster, first) = released::prepare();
    let database = Postgres::start(ports::free());
    let s3 = S3Server::start();
    let receiver = Receiver::start(None).await;
    for (i, node) in cluster.nodes.iter().enumerate() {
        let bucket = format!(
            "{{ endpoint = {:?}, region = {REGION:?}, bucket = {BUCKET:?}, prefix = {:?}, credentials_file = {:?} }}",
            s3.endpoint(),
            node.name,
            s3.credentials_file()
        );
        cluster.enable_archive(i, None);
        cluster.set_archive(i, "dir", None);
        cluster.set_archive(i, "s3", Some(&bucket));
        sinks::configure(&cluster, i, &receiver.webhook(&node.name, "events = [\"request.signed\"]"));
    }
    let mut all = replicas::prepare(&cluster, &vec![url(&[database.port], DB); 2]).await;
    database.sql(DB, "DROP SCHEMA public CASCADE; CREATE SCHEMA public");
    all[0].wipe();
    assert!(released_tallyd(&all[0]).arg("--new-store").output().unwrap().status.success());
    move_with_release(&all[0], "postgres");
    let replica_pages = [0, 1].map(|i| Pages::add_to(&all[i].config));
    let node_pages = [1, 2].map(|i| (i, Pages::add_to(&cluster.nodes[i].dir.join("node.toml"))));
    (1..3).for_each(|i| cluster.launch(i, &[]));
    for i in 0..2 {
        let command = released_tallyd(&all[i]);
        all[i].launch_with(command);
        owner(&cluster, &all, None, i).await;
    }
    cluster.wait_serving(1).await;
    cluster.wait_serving(2).await;
    create_fast(&cluster.client("payouts-1")).await;

    // The release's console stores this file when the first admin signs.
    let draft = first.next(2, RESTRICTIVE, &[ALICE]);
    let draft_file = format!("console/drafts/{}.bundle", draft.digest());
    let data = cluster.nodes[1].dir.join("data");
    fs::create_dir_all(data.join("console/drafts")).unwrap();
    fs::write(data.join(&draft_file), draft.bytes()).unwrap();

    for (i, pages) in node_pages {
        let mut signed = Vec::new();
        exercise(&cluster, i, &receiver, &mut signed).await;
        pages.check();
        restart_with(&mut cluster, i, programs::path("tallyd")).await;
        exercise(&cluster, i, &receiver, &mut signed).await;
        pages.check();
    }
    assert_eq!(fs::read(data.join(&draft_file)).unwrap(), draft.bytes());
    assert!(data.join("console/activity.db").exists());

    // The follower is updated first, and then takes over.
    let mut signed = Vec::new();
    for (updated, owning) in [(1, 0), (0, 1)] {
        all[updated].stop();
        owner(&cluster, &all, Some(updated), 0).await;
        let logged = all[updated].log().len();
        all[updated].launch();
        wait_until("the replica follows", async || all[updated].log().split_off(logged).contains("follows 127.0.0.1"))
            .await;
        owner(&cluster, &all, Some(updated), 1).await;
        exercise(&cluster, 0, &receiver, &mut signed).await;
        replica_pages[owning].check();
    }
}
