//! Tests the test: on the nodes of 0.3.0, whose votes can split, the checker must report a stuck cluster. After an
//! update, it must get the same cluster working again.
//!
//! Each case takes the first seed whose history begins with two episodes that split the votes without a race.

use super::generator::generate;
use super::history::{Change, Command, Episode, History, Operation, Start};
use super::runbooks::Requirement;
use super::site::Site;
use super::{checker, runner};
use crate::harness::{programs, released};

/// Many times the seeds that are needed. The search fails if the generator can no longer produce a split.
const SEEDS_MAX: u64 = 5_000_000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rival_proposals_leave_the_release_stuck() {
    assert_stuck(|nodes, first, second| {
        let share_no_node = (0..nodes).all(|node| first.down.contains(&node) != second.down.contains(&node));
        nodes == 3 && share_no_node && only_restricts(first) && only_restricts(second)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn veto_after_votes_leaves_the_release_stuck() {
    assert_stuck(|nodes, first, second| {
        let only_vetoes = matches!(second.commands[..], [Command { operation: Operation::Veto, .. }]);
        let has_one_proposal = first.commands.len() == 1 && only_restricts(first);
        nodes == 5 && first.down.len() == 2 && second.down == first.down && has_one_proposal && only_vetoes
    })
    .await;
}

fn only_restricts(episode: &Episode) -> bool {
    let mut operations = episode.commands.iter().map(|command| &command.operation);
    operations.all(|operation| matches!(operation, Operation::Propose { change: Change::Restrictive, .. }))
}

async fn assert_stuck(splits: impl Fn(usize, &Episode, &Episode) -> bool) {
    assert_eq!(released::newest(), "0.3.0", "later releases do not have these splits, so remove this module");
    let is_wanted = |history: &History| {
        history.start != Start::Newest
            && history.loss.is_none_or(|loss| loss.copied_before >= history.episodes.len())
            && history.episodes.iter().all(|episode| episode.faults.is_empty())
            && splits(history.nodes, &history.episodes[0], &history.episodes[1])
    };
    let history = (0..SEEDS_MAX).map(|seed| generate(seed, 2)).find(is_wanted).expect("no seed has this split");
    let mut site = Site::start(&history, &released::program("tallyd")).await;
    let violation = runner::run(&mut site, &history).await.expect_err("the checker has missed the split");
    println!("seed {}: {violation}", history.seed);
    assert_eq!(violation.requirement, Requirement::BundleActivates);
    assert!(violation.health.is_healthy, "0.3.0 does not report a split, so something else is wrong");

    for node in site.running() {
        site.kill(node);
        site.cluster.nodes[node].program = programs::path("tallyd");
    }
    site.end_faults().await;
    checker::check(&mut site).await.unwrap();
}
