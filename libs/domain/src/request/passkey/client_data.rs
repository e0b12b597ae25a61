//! Reads the client data of an assertion: the JSON in which the browser states what it signed, and for which site.

use super::BadAssertion;
use serde::Deserializer as _;
use serde::de::{Error as _, IgnoredAny, MapAccess, Visitor};
use std::collections::BTreeSet;
use std::fmt;

/// The members of client data that nodes check.
pub(super) struct ClientData {
    /// The challenge, in base64url.
    pub(super) challenge: String,
    pub(super) origin: String,
    pub(super) is_cross_origin: bool,
}

impl ClientData {
    /// Edition 2: the "limited verification algorithm" of section 5.8.1.2, which expects fixed members in a fixed
    /// order. Browsers older than level 2 end the client data after the origin.
    pub(super) fn from_fixed_layout(text: &str) -> Result<Self, BadAssertion> {
        let rest = text.strip_prefix(r#"{"type":"webauthn.get","challenge":""#);
        let (challenge, rest) = rest.and_then(|rest| rest.split_once(r#"","origin":""#)).ok_or(BadAssertion::Form)?;
        let (origin, rest) = rest.split_once('"').ok_or(BadAssertion::Form)?;
        let is_same_origin =
            rest.strip_prefix(r#","crossOrigin":false"#).is_some_and(|rest| rest.starts_with(['}', ',']));
        Ok(Self { challenge: challenge.into(), origin: origin.into(), is_cross_origin: !is_same_origin && rest != "}" })
    }

    /// Edition 3: any JSON object. A repeated member is rejected, because parsers disagree on which value counts.
    pub(super) fn from_json(text: &str) -> Result<Self, BadAssertion> {
        let mut json = serde_json::Deserializer::from_str(text);
        let parsed = json.deserialize_map(Members);
        parsed.and_then(|data| json.end().map(|()| data)).map_err(|_| BadAssertion::Form)
    }
}

/// A derived implementation would also accept an array, and repeated members that it does not know.
struct Members;

impl<'de> Visitor<'de> for Members {
    type Value = ClientData;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("WebAuthn client data")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<ClientData, A::Error> {
        let [mut kind, mut challenge, mut origin, mut top_origin]: [Option<String>; 4] = Default::default();
        let mut cross_origin = None::<bool>;
        let mut names = BTreeSet::new();
        while let Some(name) = map.next_key::<String>()? {
            match name.as_str() {
                "type" => kind = map.next_value()?,
                "challenge" => challenge = map.next_value()?,
                "origin" => origin = map.next_value()?,
                "topOrigin" => top_origin = map.next_value()?,
                "crossOrigin" => cross_origin = map.next_value()?,
                _ => _ = map.next_value::<IgnoredAny>()?,
            }
            if !names.insert(name) {
                return Err(A::Error::custom("a member is repeated"));
            }
        }
        let (Some("webauthn.get"), Some(challenge), Some(origin)) = (kind.as_deref(), challenge, origin) else {
            return Err(A::Error::custom("not the client data of an assertion"));
        };
        let is_cross_origin = cross_origin == Some(true) || top_origin.is_some_and(|top| top != origin);
        Ok(ClientData { challenge, origin, is_cross_origin })
    }
}
