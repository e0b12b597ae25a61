//! Tests the test: the checker must report a cluster that can activate no bundle, and must get one with split votes
//! working again. Generated histories seldom reach either state.

use super::history::{Change, History, Start};
use super::runbooks::{Health, Requirement};
use super::site::Site;
use super::{checker, operations};
use crate::harness::admins::TestBundle;
use crate::harness::votes::Ballot;
use crate::harness::wait::wait_until;
use tally_domain::health::FindingKind;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn votes_for_rivals_leave_a_cluster_stuck_until_all_nodes_revote() {
    let mut site = stopped_site(3).await;
    let rivals = [2, 3].map(|version| successor(&site, version));
    let left = Ballot::prepare(&mut site.cluster, &rivals[0]).await;
    let right = Ballot::prepare(&mut site.cluster, &rivals[1]).await;
    left.vote(&mut site.cluster, 0).await;
    right.vote(&mut site.cluster, 1).await;

    site.run_all_but(&[2].into()).await;
    wait_for_split(&site).await;
    let violation = checker::check(&mut site).await.expect_err("the checker has missed that the cluster is stuck");
    assert_eq!(violation.requirement, Requirement::BundleActivates);

    site.end_faults().await;
    checker::check(&mut site).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn veto_after_votes_is_overcome_by_a_revote() {
    let mut site = stopped_site(5).await;
    let vetoed = successor(&site, 2);
    let ballot = Ballot::prepare(&mut site.cluster, &vetoed).await;
    for node in 0..3 {
        ballot.vote_and_veto(&mut site.cluster, node).await;
    }

    site.end_faults().await;
    wait_for_split(&site).await;
    checker::check(&mut site).await.unwrap();
}

/// A cluster of edition 3 with its keys and data.
async fn stopped_site(nodes: usize) -> Site {
    let start = Start::NativeEngine;
    let history = History { seed: 0, nodes, start, has_presignatures: false, loss: None, episodes: Vec::new() };
    let mut site = Site::start(&history).await;
    (0..nodes).for_each(|node| site.kill(node));
    site
}

fn successor(site: &Site, version: u64) -> TestBundle {
    let first = TestBundle::read(&site.cluster.file("first.bundle"));
    TestBundle::of(operations::successor(&first, version, Change::Restrictive, &site.ledger))
}

async fn wait_for_split(site: &Site) {
    wait_until("the split is reported", async || Health::of(site).shows(FindingKind::VotesSplit)).await;
}
