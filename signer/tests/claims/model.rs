//! Model-checks every voter behaviour on small limit buckets. With a quorum of q votes, no limit is ever exceeded. With
//! q - 1, it is.
//!
//! Leaders are the adversary: they send any reservations to any voters in any order. Voters do not communicate, so a
//! cluster's behaviours are the combinations of its voters' behaviours. Three kinds of voter (honest, restored and
//! malicious) are explored separately, in every order of arrival, with the production code. Every combination of their
//! possible votes is then counted.
//!
//! Three reductions keep the search small without omitting a behaviour. Voters of one kind are interchangeable, so only
//! the vote counts matter. Votes only help the adversary, so only a voter's maximal sets of votes matter. A malicious
//! voter votes for everything.
//!
//! `CLAIMS_LONG=1` searches larger buckets with more requests.

use super::*;
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::quorum::Tolerance;
use tally_domain::reservation::{BucketLedger, CERTIFICATE_TTL_MS, ISSUED_AT_TOLERANCE_MS, horizon_ms};
use tally_domain::time::CLOCK_TOLERANCE_MS;

/// A scenario: a limit bucket and its requests, each with an amount and an issue time.
struct Scenario {
    name: &'static str,
    max: u128,
    requests: Vec<(u128, u64)>,
    ranges: usize,
    /// The requests that repeat the first request's operation, which can happen only once.
    resent: &'static [usize],
}

/// One reservation that a leader may send to a voter.
struct Candidate {
    request: usize,
    by: Claimant,
    issued_at: UnixMillis,
    reservation: BucketReservation,
}

/// The reservations that a voter has voted for, one bit each.
type Votes = u64;

const WINDOW: u64 = HOUR;

const VOTERS_MAX: usize = 7;

fn scenarios() -> Vec<Scenario> {
    let concurrent = |amounts: &[u128]| amounts.iter().map(|a| (*a, 0)).collect();
    let horizon = horizon_ms(WINDOW);
    vec![
        Scenario { name: "two for one unit", max: 1, requests: concurrent(&[1, 1]), ranges: 1, resent: &[] },
        Scenario { name: "three for two units", max: 2, requests: concurrent(&[1, 1, 1]), ranges: 1, resent: &[] },
        Scenario { name: "two that overlap by halves", max: 3, requests: concurrent(&[2, 2]), ranges: 1, resent: &[] },
        Scenario { name: "two in several ranges", max: 3, requests: concurrent(&[2, 2]), ranges: 2, resent: &[] },
        Scenario { name: "unlike amounts", max: 3, requests: concurrent(&[1, 1, 2]), ranges: 1, resent: &[] },
        Scenario {
            name: "one unit over time",
            max: 1,
            requests: vec![(1, 0), (1, horizon - 1), (1, horizon), (1, 2 * horizon - 1)],
            ranges: 1,
            resent: &[],
        },
        Scenario { name: "four for two units", max: 2, requests: concurrent(&[1, 1, 1, 1]), ranges: 1, resent: &[] },
        Scenario {
            name: "three pairs in a bucket of four",
            max: 4,
            requests: concurrent(&[2, 2, 2]),
            ranges: 1,
            resent: &[],
        },
        Scenario {
            name: "one sent again with more",
            max: 3,
            requests: concurrent(&[1, 2, 2]),
            ranges: 1,
            resent: &[1],
        },
        Scenario {
            name: "one sent again later",
            max: 1,
            requests: vec![(1, 0), (1, horizon - 1), (1, horizon), (1, 2 * horizon - 1)],
            ranges: 1,
            resent: &[1],
        },
        Scenario { name: "three in several ranges", max: 3, requests: concurrent(&[2, 2, 1]), ranges: 2, resent: &[] },
    ]
}

fn long_scenarios() -> Vec<Scenario> {
    vec![
        Scenario { name: "five for two units", max: 2, requests: vec![(1, 0); 5], ranges: 1, resent: &[] },
        Scenario { name: "three pairs in a bucket of five", max: 5, requests: vec![(2, 0); 3], ranges: 1, resent: &[] },
    ]
}

/// A cluster of voters, of which `faulty` are malicious and `restored` are restored from an older copy once.
#[derive(Debug, Clone, Copy)]
struct Cluster {
    voters: usize,
    faulty: u8,
    restored: u8,
}

