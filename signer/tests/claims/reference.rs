//! A reference implementation of the voting rule, which scans all reservations for each query. The optimized
//! implementation is checked against it.

use super::*;
use proptest::prelude::*;
use std::collections::BTreeMap;
use tally_domain::reservation::{
    BucketLedger, RESERVATIONS_MAX, ReservationConflict, VotedReservation, horizon_ms, prune_cutoff,
};

/// The reservations, in order of arrival.
#[derive(Default)]
pub struct Reference {
    pub voted: Vec<VotedReservation>,
    pruned_before: u64,
}

pub fn is_near(v: &VotedReservation, at: UnixMillis, horizon: u64) -> bool {
    at.0.saturating_sub(v.last_issued_at.0) < horizon && v.first_issued_at.0.saturating_sub(at.0) < horizon
}

impl Reference {
    fn others<'a>(
        &'a self,
        by: &'a Claimant,
        at: UnixMillis,
        window: u64,
    ) -> impl Iterator<Item = &'a VotedReservation> {
        self.voted.iter().filter(move |v| !v.claimant.is_same(by) && is_near(v, at, horizon_ms(window)))
    }

    fn consider(
        &self,
        by: &Claimant,
        reservation: &BucketReservation,
        at: UnixMillis,
    ) -> Result<VotedReservation, ReservationConflict> {
        if at.0 < self.pruned_before + horizon_ms(reservation.window_ms()) {
            return Err(ReservationConflict::Pruned);
        }
        let others = || self.others(by, at, reservation.window_ms());
        let ranges = || others().flat_map(|v| v.intervals.iter().copied());
        if let Some(taken) = ranges().find(|taken| reservation.intervals().iter().any(|i| i.overlaps(*taken))) {
            return Err(ReservationConflict::Overlap(taken));
        }
        let is_beyond = ranges().any(|range| range.to() > reservation.max());
        if is_beyond
            && self.held(by, at, reservation.window_ms()).saturating_add(reservation.amount()) > reservation.max()
        {
            return Err(ReservationConflict::LimitLowered);
        }
        let own: Vec<_> = self.voted.iter().filter(|v| v.claimant == *by).collect();
        if let Some(again) = own.iter().find(|v| v.intervals == reservation.intervals()) {
            return Ok(VotedReservation {
                first_issued_at: again.first_issued_at.min(at),
                last_issued_at: again.last_issued_at.max(at),
                ..(*again).clone()
            });
        }
        if own.len() >= RESERVATIONS_MAX {
            return Err(ReservationConflict::TooMany);
        }
        let nth = own.iter().map(|v| v.sequence).max().unwrap_or(0) + 1;
        Ok(VotedReservation {
            claimant: by.clone(),
            sequence: nth,
            intervals: reservation.intervals().to_vec(),
            first_issued_at: at,
            last_issued_at: at,
        })
    }

    fn held(&self, by: &Claimant, at: UnixMillis, window: u64) -> u128 {
        let mut claimants: BTreeMap<&Digest, u128> = BTreeMap::new();
        for other in self.others(by, at, window) {
            let units: u128 = other.intervals.iter().map(|i| i.units()).sum();
            let most = claimants.entry(&other.claimant.exclusion_key).or_default();
            *most = units.max(*most);
        }
        claimants.values().fold(0, |sum, units| sum.saturating_add(*units))
    }

    fn store(&mut self, voted: VotedReservation, window: u64) {
        self.pruned_before = self.pruned_before.max(prune_cutoff(voted.last_issued_at, window).0);
        self.voted.retain(|v| {
            (&v.claimant, v.sequence) != (&voted.claimant, voted.sequence) && v.last_issued_at.0 >= self.pruned_before
        });
        self.voted.push(voted);
    }
}

/// The next request: the time that passes before it, its clock skew, its claimant, whether it repeats another request's
/// operation, and its ranges.
#[derive(Debug, Clone)]
struct Request {
    elapsed_ms: u64,
    skew: i64,
    by: u8,
    resent: bool,
    ranges: Vec<(u128, u128)>,
}

/// The limit is lowered once, and raised again.
const MAXIMA: [u128; 3] = [6_000, 1_500, 6_000];

