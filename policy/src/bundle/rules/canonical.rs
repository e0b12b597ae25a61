//! Canonical forms of values that can be written in several ways. Each function returns the form that facts use, or
//! `None` if the text is not a value of that kind.

use alloy_primitives::U256;
use tally_domain::Agent;

/// Digits of an address, and of a word of 32 bytes.
const ADDRESS_DIGITS: usize = 40;
const WORD_DIGITS: usize = 64;

/// A whole number in decimal, with its sign: `0x3e8` and `1_000` are `1000`.
pub(crate) fn digits(text: &str) -> Option<String> {
    if text.is_empty() {
        return Some(String::new());
    }
    let (sign, number) = text.strip_prefix('-').map_or(("", text), |number| ("-", number));
    let number = match hex_digits(number) {
        Some(digits) => U256::from_str_radix(digits, 16).ok()?,
        None => {
            let grouped = number.split('_').all(|group| !group.is_empty() && group.bytes().all(|b| b.is_ascii_digit()));
            U256::from_str_radix(&number.replace('_', ""), 10).ok().filter(|_| grouped)?
        }
    };
    Some(format!("{}{number}", if number.is_zero() { "" } else { sign }))
}

/// An EVM chain by its CAIP-2 name: `1` and `0x1` are `eip155:1`.
pub fn chain(text: &str) -> Option<String> {
    let number = text.split_once(':').map_or(Some(text), |(kind, number)| {
        kind.eq_ignore_ascii_case("eip155").then_some(number).filter(|number| !number.is_empty())
    })?;
    match digits(number)? {
        none if none.is_empty() => Some(none),
        number if number.starts_with('-') => None,
        number => Some(format!("eip155:{number}")),
    }
}

/// Bytes in lower case.
pub(crate) fn hex(text: &str) -> Option<String> {
    match hex_digits(text) {
        _ if text.is_empty() || text == "0x" => Some(text.to_owned()),
        Some(digits) if digits.len().is_multiple_of(2) => Some(format!("0x{}", digits.to_ascii_lowercase())),
        _ => None,
    }
}

/// Normalizes a bank identifier. The BIC branch code `XXX` means the head office, and is dropped.
pub(crate) fn bank(text: &str) -> Option<String> {
    if text.is_empty() {
        return Some(String::new());
    }
    let part = |part: &str| match part.split_once(':') {
        Some((system, member)) => {
            let agent = Agent::normalized_clearing(Some(&system.to_ascii_uppercase()), None, member).ok()?;
            Some(agent.as_str().to_owned())
        }
        None => Agent::bic(&part.to_ascii_uppercase()).map(|agent| agent.as_str().to_owned()),
    };
    Some(text.split('+').map(part).collect::<Option<Vec<_>>>()?.join("+"))
}

/// Returns the canonical form of a typed data value that looks like an address, a number, bytes or a boolean. Returns
/// `None` if it is already canonical.
pub(crate) fn typed_data_value(value: &str) -> Option<String> {
    let normalized = match hex_digits(value) {
        Some(digits) if digits.len() == ADDRESS_DIGITS || digits.len() >= WORD_DIGITS => {
            format!("0x{}", digits.to_ascii_lowercase())
        }
        Some(_) => digits(value)?,
        None if value.contains('_') => digits(value)?,
        None if value.eq_ignore_ascii_case("true") || value.eq_ignore_ascii_case("false") => value.to_ascii_lowercase(),
        None => return None,
    };
    (normalized != value).then_some(normalized)
}

/// Parses a Cedar decimal into ten-thousandths: `1.5` becomes 15,000.
pub(crate) fn ten_thousandths(text: &str) -> Option<i64> {
    let (whole, part) = text.split_once('.')?;
    format!("{whole}{part:0<4}").parse().ok()
}

/// Returns the text after `0x`, if it consists of hex digits.
fn hex_digits(text: &str) -> Option<&str> {
    let digits = text.strip_prefix("0x").or_else(|| text.strip_prefix("0X"))?;
    (!digits.is_empty() && digits.bytes().all(|b| b.is_ascii_hexdigit())).then_some(digits)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_normalize_to_one_canonical_form() {
        let is = |normalized: Option<String>, want: Option<&str>| assert_eq!(normalized.as_deref(), want);
        for (text, want) in [
            ("7", Some("7")),
            ("007", Some("7")),
            ("0x3e8", Some("1000")),
            ("1_000", Some("1000")),
            ("-5", Some("-5")),
            ("-0", Some("0")),
            ("", Some("")),
            ("1,000", None),
            ("1__0", None),
            ("seven", None),
        ] {
            is(digits(text), want);
        }
        for (text, want) in [
            ("eip155:1", Some("eip155:1")),
            ("1", Some("eip155:1")),
            ("0x1", Some("eip155:1")),
            ("EIP155:01", Some("eip155:1")),
            ("", Some("")),
            ("eip155:", None),
            ("mainnet", None),
            ("bip122:1", None),
        ] {
            is(chain(text), want);
        }
        for (text, want) in [
            ("DEUTDEFFXXX", Some("DEUTDEFF")),
            ("deutdeff500", Some("DEUTDEFF500")),
            ("CHASUS33XXX+USABA:021000021", Some("CHASUS33+USABA:021000021")),
            ("GBDSC:20-20-15", Some("GBDSC:202015")),
            ("USABA:0210", None),
            ("Deutsche Bank", None),
        ] {
            is(bank(text), want);
        }
        assert_eq!(
            (ten_thousandths("5.0"), ten_thousandths("-0.25"), ten_thousandths("1.2345")),
            (Some(50_000), Some(-2_500), Some(12_345))
        );
    }

    #[test]
    fn typed_data_values_are_recognised_by_their_format() {
        for (value, want) in [
            ("0x5BE21c7704d9a6f3e8810c4Db7F59A2c6E3d1190", Some("0x5be21c7704d9a6f3e8810c4db7f59a2c6e3d1190")),
            ("0x77359400", Some("2000000000")),
            ("2_000", Some("2000")),
            ("True", Some("true")),
            ("2000", None),
            ("0x", None),
            ("true", None),
            ("Ship_it", None),
            ("0x5be21c7704d9a6f3e8810c4db7f59a2c6e3d1190", None),
        ] {
            assert_eq!(typed_data_value(value).as_deref(), want, "{value}");
        }
    }
}
