//! Fuzzes the signing input of a JWT, and the content that describes it in an intent.

use crate::target::Verdict;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use serde_json::{Map, Value};
use tally_domain::Digest;
use tally_domain::jwt::{self, JwtContent};

pub const DICTIONARY: &[&str] = &[
    "\"sub\":\"a\",",
    "\"SUB\":\"a\",",
    "\"aud\":[\"a\"],",
    "\"exp\":9,",
    "\"x5t\":\"2jmj7l5rSw0yVb_vlWAYkK_YBwk\",",
    "\"crit\":[],",
    "\\u0073",
    "\\u0000",
    "\\ud800",
    "\\\"",
    "1e2",
    "null",
    "\u{feff}",
];

/// Reads the input as a signing input, as an intent's content, and as a header and claims on two lines. The last form
/// lets mutations reach the JSON.
pub fn token(input: &[u8]) -> Verdict {
    if let Ok(content) = JwtContent::from_bytes(input) {
        assert_eq!(content.to_bytes(), input, "the content has a second encoding");
        return Verdict::Accepted("content".into());
    }
    let Some(at) = input.iter().position(|byte| *byte == b'\n') else { return signing_input(input) };
    let header = &input[..at];
    let claims = &input[at + 1..];
    if let Ok(claims) = str::from_utf8(claims)
        && let Ok(built) = jwt::signing_input(("ES256", "kid"), claims, (1, 2), &[0; 16])
        && let Ok(given) = serde_json::from_str::<Map<String, Value>>(claims)
    {
        let built = claims_of(built.expose());
        assert!(given.iter().all(|(name, value)| built[name] == *value), "the builder has changed a claim");
    }
    signing_input(encode(header, claims).as_bytes())
}

/// Compares the facts with what an ordinary JSON parser reads.
fn signing_input(input: &[u8]) -> Verdict {
    let read = JwtContent::of_signing_input(input);
    let Ok(content) = &read else { return Verdict::refused(&read) };
    assert_eq!(JwtContent::from_bytes(&content.to_bytes()), read);
    match content.algorithm {
        "ES384" => assert_eq!(content.digest.len(), 48),
        _ => assert_eq!(content.digest, Digest::of(input).0),
    }
    let claims = claims_of(input);
    let facts = &content.facts;
    let text = |name: &str| claims[name].as_str().unwrap_or_default();
    assert_eq!((text("iss"), text("sub")), (&*facts.issuer, &*facts.subject));
    assert_eq!((claims["iat"].as_u64(), claims["exp"].as_u64()), (Some(facts.issued_at), Some(facts.expires_at)));
    let audiences = match &claims["aud"] {
        Value::Null => Vec::new(),
        Value::Array(list) => list.clone(),
        one => vec![one.clone()],
    };
    assert_eq!(audiences, facts.audiences);
    let is_seen =
        |name: &String| ["iss", "aud", "sub", "iat", "exp", "jti"].contains(&&**name) || facts.claims.contains(name);
    assert!(claims.as_object().unwrap().keys().all(is_seen), "rules do not see a claim");
    Verdict::Accepted(format!("{} audiences, {} claims", audiences.len().min(3), facts.claims.len().min(4)))
}

fn claims_of(input: &[u8]) -> Value {
    let claims = input.rsplit(|byte| *byte == b'.').next().unwrap();
    serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(claims).unwrap()).unwrap()
}

fn encode(header: &[u8], claims: &[u8]) -> String {
    format!("{}.{}", BASE64_URL_SAFE_NO_PAD.encode(header), BASE64_URL_SAFE_NO_PAD.encode(claims))
}

/// One token in each of the three forms.
pub fn tokens() -> Vec<Vec<u8>> {
    let header = r#"{"alg":"ES256","typ":"JWT","kid":"1"}"#;
    let claims =
        r#"{"iss":"a","sub":"b c","aud":["d","e"],"iat":1,"exp":2,"jti":"0123456789012345678901","act":{"n":[1.5]}}"#;
    let input = encode(header.as_bytes(), claims.as_bytes()).into_bytes();
    vec![format!("{header}\n{claims}").into_bytes(), JwtContent::of_signing_input(&input).unwrap().to_bytes(), input]
}
