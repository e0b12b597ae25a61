//! The facts of a JSON Web Token (JWT).

/// The part of a JWT that rules, approvers and the audit log see. A text is empty if the token omits it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct JwtFacts {
    /// The header's `typ`.
    pub token_type: String,
    /// The claim `iss`.
    pub issuer: String,
    /// The claim `aud`, in the token's order.
    pub audiences: Vec<String>,
    /// The claim `sub`.
    pub subject: String,
    /// The claim `iat`, in Unix seconds.
    pub issued_at: u64,
    /// The claim `exp`, in Unix seconds.
    pub expires_at: u64,
    /// The sorted names of all claims except those above and `jti`.
    pub claims: Vec<String>,
}

impl JwtFacts {
    /// The time from `iat` to `exp`. It bounds how long the token is valid, because no node signs before `iat`.
    pub fn lifetime_seconds(&self) -> u64 {
        self.expires_at.saturating_sub(self.issued_at)
    }
}
