//! Unambiguous JSON. Object keys must be unique, and any number that is used must be an integer that a double
//! represents exactly.

use super::fault::BadTypedData;
use crate::json::{BIGINT, is_exact, number_texts};
use serde::de::{Deserialize, Deserializer, Error as _, MapAccess, SeqAccess, Visitor};
use std::collections::BTreeSet;
use tally_domain::{Coded, Edition, EditionRule, Text, coded};

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Json {
    Null,
    Bool(bool),
    /// As decimal digits, with a `-` where it is negative.
    Number(String),
    /// A number with a fraction, an exponent or more digits than a double holds. JSON parsers may disagree on its
    /// value.
    Rounded,
    Text(String),
    List(Vec<Json>),
    /// In the order of the document.
    Map(Vec<(String, Json)>),
}

/// Reads a document. serde_json bounds how deep it may be, at 128, so that every walk over it is bounded, too.
pub(super) fn parse(edition: Edition, content: &[u8]) -> Result<Json, BadTypedData> {
    let json: Json = serde_json::from_slice(content).map_err(|e| BadTypedData::Json { message: e.to_string() })?;
    if edition.lacks(EditionRule::SafeJsonNumbers) {
        return Ok(json);
    }
    Ok(json.with_source_numbers(&mut number_texts(str::from_utf8(content).unwrap_or_default())))
}

impl Json {
    /// Replaces each number with its source text, taken from `numbers` in document order. viem and MetaMask parse
    /// numbers as doubles, so 1797923475663000001 would be a different number there.
    fn with_source_numbers<'a>(self, numbers: &mut impl Iterator<Item = &'a str>) -> Self {
        match self {
            Self::Number(_) | Self::Rounded => match numbers.next() {
                Some(number) if is_exact(number) => Self::Number(number.to_owned()),
                _ => Self::Rounded,
            },
            Self::List(items) => Self::List(items.into_iter().map(|item| item.with_source_numbers(numbers)).collect()),
            Self::Map(members) => {
                Self::Map(members.into_iter().map(|(key, value)| (key, value.with_source_numbers(numbers))).collect())
            }
            other => other,
        }
    }

    pub(super) fn into_map(self, path: &str) -> Result<Vec<(String, Self)>, BadTypedData> {
        match self {
            Self::Map(members) => Ok(members),
            other => Err(invalid_value(path, &other, coded!("typed.object", "an object"))),
        }
    }

    pub(super) fn into_list(self, path: &str) -> Result<Vec<Self>, BadTypedData> {
        match self {
            Self::List(items) => Ok(items),
            other => Err(invalid_value(path, &other, coded!("typed.list", "a list"))),
        }
    }

    pub(super) fn into_text(self, path: &str) -> Result<String, BadTypedData> {
        match self {
            Self::Text(text) => Ok(text),
            other => Err(invalid_value(path, &other, coded!("typed.json_string", "a string"))),
        }
    }
}

/// Returns the error for a value of the wrong form.
pub(super) fn invalid_value(path: &str, given: &Json, want: Text) -> BadTypedData {
    let path = if path.is_empty() { "the document" } else { path }.into();
    BadTypedData::Value { path, given: Box::new(given.text()), want: Box::new(want) }
}

/// A short description for error messages.
impl Coded for Json {
    fn text(&self) -> Text {
        match self {
            Self::Null => "null".into(),
            Self::Bool(b) => b.to_string().into(),
            Self::Number(digits) => digits.as_str().into(),
            Self::Rounded => coded!("typed.rounded", "a number that JSON parsers may round"),
            // `read_json` keeps such a number like this.
            Self::Map(members) if members.iter().any(|(key, _)| key == BIGINT) => Self::Rounded.text(),
            Self::Text(text) => format!("\"{text}\"").into(),
            Self::List(items) => coded!("typed.sized_list", "a list of {length}", length = items.len()),
            Self::Map(_) => coded!("typed.object", "an object"),
        }
    }
}

impl<'de> Deserialize<'de> for Json {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(StrictVisitor)
    }
}

struct StrictVisitor;

impl<'de> Visitor<'de> for StrictVisitor {
    type Value = Json;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<Json, E> {
        Ok(Json::Null)
    }

    fn visit_bool<E>(self, b: bool) -> Result<Json, E> {
        Ok(Json::Bool(b))
    }

    fn visit_u64<E>(self, n: u64) -> Result<Json, E> {
        Ok(Json::Number(n.to_string()))
    }

    fn visit_i64<E>(self, n: i64) -> Result<Json, E> {
        Ok(Json::Number(n.to_string()))
    }

    fn visit_f64<E>(self, _: f64) -> Result<Json, E> {
        Ok(Json::Rounded)
    }

    fn visit_str<E>(self, text: &str) -> Result<Json, E> {
        Ok(Json::Text(text.into()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Json, A::Error> {
        let mut all = Vec::new();
        while let Some(item) = items.next_element()? {
            all.push(item);
        }
        Ok(Json::List(all))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Json, A::Error> {
        let mut keys = BTreeSet::new();
        let mut all = Vec::new();
        while let Some((key, value)) = members.next_entry::<String, Json>()? {
            if !keys.insert(key.clone()) {
                return Err(A::Error::custom(format!("key `{key}` appears twice")));
            }
            all.push((key, value));
        }
        Ok(Json::Map(all))
    }
}
