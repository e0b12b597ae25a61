//! Builds a JWT's signing input from a caller's claims, and the token from the signature.

use super::json::{self, Json};
use super::parse::TOO_LONG;
use super::{BAD_TIMES, BadJwt, JwtHeader, SIGNING_INPUT_MAX_BYTES};
use crate::base::coded_text::phrase;
use crate::base::secret::SecretBytes;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use zeroize::Zeroizing;

/// Returns the signing input for `claims`, which is the text of a JSON object. Adds `exp`, and also `iat` and `jti`
/// unless the claims have them. Check the result with [`super::JwtContent::of_signing_input`].
///
/// # Errors
/// [`BadJwt`].
pub fn signing_input(
    (algorithm, key_id): (&str, &str),
    claims: &str,
    (now_seconds, lifetime_seconds): (u64, u64),
    random_id: &[u8; 16],
) -> Result<SecretBytes, BadJwt> {
    let compact = without_whitespace(claims);
    if compact.len() > SIGNING_INPUT_MAX_BYTES {
        return Err(TOO_LONG);
    }
    let given = json::object(claims.as_bytes())?;
    if given.contains_key("exp") {
        return Err(BadJwt(phrase!(
            "jwt.expiry_given",
            "the claims must not contain `exp`; give the token's lifetime instead"
        )));
    }
    // The caller's text is copied and not encoded again, which would round large numbers.
    let mut payload = Zeroizing::new(compact.strip_suffix('}').unwrap_or_default().to_owned());
    if !given.is_empty() {
        payload.push(',');
    }
    if !given.contains_key("jti") {
        payload.push_str("\"jti\":\"");
        BASE64_URL_SAFE_NO_PAD.encode_string(random_id, &mut payload);
        payload.push_str("\",");
    }
    let issued_at = match given.get("iat") {
        Some(Json::Integer(issued_at)) => *issued_at,
        Some(_) => return Err(BAD_TIMES),
        None => {
            payload.push_str(&format!("\"iat\":{now_seconds},"));
            now_seconds
        }
    };
    payload.push_str(&format!("\"exp\":{}}}", issued_at.saturating_add(lifetime_seconds)));
    let mut input = JwtHeader::default().encode(algorithm, key_id) + ".";
    BASE64_URL_SAFE_NO_PAD.encode_string(payload.as_bytes(), &mut input);
    Ok(SecretBytes::new(input.into_bytes()))
}

/// Returns the token in its compact form (RFC 7515, section 7.1).
pub fn token(signing_input: &SecretBytes, signature: &[u8]) -> Zeroizing<String> {
    let signature = BASE64_URL_SAFE_NO_PAD.encode(signature);
    Zeroizing::new([&*String::from_utf8_lossy(signing_input.expose()), ".", &signature].concat())
}

/// Removes the whitespace between the tokens of a JSON text.
fn without_whitespace(json: &str) -> Zeroizing<String> {
    let mut in_string = false;
    let mut is_escaped = false;
    let is_kept = |c: &char| {
        in_string ^= *c == '"' && !is_escaped;
        is_escaped = *c == '\\' && !is_escaped;
        in_string || !c.is_ascii_whitespace()
    };
    Zeroizing::new(json.chars().filter(is_kept).collect())
}