fn any_requests() -> impl Strategy<Value = Vec<Request>> {
    let elapsed_ms = prop_oneof![12 => 0..400u64, 2 => 0..20_000u64, 1 => 50_000..160_000u64];
    let skew = prop_oneof![8 => -6_000i64..=6_000, 1 => -200_000i64..=200_000];
    let units = prop_oneof![4 => 1..5u128, 2 => 14..40u128, 1 => 100..900u128];
    let gap = prop_oneof![3 => 1..4u128, 2 => 0..1_000u128];
    let ranges = proptest::collection::vec((gap, units), 1..4);
    let resent = prop::bool::weighted(0.2);
    let request = (elapsed_ms, skew, 0u8..90, resent, ranges);
    let request =
        request.prop_map(|(elapsed_ms, skew, by, resent, ranges)| Request { elapsed_ms, skew, by, resent, ranges });
    proptest::collection::vec(request, 30..240)
}

/// Lays out the ranges one after another, as far as they fit in the bucket.
fn lay_out(max: u128, window: u64, ranges: &[(u128, u128)]) -> BucketReservation {
    let mut from = 0;
    let mut fitting = Vec::new();
    for (gap, units) in ranges {
        let range = (from + gap, from + gap + units);
        if range.1 <= max {
            fitting.push(range);
        }
        from = range.1 + 1;
    }
    if fitting.is_empty() { reservation(max, window, &[(0, 1)]) } else { reservation(max, window, &fitting) }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    /// The optimized implementation matches the reference in its answers, its retained reservations and its sums. It
    /// may differ only in which of several conflicting ranges it names.
    #[test]
    fn reservation_memory_matches_a_full_scan(requests in any_requests(), window in prop_oneof![Just(5_000u64), Just(60_000)]) {
        let mut ledger = BucketLedger::default();
        let mut reference = Reference::default();
        let mut now = NOW;
        for (i, request) in requests.iter().enumerate() {
            now = now.plus(request.elapsed_ms);
            let at = UnixMillis(now.0.checked_add_signed(request.skew).unwrap());
            let reservation = lay_out(MAXIMA[3 * i / requests.len()], window, &request.ranges);
            let by = if request.resent { resent(request.by, request.by + 100) } else { claimant(request.by) };
            prop_assert_eq!(ledger.reserved_by_others(&by, at, window), reference.held(&by, at, window));
            match (ledger.evaluate(&by, &reservation, at), reference.consider(&by, &reservation, at)) {
                (Ok(a), Ok(b)) => {
                    prop_assert_eq!(&a, &b);
                    ledger.record(a, window);
                    reference.store(b, window);
                }
                (Err(ReservationConflict::Overlap(a)), Err(ReservationConflict::Overlap(_))) => {
                    let holds = |v: &VotedReservation| v.intervals.contains(&a);
                    prop_assert!(reference.others(&by, at, window).any(holds), "{:?} is nobody's", a);
                    prop_assert!(reservation.intervals().iter().any(|i| i.overlaps(a)));
                    prop_assert_eq!(ledger.occupied_around(&by, &reservation, at).next(), Some(a));
                }
                (a, b) => prop_assert_eq!(a, b),
            }
            prop_assert_eq!((ledger.len(), ledger.pruned_before().0), (reference.voted.len(), reference.pruned_before));
        }
        let mut all = reference.voted;
        all.sort();
        prop_assert!(ledger.voted().eq(&all));
    }

    /// Sums reservations that each nearly fill the largest bucket, so that the total overflows `u128`.
    #[test]
    fn sums_for_the_largest_buckets_match_a_full_scan(
        reservations in proptest::collection::vec((0u8..8, 0u64..400_000, 0u128..4), 1..40),
        at in 0u64..400_000,
    ) {
        let mut voted: Vec<VotedReservation> = Vec::new();
        for (by, last, length) in reservations {
            let nth = u32::try_from(voted.len()).unwrap();
            let last = NOW.plus(last);
            voted.push(VotedReservation { claimant: claimant(by), sequence: nth, intervals: vec![range(0, u128::MAX - length)], first_issued_at: last, last_issued_at: last });
        }
        let ledger = BucketLedger::new(UnixMillis(0), voted.clone());
        let reference = Reference { voted, pruned_before: 0 };
        for by in 0..9 {
            prop_assert_eq!(ledger.reserved_by_others(&claimant(by), NOW.plus(at), HOUR / 60), reference.held(&claimant(by), NOW.plus(at), HOUR / 60));
        }
    }
}
