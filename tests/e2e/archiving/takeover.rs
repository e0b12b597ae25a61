//! A follower takes over while the owner replica is archiving or dropping.

use super::prepare;
use crate::harness::archive::SEGMENT;
use crate::harness::cluster::tallyd;
use crate::harness::ports;
use crate::harness::replicas::{self, Replica, owner};
use crate::harness::vault::verify_audit_logs;
use tally_node::timings::TEST_TIMINGS;
use tally_store_replica::testing::{Postgres, url};

fn launch(replica: &mut Replica) {
    let mut command = tallyd(&replica.config);
    command.env(TEST_TIMINGS, "1");
    replica.launch_with(command);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_owner_continues_an_unmarked_segment_and_a_half_finished_drop() {
    let mut cluster = prepare(Some("1s"), None);
    let server = Postgres::start(ports::free());
    cluster.set_archive(0, "segment_entries", Some("512"));
    let mut all = replicas::prepare(&cluster, &vec![url(&[server.port], "postgres"); 2]).await;
    let marking = cluster.pause_at(0, "archive-mark.before");
    let dropping = cluster.pause_at(0, "archive-drop.after");
    (1..3).for_each(|i| cluster.launch(i, &[]));
    launch(&mut all[0]);
    owner(&cluster, &all, None, 0).await;
    cluster.fill_log(0, 2 * SEGMENT).await;
    launch(&mut all[1]);
    owner(&cluster, &all, None, 1).await;

    marking.wait_reached().await;
    all[0].kill();
    drop(marking);
    dropping.wait_reached().await;
    launch(&mut all[0]);
    owner(&cluster, &all, Some(0), 1).await;
    // A clean stop hands the lease over without a wait.
    all[1].stop();
    drop(dropping);

    let status = cluster.wait_for_archive(0, |status| status.dropped_entries == 2 * SEGMENT).await;
    assert!(status.faults.is_empty(), "{status:?}");
    assert_eq!(std::fs::read_dir(cluster.archive_dir(0)).unwrap().count(), 1, "both replicas use one archive");
    cluster.wait_serving(1).await;
    cluster.wait_serving(2).await;
    verify_audit_logs(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn known_damage_is_reported_without_the_former_owners_files() {
    const FAULT: &str = "entries 256 to 511 are damaged";
    let mut cluster = prepare(Some("1s"), None);
    super::start(&mut cluster).await;
    cluster.fill_log(0, 2 * SEGMENT).await;
    cluster.wait_for_archive(0, |status| status.dropped_entries == 2 * SEGMENT).await;
    std::fs::remove_file(super::faults::data_file(&cluster, 1)).unwrap();
    cluster.wait_for_archive(0, |status| status.faults.concat().contains(FAULT)).await;

    cluster.stop(0);
    std::fs::remove_file(cluster.file("node-1/data/archive-check")).unwrap();
    // With the real timings, a check that began again would need days to reach the second segment.
    cluster.production_timings();
    cluster.launch(0, &[]);
    cluster.wait_serving(0).await;
    cluster.wait_for_archive(0, |status| status.faults.concat().contains(FAULT)).await;
}
