//! Tests how leaders choose free ranges in a limit bucket.

use super::*;
use proptest::prelude::*;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use std::collections::BTreeSet;
use std::convert::Infallible;
use tally_domain::claim::{INTERVALS_MAX, LineMemory, Voted};
use tally_signer::claims::placement::{HINTS_MAX, find_pieces};
use tally_signer::claims::{LinePart, LineSearch, NoRoom, Room, RoomSearch};

/// Returns, for each unit of a small bucket, whether it is reserved.
fn taken(max: u128, occupied: &[Interval]) -> Vec<bool> {
    (0..max).map(|unit| occupied.iter().any(|o| o.overlaps(piece(unit, unit + 1)))).collect()
}

/// Returns the lengths of the free ranges, longest first.
fn room(taken: &[bool]) -> Vec<usize> {
    let mut room: Vec<_> = taken.split(|t| *t).map(<[bool]>::len).filter(|n| *n > 0).collect();
    room.sort_unstable_by(|a, b| b.cmp(a));
    room
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn placement_succeeds_whenever_up_to_eight_free_ranges_suffice(
        max in 1u128..60,
        amount in 1u128..60,
        occupied in proptest::collection::vec((0u128..70, 1u128..6), 0..24),
        seed in any::<u64>(),
        begin in proptest::option::of((0u128..70, 1u128..60)),
    ) {
        let occupied: Vec<_> = occupied.into_iter().map(|(from, units)| piece(from, from + units)).collect();
        let charge = charge(max, HOUR, amount);
        let mut rng = StdRng::seed_from_u64(seed);
        let begin = begin.map(|(from, units)| piece(from, from + units));
        let memory = memory(&occupied, None);
        let search = LineSearch { charge: &charge, begin, hints: &[] };
        let seen = Room::of(&memory, &charge, NOW).see(&memory, &who(ME), &search, std::iter::empty(), &mut rng);
        let found = find_pieces(&charge, seen.gaps(), begin, &mut rng);
        let taken = taken(max, &occupied);
        let room = room(&taken);
        let amount = usize::try_from(amount).unwrap();
        let in_one = room.first().is_some_and(|longest| *longest >= amount);
        let in_pieces = room.iter().take(INTERVALS_MAX).sum::<usize>() >= amount;
        prop_assert_eq!(found.is_some(), in_pieces);
        if let Some(pieces) = found {
            prop_assert_eq!(pieces.len() == 1, in_one);
            let units: Vec<usize> = pieces.iter().flat_map(|p| p.from()..p.to()).map(|u| usize::try_from(u).unwrap()).collect();
            prop_assert!(units.iter().all(|unit| !taken[*unit]));
            prop_assert!(LineClaim::new(&charge, pieces).is_ok());
        }
    }

    #[test]
    fn placement_succeeds_in_the_largest_possible_bucket(seed in any::<u64>(), amount in prop_oneof![Just(1), Just(u128::MAX / 2), Just(u128::MAX)]) {
        let whole = charge(u128::MAX, HOUR, amount);
        let mut rng = StdRng::seed_from_u64(seed);
        let gaps = [piece(0, u128::MAX)];
        for found in [find_pieces(&whole, &gaps, None, &mut rng), find_pieces(&whole, &gaps, Some(piece(7, 9)), &mut rng)] {
            prop_assert!(LineClaim::new(&whole, found.unwrap()).is_ok());
        }
    }
}

/// The request that searches for budget.
const ME: u8 = 200;

/// Builds a bucket with one other request for each range in `taken`, and the searching request's `own` ranges.
fn memory(taken: &[Interval], own: Option<&[Interval]>) -> LineMemory {
    let voted = |by, intervals| Voted { by, nth: 1, intervals, first: NOW, last: NOW };
    let others = (0_u64..).zip(taken).map(|(n, piece)| {
        let mut request = [0; 16];
        request[..8].copy_from_slice(&n.to_be_bytes());
        voted(asking(RequestId(request)), vec![*piece])
    });
    let own = own.map(|own| voted(who(ME), own.to_vec()));
    LineMemory::new(UnixMillis(0), others.chain(own).collect())
}

fn room_search() -> RoomSearch {
    RoomSearch::new(&[charge(1_000, HOUR, 10)])
}

fn placed_beside(
    room_search: &RoomSearch,
    memory: &LineMemory,
    held: &[Interval],
    seed: u64,
) -> Result<Option<Claims>, NoRoom> {
    let see = |search: &LineSearch<'_>, rng: &mut StdRng| {
        let room = Room::of(memory, search.charge, NOW);
        Ok::<_, Infallible>(room.see(memory, &who(ME), search, held.iter().copied(), rng))
    };
    room_search.find_room(see, NOW, &mut StdRng::seed_from_u64(seed)).unwrap()
}

fn placed(room_search: &RoomSearch, memory: &LineMemory, seed: u64) -> Vec<Interval> {
    let claims = placed_beside(room_search, memory, &[], seed).unwrap().unwrap();
    assert_eq!(claims.issued_at(), NOW);
    claims.lines()[0].intervals().to_vec()
}

