//! An unfinished vote on a bundle that has since expired. Nodes activate such a bundle only if one of them has stored
//! its vote with the ready proof. Recorded since 0.4.0.

use crate::harness::admins::{self, TestBundle};
use crate::harness::cluster::Cluster;
use crate::harness::states::wait_for_clock;

/// Lists the writes that fail at the third node.
pub const FULL_DISK_FILE: &str = "full-disk";

/// Launches the third node so that [`record`] can keep it from voting.
pub fn launch_third_node(cluster: &mut Cluster) {
    let file = cluster.file(FULL_DISK_FILE);
    cluster.launch(2, &[("TALLY_DISK_FULL", file.to_str().unwrap())]);
}

/// All nodes become ready for the bundle, but the third cannot vote. Stops the nodes, and waits for the expiry.
pub async fn record(cluster: &mut Cluster, bundle: &TestBundle) {
    std::fs::write(cluster.file(FULL_DISK_FILE), "bundle-vote").unwrap();
    let pause = cluster.pause_at(1, "bundle-vote.after");
    let second_node_votes = async move { pause.wait_reached().await };
    let client = cluster.at(0);
    let (proposed, ()) = tokio::join!(admins::propose(&client, bundle), second_node_votes);
    assert_eq!(proposed.unwrap().proposal.state, "ready");

    (0..3).for_each(|i| cluster.stop(i));
    assert!(has_voted(cluster, 1, bundle) && !has_voted(cluster, 2, bundle));

    wait_for_clock(bundle.bundle.header().validity.unwrap().not_after).await;
}

fn has_voted(cluster: &Cluster, i: usize, bundle: &TestBundle) -> bool {
    let store = rusqlite::Connection::open(cluster.nodes[i].dir.join("data/tally.db")).unwrap();
    let query = "SELECT EXISTS (SELECT 1 FROM bundle_round WHERE digest = ?1 AND repeatable AND voted)";
    store.query_row(query, [bundle.digest().0], |row| row.get(0)).unwrap()
}

/// Nobody proposes the release's last bundle again. Before 0.4.0, it is already active.
pub async fn wait_finished(cluster: &Cluster, last: &TestBundle) {
    for i in 0..3 {
        admins::wait_active(cluster, i, last).await;
    }
}
