//! Random histories of what operators do to two replicas and their database.
//!
//! `TALLY_REPLICAS_SEED` selects a history, and `TALLY_REPLICAS_SECONDS` runs further ones for that long. With
//! `TALLY_REPLICAS_RELEASE`, the nodes are those of the last release, and the checker must find their known faults.

mod checker;
mod database;
mod events;
mod site;

use checker::{Outcome, Violation};
use events::{Event, Transfer};
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use site::{Programs, Site};
use std::time::{Duration, Instant};

/// Every kind of event once, in a random order.
fn generate(seed: u64) -> [Event; 6] {
    let mut rng = StdRng::seed_from_u64(seed);
    let transfer = if rng.random() { Transfer::Dump } else { Transfer::BaseBackup };
    let mut history = [
        Event::Handover,
        Event::DumpRestored,
        Event::NewServer(transfer),
        Event::WrongUrl,
        Event::StaleConfiguration,
        Event::NewPassword,
    ];
    history.shuffle(&mut rng);
    history
}

async fn run(site: &mut Site, seed: u64) -> Outcome {
    let start = Instant::now();
    for event in generate(seed) {
        println!("seed {seed}, after {} s: {event:?}", start.elapsed().as_secs());
        site.apply(event).await?;
        site.settle().await;
        site.check().await?;
    }
    Ok(())
}

fn setting(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|value| value.parse().unwrap())
}

fn selected_seeds() -> impl Iterator<Item = u64> {
    let seconds = setting("TALLY_REPLICAS_SECONDS");
    // Each long run explores other histories.
    let default_seed = if seconds.is_some() { rand::random::<u32>().into() } else { 0 };
    let first = setting("TALLY_REPLICAS_SEED").unwrap_or(default_seed);
    let until = Instant::now() + Duration::from_secs(seconds.unwrap_or(0));
    (first..).take_while(move |seed| *seed == first || Instant::now() < until)
}

/// A history ends at its first violation, so each known fault gets one that begins with its event.
async fn find_faults_of_the_release() {
    let known: [(Event, &[Violation]); 2] = [
        (Event::StaleConfiguration, &[Violation::BackupToRetiredKey]),
        (Event::DumpRestored, &[Violation::CardLost, Violation::Fenced]),
    ];
    for (event, expected) in known {
        let seed = (0..).find(|seed| generate(*seed)[0] == event).unwrap();
        let mut site = Site::start(Programs::Released).await;
        let found = run(&mut site, seed).await.unwrap_err();
        println!("seed {seed} finds {found:?} in the release");
        assert!(expected.contains(&found));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_history_loses_a_card_makes_two_owners_or_uses_a_retired_key() {
    if std::env::var_os("TALLY_REPLICAS_RELEASE").is_some() {
        return find_faults_of_the_release().await;
    }
    for seed in selected_seeds() {
        let mut site = Site::start(Programs::Current).await;
        assert_eq!(run(&mut site, seed).await, Ok(()), "seed {seed}");
    }
}
