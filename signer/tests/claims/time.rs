//! Tests limits over time. Whatever leaders, networks and clocks do within their tolerances, no window holds more than
//! the limit. `model` checks small cases exhaustively, and this module uses random ones.

use super::*;
use proptest::prelude::*;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;
use std::collections::BTreeSet;
use tally_domain::quorum::Tolerance;
use tally_domain::reservation::{BucketLedger, ISSUED_AT_TOLERANCE_MS};
use tally_domain::time::CLOCK_TOLERANCE_MS;
use tally_signer::reservations::voter::check;

const MAX: u128 = 4;
/// No longer than a certificate's life, so that late releases weigh heavily.
const WINDOW: u64 = 60_000;

#[derive(Debug, Clone)]
enum Event {
    /// A leader makes a reservation with a timestamp of its choice, and sends it to some voters.
    Ask {
        amount: u128,
        from: u128,
        skew_ms: i64,
        voters: u8,
        clock_ms: i64,
    },
    /// A leader sends a recent reservation to more voters.
    AskMore {
        back: usize,
        voters: u8,
        clock_ms: i64,
    },
    /// A signer releases, by its own clock, every request that has enough votes, except the last `but`.
    Release {
        but: usize,
        clock_ms: i64,
    },
    /// The disk of the last voter is copied, or the copy is put back.
    Copy,
    PutBack,
}

fn events() -> impl Strategy<Value = Vec<(u64, Event)>> {
    let clock = || -i64::try_from(CLOCK_TOLERANCE_MS).unwrap()..=i64::try_from(CLOCK_TOLERANCE_MS).unwrap();
    let beyond = i64::try_from(ISSUED_AT_TOLERANCE_MS + 2 * CLOCK_TOLERANCE_MS).unwrap();
    let voters = || prop_oneof![3 => Just(u8::MAX), 2 => any::<u8>()];
    let event = prop_oneof![
        4 => (1..=2u128, 0..MAX, -beyond..=beyond, voters(), clock()).prop_map(|(amount, from, skew_ms, voters, clock_ms)| {
            Event::Ask { amount, from: from.min(MAX - amount), skew_ms, voters, clock_ms }
        }),
        3 => (1..4usize, voters(), clock()).prop_map(|(back, voters, clock_ms)| Event::AskMore { back, voters, clock_ms }),
        2 => (0..3usize, clock()).prop_map(|(but, clock_ms)| Event::Release { but, clock_ms }),
        1 => Just(Event::Copy),
        1 => Just(Event::PutBack),
    ];
    proptest::collection::vec(
        (prop_oneof![8 => 0..3_000u64, 3 => 0..20_000u64, 1 => 50_000..130_000u64], event),
        20..120,
    )
}

struct Request {
    issued_at: UnixMillis,
    reservation: BucketReservation,
    voted: BTreeSet<usize>,
}

/// The clusters in the reference's table, as (voters, malicious, restored).
const CLUSTERS: [(usize, u8, u8); 6] = [(3, 1, 1), (5, 1, 1), (5, 2, 0), (6, 2, 1), (7, 2, 0), (7, 3, 1)];

struct World {
    now: UnixMillis,
    /// The state of each honest voter. The last one may be restored.
    ledgers: Vec<BucketLedger>,
    copy: BucketLedger,
    may_be_restored: bool,
    faulty: usize,
    votes_needed: usize,
    requests: Vec<Request>,
    released: Vec<(UnixMillis, usize)>,
}

impl World {
    fn new((voters, faulty, restored): (usize, u8, u8), fewer: usize) -> Self {
        let votes_needed = Tolerance { faulty, restored }.votes_needed(voters) - fewer;
        let faulty = usize::from(faulty);
        Self {
            now: NOW,
            ledgers: vec![BucketLedger::default(); voters - faulty],
            copy: BucketLedger::default(),
            may_be_restored: restored > 0,
            faulty,
            votes_needed,
            requests: Vec::new(),
            released: Vec::new(),
        }
    }

    fn clock(&self, off_ms: i64) -> UnixMillis {
        UnixMillis(self.now.0.checked_add_signed(off_ms).unwrap())
    }

