//! Parsing and building the signing input of a JWT.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use tally_domain::Digest;
use tally_domain::facts::JwtFacts;
use tally_domain::jwt::{self, BadJwt, JwtContent, SIGNING_INPUT_MAX_BYTES};

const HEADER: &str = r#"{"alg":"ES256","typ":"at+jwt","kid":"1"}"#;
const REQUIRED: &str = r#""iat":100,"exp":400,"jti":"0123456789012345678901""#;

fn input(header: &str, claims: impl AsRef<[u8]>) -> String {
    format!("{}.{}", BASE64_URL_SAFE_NO_PAD.encode(header), BASE64_URL_SAFE_NO_PAD.encode(claims))
}

fn with_claims(more: &str) -> String {
    input(HEADER, format!("{{{REQUIRED},{more}}}"))
}

#[track_caller]
fn assert_refused(input: &str, cause: &str) {
    let BadJwt(why) = JwtContent::of_signing_input(input.as_bytes()).unwrap_err();
    assert!(why.contains(cause), "{why}");
}

fn built(claims: &str) -> Result<String, BadJwt> {
    let input = jwt::signing_input(("PS256", "kid"), claims, (100, 300), &[0; 16])?;
    JwtContent::of_signing_input(input.expose())?;
    let (_, claims) = str::from_utf8(input.expose()).unwrap().split_once('.').unwrap();
    Ok(String::from_utf8(BASE64_URL_SAFE_NO_PAD.decode(claims).unwrap()).unwrap())
}