/// Returns every cluster of up to seven voters with at least one honest voter.
fn clusters() -> Vec<Cluster> {
    let mut clusters = Vec::new();
    for voters in 2..=VOTERS_MAX {
        for faulty in 0..=3 {
            for restored in 0..=1 {
                if usize::from(faulty + restored) < voters {
                    clusters.push(Cluster { voters, faulty, restored });
                }
            }
        }
    }
    clusters
}

#[test]
fn i5_limits_hold_with_a_quorum_and_can_be_exceeded_with_one_vote_fewer() {
    let mut all = scenarios();
    if std::env::var_os("CLAIMS_LONG").is_some() {
        all.extend(long_scenarios());
    }
    for scenario in all {
        let search = Search::new(&scenario);
        for cluster in clusters() {
            let tolerance = Tolerance { faulty: cluster.faulty, restored: cluster.restored };
            let q = tolerance.votes_needed(cluster.voters);
            let name = scenario.name;
            assert!(!search.exceeded(cluster, q), "{name}: exceeded by {cluster:?} with {q} votes");
            assert!(
                search.exceeded(cluster, q - 1),
                "{name}: holds in {cluster:?} with {} votes, so the search misses violations",
                q - 1
            );
        }
    }
}

/// If voters do not check for conflicts, even a unanimous vote does not enforce a limit.
#[test]
fn voters_without_conflict_checks_enforce_no_limit() {
    for scenario in scenarios() {
        let mut search = Search::new(&scenario);
        let everything = (1 << search.candidates.len()) - 1;
        search.tallies = tallies(&[everything], search.candidates.len());
        assert!(search.exceeded(Cluster { voters: 7, faulty: 0, restored: 0 }, 7), "{}", scenario.name);
    }
}

/// The possible votes in one scenario.
struct Search<'a> {
    scenario: &'a Scenario,
    candidates: Vec<Candidate>,
    /// All distributions of honest votes over the reservations, indexed by the number of honest voters.
    tallies: Vec<BTreeSet<Tally>>,
    /// The maximal sets of votes of one voter that is restored once.
    restored: Vec<Votes>,
}

/// The vote count of each reservation.
type Tally = Vec<usize>;

impl<'a> Search<'a> {
    fn new(scenario: &'a Scenario) -> Self {
        let candidates = scenario.candidates();
        let honest = maximal(reachable(&candidates, false));
        let restored = maximal(reachable(&candidates, true));
        Self { scenario, tallies: tallies(&honest, candidates.len()), restored, candidates }
    }

    /// Whether the adversary can exceed the limit in this cluster if a quorum is `votes` votes.
    fn exceeded(&self, cluster: Cluster, votes: usize) -> bool {
        let faulty = usize::from(cluster.faulty);
        let honest = cluster.voters - faulty - usize::from(cluster.restored);
        let restored = if cluster.restored == 0 { &[0][..] } else { &self.restored };
        self.tallies[honest].iter().any(|tally| {
            restored.iter().any(|of_restored| {
                let certified =
                    |reservation: usize| tally[reservation] + faulty + bit(*of_restored, reservation) >= votes;
                self.scenario.exceeds_limit(&self.candidates, certified)
            })
        })
    }
}

fn tallies(sets: &[Votes], reservations: usize) -> Vec<BTreeSet<Tally>> {
    let mut by_voters = vec![BTreeSet::from([vec![0; reservations]])];
    for _ in 0..VOTERS_MAX {
        let one_more = |tally: &Tally, set: Votes| tally.iter().enumerate().map(|(i, n)| n + bit(set, i)).collect();
        let before = by_voters.last().unwrap();
        by_voters.push(before.iter().flat_map(|tally| sets.iter().map(|set| one_more(tally, *set))).collect());
    }
    by_voters
}

fn bit(votes: Votes, reservation: usize) -> usize {
    usize::from(votes >> reservation & 1 == 1)
}

impl Scenario {
    /// Returns all possible reservations of all requests: every set of units of the right amount in at most `ranges`
    /// ranges.
    fn candidates(&self) -> Vec<Candidate> {
        let mut candidates = Vec::new();
        for (request, (amount, after)) in self.requests.iter().enumerate() {
            for units in 0u32..1 << self.max {
                let ranges = runs(units);
                if u128::from(units.count_ones()) == *amount && ranges.len() <= self.ranges {
                    let reservation = reservation(self.max, WINDOW, &ranges);
                    let [first, own] = [self.claimant(request), request].map(|n| u8::try_from(n).unwrap());
                    let by = resent(first, own);
                    candidates.push(Candidate { request, by, issued_at: NOW.plus(*after), reservation });
                }
            }
        }
        assert!(candidates.len() < 64, "each reservation needs one bit of a u64");
        candidates
    }