    fn act(&mut self, (after, event): (u64, Event)) {
        self.now = self.now.plus(after);
        match event {
            Event::Ask { amount, from, skew_ms, voters, clock_ms } => {
                let reservation = reservation(MAX, WINDOW, &[(from, from + amount)]);
                self.requests.push(Request { issued_at: self.clock(skew_ms), reservation, voted: BTreeSet::new() });
                self.request_votes(self.requests.len() - 1, voters, clock_ms);
            }
            Event::AskMore { back, voters, clock_ms } => {
                if let Some(request) = self.requests.len().checked_sub(back) {
                    self.request_votes(request, voters, clock_ms);
                }
            }
            Event::Release { but, clock_ms } => {
                let clock = self.clock(clock_ms);
                for request in 0..self.requests.len().saturating_sub(but) {
                    let Request { issued_at, reservation, voted } = &self.requests[request];
                    let alive = reservations(*issued_at, std::slice::from_ref(reservation)).is_valid_at(clock);
                    let known = self.released.iter().any(|(_, r)| *r == request);
                    if alive && !known && voted.len() + self.faulty >= self.votes_needed {
                        self.released.push((self.now, request));
                    }
                }
            }
            Event::Copy => self.copy = self.ledgers.last().unwrap().clone(),
            Event::PutBack if self.may_be_restored => *self.ledgers.last_mut().unwrap() = self.copy.clone(),
            Event::PutBack => {}
        }
    }

    /// Runs the voting logic at each honest voter that the request reaches.
    fn request_votes(&mut self, request: usize, voters: u8, clock_ms: i64) {
        let now = self.clock(clock_ms);
        let Request { issued_at, reservation, voted } = &mut self.requests[request];
        let charge = charge(MAX, WINDOW, reservation.amount());
        if check(&[charge], Some(&reservations(*issued_at, std::slice::from_ref(reservation))), now).is_err() {
            return;
        }
        let by = claimant(u8::try_from(request).unwrap());
        for (voter, ledger) in self.ledgers.iter_mut().enumerate().filter(|(voter, _)| voters >> voter & 1 == 1) {
            if let Ok(entry) = ledger.evaluate(&by, reservation, *issued_at) {
                ledger.record(entry, WINDOW);
                voted.insert(voter);
            }
        }
    }

    /// Returns the largest total released within any one window.
    fn max_in_window(&self) -> u128 {
        let within = |from: UnixMillis| {
            let inside = self.released.iter().filter(move |(at, _)| (from..from.plus(WINDOW)).contains(at));
            inside.map(|(_, request)| self.requests[*request].reservation.amount()).sum::<u128>()
        };
        self.released.iter().map(|(from, _)| within(*from)).max().unwrap_or(0)
    }
}

fn run_schedule(cluster: (usize, u8, u8), fewer: usize, events: Vec<(u64, Event)>) -> World {
    let mut world = World::new(cluster, fewer);
    events.into_iter().for_each(|event| world.act(event));
    world
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(3_000))]

    #[test]
    fn i5_no_window_holds_more_than_the_limit(cluster in prop::sample::select(&CLUSTERS[..]), events in events()) {
        let world = run_schedule(cluster, 0, events);
        prop_assert!(world.max_in_window() <= MAX, "{} of {MAX} in one window: {:?}", world.max_in_window(), world.released);
    }
}

/// The random scenarios do reach the limit and reuse the bucket's units. They also exceed the limit if the quorum is
/// one vote smaller.
#[test]
fn random_scenarios_reach_the_limit() {
    let mut runner = TestRunner::deterministic();
    let mut full = 0;
    let mut reused = 0;
    let mut broken = BTreeSet::new();
    for _ in 0..600 {
        let events = events().new_tree(&mut runner).unwrap().current();
        for cluster in CLUSTERS {
            let world = run_schedule(cluster, 0, events.clone());
            full += usize::from(world.max_in_window() == MAX);
            let amount: u128 = world.released.iter().map(|(_, r)| world.requests[*r].reservation.amount()).sum();
            reused += usize::from(amount > MAX);
            if run_schedule(cluster, 1, events.clone()).max_in_window() > MAX {
                broken.insert(cluster);
            }
        }
    }
    assert!(full > 100 && reused > 100, "{full} full, {reused} reused");
    assert_eq!(broken.len(), CLUSTERS.len(), "{broken:?}");
}
