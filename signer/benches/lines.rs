//! Measures a voter's and a leader's operations on a limit bucket with 100, 10,000 and 100,000 reservations.
//!
//! `cargo bench -p tally-signer --bench lines`
#![allow(missing_docs, clippy::unwrap_used, clippy::indexing_slicing, reason = "a bench fails loudly")]

use criterion::{BatchSize, Criterion, criterion_group, criterion_main};
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use std::convert::Infallible;
use std::hint::black_box;
use tally_domain::claim::{Claimant, LineMemory, horizon_ms};
use tally_domain::{Charge, Digest, Interval, LimitId, LineClaim, LineId, RequestId, Tenant, UnixMillis};
use tally_signer::claims::{LinePart, LineSearch, Room, RoomSearch, find_conflict};

const CLAIMS: [u32; 3] = [100, 10_000, 100_000];
const NOW: UnixMillis = UnixMillis(1_795_298_460_000);
const WINDOW_MS: u64 = 24 * 3_600_000;

/// The units in each reservation.
const AMOUNT: u128 = 10;

/// A bucket with twice the reserved budget. Every second range is taken, so it has as many gaps as reservations.
fn charge(claims: u32) -> Charge {
    let max = 2 * AMOUNT * u128::from(claims);
    let limit = LimitId::parse("day").unwrap();
    Charge { limit, line: LineId(Digest([1; 32])), max, window_ms: WINDOW_MS, amount: AMOUNT }
}

fn who(n: u32) -> Claimant {
    let mut request = [0; 16];
    // Request IDs are random, so consecutive requests must not sort next to each other.
    request[..4].copy_from_slice(&n.wrapping_mul(0x9e37_79b1).to_be_bytes());
    Claimant::of_intent(&Tenant::parse("acme").unwrap(), RequestId(request), &Digest([0; 32]))
}

fn claim(charge: &Charge, place: u32) -> LineClaim {
    let from = AMOUNT * u128::from(place);
    LineClaim::new(charge, vec![Interval::new(from, from + AMOUNT).unwrap()]).unwrap()
}

/// The interval between reservations, chosen so that a range expires just before it is reused.
fn pace(claims: u32) -> u64 {
    horizon_ms(WINDOW_MS) / u64::from(claims) + 1
}

/// A bucket after a window of steady use, in which each further vote expires one reservation.
fn memory(claims: u32) -> LineMemory {
    let charge = charge(claims);
    let mut memory = LineMemory::default();
    for n in 0..claims {
        let at = NOW.minus(u64::from(claims - n) * pace(claims));
        let voted = memory.consider(&who(n), &claim(&charge, 2 * n), at).unwrap();
        memory.keep(voted, WINDOW_MS);
    }
    memory
}

fn bench(c: &mut Criterion) {
    for claims in CLAIMS {
        let (memory, charge, by) = (memory(claims), charge(claims), who(claims + 1));
        let free = claim(&charge, claims | 1);
        c.bench_function(&format!("voter checks a reservation/{claims}"), |b| {
            b.iter(|| memory.consider(black_box(&by), &free, NOW).unwrap());
        });
        let taken = claim(&charge, claims & !1);
        c.bench_function(&format!("voter reports conflicts/{claims}"), |b| {
            b.iter(|| find_conflict(black_box(&by), &taken, NOW, &memory).unwrap().unwrap());
        });
        // Half of the reserved units lie beyond the lowered limit, and half within it.
        let lowered = Charge { max: AMOUNT * u128::from(claims) + AMOUNT, ..charge.clone() };
        let lowered = claim(&lowered, 1);
        c.bench_function(&format!("voter checks a lowered limit/{claims}"), |b| {
            b.iter(|| memory.consider(black_box(&by), &lowered, NOW).unwrap());
        });
        c.bench_function(&format!("voter stores a reservation/{claims}"), |b| {
            let mut memory = memory.clone();
            let mut n = claims;
            b.iter(|| {
                n += 1;
                let at = NOW.plus(u64::from(n - claims) * pace(claims));
                let voted = memory.consider(&who(n), &claim(&charge, 2 * (n % claims)), at).unwrap();
                memory.keep(voted, WINDOW_MS);
            });
        });
        leader(c, claims, &memory, &charge);
    }
}

fn leader(c: &mut Criterion, claims: u32, memory: &LineMemory, charge: &Charge) {
    let by = who(claims + 1);
    let mut room = Room::of(memory, charge, NOW);
    let room_search = RoomSearch::new(std::slice::from_ref(charge)).beginning_with(LinePart { number: 1, of: 3 });
    let mut rng = StdRng::seed_from_u64(1);
    c.bench_function(&format!("leader searches for budget/{claims}"), |b| {
        b.iter(|| {
            let see = |search: &LineSearch<'_>, rng: &mut StdRng| {
                Ok::<_, Infallible>(room.see(memory, &by, search, std::iter::empty(), rng))
            };
            room_search.find_room(see, NOW, &mut rng).unwrap().unwrap()
        });
    });
    let more = Charge { amount: 9 * AMOUNT, ..charge.clone() };
    c.bench_function(&format!("leader computes the retry time/{claims}"), |b| {
        b.iter(|| room.room_at(memory, &by, &more));
    });
    c.bench_function(&format!("bucket is loaded at startup/{claims}"), |b| {
        let voted: Vec<_> = memory.voted().cloned().collect();
        b.iter_batched(
            || voted.clone(),
            |voted| Room::of(&LineMemory::new(UnixMillis(0), voted), charge, NOW),
            BatchSize::PerIteration,
        );
    });
}

criterion_group!(benches, bench);
criterion_main!(benches);