#[test]
fn placement_is_randomised_after_a_collision_and_deterministic_per_seed() {
    let mut room_search = room_search();
    let memory = memory(&[piece(0, 20)], None);
    assert!((0..50).all(|seed| placed(&room_search, &memory, seed) == [piece(20, 30)]), "the first place that fits");
    room_search.note_taken(line(1), [piece(20, 30)]);
    let places: BTreeSet<_> = (0..50).map(|seed| placed(&room_search, &memory, seed)).collect();
    assert!(places.len() > 25, "{places:?}");
    assert!(places.iter().all(|p| p[0].from() >= 30));
    assert_eq!(placed(&room_search, &memory, 7), placed(&room_search, &memory, 7));
}

#[test]
fn leaders_start_in_different_parts_of_a_bucket_and_then_search_all_of_it() {
    let part = |number| room_search().beginning_with(LinePart { number, of: 3 });
    let empty = LineMemory::default();
    let first = [0, 1, 2].map(|number| placed(&part(number), &empty, 1));
    assert_eq!(first, [[piece(0, 10)], [piece(334, 344)], [piece(668, 678)]]);
    let full = memory(&[piece(0, 900)], None);
    let places: BTreeSet<_> = (0..50).map(|seed| placed(&part(1), &full, seed)).collect();
    assert!(places.len() > 3 && places.iter().all(|p| p[0].from() >= 900), "{places:?}");
    for part in (0..=255).flat_map(|number| [0, 1, 7, 255].map(|of| LinePart { number, of })) {
        assert!(placed_beside(&room_search().beginning_with(part), &empty, &[], 1).is_ok(), "{part:?}");
    }
}

#[test]
fn temporarily_held_ranges_block_only_the_current_placement() {
    let (room_search, empty) = (room_search(), LineMemory::default());
    assert!(placed_beside(&room_search, &empty, &[piece(0, 995)], 1).is_err());
    assert_eq!(placed(&room_search, &empty, 1), [piece(0, 10)]);
}

#[test]
fn retry_reuses_its_ranges_until_there_is_a_conflict() {
    let mut room_search = room_search();
    let mine = memory(&[piece(0, 20)], Some(&[piece(500, 504), piece(600, 606)]));
    assert_eq!(placed(&room_search, &mine, 1), [piece(500, 504), piece(600, 606)]);
    assert_ne!(
        placed_beside(&room_search, &mine, &[piece(503, 504)], 1).unwrap().unwrap().lines()[0].intervals().len(),
        2
    );
    room_search.note_taken(line(1), [piece(605, 700)]);
    let elsewhere = placed(&room_search, &mine, 1);
    assert_eq!(elsewhere.len(), 1);
    assert!(!elsewhere[0].overlaps(piece(605, 700)) && !elsewhere[0].overlaps(piece(0, 20)));

    let changed = RoomSearch::new(&[charge(1_000, HOUR, 11)]);
    let mine = memory(&[], Some(&[piece(500, 510)]));
    assert_eq!(placed(&changed, &mine, 1), [piece(0, 11)], "ranges for a different amount are not reused");
}

#[test]
fn full_bucket_gives_a_velocity_limit_error_that_names_the_limit() {
    let full = memory(&[piece(0, 995)], None);
    let refused: Refusal = placed_beside(&room_search(), &full, &[], 1).unwrap_err().into();
    assert_eq!((refused.reason, refused.to_metadata()["limit"].as_str()), (Reason::VelocityLimit, "hot-day"));
    let own = memory(&[piece(0, 990)], Some(&[piece(990, 995)]));
    assert_eq!(placed(&room_search(), &own, 1), [piece(990, 1_000)], "a request may reuse its own ranges");
    let nothing = placed_beside(&RoomSearch::new(&[]), &full, &[], 1);
    assert_eq!(nothing, Ok(None), "an uncharged request reserves nothing");
}

#[test]
fn voter_hints_beyond_the_maximum_are_ignored() {
    let mut room_search = RoomSearch::new(&[charge(1_000_000, HOUR, 10)]);
    room_search.note_taken(line(1), (0..).map(|i| piece(2 * i, 2 * i + 1)).take(HINTS_MAX));
    room_search.note_taken(line(1), [piece(0, 1_000_000)]);
    assert!(placed_beside(&room_search, &LineMemory::default(), &[], 1).is_ok());
}

#[test]
fn resent_payment_reuses_the_earlier_reservation_before_reserving_more() {
    let held = [piece(40, 50), piece(70, 75)];
    let before = Voted { by: again(ME, 3), nth: 1, intervals: held.to_vec(), first: NOW, last: NOW };
    let other = Voted { by: who(4), nth: 1, intervals: vec![piece(75, 90)], first: NOW, last: NOW };
    let memory = LineMemory::new(UnixMillis(0), vec![before, other]);
    let of = |amount, seed| placed(&RoomSearch::new(&[charge(1_000, HOUR, amount)]), &memory, seed);
    for seed in 0..20 {
        assert_eq!(of(15, seed), held, "the same amount");
        assert_eq!(of(10, seed), [piece(40, 50)], "less");
        let more = of(30, seed);
        assert_eq!(more.iter().map(|i| i.units()).sum::<u128>(), 30);
        assert!(held.iter().all(|h| more.iter().any(|i| i.from() <= h.from() && h.to() <= i.to())), "{more:?}");
    }
}
