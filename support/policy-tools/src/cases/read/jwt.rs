//! Parses policy test cases that sign a JWT.

use tally_domain::facts::{Facts, JwtFacts};

/// The fields of `context.jwt`.
#[derive(Clone, serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct JwtToml {
    lifetime_seconds: std::num::NonZeroU64,
    #[serde(default)]
    iss: String,
    #[serde(default)]
    aud: Vec<String>,
    #[serde(default)]
    sub: String,
    #[serde(default)]
    claims: Vec<String>,
    typ: Option<String>,
}

impl JwtToml {
    pub(super) fn into_facts(self) -> Facts {
        Facts::Jwt(JwtFacts {
            token_type: self.typ.unwrap_or_else(|| "JWT".into()),
            issuer: self.iss,
            audiences: self.aud,
            subject: self.sub,
            // Rules see only the difference between the two times.
            issued_at: 0,
            expires_at: self.lifetime_seconds.get(),
            claims: self.claims,
        })
    }
}
