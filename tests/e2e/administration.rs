//! Random administration: no sequence of commands and tolerated faults may leave a cluster stuck, or
//! let it use a key that a freeze was reported to stop.
//!
//! A seed gives a *history* of commands and faults, which runs on real processes while clients sign. The checker then
//! requires a working cluster. The seed fixes what is done, but not how the concurrent parts interleave.

mod checker;
mod disputes;
mod faults;
mod freezes;
mod generator;
mod history;
mod known_splits;
mod ledger;
mod losses;
mod operations;
mod regressions;
mod restores;
mod runbooks;
mod runner;
mod site;
mod traffic;

use generator::{EPISODES, generate};
use std::time::{Duration, Instant};

async fn run_seed(seed: u64) {
    let start = Instant::now();
    let history = generate(seed, EPISODES);
    let mut site = site::Site::start(&history).await;
    if let Err(violation) = runner::run(&mut site, &history).await {
        panic!("seed {seed}: {violation}");
    }
    println!("seed {seed} passed in {} s: {}", start.elapsed().as_secs(), site.ledger.summary());
}

fn setting(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|value| value.parse().unwrap())
}

/// One seed, and further ones until `TALLY_ADMINISTRATION_SECONDS` have passed.
fn selected_seeds() -> impl Iterator<Item = u64> {
    let seconds = setting("TALLY_ADMINISTRATION_SECONDS");
    // Each long run explores other histories.
    let default_seed = if seconds.is_some() { rand::random::<u32>().into() } else { 0 };
    let first = setting("TALLY_ADMINISTRATION_SEED").unwrap_or(default_seed);
    let until = Instant::now() + Duration::from_secs(seconds.unwrap_or(0));
    (first..).take_while(move |seed| *seed == first || Instant::now() < until)
}

mod seeds {
    use super::history::{History, LossKind, Start};
    use super::*;

    /// Selects a seed by its history, so that a change of the generator does not change what a test covers.
    async fn run_first(is_wanted: impl Fn(&History) -> bool) {
        run_seed((0..).find(|seed| is_wanted(&generate(*seed, EPISODES))).unwrap()).await;
    }

    fn loses_signer(history: &History, kind: LossKind) -> bool {
        history.loss.is_some_and(|loss| loss.kind == kind && loss.node < history::SIGNERS)
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn five_nodes_work_after_a_history_with_a_replaced_signer() {
        run_first(|h| h.nodes == 5 && h.start == Start::Newest && loses_signer(h, LossKind::Machine)).await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn three_nodes_of_edition_3_work_after_a_history_with_a_restored_disk() {
        run_first(|h| h.nodes == 3 && h.start == Start::LegacyEngine && loses_signer(h, LossKind::Disk)).await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn cluster_works_after_each_history() {
        for seed in selected_seeds() {
            run_seed(seed).await;
        }
    }
}