    /// Returns the first request for the same operation.
    fn claimant(&self, request: usize) -> usize {
        if self.resent.contains(&request) { 0 } else { request }
    }

    /// Whether signatures under these quorum certificates can fall into one window and sum to more than the limit. All
    /// reservations of a request have the same issue time here, so it does not matter which one was certified.
    fn exceeds_limit(&self, candidates: &[Candidate], certified: impl Fn(usize) -> bool) -> bool {
        let mut signed = vec![false; self.requests.len()];
        for (i, candidates) in candidates.iter().enumerate() {
            signed[candidates.request] |= certified(i);
        }
        let all = || self.requests.iter().enumerate().map(|(i, (amount, at))| (self.claimant(i), *amount, *at));
        let signed = || all().zip(&signed).filter(|(_, signed)| **signed).map(|(request, _)| request);
        signed().any(|(_, _, first)| {
            let with_it = signed().filter(|(_, _, at)| *at >= first && share_a_window(first, *at));
            let mut claimants: BTreeMap<usize, u128> = BTreeMap::new();
            with_it.for_each(|(of, amount, _)| {
                let most = claimants.entry(of).or_default();
                *most = amount.max(*most);
            });
            claimants.values().sum::<u128>() > self.max
        })
    }
}

/// Whether a request issued at `a` can be signed so late, and one issued at `b` so early, that they are less than a
/// window apart. This restates `docs/adr/0009` literally, as a check on the horizon that voters use.
fn share_a_window(a: u64, b: u64) -> bool {
    let latest = i128::from(a) + i128::from(CERTIFICATE_TTL_MS + CLOCK_TOLERANCE_MS);
    let earliest = i128::from(b) - i128::from(ISSUED_AT_TOLERANCE_MS + CLOCK_TOLERANCE_MS);
    earliest - latest < i128::from(WINDOW)
}

/// Returns every set of votes that one voter can cast, for any requests in any order. A restored voter rolls back once
/// to an earlier state.
fn reachable(candidates: &[Candidate], may_be_restored: bool) -> BTreeSet<Votes> {
    #[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
    struct Voter {
        ledger: BucketLedger,
        voted: Votes,
        copy: Option<BucketLedger>,
        restored: bool,
    }
    let fresh = Voter { ledger: BucketLedger::default(), voted: 0, copy: None, restored: !may_be_restored };
    let mut seen = BTreeSet::from([fresh.clone()]);
    let mut open = vec![fresh];
    while let Some(voter) = open.pop() {
        let mut next = Vec::new();
        for (bit, candidates) in candidates.iter().enumerate() {
            let mut voter = voter.clone();
            if let Ok(voted) = voter.ledger.evaluate(&candidates.by, &candidates.reservation, candidates.issued_at) {
                voter.ledger.record(voted, WINDOW);
                voter.voted |= 1 << bit;
                next.push(voter);
            }
        }
        match &voter.copy {
            None if !voter.restored => next.push(Voter { copy: Some(voter.ledger.clone()), ..voter.clone() }),
            Some(copy) => {
                next.push(Voter { ledger: copy.clone(), copy: None, restored: true, ..voter.clone() });
            }
            None => {}
        }
        open.extend(next.into_iter().filter(|voter| seen.insert(voter.clone())));
    }
    seen.into_iter().map(|voter| voter.voted).collect()
}

/// Returns the maximal sets of votes.
fn maximal(sets: BTreeSet<Votes>) -> Vec<Votes> {
    let within_another = |set: &Votes| sets.iter().any(|other| other != set && other & set == *set);
    sets.iter().copied().filter(|set| !within_another(set)).collect()
}

/// The maximal runs of set bits.
fn runs(units: u32) -> Vec<(u128, u128)> {
    let mut runs: Vec<(u128, u128)> = Vec::new();
    for unit in (0..32).filter(|unit| units >> unit & 1 == 1) {
        match runs.last_mut() {
            Some((_, to)) if *to == unit => *to += 1,
            _ => runs.push((unit, unit + 1)),
        }
    }
    runs
}
