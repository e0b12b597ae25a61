//! Behaviour towards peers that support only edition 1, as version 0.1.0 does.
//!
//! Of the past releases, the test gate builds only the newest. The older peers here therefore run the current code,
//! configured to announce edition 1 in heartbeats. These tests check the decisions that follow from the announcement,
//! not the behaviour of 0.1.0 itself.

use super::{TO_EDITION_2, prepare_edition_one};
use crate::harness::admins::{self, ALICE, BOB, RESTRICTIVE, TestBundle, wait_active};
use crate::harness::approvers::poll_request;
use crate::harness::cluster::Cluster;
use crate::harness::requests::*;
use crate::key_retirement::{destroy, permit_retirement, retire, wait_for_key_state};
use crate::stolen_keys::entry_of;
use tally_client::Client;
use tally_domain::{Edition, Reason};

const NEWEST: u32 = Edition::NEWEST.number();

/// Starts three nodes, of which the second and the third announce edition 1.
async fn start_with_two_older(cluster: &mut Cluster) {
    cluster.launch(0, &[]);
    (1..3).for_each(|i| cluster.launch(i, &[("TALLY_TEST_EDITION", "1")]));
    cluster.wait_all_serving().await;
    for (i, editions) in [[1, 1], [NEWEST, 1], [NEWEST, 1]].into_iter().enumerate() {
        wait_for_peer_editions(cluster, i, editions).await;
    }
}

/// Waits until node `i` has received these editions from its two peers.
async fn wait_for_peer_editions(cluster: &Cluster, i: usize, editions: [u32; 2]) {
    let received = async |c: Client| {
        c.node().await.ok().filter(|node| node.peers.iter().map(|peer| peer.edition).eq(editions.map(Some)))
    };
    poll_request(cluster, i, "it knows the editions of its peers", received).await;
}

async fn update(cluster: &mut Cluster, i: usize) {
    cluster.stop(i);
    cluster.launch(i, &[]);
    cluster.wait_serving(i).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bundles_that_older_peers_cannot_follow_are_refused_or_delayed() {
    let (mut cluster, first) = prepare_edition_one();
    start_with_two_older(&mut cluster).await;
    a_newer_edition_and_a_change_of_nodes_are_refused(&cluster, &first).await;
    passkeys_are_not_signed_into_a_bundle(&cluster, &first);
    right_removal_is_time_locked_without_blocking_bundles(&cluster, &first).await;
}

/// The older peers would refuse either bundle, and could then take part in nothing.
async fn a_newer_edition_and_a_change_of_nodes_are_refused(cluster: &Cluster, first: &TestBundle) {
    for bundle in [first.next(2, TO_EDITION_2, &[ALICE, BOB]), first.with_tls_key(2, 0, &"ab".repeat(32))] {
        let error = admins::propose(&cluster.at(0), &bundle).await.unwrap_err();
        let refused = error.refused().unwrap();
        assert_eq!((refused.reason, &*refused.metadata["update_first"]), (Reason::BundleEdition, "node-2, node-3"));
    }
}

/// `tally policy sign` names the older nodes before an admin signs a bundle that they cannot read.
fn passkeys_are_not_signed_into_a_bundle(cluster: &Cluster, first: &TestBundle) {
    let mut files = first.next(2, TO_EDITION_2, &[]).files;
    files.insert("console.toml".into(), b"rp_id = \"localhost\"\n[pages]\nnode-1 = \"http://localhost:1\"\n".into());
    for (name, content) in files {
        let file = cluster.file("next").join(name);
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(file, content).unwrap();
    }
    let output_text = cluster.run_text(1, "tally policy sign next --previous first.bundle --dry-run");
    assert!(output_text.contains("nothing was signed: node-2, node-3 cannot read bundle edition 2"), "{output_text}");
}

/// Version 0.1.0 time-locks the removal of a right. A node that voted earlier than those peers would block every other
/// successor of the active bundle until the time lock expired.
async fn right_removal_is_time_locked_without_blocking_bundles(cluster: &Cluster, first: &TestBundle) {
    let without_reader = |before: &TestBundle, version| {
        let roster = String::from_utf8(before.files["roster.toml"].clone()).unwrap();
        before.next(version, ("roster.toml", &entry_of(&roster, "reader"), ""), &[ALICE, BOB])
    };
    let loss = without_reader(first, 2);
    let urgent = first.next(3, RESTRICTIVE, &[ALICE, BOB]);
    let proposed = admins::propose(&cluster.at(0), &loss).await.unwrap().proposal;
    assert_eq!((proposed.state.as_str(), proposed.tightens), ("waiting", false));
    assert_eq!(admins::propose(&cluster.at(0), &urgent).await.unwrap().proposal.state, "active");
    let gone = without_reader(&urgent, 4);
    assert_eq!(admins::propose(&cluster.at(0), &gone).await.unwrap().proposal.state, "waiting");
    for i in 0..3 {
        wait_active(cluster, i, &gone).await;
    }
    assert_eq!(reason(cluster.client("reader").policy().await), Reason::UnknownClient);
}

/// An unsigned policy directory can leave a node behind in this way; a signed bundle of edition 2 waits for every node.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_retirement_names_older_peers_and_reaches_them_after_their_upgrade() {
    let mut cluster = Cluster::prepare(3).with_edition(2);
    permit_retirement(&cluster);
    start_with_two_older(&mut cluster).await;
    create_fast(&cluster.at(0)).await;
    let error = retire(&cluster.at(0), "fast").await.unwrap_err();
    let refused = error.refused().unwrap();
    assert_eq!((refused.reason, &*refused.metadata["refused"]), (Reason::Participants, "BUNDLE_EDITION"));

    update(&mut cluster, 1).await;
    wait_for_peer_editions(&cluster, 0, [NEWEST, 1]).await;
    retire(&cluster.at(0), "fast").await.unwrap();
    let third = destroy(&cluster.at(0), "fast").await.unwrap().nodes.remove(2);
    assert_eq!((third.state, third.reason), (None, Some(Reason::BundleEdition)));
    update(&mut cluster, 2).await;
    wait_for_key_state(&cluster, 2, "fast", "destroyed").await;
}
