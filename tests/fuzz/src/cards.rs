//! Fuzzes the parsers for PANs and card tokens, and the scrubber that keeps PANs out of logs.

use crate::target::Verdict;
use tally_domain::token::CardToken;
use tally_tokenization::pan::{DIGITS_MAX, DIGITS_MIN, Form, HIDDEN_MIN, RevealedPan};
use tally_tokenization::scrub::scrub;
use tally_tokenization::{Pan, luhn};

pub const DICTIONARY: &[&str] = &[
    "4111111111111111",
    "5555555555554444",
    "378282246310005",
    " ",
    "-",
    ",",
    "\"pan\":",
    "{",
    "}",
    "\"subject\":\"c-1\"",
    "tok_",
    "\u{feff}",
    "\"",
    "\r\n",
    "\\u0034",
    "4111 1111 1111 1111",
];

/// Parses the input as a PAN or a card token, and scrubs PANs from it.
pub fn card(bytes: &[u8]) -> Verdict {
    let (clean, _) = scrub(bytes);
    assert_eq!(scrub(&clean).0, clean, "a card number was left");
    let token = std::str::from_utf8(bytes).ok().and_then(|text| CardToken::parse(text).ok());
    assert!(token.as_ref().is_none_or(|token| token.as_str().as_bytes() == bytes));
    let read = Pan::parse(bytes);
    let Ok(pan) = read else {
        let why = read.err();
        return if token.is_some() { Verdict::Accepted("token".into()) } else { Verdict::refused(&why) };
    };
    let digits: Vec<u8> = bytes.iter().copied().filter(u8::is_ascii_digit).collect();
    assert_eq!(pan.expose(), digits, "other digits");
    assert!((DIGITS_MIN..=DIGITS_MAX).contains(&pan.digits()));
    assert!(luhn::is_valid(digits.iter().map(|d| d - b'0')), "a wrong check digit");
    let brand = format!("{:?} {}", pan.brand(), pan.digits());
    for form in [Form::Masked, Form::BinLast4] {
        let Ok(again) = Pan::parse(bytes) else { panic!("read twice") };
        let RevealedPan::Masked(masked) = again.reveal(form) else { panic!("all of it is shown") };
        let hidden = masked.bytes().filter(|b| *b == b'*').count();
        assert!(hidden >= HIDDEN_MIN && masked.len() == digits.len(), "{masked}");
    }
    Verdict::Accepted(brand)
}

pub fn cards() -> Vec<Vec<u8>> {
    let all = ["4111111111111111", "3782-822463-10005", "6304 0000 0000 0000", "tok_abcd", "9000000000000000001"];
    all.map(|text| text.as_bytes().to_vec()).into()
}
