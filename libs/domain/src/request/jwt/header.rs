//! The header parameters of a JWT that a client may choose.

use super::{BAD_TEXT, BadJwt, is_text};
use crate::base::coded_text::phrase;
use crate::base::secret::SecretBytes;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};

const SHA1_BYTES: usize = 20;

pub(super) const BAD_THUMBPRINT: BadJwt = BadJwt(phrase!(
    "jwt.thumbprint",
    "`x5t` must be the certificate's SHA-1 hash in Base64url, which has 27 characters, and not in hex"
));

/// The chosen parameters of a JWT's header. The key determines `alg`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct JwtHeader {
    /// The ID under which verifiers know the key. The default is its thumbprint (RFC 7638).
    pub kid: Option<String>,
    /// The token's type, such as `at+jwt`. The default is `JWT`.
    pub typ: Option<String>,
    /// The SHA-1 hash of the key's certificate, in Base64url. It needs bundle edition 4.
    pub x5t: Option<String>,
}

impl JwtHeader {
    /// Checks that nodes accept these values.
    ///
    /// # Errors
    /// [`BadJwt`].
    pub fn check(&self) -> Result<(), BadJwt> {
        if !self.kid.iter().chain(&self.typ).all(|text| is_text(text)) {
            return Err(BAD_TEXT);
        }
        if self.x5t.as_deref().is_none_or(is_thumbprint) { Ok(()) } else { Err(BAD_THUMBPRINT) }
    }

    /// Returns a signing input with this header and the claims of `input`.
    pub fn replace_in(&self, input: &SecretBytes, algorithm: &str, default_kid: &str) -> SecretBytes {
        let claims = input.expose().rsplit(|byte| *byte == b'.').next().unwrap_or_default();
        SecretBytes::new([self.encode(algorithm, default_kid).as_bytes(), claims].join(&b'.'))
    }

    /// All SDKs write these bytes, and a retry depends on them.
    pub(super) fn encode(&self, algorithm: &str, default_kid: &str) -> String {
        let quoted = |text: &str| serde_json::Value::from(text);
        let typ = quoted(self.typ.as_deref().unwrap_or("JWT"));
        let kid = quoted(self.kid.as_deref().unwrap_or(default_kid));
        let x5t = self.x5t.as_deref().map(|x5t| format!(r#","x5t":{}"#, quoted(x5t))).unwrap_or_default();
        BASE64_URL_SAFE_NO_PAD.encode(format!(r#"{{"alg":{},"typ":{typ},"kid":{kid}{x5t}}}"#, quoted(algorithm)))
    }
}

/// RFC 7515 has no padding, but Microsoft's library for Python writes it.
pub(super) fn is_thumbprint(text: &str) -> bool {
    BASE64_URL_SAFE_NO_PAD.decode(text.strip_suffix('=').unwrap_or(text)).is_ok_and(|hash| hash.len() == SHA1_BYTES)
}
