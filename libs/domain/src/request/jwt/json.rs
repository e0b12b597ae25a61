//! Reads the JSON of a JWT. Unlike `serde_json::Value`, it refuses duplicate members, of which one verifier would use
//! the first and another the last.

use super::BadJwt;
use crate::base::coded_text::phrase;
use serde::de::{self, Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use std::collections::BTreeMap;
use std::fmt;
use zeroize::Zeroizing;

/// The members of an object, under their unescaped names.
pub(super) type Members = BTreeMap<String, Json>;

/// A JSON value, as far as the checks of a JWT distinguish it.
pub(super) enum Json {
    Text(Zeroizing<String>),
    /// A number that is written with digits only.
    Integer(u64),
    List(Vec<Json>),
    Object(Members),
    Other,
}

/// Reads a text that is one JSON object.
pub(super) fn object(text: &[u8]) -> Result<Members, BadJwt> {
    match serde_json::from_slice(text) {
        Ok(Json::Object(members)) => Ok(members),
        // The visitor accepts every type, so a duplicate is the only error about the data.
        Err(error) if error.is_data() => {
            Err(BadJwt(phrase!("jwt.duplicate_member", "a JSON object must not have two members with the same name")))
        }
        Ok(_) | Err(_) => {
            Err(BadJwt(phrase!("jwt.not_json", "the header and the claims must each be one JSON object in UTF-8")))
        }
    }
}

impl<'de> Deserialize<'de> for Json {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(JsonVisitor)
    }
}

struct JsonVisitor;

impl<'de> Visitor<'de> for JsonVisitor {
    type Value = Json;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Json, E> {
        Ok(Json::Other)
    }

    fn visit_bool<E>(self, _: bool) -> Result<Json, E> {
        Ok(Json::Other)
    }

    fn visit_i64<E>(self, _: i64) -> Result<Json, E> {
        Ok(Json::Other)
    }

    fn visit_f64<E>(self, _: f64) -> Result<Json, E> {
        Ok(Json::Other)
    }

    fn visit_u64<E>(self, number: u64) -> Result<Json, E> {
        Ok(Json::Integer(number))
    }

    fn visit_str<E>(self, text: &str) -> Result<Json, E> {
        Ok(Json::Text(Zeroizing::new(text.into())))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Json, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = list.next_element()? {
            items.push(item);
        }
        Ok(Json::List(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Json, A::Error> {
        let mut members = Members::new();
        while let Some((name, value)) = object.next_entry()? {
            if members.insert(name, value).is_some() {
                return Err(de::Error::custom("duplicate member"));
            }
        }
        Ok(Json::Object(members))
    }
}
