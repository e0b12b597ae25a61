//! Reads the members of a JSON body. Unlike the errors of serde, these never repeat a value, which may be a secret.

use crate::problem::Problem;
use base64::Engine as _;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::ops::RangeInclusive;
use tally_chains::read_json;
use tally_domain::{UnixMillis, text};
use tally_tokenization::plaintext::redact_possible_pans;
use zeroize::Zeroizing;

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// Enough of an unknown member's name to recognise a typing mistake.
const NAME_SHOWN_CHARS: usize = 32;

/// The most items in a list or object of strings, other than receiving paths. Each takes memory until the call ends.
const ITEMS_MAX: usize = 64;

/// The members that have not been read yet. A member whose value is `null` counts as absent.
#[derive(Default)]
pub(super) struct Body {
    members: Map<String, Value>,
    /// Whether a number may be too large for a double. [`read_json`] rewrites such numbers to preserve their digits.
    pub(super) has_large_number: bool,
}

impl Body {
    pub(super) fn parse(bytes: &[u8]) -> Result<Self, Problem> {
        let not_json = |cause: &dyn Display| Problem::invalid(format!("the body is not JSON: {cause}"));
        let text = text::read(bytes).map_err(|cause| not_json(&cause))?;
        let Value::Object(members) = read_json(&text, 0).map_err(|cause| not_json(&cause))? else {
            return Err(Problem::invalid("the body must be a JSON object"));
        };
        let Scan { has_large_number } =
            serde_json::from_str(&text).map_err(|cause| Problem::invalid(format!("the body has {cause}")))?;
        Ok(Self { members, has_large_number })
    }

    pub(super) fn insert(&mut self, name: &str, value: Value) {
        self.members.insert(name.into(), value);
    }

    pub(super) fn insert_object(&mut self, name: &str, object: Self) {
        self.has_large_number |= object.has_large_number;
        self.insert(name, Value::Object(object.members));
    }

    pub(super) fn value(&mut self, name: &str) -> Option<Value> {
        self.members.remove(name).filter(|value| !value.is_null())
    }

    pub(super) fn text(&mut self, name: &str) -> Result<Option<Zeroizing<String>>, Problem> {
        self.value(name).map(|value| string(value, name, "a string").map(Zeroizing::new)).transpose()
    }

    /// Reads a string with a parser whose errors do not repeat a secret.
    pub(super) fn parsed<T, E: Display>(
        &mut self,
        name: &str,
        parse: impl Fn(&str) -> Result<T, E>,
    ) -> Result<Option<T>, Problem> {
        self.text(name)?.map(|text| parse(&text).map_err(|cause| invalid_member(name, cause))).transpose()
    }

    /// Reads a list of strings, which is empty if the member is absent.
    pub(super) fn list<T, E: Display>(
        &mut self,
        name: &str,
        parse: impl Fn(&str) -> Result<T, E>,
    ) -> Result<Vec<T>, Problem> {
        self.list_of_at_most(ITEMS_MAX, name, parse)
    }

    pub(super) fn list_of_at_most<T, E: Display>(
        &mut self,
        items_max: usize,
        name: &str,
        parse: impl Fn(&str) -> Result<T, E>,
    ) -> Result<Vec<T>, Problem> {
        let expected = &format!("a list of at most {items_max} strings");
        let item = |value| parse(&string(value, name, expected)?).map_err(|cause| invalid_member(name, cause));
        match self.value(name) {
            None => Ok(Vec::new()),
            Some(Value::Array(items)) if items.len() <= items_max => items.into_iter().map(item).collect(),
            Some(_) => Err(must_be(name, expected)),
        }
    }

    /// Reads an object of strings, which is empty if the member is absent.
    pub(super) fn pairs(&mut self, name: &str) -> Result<BTreeMap<String, String>, Problem> {
        let expected = "an object of at most 64 strings";
        match self.value(name) {
            None => Ok(BTreeMap::new()),
            Some(Value::Object(pairs)) if pairs.len() <= ITEMS_MAX => {
                pairs.into_iter().map(|(key, value)| Ok((key, string(value, name, expected)?))).collect()
            }
            Some(_) => Err(must_be(name, expected)),
        }
    }

