//! Measures a voter's and a leader's operations on a limit bucket with 100, 10,000 and 100,000 reservations.
//!
//! `cargo bench -p tally-signer --bench lines`
#![allow(missing_docs, clippy::unwrap_used, clippy::indexing_slicing, reason = "a bench fails loudly")]

use criterion::{BatchSize, Criterion, criterion_group, criterion_main};
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use std::convert::Infallible;
use std::hint::black_box;
use tally_domain::reservation::{BucketLedger, Claimant, horizon_ms};
use tally_domain::{BucketId, BucketReservation, Charge, Digest, Interval, LimitId, RequestId, Tenant, UnixMillis};
use tally_signer::reservations::{BucketSearch, BudgetSearch, FreeBudget, Partition, find_conflict};

const RESERVATION_COUNTS: [u32; 3] = [100, 10_000, 100_000];
const NOW: UnixMillis = UnixMillis(1_795_298_460_000);
const WINDOW_MS: u64 = 24 * 3_600_000;

/// The units in each reservation.
const AMOUNT: u128 = 10;

/// A bucket with twice the reserved budget. Every second range is taken, so it has as many gaps as reservations.
fn charge(count: u32) -> Charge {
    let max = 2 * AMOUNT * u128::from(count);
    let limit = LimitId::parse("day").unwrap();
    Charge { limit, bucket: BucketId(Digest([1; 32])), max, window_ms: WINDOW_MS, amount: AMOUNT }
}

fn claimant(n: u32) -> Claimant {
    let mut request = [0; 16];
    // Request IDs are random, so consecutive requests must not sort next to each other.
    request[..4].copy_from_slice(&n.wrapping_mul(0x9e37_79b1).to_be_bytes());
    Claimant::of_intent(&Tenant::parse("acme").unwrap(), RequestId(request), &Digest([0; 32]))
}

fn reservation(charge: &Charge, position: u32) -> BucketReservation {
    let from = AMOUNT * u128::from(position);
    BucketReservation::new(charge, vec![Interval::new(from, from + AMOUNT).unwrap()]).unwrap()
}

/// The interval between reservations, chosen so that a range expires just before it is reused.
fn interval_ms(count: u32) -> u64 {
    horizon_ms(WINDOW_MS) / u64::from(count) + 1
}

/// A bucket after a window of steady use, in which each further vote expires one reservation.
fn ledger(count: u32) -> BucketLedger {
    let charge = charge(count);
    let mut ledger = BucketLedger::default();
    for n in 0..count {
        let at = NOW.minus(u64::from(count - n) * interval_ms(count));
        let voted = ledger.evaluate(&claimant(n), &reservation(&charge, 2 * n), at).unwrap();
        ledger.record(voted, WINDOW_MS);
    }
    ledger
}

fn bench(c: &mut Criterion) {
    for count in RESERVATION_COUNTS {
        let ledger = ledger(count);
        let charge = charge(count);
        let by = claimant(count + 1);
        let free = reservation(&charge, count | 1);
        c.bench_function(&format!("voter checks a reservation/{count}"), |b| {
            b.iter(|| ledger.evaluate(black_box(&by), &free, NOW).unwrap());
        });
        let taken = reservation(&charge, count & !1);
        c.bench_function(&format!("voter reports conflicts/{count}"), |b| {
            b.iter(|| find_conflict(black_box(&by), &taken, NOW, &ledger).unwrap().unwrap());
        });
        // Half of the reserved units lie beyond the lowered limit, and half within it.
        let lowered = Charge { max: AMOUNT * u128::from(count) + AMOUNT, ..charge.clone() };
        let lowered = reservation(&lowered, 1);
        c.bench_function(&format!("voter checks a lowered limit/{count}"), |b| {
            b.iter(|| ledger.evaluate(black_box(&by), &lowered, NOW).unwrap());
        });
        c.bench_function(&format!("voter stores a reservation/{count}"), |b| {
            let mut ledger = ledger.clone();
            let mut n = count;
            b.iter(|| {
                n += 1;
                let at = NOW.plus(u64::from(n - count) * interval_ms(count));
                let voted = ledger.evaluate(&claimant(n), &reservation(&charge, 2 * (n % count)), at).unwrap();
                ledger.record(voted, WINDOW_MS);
            });
        });
        leader(c, count, &ledger, &charge);
    }
}

fn leader(c: &mut Criterion, count: u32, ledger: &BucketLedger, charge: &Charge) {
    let by = claimant(count + 1);
    let mut budget = FreeBudget::from_ledger(ledger, charge, NOW);
    let budget_search = BudgetSearch::new(std::slice::from_ref(charge)).starting_in(Partition { index: 1, count: 3 });
    let mut rng = StdRng::seed_from_u64(1);
    c.bench_function(&format!("leader searches for budget/{count}"), |b| {
        b.iter(|| {
            let view = |search: &BucketSearch<'_>, rng: &mut StdRng| {
                Ok::<_, Infallible>(budget.view(ledger, &by, search, std::iter::empty(), rng))
            };
            budget_search.find_budget(view, NOW, &mut rng).unwrap().unwrap()
        });
    });
    let more = Charge { amount: 9 * AMOUNT, ..charge.clone() };
    c.bench_function(&format!("leader computes the retry time/{count}"), |b| {
        b.iter(|| budget.available_at(ledger, &by, &more));
    });
    c.bench_function(&format!("bucket is loaded at startup/{count}"), |b| {
        let voted: Vec<_> = ledger.voted().cloned().collect();
        b.iter_batched(
            || voted.clone(),
            |voted| FreeBudget::from_ledger(&BucketLedger::new(UnixMillis(0), voted), charge, NOW),
            BatchSize::PerIteration,
        );
    });
}

criterion_group!(benches, bench);
criterion_main!(benches);
