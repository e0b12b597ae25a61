//! Tests one voter and one limit bucket: which reservations conflict, and that none is dropped while it can still
//! conflict.

use super::*;
use proptest::prelude::*;
use tally_domain::claim::{CLAIMS_MAX, Excluded, ISSUED_AT_TOLERANCE_MS, LineMemory, Voted, horizon_ms};
use tally_domain::time::CLOCK_TOLERANCE_MS;

const WINDOW: u64 = HOUR;

fn vote(memory: &mut LineMemory, n: u8, claim: &LineClaim, at: UnixMillis) -> Result<(), Excluded> {
    let voted = memory.consider(&who(n), claim, at)?;
    memory.keep(voted, claim.window_ms());
    Ok(())
}

#[test]
fn unit_is_reserved_once_per_horizon_regardless_of_issue_order() {
    let (mine, theirs) = (claim(10, WINDOW, &[(0, 4)]), claim(10, WINDOW, &[(3, 6)]));
    let horizon = horizon_ms(WINDOW);
    for (after, outcome) in
        [(0, Err(Excluded::Taken(piece(0, 4)))), (horizon - 1, Err(Excluded::Taken(piece(0, 4)))), (horizon, Ok(()))]
    {
        for at in [NOW.plus(after), NOW.minus(after)] {
            let mut memory = LineMemory::default();
            vote(&mut memory, 1, &mine, NOW).unwrap();
            let asked = memory.consider(&who(2), &theirs, at).map(|_| ());
            assert!(asked == outcome || asked == Err(Excluded::Forgotten), "{after}: {asked:?}");
            assert_eq!(memory.consider(&who(1), &mine, at).is_ok(), asked != Err(Excluded::Forgotten));
        }
    }
}

#[test]
fn adjacent_ranges_do_not_conflict_and_each_range_is_checked_separately() {
    let mut memory = LineMemory::default();
    vote(&mut memory, 1, &claim(10, WINDOW, &[(0, 2), (5, 7)]), NOW).unwrap();
    vote(&mut memory, 2, &claim(10, WINDOW, &[(2, 5)]), NOW).unwrap();
    let asked = memory.consider(&who(3), &claim(10, WINDOW, &[(6, 8)]), NOW);
    assert_eq!(asked, Err(Excluded::Taken(piece(5, 7))));
    let around = |n, from, to| memory.around(&who(n), &claim(10, WINDOW, &[(from, to)]), NOW).collect::<Vec<_>>();
    assert_eq!(around(3, 6, 8), [piece(5, 7), piece(0, 2), piece(2, 5)], "the conflicting range comes first");
    assert_eq!(around(2, 7, 8), [piece(0, 2), piece(5, 7)], "a request's own ranges are omitted");
}

#[test]
fn lowered_limit_counts_reservations_beyond_its_new_maximum() {
    let mut memory = LineMemory::default();
    vote(&mut memory, 1, &claim(50, WINDOW, &[(0, 4)]), NOW).unwrap();
    vote(&mut memory, 2, &claim(50, WINDOW, &[(30, 34)]), NOW).unwrap();
    // A retry with another range. It counts once, because the request is signed once.
    vote(&mut memory, 2, &claim(50, WINDOW, &[(40, 44)]), NOW).unwrap();
    for (max, to, outcome) in [(10, 6, Ok(())), (10, 7, Err(Excluded::Lowered)), (8, 5, Err(Excluded::Lowered))] {
        let asked = memory.consider(&who(3), &claim(max, WINDOW, &[(4, to)]), NOW).map(|_| ());
        assert_eq!(asked, outcome, "{max}");
    }
    // After a full window, they no longer count.
    let later = NOW.plus(horizon_ms(WINDOW));
    memory.consider(&who(3), &claim(10, WINDOW, &[(0, 10)]), later).unwrap();
}

#[test]
fn the_same_request_id_with_another_tenant_or_intent_is_another_claimant() {
    let mut memory = LineMemory::default();
    let claim = claim(10, WINDOW, &[(0, 4)]);
    vote(&mut memory, 1, &claim, NOW).unwrap();
    let (acme, globex, request) = (Tenant::parse("acme").unwrap(), Tenant::parse("globex").unwrap(), who(1).request);
    for (tenant, intent) in [(&globex, 0), (&acme, 1)] {
        let other = Claimant::of_intent(tenant, request, &Digest([intent; 32]));
        assert_eq!(memory.consider(&other, &claim, NOW), Err(Excluded::Taken(piece(0, 4))));
    }
}

#[test]
fn requests_for_the_same_one_time_payment_are_charged_its_largest_amount() {
    let mut memory = LineMemory::default();
    vote(&mut memory, 1, &claim(10, WINDOW, &[(0, 4)]), NOW).unwrap();
    let larger = memory.consider(&again(1, 2), &claim(10, WINDOW, &[(0, 6)]), NOW.plus(5)).unwrap();
    memory.keep(larger, WINDOW);
    let smaller = memory.consider(&again(1, 3), &claim(10, WINDOW, &[(1, 2)]), NOW.plus(9)).unwrap();
    memory.keep(smaller, WINDOW);
    assert_eq!(memory.held(&who(5), NOW, WINDOW), 6);
    // Each request has its own three reservations. Other claimants are excluded from a range until its last reservation
    // expires.
    assert_eq!(memory.own(&who(1)).map(|v| v.nth).collect::<Vec<_>>(), [1, 1, 1]);
    let late = NOW.plus(horizon_ms(WINDOW) + 6);
    assert_eq!(vote(&mut memory, 5, &claim(10, WINDOW, &[(1, 2)]), late), Err(Excluded::Taken(piece(1, 2))));
    vote(&mut memory, 5, &claim(10, WINDOW, &[(2, 6)]), late).unwrap();
}

