//! The scrubber finds card numbers, and leaves what only looks like one.

use crate::helpers::{acme, pan, rng, with_check_digit};
use proptest::prelude::*;
use tally_tokenization::Format;
use tally_tokenization::plaintext::{contains_pan, redact_possible_pans};
use tally_tokenization::scrub::scrub;

fn scrubbed(text: &str) -> String {
    String::from_utf8(scrub(text.as_bytes()).0).unwrap()
}

#[test]
fn pans_are_scrubbed_from_surrounding_text() {
    for (line, expected) in [
        (r#"{"pan":"4111111111111111"}"#, r#"{"pan":"[PAN]"}"#),
        ("pan=4111-1111-1111-1111;x", "pan=[PAN];x"),
        ("4111 1111 1111 1111 12/29 123", "[PAN] 12/29 123"),
        ("3782 822463 10005\n", "[PAN]\n"),
        ("a 5555555555554444 b 6205500000000000004", "a [PAN] b [PAN]"),
        (";4111111111111111=29121010000", ";[PAN]=29121010000"),
        ("id 12 4111111111111111", "id 12 [PAN]"),
        ("_4111111111111111_", "_[PAN]_"),
        ("3056 930902 5904", "[PAN]"),
        ("3782.822463.10005.", "[PAN]."),
        ("4111\u{a0}1111\u{2011}1111\u{202f}11\u{200b}11", "[PAN]"),
        ("４１１１－１１１１－１１１１－１１１１。", "[PAN]。"),
    ] {
        assert_eq!(scrubbed(line), expected);
    }
    assert_eq!(scrub(b"4111111111111111, 4242424242424242").1, 2);
}

#[test]
fn pan_lookalikes_are_not_scrubbed() {
    for line in [
        "4111111111111112",                  // check digit
        "1795298460000 1795298460000000000", // times in milliseconds and nanoseconds
        "2026-11-21 22:01:00.123456789",     // a date
        "deadbeef4111111111111111",          // in a word
        "4111111111111111deadbeef",          // in a digest
        "0x4111111111111111",                // a number in base 16
        "41111111111111114111111111111111",  // too long
        "9999999999999995",                  // nobody's range
        "41 11 11 11 11 11 11 1",            // too short
        "4111.1111 1111.1111",               // two amounts
        "4111.111111111111",                 // one
        "41.11.11.11.11.11.11.11",           // not as cards print it
        "4.111.111.111.111.111,00",          // thousands
        "",
    ] {
        assert_eq!(scrubbed(line), line);
    }
}

#[test]
fn published_numbers_are_found_with_and_without_separators() {
    for number in ["4111111111111111", "5555555555554444", "378282246310005", "6759560045005727054", "2201382000000013"]
    {
        let grouped: Vec<_> = number.as_bytes().chunks(4).map(|c| std::str::from_utf8(c).unwrap()).collect();
        for text in [number.to_owned(), grouped.join(" "), grouped.join("-")] {
            assert_eq!(scrubbed(&format!("<{text}>")), "<[PAN]>");
        }
    }
}

/// Measures false positives on typical log content. Even one digest in a hundred thousand would be noise in an
/// investigation.
#[test]
fn digests_ids_tokens_and_timestamps_are_not_scrubbed() {
    let mut rng = rng(9);
    let mut fired = [0_u64; 7];
    const SAMPLES: u64 = 20_000;
    for _ in 0..SAMPLES {
        let digest: [u8; 32] = rng.random();
        let id: [u8; 16] = rng.random();
        let millis = 1_700_000_000_000 + rng.random_range(0..200_000_000_000_u64);
        let draw = |format: Format, rng: &mut _| format.draw(&acme(), &pan("4111111111111111"), rng).unwrap();
        let samples = [
            hex::encode(digest),
            hex::encode(id),
            draw(Format::Uuid, &mut rng).to_string(),
            draw(Format::Opaque, &mut rng).to_string(),
            draw(Format::Num19, &mut rng).to_string(),
            format!("at={millis} ns={}", millis * 1_000_000 + rng.random_range(0..1_000_000)),
            format!("{}.{:06}\t{}_{}", millis / 1_000, millis % 1_000_000, id[0], rng.random::<u32>()),
        ];
        for (count, sample) in fired.iter_mut().zip(samples) {
            *count += scrub(sample.as_bytes()).1;
        }
    }
    println!("fired on digests, ids, UUIDs, opaque, num19, times, rows: {fired:?} of {SAMPLES} each");
    assert!(fired.iter().all(|count| *count <= SAMPLES / 10_000), "{fired:?}");
}

/// Separators that appear when people copy a card number from a web page, a table, a document or a file name.
const SEPARATORS: &[&str] = &[
    "", " ", "-", "\t", ".", "_", "\u{a0}", "\u{2009}", "\u{202f}", "\u{3000}", "\u{2011}", "\u{2013}", "\u{2212}",
    "\u{200b}",
];

proptest! {
    #[test]
    fn pan_is_detected_with_any_separator_and_in_non_ascii_digits(
        stem in "(4[0-9]{14}|51[0-9]{13}|2221[0-9]{11})",
        mark in prop::sample::select(SEPARATORS),
        zero in prop::sample::select(&['0', '\u{660}', '\u{6f0}', '\u{966}', '\u{ff10}'][..]),
    ) {
        let number = with_check_digit(&stem);
        prop_assume!(pan(&number).brand() != tally_domain::token::Brand::Unknown);
        let typed = |digit: &u8| char::from_u32(u32::from(zero) + u32::from(digit - b'0')).unwrap();
        let groups: Vec<String> = number.as_bytes().chunks(4).map(|group| group.iter().map(typed).collect()).collect();
        let text = groups.join(mark);
        prop_assert!(contains_pan(text.as_bytes()));
        prop_assert_eq!(scrubbed(&format!("<{text}>")), "<[PAN]>");
        prop_assert_eq!(redact_possible_pans(&text), "[PAN]");
    }

    #[test]
    fn amounts_addresses_and_versions_are_not_scrubbed(groups in prop::collection::vec("[0-9]{1,3}", 1..8), mark in prop::sample::select(&[".", "_", "\t"][..])) {
        let text = groups.join(mark);
        prop_assert_eq!(scrub(text.as_bytes()), (text.clone().into_bytes(), 0));
        prop_assert_eq!(redact_possible_pans(&text), text);
    }

    #[test]
    fn scrubbing_is_idempotent(text in "[0-9a-f ._-]{0,80}(4111 1111 1111 1111|5555555555554444)?[0-9 \n\t.-]{0,60}") {
        let (clean, _) = scrub(text.as_bytes());
        prop_assert_eq!(scrub(&clean), (clean, 0));
    }

    #[test]
    fn input_without_a_pan_is_unchanged(text in prop::collection::vec(any::<u8>(), 0..200)) {
        let (out, masked) = scrub(&text);
        if masked == 0 {
            prop_assert_eq!(out, text);
        }
    }

    #[test]
    fn pan_between_delimiters_is_always_scrubbed(stem in "(4|51|2221|37)[0-9]{10,14}", before in "[^\\p{Nd}a-zA-Z -]{1,5}", after in "[^\\p{Nd}a-zA-Z -]{1,5}") {
        let number = with_check_digit(&stem);
        prop_assume!(pan(&number).brand() != tally_domain::token::Brand::Unknown);
        let out = scrubbed(&format!("{before}{number}{after}"));
        prop_assert_eq!(out, format!("{before}[PAN]{after}"));
    }
}
