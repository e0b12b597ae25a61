//! Random disputes: whatever admins, operators and thieves have done, the policy can still be changed, and a bad change
//! or request can still be stopped.
//!
//! The steps of these histories run one after the other, and a time lock ends only when the test moves the clocks. The
//! checker therefore knows that each veto is in time, however slow the machine is.

mod admins;
mod drafts;
mod history;
mod passkeys;
mod requests;
mod run;
mod thefts;
mod vetoes;

use super::runbooks::{Requirement, Violation};
use crate::harness::released;
use futures_util::FutureExt as _;
use history::{History, Step, generate};
use run::{Programs, Run};
use std::panic::AssertUnwindSafe;
use std::time::Instant;

/// The promises that the programs of 0.4.0 do not keep.
const BROKEN_BY_RELEASE: [Requirement; 5] = [
    Requirement::RenewalIsPossible,
    Requirement::HistoryIsComplete,
    Requirement::VetoesHold,
    Requirement::RevocationActivates,
    Requirement::RejectionsHold,
];

/// Several times the seeds that the search usually needs.
const RELEASE_SEEDS_MAX: usize = 40;

async fn run_seed(seed: u64) {
    let start = Instant::now();
    let history = generate(seed);
    let mut run = Run::start(&history, Programs::Current).await;
    let violations: Vec<_> = run.play(&history).await.iter().map(Violation::to_string).collect();
    assert!(violations.is_empty(), "seed {seed}:\n{}", violations.join("\n"));
    println!("seed {seed} passed in {} s", start.elapsed().as_secs());
}

/// Tests the test: consecutive seeds from a random start must show each promise that the release breaks.
async fn find_faults_of_the_release() {
    assert_eq!(released::newest(), "0.4.0", "later releases keep these promises, so remove this search");
    let first = super::setting("TALLY_ADMINISTRATION_SEED").unwrap_or_else(|| rand::random::<u32>().into());
    let mut unseen = BROKEN_BY_RELEASE.to_vec();

    for seed in (first..).take(RELEASE_SEEDS_MAX) {
        let history = History { edition: history::OLD_EDITION, ..generate(seed) };
        let mut run = Run::start(&history, Programs::Released).await;
        for violation in run.play(&history).await {
            println!("seed {seed}: {violation}");
            unseen.retain(|requirement| *requirement != violation.requirement);
        }
        if unseen.is_empty() {
            return;
        }
    }
    panic!("no seed from {first} has violated {unseen:?}");
}

/// Selects a seed by its history, so that a change of the generator does not change what the test covers.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn admins_with_only_passkeys_overcome_twins_and_a_thief() {
    let is_wanted = |history: &History| {
        let has = |wanted: fn(&Step) -> bool| history.steps.iter().any(wanted);
        history.nodes == 3
            && history.edition != history::OLD_EDITION
            && matches!(history.steps[0], Step::AdoptPasskeys)
            && has(|step| matches!(step, Step::Twins { .. }))
            && has(|step| matches!(step, Step::Theft { .. }))
    };
    run_seed((0..).find(|seed| is_wanted(&generate(*seed))).unwrap()).await;
}

/// A failure does not end a timed run, so that one frequent fault does not hide the others.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn promises_hold_in_each_dispute() {
    if super::setting("TALLY_ADMINISTRATION_RELEASE").is_some() {
        return find_faults_of_the_release().await;
    }

    let mut failed = Vec::new();
    for seed in super::selected_seeds() {
        if AssertUnwindSafe(run_seed(seed)).catch_unwind().await.is_err() {
            println!("seed {seed} failed");
            failed.push(seed);
        }
    }
    assert!(failed.is_empty(), "these seeds have failed: {failed:?}");
}
