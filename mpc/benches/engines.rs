//! Compares the CPU time and the traffic of the two ECDSA engines, for a 2-of-3 key. All parties run on one thread, and
//! the engines take turns. The targets for a presignature of the native engine are 0.4 times the CPU time of the legacy
//! engine, and 65 KB for each signer.
//!
//! `cargo bench -p tally-mpc --bench engines`
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::print_stdout,
    dead_code,
    missing_docs,
    reason = "a measuring program, run by hand"
)]

#[path = "../tests/it/harness.rs"]
mod harness;
#[path = "../tests/it/sessions.rs"]
mod sessions;

use harness::{Key, Packet, faults, make_key_with, rng, run, start_keygen_with};
use rustix::time::{ClockId, clock_gettime};
use sessions::{Batch, Openings};
use std::time::Duration;
use tally_domain::{EcdsaEngine, Scheme};
use tally_mpc::Pairings;

const SIGNERS: [u8; 2] = [1, 2];
const HOLDERS: usize = 3;

/// The number of runs of a presignature, and of the steps that take a hundred times as long.
const MANY_RUNS: u64 = 301;
const FEW_RUNS: u64 = 5;

/// A step that all its parties perform once, with a seed. Returns the bytes that they have sent together.
type Step = fn(&mut Key, u64) -> usize;

fn presignature_for_the_pool(key: &mut Key, seed: u64) -> usize {
    let mut bytes = 0;
    let all = key.presigned(&SIGNERS, seed, counter(&mut bytes));
    let openings = Openings::of(&all);
    assert!(faults(openings.open(all)).is_empty());
    // Each signer also sends a seed, and before that its commitment.
    bytes + openings.nonces.values().flat_map(|sent| sent.values()).map(|opening| opening.len() + 2 * 32).sum::<usize>()
}

fn presignature_for_a_request(key: &mut Key, seed: u64) -> usize {
    let mut bytes = 0;
    assert!(faults(key.presign(Batch::new(&SIGNERS, 1, seed), counter(&mut bytes))).is_empty());
    bytes
}

/// The first presignature after a restart of both signers, which sets up their pairing.
fn first_presignature(key: &mut Key, seed: u64) -> usize {
    key.pairings.values_mut().for_each(|pairings| *pairings = Pairings::default());
    presignature_for_a_request(key, seed)
}

fn key_generation(key: &mut Key, seed: u64) -> usize {
    let mut bytes = 0;
    let (machines, queue) = start_keygen_with(key.engine, key.record.scheme, key.record.threshold, seed);
    assert!(faults(run(machines, queue, seed, counter(&mut bytes))).is_empty());
    bytes
}

fn refresh(key: &mut Key, seed: u64) -> usize {
    let (machines, queue) = key.start_reshare(key.record.threshold, &[(1, 1), (2, 2), (3, 3)], &mut rng(seed));
    let mut bytes = 0;
    assert!(faults(run(machines, queue, seed, counter(&mut bytes))).is_empty());
    bytes
}

fn counter(bytes: &mut usize) -> impl FnMut(&mut Packet) {
    |packet| *bytes += packet.bytes.len()
}

fn cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap()
}

/// Prints the median CPU time and the bytes sent, for one of the step's parties.
fn compare(name: &str, step: Step, parties: usize, runs: u64, keys: &mut [Key; 2]) {
    let mut samples = [Vec::new(), Vec::new()];
    for seed in 0..runs {
        for (key, samples) in keys.iter_mut().zip(&mut samples) {
            let start = cpu_time();
            let bytes = step(key, seed);
            samples.push((cpu_time() - start, bytes));
        }
    }
    let [(legacy_ms, legacy_bytes), (native_ms, native_bytes)] = samples.map(|mut samples| {
        samples.sort();
        let (time, bytes) = samples[samples.len() / 2];
        (time.as_secs_f64() * 1e3 / parties as f64, bytes / parties)
    });
    let ratio = native_ms / legacy_ms;
    println!("| {name} | {legacy_ms:.2} | {native_ms:.2} | {ratio:.3} | {legacy_bytes} | {native_bytes} |");
}

fn main() {
    let engines = [EcdsaEngine::Legacy, EcdsaEngine::Native];
    let mut keys = engines.map(|engine| make_key_with(engine, Scheme::EcdsaSecp256k1, 2, 3, 1));
    keys.iter().for_each(|key| key.pair(&SIGNERS));
    println!("| for each node | legacy, ms | native, ms | native / legacy | legacy, bytes | native, bytes |");
    println!("|---|---:|---:|---:|---:|---:|");
    compare(
        "presignature for the pool, with its opening",
        presignature_for_the_pool,
        SIGNERS.len(),
        MANY_RUNS,
        &mut keys,
    );
    compare("presignature for a request", presignature_for_a_request, SIGNERS.len(), MANY_RUNS, &mut keys);
    compare("the same after a restart, with the pairing", first_presignature, SIGNERS.len(), FEW_RUNS, &mut keys);
    compare("key generation", key_generation, HOLDERS, FEW_RUNS, &mut keys);
    compare("refresh", refresh, HOLDERS, FEW_RUNS, &mut keys);
}