#[test]
fn request_may_reserve_three_times_and_renew_without_limit() {
    let mut memory = LineMemory::default();
    let place = |i: u128| claim(100, WINDOW, &[(10 * i, 10 * i + 5)]);
    for i in 0..u128::try_from(CLAIMS_MAX).unwrap() {
        vote(&mut memory, 1, &place(i), NOW).unwrap();
    }
    assert_eq!(vote(&mut memory, 1, &place(9), NOW), Err(Excluded::TooMany));
    for again in 0..20 {
        vote(&mut memory, 1, &place(1), NOW.plus(again)).unwrap();
    }
    assert_eq!(memory.len(), CLAIMS_MAX);
    let kept = memory.voted().find(|v| v.intervals == [piece(10, 15)]).unwrap();
    assert_eq!((kept.first, kept.last), (NOW, NOW.plus(19)));
    let own: Vec<_> = memory.own(&who(1)).map(|v| v.nth).collect();
    assert_eq!(own, [1, 2, 3]);
}

#[test]
fn renewed_reservation_holds_its_units_from_the_latest_issue_time() {
    let mut memory = LineMemory::default();
    let mine = claim(10, WINDOW, &[(0, 4)]);
    vote(&mut memory, 1, &mine, NOW).unwrap();
    vote(&mut memory, 1, &mine, NOW.plus(60_000)).unwrap();
    let late = NOW.plus(horizon_ms(WINDOW));
    assert_eq!(memory.consider(&who(2), &mine, late), Err(Excluded::Taken(piece(0, 4))));
    assert!(memory.consider(&who(2), &mine, late.plus(60_000)).is_ok());
}

#[test]
fn voter_whose_clock_ran_ahead_refuses_until_time_catches_up() {
    let mut memory = LineMemory::default();
    let mine = claim(10, WINDOW, &[(0, 4)]);
    vote(&mut memory, 1, &mine, NOW).unwrap();
    let day = 24 * HOUR;
    vote(&mut memory, 2, &mine, NOW.plus(day)).unwrap();
    assert_eq!(memory.len(), 1, "today's reservation is pruned a day later");
    let asked = memory.consider(&who(3), &mine, NOW.plus(1_000));
    assert_eq!(asked, Err(Excluded::Forgotten), "today's conflicts can no longer be checked");

    let (elsewhere, again) = (claim(10, WINDOW, &[(5, 6)]), memory.forgotten().plus(horizon_ms(WINDOW)));
    assert_eq!(memory.consider(&who(3), &elsewhere, again.minus(1)), Err(Excluded::Forgotten));
    assert!(memory.consider(&who(3), &elsewhere, again).is_ok(), "time has caught up");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]

    /// A voter that drops expired reservations accepts nothing that a voter with perfect memory would refuse. While its
    /// clock is within tolerance, it also accepts everything that the other accepts.
    #[test]
    fn pruning_expired_reservations_never_admits_a_conflict(
        asked in proptest::collection::vec((0u64..90_000, -6_000i64..=6_000, 0u8..6, 0u128..6, 1u128..4), 1..60),
        window in prop_oneof![Just(10_000u64), Just(60_000)],
    ) {
        let (mut forgetful, mut perfect) = (LineMemory::default(), LineMemory::default());
        let mut now = NOW;
        let mut forgot = 0;
        let tolerance = i64::try_from(ISSUED_AT_TOLERANCE_MS + CLOCK_TOLERANCE_MS).unwrap();
        for (pass, skew, n, from, units) in asked {
            now = now.plus(pass);
            let issued_at = UnixMillis(now.0.checked_add_signed(skew).unwrap());
            prop_assert!(skew.abs() <= tolerance);
            let claim = claim(10, window, &[(from, from + units)]);
            let (a, b) = (forgetful.consider(&who(n), &claim, issued_at), perfect.consider(&who(n), &claim, issued_at));
            prop_assert_ne!(&a, &Err(Excluded::Forgotten));
            // The perfect voter still counts the same request's old reservations against it, which harms only that
            // request.
            if b == Err(Excluded::TooMany) {
                continue;
            }
            // If several ranges conflict, each voter may name any of them.
            let told = |outcome: &Result<Voted, Excluded>| match outcome {
                Err(Excluded::Taken(_)) => Err(Excluded::Taken(piece(0, 1))),
                other => other.clone().map(|v| v.intervals),
            };
            prop_assert_eq!(told(&a), told(&b));
            if let (Ok(a), Ok(b)) = (a, b) {
                forgetful.keep(a, window);
                let known: Vec<_> = perfect.voted().filter(|v| (&v.by, v.nth) != (&b.by, b.nth)).cloned().collect();
                perfect = LineMemory::new(UnixMillis(0), [known, vec![b]].concat());
            }
            forgot = forgot.max(perfect.len() - forgetful.len());
        }
        prop_assert!(forgot > 0 || now.0 - NOW.0 < 10 * 90_000, "nothing was ever pruned");
    }
}