    pub(super) fn base64(&mut self, name: &str) -> Result<Option<Vec<u8>>, Problem> {
        // The `base64` command breaks its output into lines.
        let digits = |text: &str| Zeroizing::new(text.replace(['\r', '\n'], ""));
        self.parsed(name, |text| {
            BASE64.decode(&*digits(text)).map_err(|_| "expected Base64 with the standard alphabet")
        })
    }

    pub(super) fn integer(&mut self, name: &str, range: RangeInclusive<u64>) -> Result<Option<u64>, Problem> {
        let wrong = || must_be(name, &format!("a whole number from {} to {}", range.start(), range.end()));
        self.value(name).map(|value| value.as_u64().filter(|n| range.contains(n)).ok_or_else(wrong)).transpose()
    }

    pub(super) fn small_integer(&mut self, name: &str, range: RangeInclusive<u32>) -> Result<Option<u32>, Problem> {
        let range = u64::from(*range.start())..=u64::from(*range.end());
        Ok(self.integer(name, range)?.and_then(|number| number.try_into().ok()))
    }

    pub(super) fn time(&mut self, name: &str) -> Result<Option<UnixMillis>, Problem> {
        self.parsed(name, |text| parse_time(text).ok_or("expected an RFC 3339 time, such as 2026-12-01T08:00:00Z"))
    }

    pub(super) fn boolean(&mut self, name: &str) -> Result<Option<bool>, Problem> {
        self.value(name).map(|value| value.as_bool().ok_or_else(|| must_be(name, "true or false"))).transpose()
    }

    /// Fails if a member is left. Ignoring a misspelled `path` or `context` would change what is signed or wrapped.
    pub(super) fn finish(self) -> Result<(), Problem> {
        let Some(name) = self.members.keys().next() else { return Ok(()) };
        let name: String = redact_possible_pans(name).chars().take(NAME_SHOWN_CHARS).collect();
        Err(Problem::invalid(format!("this call has no member {name:?}; /v1/openapi.json lists its members")))
    }
}

pub(super) fn required<T>(value: Option<T>, name: &str) -> Result<T, Problem> {
    value.ok_or_else(|| Problem::invalid(format!("`{name}` is missing")))
}

pub(super) fn invalid_member(name: &str, cause: impl Display) -> Problem {
    Problem::invalid(format!("`{name}`: {cause}"))
}

pub(super) fn must_be(name: &str, expected: &str) -> Problem {
    Problem::invalid(format!("`{name}` must be {expected}"))
}

fn parse_time(text: &str) -> Option<UnixMillis> {
    if text.ends_with('Z') {
        return UnixMillis::parse_utc(text);
    }
    let (local, offset) = text.rsplit_once(['+', '-'])?;
    let local = UnixMillis::parse_utc(&format!("{local}Z"))?;
    let UnixMillis(offset_ms) = UnixMillis::parse_utc(&format!("1970-01-01T{offset}:00Z"))?;
    Some(if text.contains('+') { local.minus(offset_ms) } else { local.plus(offset_ms) })
}

fn string(value: Value, name: &str, expected: &str) -> Result<String, Problem> {
    if let Value::String(text) = value { Ok(text) } else { Err(must_be(name, expected)) }
}

/// A pass over a JSON text that fails on a duplicate member. The caller's own checks may have read the first of them,
/// and [`Value`] keeps the last.
#[derive(Default)]
struct Scan {
    has_large_number: bool,
}

impl<'de> Deserialize<'de> for Scan {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Self::default())
    }
}

impl<'de> Visitor<'de> for Scan {
    type Value = Self;

    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_bool<E>(self, _: bool) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_i64<E>(self, _: i64) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_u64<E>(self, _: u64) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_f64<E>(self, number: f64) -> Result<Self, E> {
        // From 2^53 on, a double does not hold every whole number.
        Ok(Self { has_large_number: number.abs() >= 9_007_199_254_740_992.0 })
    }

    fn visit_str<E>(self, _: &str) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut items: A) -> Result<Self, A::Error> {
        while let Some(item) = items.next_element::<Self>()? {
            self.has_large_number |= item.has_large_number;
        }
        Ok(self)
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut members: A) -> Result<Self, A::Error> {
        let mut names = BTreeSet::new();
        while let Some(name) = members.next_key::<String>()? {
            if !names.insert(name) {
                return Err(A::Error::custom("a duplicate member"));
            }
            self.has_large_number |= members.next_value::<Self>()?.has_large_number;
        }
        Ok(self)
    }
}
