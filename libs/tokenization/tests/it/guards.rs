//! S-4.15: a client can query only a few card numbers that differ just in their hidden digits, whatever its strategy.

use crate::helpers::{pan, with_check_digit};
use proptest::prelude::*;
use tally_domain::{ClientId, SecretBytes, UnixMillis};
use tally_tokenization::Pan;
use tally_tokenization::guard::{DISTINCT_MAX, EnumerationGuard, GuardLimits, WINDOW_MS};
use tally_tokenization::luhn;

fn client(name: &str) -> ClientId {
    ClientId::parse(name).unwrap()
}

fn guard(limits: GuardLimits) -> EnumerationGuard {
    EnumerationGuard::new(limits, SecretBytes::new(vec![7; 32]))
}

/// A card number that starts with 411111 and ends with 1111; each has another seventh and eighth digit.
fn neighbour(n: usize) -> Pan {
    near(&format!("411111{n:02}")).next().unwrap()
}

/// All card numbers that start with these eight digits and end with 1111.
fn near(first: &str) -> impl Iterator<Item = Pan> {
    let valid = |text: &String| luhn::is_valid(text.bytes().map(|b| b - b'0'));
    (0..10_000).map(move |middle| format!("{first}{middle:04}1111")).filter(valid).map(|text| pan(&text))
}

const T: UnixMillis = UnixMillis(1_000_000);

#[test]
fn one_subjects_queries_neither_reveal_nor_block_the_card_of_another() {
    let mut g = guard(GuardLimits::default());
    let mut ask = |subject: &str, n| {
        g.check_query_about(&client("form"), Some(&subject.parse().unwrap()), &neighbour(n), T).is_ok()
    };
    assert!(ask("victim", DISTINCT_MAX));
    assert!((0..DISTINCT_MAX).all(|n| ask("guesser", n)));
    assert!(!ask("guesser", DISTINCT_MAX) && !ask("guesser", DISTINCT_MAX + 1));
    assert!(ask("victim", DISTINCT_MAX + 1));
}

#[test]
fn s_4_15_new_neighbouring_pans_are_refused_at_the_limit_but_repeats_are_allowed() {
    let mut g = guard(GuardLimits::default());
    for n in 0..DISTINCT_MAX {
        g.check_query(&client("a"), &neighbour(n), T.plus(n as u64)).unwrap();
    }
    let refused = g.check_query(&client("a"), &neighbour(DISTINCT_MAX), T).unwrap_err();
    assert_eq!(refused.retry_at, T.plus(WINDOW_MS));
    g.check_query(&client("a"), &neighbour(3), T).unwrap();
    g.check_query(&client("b"), &neighbour(DISTINCT_MAX), T).unwrap();
    g.check_query(&client("a"), &pan("5555555555554444"), T).unwrap();
}

/// With the first eight and last four of sixteen digits shown, 1,000 candidates remain. Trying them all takes as long
/// as trying the 100,000 that remain with the first six.
#[test]
fn s_4_15_guessing_is_no_faster_with_eight_visible_digits_than_with_six() {
    let mut g = guard(GuardLimits::default());
    let all: Vec<Pan> = near("41111122").collect();
    assert_eq!(all.len(), 1_000);
    assert_eq!(all[0].bin().unwrap().as_str(), "41111122", "what is shown stays as it was");
    let mut now = T;
    for guess in &all {
        while let Err(refused) = g.check_query(&client("a"), guess, now) {
            now = refused.retry_at;
        }
    }
    let months = (now.0 - T.0) / (30 * 24 * WINDOW_MS);
    assert!((6..=7).contains(&months), "{months}");
}

#[test]
fn s_4_15_each_pan_expires_from_the_sliding_window_separately() {
    let mut g = guard(GuardLimits { distinct_max: 2, ..GuardLimits::default() });
    g.check_query(&client("a"), &neighbour(0), T).unwrap();
    g.check_query(&client("a"), &neighbour(1), T.plus(1_000)).unwrap();
    let refused = g.check_query(&client("a"), &neighbour(2), T.plus(2_000)).unwrap_err();
    assert_eq!(refused.retry_at, T.plus(WINDOW_MS));
    g.check_query(&client("a"), &neighbour(2), T.plus(WINDOW_MS - 1)).unwrap_err();
    g.check_query(&client("a"), &neighbour(2), T.plus(WINDOW_MS)).unwrap();
    g.check_query(&client("a"), &neighbour(3), T.plus(WINDOW_MS + 999)).unwrap_err();
    g.check_query(&client("a"), &neighbour(3), T.plus(WINDOW_MS + 1_000)).unwrap();
}

#[test]
fn s_4_15_flood_of_other_cards_does_not_evict_a_clients_guess_history() {
    let mut g = guard(GuardLimits { buckets_max: 50, ..GuardLimits::default() });
    for n in 0..DISTINCT_MAX {
        g.check_query(&client("a"), &neighbour(n), T).unwrap();
        for other in 0..100 {
            let text = with_check_digit(&format!("52{:02}00{:09}", n, other * 10_000));
            g.check_query(&client("a"), &pan(&text), T.plus(1)).unwrap();
        }
        assert!(g.buckets() <= 50);
    }
    g.check_query(&client("a"), &neighbour(DISTINCT_MAX), T.plus(2)).unwrap_err();
}

proptest! {
    /// Checks the definition directly: no window has more distinct answered card numbers than the limit.
    #[test]
    fn no_window_holds_more_than_the_limit(asked in prop::collection::vec((0_usize..6, 0_u64..40), 1..60)) {
        let cards: Vec<Pan> = (0..6).map(neighbour).collect();
        let limits = GuardLimits { distinct_max: 3, window_ms: 100, buckets_max: 10 };
        let mut g = guard(limits);
        let mut now = T;
        let mut answered = Vec::new();
        for (card, later) in asked {
            now = now.plus(later);
            if g.check_query(&client("a"), &cards[card], now).is_ok() {
                answered.push((card, now));
            }
            let mut recent: Vec<usize> =
                answered.iter().filter(|(_, at)| at.plus(100) > now).map(|(card, _)| *card).collect();
            recent.sort_unstable();
            recent.dedup();
            prop_assert!(recent.len() <= 3, "{recent:?}");
        }
    }
}
