//! Random restores: a restore loses nothing that the operator's newest backup has, and no check hides what is missing.
//!
//! The steps of these histories run one after the other, so that the checker knows what each copy contains.

mod checker;
mod clients;
mod contents;
mod copies;
mod custodians;
mod history;
mod operator;
mod run;

use futures_util::FutureExt as _;
use history::{Backup, Choice, Lost, Round, Step, generate};
use std::panic::AssertUnwindSafe;
use std::time::Instant;

async fn run_seed(seed: u64) {
    let start = Instant::now();
    let history = generate(seed);
    let mut run = run::Run::start(&history).await;
    for round in &history.rounds {
        run.round(round).await;
    }
    run.check_logs().await;
    let violations = run.violations.take();
    assert!(violations.is_empty(), "seed {seed}:\n{}", violations.join("\n"));
    println!("seed {seed} passed in {} s", start.elapsed().as_secs());
}

/// Selects a seed by its first round, so that a change of the generator does not change what a test covers.
async fn run_first(is_wanted: impl Fn(&Round) -> bool) {
    run_seed((0..).find(|seed| is_wanted(&generate(*seed).rounds[0])).unwrap()).await;
}

fn follows_last_copy(round: &Round, step: Step) -> bool {
    round.steps.iter().rev().take_while(|later| **later != Step::Copy).any(|later| *later == step)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_disk_is_brought_up_to_a_backup_under_a_new_recovery_key() {
    let steps = [Step::CancelDestruction, Step::DeleteCard, Step::NewRecoveryKey];
    run_first(|round| {
        matches!(round.lost, Lost::Disk { choice: Choice::Restore, .. })
            && steps.into_iter().all(|step| follows_last_copy(round, step))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn machine_is_replaced_from_a_backup_that_lacks_a_key_and_an_import() {
    let steps = [Step::CancelDestruction, Step::CreateHsmKey, Step::Import];
    run_first(|round| {
        matches!((round.lost, round.backup), (Lost::Machine, Backup::Copy { age: 0 }))
            && !round.steps.contains(&Step::NewRecoveryKey)
            && steps.into_iter().all(|step| follows_last_copy(round, step))
    })
    .await;
}

/// A failure does not end a timed run, so that one frequent fault does not hide the others.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_restore_brings_back_its_backup() {
    let mut failed = Vec::new();
    for seed in super::selected_seeds() {
        if AssertUnwindSafe(run_seed(seed)).catch_unwind().await.is_err() {
            println!("seed {seed} failed");
            failed.push(seed);
        }
    }
    assert!(failed.is_empty(), "these seeds have failed: {failed:?}");
}
