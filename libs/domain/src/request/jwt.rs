//! The content of the exact action `sign_jwt`, which signs a JSON Web Token (JWT, RFC 7519).
//!
//! A token is its *signing input* (the encoded header and claims) followed by the signature. The audit log holds the
//! intent and the signature, so the intent has only a digest of the signing input and the facts that rules need. The
//! signing input is sent to the key's home node beside the intent, and must yield exactly the same content.

mod build;
mod header;
mod json;
mod parse;

pub use build::{signing_input, token};
pub use header::JwtHeader;

use crate::base::coded_text::{Coded, Phrase, phrase};
use crate::base::exact_scheme::ExactHsmScheme;
use crate::facts::JwtFacts;
use crate::request::intent::decode_canonical;
use prost::Message as _;
use std::collections::BTreeSet;
use tally_formats::JwtBody;

/// Longest signing input. Tokens travel in HTTP headers, which most servers limit to 8 or 16 KiB.
pub const SIGNING_INPUT_MAX_BYTES: usize = 16 * 1024;

/// The algorithms that sign JWTs.
pub const ALGORITHMS: [&str; 4] = ["ES256", "ES384", "RS256", "PS256"];

/// Longest `iss`, `sub`, audience, `typ` or `kid`. It fits a URL or a SPIFFE ID, and bounds what is logged.
const TEXT_MAX_BYTES: usize = 512;

/// Bounds on the lists that an approver has to read.
const AUDIENCES_MAX: usize = 16;
const OTHER_CLAIMS_MAX: usize = 64;

/// Longest claim name. Private claims are often named by URLs.
const NAME_MAX_BYTES: usize = 128;

/// Latest time: the largest integer that a verifier in JavaScript reads exactly.
const TIME_MAX_SECONDS: u64 = (1 << 53) - 1;

/// The claims that [`JwtFacts::claims`] omits, because they are checked one by one.
const CHECKED_CLAIMS: [&str; 6] = ["iss", "aud", "sub", "iat", "exp", "jti"];

/// Why a JWT is refused. The text never quotes the token, because errors are logged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Coded)]
#[error("{0}")]
pub struct BadJwt(pub Phrase);

const BAD_ALGORITHM: BadJwt = BadJwt(phrase!("jwt.algorithm", "`alg` must be ES256, ES384, RS256 or PS256"));
const BAD_TEXT: BadJwt = BadJwt(phrase!(
    "jwt.text",
    "`iss`, `sub`, `typ` and `kid` must be strings of 1 to 512 bytes without control characters"
));
const BAD_AUDIENCE: BadJwt = BadJwt(phrase!(
    "jwt.audience",
    "`aud` must be a string, or a list of 1 to 16 strings, each of 1 to 512 bytes without control characters"
));
const BAD_TIMES: BadJwt = BadJwt(phrase!(
    "jwt.times",
    "`iat` and `exp` must be whole numbers of seconds since 1970, and `exp` must be later than `iat`"
));

/// The description of a JWT that an intent contains.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JwtContent {
    /// The header's `alg`, one of [`ALGORITHMS`].
    pub algorithm: &'static str,
    /// The facts for rules and approvers.
    pub facts: JwtFacts,
    /// The SHA-256 of the signing input, or for ES384 its SHA-384. This is what the key signs.
    pub digest: Vec<u8>,
}

impl JwtContent {
    /// The canonical bytes that go into an intent.
    pub fn to_bytes(&self) -> Vec<u8> {
        let JwtFacts { token_type, issuer, audiences, subject, issued_at, expires_at, claims } = self.facts.clone();
        let algorithm = self.algorithm.into();
        let digest = self.digest.clone();
        JwtBody { algorithm, r#type: token_type, issuer, audiences, subject, issued_at, expires_at, claims, digest }
            .encode_to_vec()
    }

    /// Reads the bytes of [`JwtContent::to_bytes`].
    ///
    /// # Errors
    /// [`BadJwt`] for any other bytes, and for facts that no accepted token has.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BadJwt> {
        let malformed =
            BadJwt(phrase!("jwt.malformed", "the content must be a canonical JwtBody with a digest that fits `alg`"));
        let JwtBody {
            algorithm,
            r#type: token_type,
            issuer,
            audiences,
            subject,
            issued_at,
            expires_at,
            claims,
            digest,
        } = decode_canonical(bytes).map_err(|_| malformed)?;
        let facts = JwtFacts { token_type, issuer, audiences, subject, issued_at, expires_at, claims };
        if digest.len() != hash(&algorithm, &[])?.len() {
            return Err(malformed);
        }
        Self::new(&algorithm, facts, digest)
    }

    fn new(algorithm: &str, facts: JwtFacts, digest: Vec<u8>) -> Result<Self, BadJwt> {
        let algorithm = ALGORITHMS.into_iter().find(|known| *known == algorithm).ok_or(BAD_ALGORITHM)?;
        if ![&facts.token_type, &facts.issuer, &facts.subject].into_iter().all(|text| text.is_empty() || is_text(text))
        {
            return Err(BAD_TEXT);
        }
        if facts.audiences.len() > AUDIENCES_MAX || !facts.audiences.iter().all(|audience| is_text(audience)) {
            return Err(BAD_AUDIENCE);
        }
        if facts.issued_at == 0 || facts.expires_at <= facts.issued_at || facts.expires_at > TIME_MAX_SECONDS {
            return Err(BAD_TIMES);
        }
        check_names(&facts.claims)?;
        Ok(Self { algorithm, facts, digest })
    }
}

/// Hashes a signing input as the schemes with this `alg` do.
fn hash(algorithm: &str, input: &[u8]) -> Result<Vec<u8>, BadJwt> {
    let scheme = ExactHsmScheme::ALL.iter().find(|scheme| scheme.jose_algorithm() == algorithm);
    Ok(scheme.filter(|_| ALGORITHMS.contains(&algorithm)).ok_or(BAD_ALGORITHM)?.signing_input(input))
}

fn is_text(text: &str) -> bool {
    (1..=TEXT_MAX_BYTES).contains(&text.len()) && !text.chars().any(char::is_control)
}

/// Some verifiers match names without regard to case. Go's `encoding/json` reads `SUB`, and even `ſub`, as `sub`. Such
/// a claim would override the value that rules have seen.
fn check_names(names: &[String]) -> Result<(), BadJwt> {
    if names.len() > OTHER_CLAIMS_MAX {
        return Err(BadJwt(phrase!(
            "jwt.too_many_claims",
            "a token may have at most 64 claims besides `iss`, `aud`, `sub`, `iat`, `exp` and `jti`"
        )));
    }
    let mut seen = BTreeSet::from(CHECKED_CLAIMS.map(String::from));
    for name in names {
        if !(1..=NAME_MAX_BYTES).contains(&name.len()) || !name.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(BadJwt(phrase!(
                "jwt.claim_name",
                "a claim's name must be 1 to 128 ASCII characters, without spaces"
            )));
        }
        if !seen.insert(name.to_ascii_lowercase()) {
            return Err(BadJwt(phrase!(
                "jwt.claim_case",
                "a claim's name must not differ only in letter case from another claim's, or from `iss`, `aud`, `sub`, \
                 `iat`, `exp` or `jti`"
            )));
        }
    }
    if names.is_sorted() {
        Ok(())
    } else {
        Err(BadJwt(phrase!("jwt.unsorted", "the names of the other claims must be sorted")))
    }
}
