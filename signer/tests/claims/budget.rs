//! Checks a leader's view of a limit bucket's free ranges against a full scan of the reservations.

use super::reference::is_near;
use super::*;
use proptest::prelude::*;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use tally_domain::reservation::{BucketLedger, INTERVALS_MAX, VotedReservation, horizon_ms};
use tally_signer::reservations::placement::find_ranges;
use tally_signer::reservations::{BucketSearch, FreeBudget};

const WINDOW: u64 = 60_000;

/// Returns the ranges of `[0, max)` that no other request has reserved.
fn gaps(ledger: &BucketLedger, by: &Claimant, at: UnixMillis, max: u128, excluded: &[Interval]) -> Vec<Interval> {
    let live = |v: &&VotedReservation| v.claimant != *by && is_near(v, at, horizon_ms(WINDOW));
    let mut taken: Vec<_> = ledger.voted().filter(live).flat_map(|v| v.intervals.clone()).collect();
    taken.extend(excluded);
    taken.sort_unstable();
    let mut from = 0;
    let mut gaps = Vec::new();
    for taken in taken {
        gaps.extend(Interval::new(from, taken.from().min(max)));
        from = from.max(taken.to());
    }
    gaps.extend(Interval::new(from, max));
    gaps
}

/// Returns the total units of the eight longest gaps.
fn sum_of_eight_largest(gaps: &[Interval]) -> u128 {
    let mut units: Vec<_> = gaps.iter().map(|gap| gap.units()).collect();
    units.sort_unstable_by(|a, b| b.cmp(a));
    units.iter().take(INTERVALS_MAX).sum()
}

#[derive(Debug, Clone)]
struct Event {
    elapsed_ms: u64,
    by: u8,
    amount: u128,
    /// A fixed start for the reservation that overrides the search, to simulate other leaders.
    at: Option<u128>,
    excluded: Vec<(u128, u128)>,
}

fn events() -> impl Strategy<Value = Vec<Event>> {
    let elapsed_ms = prop_oneof![12 => 0..300u64, 3 => 0..9_000u64, 1 => 50_000..140_000u64];
    let amount = prop_oneof![4 => 1..4u128, 1 => 1..60u128];
    let excluded = proptest::collection::vec((0..1_000u128, 1..30u128), 0..5);
    let event = (elapsed_ms, 0u8..150, amount, proptest::option::of(0..1_000u128), excluded)
        .prop_map(|(elapsed_ms, by, amount, at, excluded)| Event { elapsed_ms, by, amount, at, excluded });
    proptest::collection::vec(event, 20..200)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    /// The incrementally updated view agrees with a full scan on whether the amount fits, whether it fits in one range,
    /// and from what time it fits.
    #[test]
    fn leaders_incremental_view_matches_a_full_scan(events in events(), max in 100..900u128, seed in any::<u64>()) {
        let mut ledger = BucketLedger::default();
        let mut budget = FreeBudget::from_ledger(&ledger, &charge(max, WINDOW, 1), NOW);
        let mut rng = StdRng::seed_from_u64(seed);
        let mut now = NOW;
        for event in events {
            now = now.plus(event.elapsed_ms);
            let by = claimant(event.by);
            let charge = charge(max, WINDOW, event.amount);
            let excluded: Vec<_> = event.excluded.iter().map(|(from, units)| range(*from, from + units)).collect();
            prop_assert!(budget.is_valid_for(&charge, now));
            budget.advance(&ledger, now);

            let begin = event.at.map(|from| range(from, from + 40));
            let search = BucketSearch { charge: &charge, preferred_partition: begin, reported_ranges: &excluded };
            let view = budget.view(&ledger, &by, &search, std::iter::empty(), &mut rng);
            let free = gaps(&ledger, &by, now, max, &excluded);
            let found = find_ranges(&charge, view.gaps(), begin, &mut rng);
            prop_assert_eq!(found.is_some(), sum_of_eight_largest(&free) >= event.amount);
            for found in found.iter().flatten() {
                prop_assert!(free.iter().any(|gap| gap.from() <= found.from() && found.to() <= gap.to()));
            }
            let fits = free.iter().any(|gap| gap.units() >= event.amount);
            prop_assert!(found.as_ref().is_none_or(|found| (found.len() == 1) == fits));
            prop_assert!(view.previous().into_iter().flatten().all(|k| free.iter().any(|g| g.from() <= k.from() && k.to() <= g.to())));

            let has_budget = |at| sum_of_eight_largest(&gaps(&ledger, &by, at, max, &[])) >= event.amount;
            let when = budget.available_at(&ledger, &by, &charge);
            prop_assert_eq!(has_budget(when), event.amount <= max);
            prop_assert!(when == now || !has_budget(UnixMillis(when.0 - 1)), "no later than it has to be");

            let fixed = event.at.filter(|from| from + event.amount <= max).map(|from| vec![range(from, from + event.amount)]);
            let Some(ranges) = fixed.or(found) else { continue };
            let reservation = BucketReservation::new(&charge, ranges).unwrap();
            if let Ok(voted) = ledger.evaluate(&by, &reservation, now) {
                ledger.record(voted.clone(), WINDOW);
                budget.record(&voted);
            }
        }
    }
}

/// Leaders that sample a few of very many gaps still find the one that is long enough, and rarely pick the same short
/// one.
#[test]
fn gap_sampling_includes_the_longest_gaps_and_picks_the_rest_at_random() {
    let max = 100_000;
    let mut ledger = BucketLedger::default();
    for n in 0..20_000_u32 {
        let from = 5 * u128::from(n);
        let request = [n.to_be_bytes(), [0; 4], [0; 4], [0; 4]].concat();
        let by = claimant_of(RequestId(request.try_into().unwrap()));
        if n != 777 {
            ledger.record(ledger.evaluate(&by, &reservation(max, WINDOW, &[(from, from + 4)]), NOW).unwrap(), WINDOW);
        }
    }
    let find = |amount, seed| {
        let charge = charge(max, WINDOW, amount);
        let mut rng = StdRng::seed_from_u64(seed);
        let search = BucketSearch { charge: &charge, preferred_partition: None, reported_ranges: &[] };
        let view = FreeBudget::from_ledger(&ledger, &charge, NOW).view(
            &ledger,
            &claimant(9),
            &search,
            std::iter::empty(),
            &mut rng,
        );
        assert!(view.gaps().len() < 200);
        find_ranges(&charge, view.gaps(), None, &mut rng)
    };
    assert_eq!(find(6, 1), Some(vec![range(3_884, 3_890)]));
    assert_eq!(find(13, 1).map(|found| found.len()), Some(8));
    assert_eq!(find(14, 1), None);
    let places: std::collections::BTreeSet<_> = (0..20).map(|seed| find(1, seed)).collect();
    assert!(places.len() > 15);
}
