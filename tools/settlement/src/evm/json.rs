//! Reads members of JSON-RPC objects. Unknown members are ignored, because every chain adds its own.

use alloy_primitives::U256;
use serde_json::Value;
use std::str::FromStr;

/// An object lacks a member, or the member has the wrong form.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the member `{0}` is missing or malformed")]
pub struct Malformed(pub &'static str);

/// Reads a hexadecimal number.
pub(super) fn number<T: TryFrom<U256>>(object: &Value, name: &'static str) -> Result<T, Malformed> {
    let digits = object.get(name).and_then(Value::as_str).and_then(|text| text.strip_prefix("0x"));
    let number = digits.and_then(|digits| U256::from_str_radix(digits, 16).ok());
    number.and_then(|number| T::try_from(number).ok()).ok_or(Malformed(name))
}

/// Reads an address, a hash or bytes.
pub(super) fn bytes<T: FromStr>(object: &Value, name: &'static str) -> Result<T, Malformed> {
    object.get(name).and_then(parse).ok_or(Malformed(name))
}

pub(super) fn parse<T: FromStr>(value: &Value) -> Option<T> {
    value.as_str()?.parse().ok()
}

/// Reads a list. A missing list is empty.
pub(super) fn list<T>(
    object: &Value,
    name: &'static str,
    item: impl Fn(&Value) -> Option<T>,
) -> Result<Vec<T>, Malformed> {
    match object.get(name) {
        None | Some(Value::Null) => Ok(Vec::new()),
        Some(list) => list.as_array().and_then(|list| list.iter().map(item).collect()).ok_or(Malformed(name)),
    }
}

pub(super) fn has(object: &Value, name: &str) -> bool {
    object.get(name).is_some_and(|value| !value.is_null())
}

/// Stores an address, a hash or an amount as its text. Use it with `#[serde(with = "text")]`.
pub mod text {
    use serde::{Deserialize as _, Deserializer, Serializer};
    use std::fmt::Display;
    use std::str::FromStr;

    /// Writes the value.
    ///
    /// # Errors
    /// Those of the serializer.
    pub fn serialize<S: Serializer>(value: &impl Display, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(value)
    }

    /// Reads the value.
    ///
    /// # Errors
    /// If the input is not the text of such a value.
    pub fn deserialize<'de, D: Deserializer<'de>, T: FromStr<Err: Display>>(deserializer: D) -> Result<T, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}
