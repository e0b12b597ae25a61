use super::{Pins, QuoteProblem, check};
use crate::verify::StartLine;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use tally_audit::event::BootQuote;
use tally_domain::{Digest, Incarnation};

const PINS: &str = include_str!("../../tests/vectors/tpm-pins.toml");
/// Its signature has a high `s`.
const QUOTE: &[u8] = include_bytes!("../../tests/vectors/tpm-quote.bin");
const SIGNATURE_BYTES: usize = 72;

fn verdict(pins: &str, output: &[u8], nonce: &[u8]) -> Result<(), QuoteProblem> {
    let quote = Some(BootQuote::Output(output.to_vec()));
    let start = StartLine { entry_index: 0, incarnation: Incarnation(2), nonce: Digest::of(nonce), quote };
    check(&Pins::parse(pins).unwrap().nodes[0], &start)
}

#[test]
fn a_quote_holds_only_for_its_nonce_its_pcrs_and_their_values() {
    assert_eq!(verdict(PINS, QUOTE, b"nonce"), Ok(()));
    assert_eq!(verdict(PINS, QUOTE, b"other"), Err(QuoteProblem::OtherStart));
    // The first change leaves the digest of the values as it is.
    for pins in [PINS.replace("7 = ", "16 = "), PINS.replace("0xAE", "0xAF")] {
        assert!(matches!(verdict(&pins, QUOTE, b"nonce"), Err(QuoteProblem::OtherMeasurement { .. })));
    }
}

#[test]
fn every_changed_shortened_or_extended_quote_is_refused() {
    let magic_and_type = SIGNATURE_BYTES..SIGNATURE_BYTES + 6;
    for index in 0..QUOTE.len() {
        let mut changed = QUOTE.to_vec();
        changed[index] ^= 1;
        let problem = verdict(PINS, &changed, b"nonce").unwrap_err();
        // An attestation key signs other messages too, so a signature must not make up for these bytes.
        assert!(problem == QuoteProblem::Malformed || !magic_and_type.contains(&index));
        assert_eq!(verdict(PINS, &QUOTE[..index], b"nonce"), Err(QuoteProblem::Malformed));
    }
    assert_eq!(verdict(PINS, &[QUOTE, &[0]].concat(), b"nonce"), Err(QuoteProblem::Malformed));
}

#[test]
fn a_key_that_is_unrestricted_or_can_exist_elsewhere_cannot_be_pinned() {
    let key = PINS.split('"').find(|part| part.starts_with("AFgA")).unwrap();
    for bit in [1, 4, 5, 16, 18] {
        let mut public = BASE64_STANDARD.decode(key).unwrap();
        public[9 - bit / 8] ^= 1 << (bit % 8);
        let error = Pins::parse(&PINS.replace(key, &BASE64_STANDARD.encode(public))).unwrap_err();
        assert!(error.to_string().contains("restricted"), "{error}");
    }
}

#[test]
fn only_the_listed_starts_are_exempt() {
    let pins = Pins::parse(PINS).unwrap();
    assert!((1..9).filter(|start| pins.nodes[0].is_exempt(Incarnation(*start))).eq([1, 4]));
}

#[test]
fn a_measurement_of_only_unused_pcrs_cannot_be_pinned() {
    let (node, _) = PINS.split_once("[measurement").unwrap();
    let zero = "0".repeat(64);
    let only_separator = "3d458cfe55cc03ea1f443f1562beec8df51c75e14a9fcf9a7234a13f198e7969";
    for unused in [zero.clone(), "F".repeat(64), format!("{:064}", 3), only_separator.into()] {
        let error = Pins::parse(&format!("{node}[measurement.good]\n0 = '{unused}'\n4 = '{zero}'")).unwrap_err();
        assert!(error.to_string().contains("measures nothing"), "{error}");
        Pins::parse(&format!("{PINS}\n11 = '{unused}'")).unwrap();
    }
}

#[test]
fn mistakes_in_the_pins_are_named() {
    let (node, _) = PINS.split_once("[measurement").unwrap();
    for (text, expected) in [
        (PINS.replace("first_start", "start"), "unknown field"),
        (PINS.replace("[\"good\"]", "[]"), "at least one item"),
        (PINS.replace(".good", ".other"), "no measurement `good`"),
        (PINS.replace("7 = ", "24 = "), "not a PCR"),
        (PINS.replace("7 = ", "04 = "), "not a PCR"),
        (PINS.replace("0xAE", ""), "64 hex digits"),
        (format!("{node}[measurement.good]"), "at least one PCR"),
        (format!("{node}{PINS}"), "the same `identity`"),
        ("node = []\n[measurement]".into(), "at least one [[node]]"),
    ] {
        let error = Pins::parse(&text).unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
}