#[test]
fn content_has_the_facts_and_digest_but_no_other_values() {
    let input =
        with_claims(r#""scope":"secret","\u0073ub":"\u00e9","iss":"a","aud":["z","b"],"nbf":1,"act":{"sub":1}"#);
    let content = JwtContent::of_signing_input(input.as_bytes()).unwrap();
    let facts = JwtFacts {
        token_type: "at+jwt".into(),
        issuer: "a".into(),
        audiences: vec!["z".into(), "b".into()],
        subject: "é".into(),
        issued_at: 100,
        expires_at: 400,
        claims: vec!["act".into(), "nbf".into(), "scope".into()],
    };
    assert_eq!(content, JwtContent { algorithm: "ES256", facts, digest: Digest::of(input.as_bytes()).0.into() });
    assert_eq!(JwtContent::from_bytes(&content.to_bytes()), Ok(content.clone()));
    let logged = String::from_utf8_lossy(&content.to_bytes()).into_owned();
    assert!(!logged.contains("secret") && !logged.contains("0123456789"));
    assert!(JwtContent::from_bytes(&[content.to_bytes(), vec![0x50, 1]].concat()).is_err(), "an unknown field");
}

#[test]
fn claims_that_verifiers_could_read_differently_are_refused() {
    for (claims, cause) in [
        (r#""sub":"a","sub":"b""#, "same name"),
        (r#""sub":"a","\u0073ub":"b""#, "same name"),
        (r#""act":[{"a":1,"a":2}]"#, "same name"),
        (r#""SUB":"admin""#, "letter case"),
        (r#""scope":"a","Scope":"b""#, "letter case"),
        (r#""ſub":"admin""#, "ASCII"),
        (r#""sub\u0000":"admin""#, "ASCII"),
        (r#""sub":"admin\u0000user""#, "control characters"),
        (r#""sub":"""#, "must be strings"),
        (r#""sub":7"#, "must be strings"),
        (r#""iss":null"#, "must be strings"),
        (r#""aud":[]"#, "`aud`"),
        (r#""aud":["a",["b"]]"#, "`aud`"),
        (r#""sub":"\ud800""#, "JSON object"),
        (r#""a":1}{"b":2"#, "JSON object"),
    ] {
        assert_refused(&with_claims(claims), cause);
    }
    assert_refused(&input(HEADER, [b"{", REQUIRED.as_bytes(), b",\"a\":\"\xff\"}"].concat()), "UTF-8");
    assert_refused(&input(HEADER, format!("\u{feff}{{{REQUIRED}}}")), "JSON object");
}

#[test]
fn times_and_a_long_id_are_required() {
    for (from, to, cause) in [
        (r#""exp":400,"#, "", "`exp`"),
        (r#""iat":100,"#, "", "`iat`"),
        ("400", "100", "later than"),
        ("400", "4e2", "whole numbers"),
        ("400", "\"400\"", "whole numbers"),
        ("400", "9007199254740992", "whole numbers"),
        ("100", "-1", "whole numbers"),
        ("8901\"", "890\"", "`jti`"),
        ("jti", "id", "`jti`"),
    ] {
        assert_refused(&input(HEADER, format!("{{{}}}", REQUIRED.replace(from, to))), cause);
    }
}

#[test]
fn header_and_encoding_are_strict() {
    let claims = format!("{{{REQUIRED}}}");
    for name in ["crit", "b64", "jwk", "jku", "x5u", "x5c", "cty", "zip", "ALG", "sub"] {
        assert_refused(&input(&format!(r#"{{"alg":"ES256","{name}":"x"}}"#), &claims), "only `alg`");
    }
    for header in [r#"{"alg":"none"}"#, r#"{"alg":"HS256"}"#, r#"{"alg":"es256"}"#, "{}"] {
        assert_refused(&input(header, &claims), "`alg` must be");
    }
    let valid = input(HEADER, &claims);
    assert!(JwtContent::of_signing_input(valid.as_bytes()).is_ok());
    // The header ends with "fQ". In "fR", the unused bits are not zero.
    let unused_bits = valid.replacen("fQ.", "fR.", 1);
    for text in [valid.replace('.', "==."), format!("{valid}.AA"), format!("{valid}\n"), unused_bits, String::new()] {
        assert_refused(&text, "Base64url");
    }
}

#[test]
fn sizes_are_limited() {
    let list = |count: usize, item: fn(usize) -> String| (0..count).map(item).collect::<Vec<_>>().join(",");
    let names = |count| with_claims(&list(count, |n| format!("\"c{n}\":1")));
    let audiences = |count| with_claims(&format!("\"aud\":[{}]", list(count, |n| format!("\"{n}\""))));
    let subject = |bytes| with_claims(&format!("\"sub\":\"{}\"", "a".repeat(bytes)));
    for (largest, too_large, cause) in [
        (names(64), names(65), "at most 64"),
        (audiences(16), audiences(17), "1 to 16"),
        (subject(512), subject(513), "512"),
    ] {
        assert!(JwtContent::of_signing_input(largest.as_bytes()).is_ok(), "{cause}");
        assert_refused(&too_large, cause);
    }
    assert_refused(&subject(SIGNING_INPUT_MAX_BYTES), "16384");
    assert_refused(&with_claims(&format!("\"a\":{}", "[".repeat(5_000))), "JSON object");
}

#[test]
fn builder_adds_missing_claims_and_changes_no_value() {
    let added = r#""jti":"AAAAAAAAAAAAAAAAAAAAAA","iat":100,"exp":400}"#;
    assert_eq!(built(" {\r\n} \n").unwrap(), format!("{{{added}"));
    assert_eq!(
        built("{\n  \"a\": \"b \\\" \\\\\", \"n\": 123456789012345678901234567890\n}\n").unwrap(),
        format!(r#"{{"a":"b \" \\","n":123456789012345678901234567890,{added}"#)
    );
    let own = r#"{"iat":7,"jti":"0123456789012345678901"}"#;
    assert_eq!(built(own).unwrap(), own.replace('}', r#","exp":307}"#));
    for (claims, cause) in [(r#"{"exp":1}"#, "lifetime"), ("[]", "JSON object"), (r#"{"a":1 2}"#, "JSON object")] {
        assert!(built(claims).unwrap_err().0.contains(cause), "{claims}");
    }
}

#[test]
fn x5t_is_a_sha1_hash_in_base64url() {
    let with_x5t = |value: &str| input(&format!(r#"{{"alg":"RS256","x5t":{value}}}"#), format!("{{{REQUIRED}}}"));
    for valid in [r#""2jmj7l5rSw0yVb_vlWAYkK_YBwk""#, r#""2jmj7l5rSw0yVb_vlWAYkK_YBwk=""#] {
        assert!(JwtContent::of_signing_input(with_x5t(valid).as_bytes()).is_ok(), "{valid}");
    }
    let hex = r#""da39a3ee5e6b4b0d3255bfef95601890afd80709""#;
    for invalid in [hex, r#""2jmj7l5rSw0yVb/vlWAYkK/YBwk=""#, r#""""#, "null", "7"] {
        assert_refused(&with_x5t(invalid), "`x5t` must be");
    }
}
