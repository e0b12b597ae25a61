//! Tests the test: on the nodes of 0.3.0, whose votes can split, the checker must report a stuck cluster. After an
//! update, it must get the same cluster working again.
//!
//! Each case joins two generated episodes that split the votes without a race. They come from different seeds, because
//! a search for both in one history takes minutes.

use super::generator::{EPISODES, generate};
use super::history::{Change, Command, Episode, History, Operation, Start};
use super::runbooks::Requirement;
use super::site::Site;
use super::{checker, runner};
use crate::harness::{programs, released};

/// Many times the seeds that are needed. The search fails if the generator can no longer produce a split.
const SEEDS_MAX: u64 = 500_000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rival_proposals_leave_the_release_stuck() {
    let first = find_episode(3, |first| !first.down.is_empty() && only_restricts(first));
    let second = find_episode(3, |second| {
        let share_no_node = (0..3).all(|node| first.down.contains(&node) != second.down.contains(&node));
        share_no_node && only_restricts(second)
    });
    assert_stuck(3, [first, second]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn veto_after_votes_leaves_the_release_stuck() {
    let first = find_episode(5, |first| first.down.len() == 2 && first.commands.len() == 1 && only_restricts(first));
    let second = find_episode(5, |second| {
        second.down == first.down && matches!(second.commands[..], [Command { operation: Operation::Veto, .. }])
    });
    assert_stuck(5, [first, second]).await;
}

/// The generated histories of the release on this many nodes, without a loss.
fn histories(nodes: usize, episodes: usize) -> impl Iterator<Item = History> {
    let all = (0..SEEDS_MAX).map(move |seed| generate(seed, episodes));
    all.filter(move |history| history.nodes == nodes && history.start != Start::Newest && history.loss.is_none())
}

fn find_episode(nodes: usize, is_wanted: impl Fn(&Episode) -> bool) -> Episode {
    let mut episodes = histories(nodes, EPISODES).flat_map(|history| history.episodes);
    episodes.find(|episode| episode.faults.is_empty() && is_wanted(episode)).expect("no seed has this episode")
}

fn only_restricts(episode: &Episode) -> bool {
    let mut operations = episode.commands.iter().map(|command| &command.operation);
    operations.all(|operation| matches!(operation, Operation::Propose { change: Change::Restrictive, .. }))
}

async fn assert_stuck(nodes: usize, episodes: [Episode; 2]) {
    assert_eq!(released::newest(), "0.3.0", "later releases do not have these splits, so remove this module");
    let history = History { episodes: episodes.into(), ..histories(nodes, 0).next().unwrap() };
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
