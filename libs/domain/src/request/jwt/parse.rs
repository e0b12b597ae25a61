//! Parses a JWT's signing input. It refuses everything that two verifiers might read differently.

use super::header::{BAD_THUMBPRINT, is_thumbprint};
use super::json::{self, Json, Members};
use super::{BAD_ALGORITHM, BAD_AUDIENCE, BAD_TEXT, BAD_TIMES, BadJwt, JwtContent, SIGNING_INPUT_MAX_BYTES, is_text};
use crate::base::coded_text::phrase;
use crate::base::edition::{Edition, EditionRule};
use crate::facts::JwtFacts;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use zeroize::Zeroizing;

/// Shortest `jti`: 128 bits in Base64url. An auditor who guesses the `jti` can rebuild the token from the log.
const ID_MIN_BYTES: usize = 22;

pub(super) const TOO_LONG: BadJwt =
    BadJwt(phrase!("jwt.too_long", "the header and the claims must have at most 16384 bytes in Base64url"));
const BAD_ENCODING: BadJwt = BadJwt(phrase!(
    "jwt.encoding",
    "the signing input must be a header and claims in Base64url without padding, separated by one dot"
));

impl JwtContent {
    /// Returns the content that describes this signing input.
    ///
    /// # Errors
    /// [`BadJwt`].
    pub fn of_signing_input(input: &[u8]) -> Result<Self, BadJwt> {
        Self::of_signing_input_under(EditionRule::JwtThumbprints.since(), input)
    }

    /// Like [`Self::of_signing_input`], but accepts only what nodes accept under this bundle edition.
    ///
    /// # Errors
    /// [`BadJwt`].
    pub fn of_signing_input_under(edition: Edition, input: &[u8]) -> Result<Self, BadJwt> {
        if input.len() > SIGNING_INPUT_MAX_BYTES {
            return Err(TOO_LONG);
        }
        let (header, claims) = str::from_utf8(input).ok().and_then(|text| text.split_once('.')).ok_or(BAD_ENCODING)?;
        let mut header = members(header)?;
        let mut claims = members(claims)?;
        let algorithm = header.remove("alg").and_then(text).ok_or(BAD_ALGORITHM)?;
        let token_type = optional_text(&mut header, "typ")?;
        optional_text(&mut header, "kid")?;
        // Like `kid`, it only selects among the keys that a verifier already trusts, so it is not a fact.
        if let Some(thumbprint) = header.remove("x5t") {
            if edition.lacks(EditionRule::JwtThumbprints) {
                return Err(BadJwt(phrase!("jwt.thumbprint_edition", "`x5t` needs a policy bundle of edition 4")));
            }
            text(thumbprint).filter(|text| is_thumbprint(text)).ok_or(BAD_THUMBPRINT)?;
        }
        // Other parameters change how a verifier finds the key (`jwk`, `jku`, `x5u`) or reads the claims (`b64`,
        // `crit`, `cty`, `zip`).
        if !header.is_empty() {
            return Err(BadJwt(phrase!("jwt.header", "the header may have only `alg`, `typ`, `kid` and `x5t`")));
        }
        if !matches!(claims.remove("jti"), Some(Json::Text(id)) if id.len() >= ID_MIN_BYTES) {
            return Err(BadJwt(phrase!(
                "jwt.id",
                "`jti` must be a string of at least 22 characters that holds 128 random bits"
            )));
        }
        let issuer = optional_text(&mut claims, "iss")?;
        let subject = optional_text(&mut claims, "sub")?;
        let audiences = audiences(claims.remove("aud")).ok_or(BAD_AUDIENCE)?;
        let (Some(Json::Integer(issued_at)), Some(Json::Integer(expires_at))) =
            (claims.remove("iat"), claims.remove("exp"))
        else {
            return Err(BAD_TIMES);
        };
        let claims = claims.into_keys().collect();
        let facts = JwtFacts { token_type, issuer, audiences, subject, issued_at, expires_at, claims };
        Self::new(&algorithm, facts, super::hash(&algorithm, input)?)
    }
}

fn members(encoded: &str) -> Result<Members, BadJwt> {
    json::object(&Zeroizing::new(BASE64_URL_SAFE_NO_PAD.decode(encoded).map_err(|_| BAD_ENCODING)?))
}

fn text(value: Json) -> Option<String> {
    match value {
        Json::Text(text) if is_text(&text) => Some(text.as_str().into()),
        _ => None,
    }
}

/// An empty string is refused, so that an empty fact always means that the member is absent.
fn optional_text(members: &mut Members, name: &str) -> Result<String, BadJwt> {
    members.remove(name).map_or(Some(String::new()), text).ok_or(BAD_TEXT)
}

fn audiences(value: Option<Json>) -> Option<Vec<String>> {
    match value {
        None => Some(Vec::new()),
        Some(Json::List(list)) if !list.is_empty() => list.into_iter().map(text).collect(),
        Some(one) => Some(vec![text(one)?]),
    }
}
