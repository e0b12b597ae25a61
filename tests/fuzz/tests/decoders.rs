//! Runs every fuzz target on a fixed number of inputs from a fixed seed, so that every machine tests the same.
//!
//! Environment variables change that for a manual run (add `-- --nocapture` to see the counts):
//!
//! | variable | effect |
//! |---|---|
//! | `TALLY_FUZZ_TARGET` | runs only this target |
//! | `TALLY_FUZZ_SEED` | uses this seed |
//! | `TALLY_FUZZ_SECONDS` | runs each target for this long instead of for its number of inputs |
//! | `TALLY_FUZZ_INPUT` | gives the target this file and prints the verdict |
#![allow(clippy::print_stdout, clippy::unwrap_used, clippy::panic, reason = "tests fail loudly")]

use std::time::Duration;
use tally_fuzz::{Budget, TARGETS, Target, find_target, run_target, shrink};

/// Other seeds are for manual runs and for `cargo xtask long fuzz`, which draws its own.
const SEED: u64 = 1;

/// The stack of a node's threads, so that an input that overflows it there does so here.
const STACK_BYTES: usize = 4 * 1024 * 1024;

/// Targets with their numbers of inputs. Each number takes a little less than a second in a debug build.
type Group = &'static [(&'static str, u64)];

const MESSAGES: Group = &[
    ("intent", 1_000),
    ("spec", 50_000),
    ("envelope", 10_000),
    ("statement", 5_000),
    ("body", 30_000),
    ("round", 500),
    ("late-round", 300),
    // These two take a few seconds, because a failed check destroys the pairing.
    ("ecdsa-round", 24),
    ("ecdsa-session", 24),
    ("session", 500),
    ("result", 4_000),
    ("certificate", 20_000),
    ("answer", 80_000),
    ("refusal", 50_000),
    ("caller", 10_000),
    ("channel", 600),
    ("frame", 20_000),
    ("frame-body", 400_000),
    ("json-rpc", 5_000),
    ("rpc-response", 5_000),
    ("agent", 3_000),
];

const STORED_DATA: Group = &[
    ("wrapped-key", 50_000),
    ("share", 3_000),
    ("cosigned-note", 5_000),
    ("witness-policy", 3_000),
    ("tpm-quote", 1_000),
    ("tpm-pins", 2_000),
    ("time-stamp", 10_000),
    ("archive", 10_000),
    ("backup", 4_000),
    ("recovery", 900),
    ("ceremony-source", 1_000),
    ("ceremony-record", 1_000),
    ("key-file", 1_500),
    ("signing-key", 1_500),
    ("import-file", 1_000),
    ("signing-file", 2_000),
    ("row", 200),
    ("proof", 3_000),
    ("packed-value", 5_000),
    ("vault-row", 90_000),
    ("audit", 1_000),
    ("leaf", 40_000),
    ("export", 80_000),
    ("checkpoint", 20_000),
    ("bundle", 7_000),
    ("bundle-file", 50),
    ("config", 4_000),
];

const PAYLOADS: Group = &[
    ("word", 40_000),
    ("contract-call", 2_000),
    ("evm", 10_000),
    ("evm-batch", 250),
    ("tx-request", 6_000),
    ("typed-data", 5_000),
    ("payment", 3_000),
    ("bank-statement", 1_500),
    ("jwt", 5_000),
    ("psbt", 10_000),
    ("mined-bitcoin", 1_500),
    ("mined-evm", 1_500),
    ("solana", 20_000),
    ("tron", 10_000),
    ("tron-file", 2_000),
    ("reserves", 2_000),
    ("route", 1_500),
    ("card", 1_000),
    ("card-content", 10_000),
];

#[test]
fn decoders_of_messages_survive_mutated_inputs() {
    fuzz(MESSAGES, 1);
}

#[test]
fn decoders_of_stored_data_survive_mutated_inputs() {
    fuzz(STORED_DATA, 1);
}

#[test]
fn decoders_of_payloads_survive_mutated_inputs() {
    fuzz(PAYLOADS, 1);
}

/// The gate runs this test, and the group `random` runs the three above.
#[test]
fn every_decoder_survives_its_first_mutated_inputs() {
    for group in [MESSAGES, STORED_DATA, PAYLOADS] {
        fuzz(group, 30);
    }
}

/// `cargo xtask long fuzz` reads the names from this test's output.
#[test]
fn every_target_is_in_one_group() {
    let mut grouped: Vec<_> = [MESSAGES, STORED_DATA, PAYLOADS].concat().into_iter().map(|(name, _)| name).collect();
    let mut all = TARGETS.map(|target| target.name);
    all.iter().for_each(|name| println!("{name}: target"));
    grouped.sort_unstable();
    all.sort_unstable();
    assert_eq!(grouped, all);
}

fn setting(name: &str) -> Option<String> {
    std::env::var(format!("TALLY_FUZZ_{name}")).ok()
}

fn number(name: &str) -> Option<u64> {
    setting(name).map(|text| text.parse().unwrap_or_else(|_| panic!("TALLY_FUZZ_{name} is not a number: {text}")))
}

fn target(name: &str) -> Target {
    let names = || TARGETS.map(|target| target.name).join(", ");
    find_target(name).unwrap_or_else(|| panic!("there is no target {name}; the targets are {}", names()))
}

/// Runs all targets of a group, also after one has failed. Each gets its number of inputs divided by `divisor`.
fn fuzz(group: Group, divisor: u64) {
    let only = setting("TARGET").map(|name| target(&name).name);
    let chosen = group.iter().filter(move |(name, _)| only.is_none_or(|only| only == *name));
    let run_all = move || {
        chosen.filter_map(|(name, inputs)| run(&target(name), inputs.div_ceil(divisor)).err()).collect::<Vec<_>>()
    };
    let failures = std::thread::Builder::new().stack_size(STACK_BYTES).spawn(run_all).unwrap().join().unwrap();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

fn run(target: &Target, inputs: u64) -> Result<(), String> {
    let name = target.name;
    let seed = number("SEED").unwrap_or(SEED);
    if let Some(file) = setting("INPUT") {
        println!("{name}: {:?}", (target.run)(&std::fs::read(file).unwrap()));
        return Ok(());
    }
    // Printed first, because a stack overflow ends the process without naming the target.
    println!("{name}, seed {seed}");
    let budget = number("SECONDS").map_or(Budget::Cases(inputs), |seconds| Budget::Time(Duration::from_secs(seconds)));
    let stats = run_target(target, seed, budget).map_err(|failure| {
        let small = shrink(target, &failure.input);
        let file = tally_checkout::scratch().join(format!("{name}-failed"));
        std::fs::write(&file, &small).unwrap();
        let again = format!("TALLY_FUZZ_TARGET={name} TALLY_FUZZ_INPUT={}", file.display());
        format!("{name} fails at case {:?} of seed {seed}: {}\n{again} repeats it", failure.case, hex::encode(&small))
    })?;
    println!("{name}: {} inputs, {} accepted, {} distinct verdicts", stats.cases, stats.accepted, stats.verdicts);
    Ok(())
}
