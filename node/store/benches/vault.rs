//! Measures vault lookups among ten thousand and a million card tokens, interleaved. Also measures the disk space per
//! card token and the cost of one batched insert.
//!
//! `cargo bench -p tally-store --bench vault`
#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::print_stdout,
    dead_code,
    reason = "a measuring program, run by hand"
)]

#[path = "../tests/support/helpers.rs"]
mod helpers;
#[path = "../tests/support/vault.rs"]
mod vault;

use std::hint::black_box;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tally_domain::token::{IndexKeyNumber, Reuse};
use tally_ports::store::tokens::{Vault as _, VaultWrite};
use tally_store::SqliteStore;
use vault::*;

const FEW: u64 = 10_000;
const MANY: u64 = 1_000_000;

/// Rows per write batch, the same as in one message of a stream.
const GROUP: usize = 256;

/// The number of interleaved rounds, and the lookups of each kind per store and round.
const ROUNDS: u64 = 40;
const LOOKUPS: u64 = 250;

struct FilledStore {
    _dir: tempfile::TempDir,
    path: PathBuf,
    store: SqliteStore,
    tokens: u64,
    lookup_times: [Vec<Duration>; 2],
}

fn filled(tokens: u64) -> FilledStore {
    let (dir, path) = database();
    let store = SqliteStore::open(&path).unwrap();
    assert_commits(&store, VaultWrite::PutDomain(new_domain(reusing(), Reuse::PerDomain)));
    let mut batch_times = Vec::new();
    for batch in (0..tokens).collect::<Vec<_>>().chunks(GROUP) {
        let rows = batch.iter().map(|n| new_token(*n, *n)).collect();
        let began = Instant::now();
        assert_commits(&store, put(&reusing(), rows));
        batch_times.push(began.elapsed());
    }
    let last = batch_times.split_off(batch_times.len() - batch_times.len().min(200));
    let median = p50(last);
    println!(
        "{tokens} tokens; a write batch of {GROUP} at its end, p50: {:.2} ms, {:.0} tokens/s",
        median.as_secs_f64() * 1e3,
        GROUP as f64 / median.as_secs_f64()
    );
    FilledStore { _dir: dir, path, store, tokens, lookup_times: [Vec::new(), Vec::new()] }
}

fn p50(mut times: Vec<Duration>) -> Duration {
    times.sort_unstable();
    times[times.len() / 2]
}

impl FilledStore {
    fn time_lookups(&mut self, round: u64) {
        for at in 0..LOOKUPS {
            // Pick pseudorandomly among all card tokens.
            let n = (round * LOOKUPS + at).wrapping_mul(0x9e37_79b9_7f4a_7c15) % self.tokens;
            let token = token(n);
            let key = (IndexKeyNumber(1), fingerprint(n));
            let began = Instant::now();
            assert!(black_box(self.store.token(&reusing(), &token).unwrap()).is_some());
            self.lookup_times[0].push(began.elapsed());
            let began = Instant::now();
            assert_eq!(black_box(self.store.tokens_by_fingerprint(&reusing(), key, None, 100).unwrap()).len(), 1);
            self.lookup_times[1].push(began.elapsed());
        }
    }
}

fn main() {
    let mut few = filled(FEW);
    let mut many = filled(MANY);
    for round in 0..ROUNDS {
        few.time_lookups(round);
        many.time_lookups(round);
    }
    for (kind, label) in ["by its token", "by its card"].iter().enumerate() {
        let [few, many] = [&few, &many].map(|filled| p50(filled.lookup_times[kind].clone()).as_secs_f64() * 1e6);
        println!("a lookup {label}, p50: {few:.1} us of {FEW}, {many:.1} us of {MANY}: {:.2} times", many / few);
    }
    for filled in [&few, &many] {
        filled.store.purge_wal().unwrap();
        let bytes = std::fs::metadata(&filled.path).unwrap().len() / filled.tokens;
        println!("{bytes} bytes a token of {}", filled.tokens);
    }
}
