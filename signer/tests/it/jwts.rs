//! The home node signs a JWT only if the intent describes its signing input.

use crate::world::*;
use tally_domain::jwt::{self, JwtContent};
use tally_domain::key::KeyState;
use tally_domain::*;
use tally_signer::admit::verify_intent;
use tally_signer::freeze::Freezes;
use tally_signer::hsm_sign::{admit_at_home, admit_hsm_sign};

const RULES: &str = r#"
@id("jwts") permit (principal, action == Action::"sign_jwt", resource)
when { context.jwt.sub == "billing" && context.jwt.lifetime_seconds <= 300 && context.jwt.claims.isEmpty() };
"#;
const BILLING: &str = r#"{"sub": "billing"}"#;
const NOW_SECONDS: u64 = NOW.0 / 1_000;

fn record(purpose: ExactPurpose) -> HsmKeyRecord {
    let key = p256::ecdsa::SigningKey::from_slice(&[5; 32]).unwrap();
    HsmKeyRecord {
        cluster: ClusterId::parse("test").unwrap(),
        name: KeyName::parse("jwt").unwrap(),
        tenant: Tenant::parse("acme").unwrap(),
        request_id: RequestId([200; 16]),
        purpose,
        home: name(0),
        material: Material::Signing(PublicKey::P256(*key.verifying_key()).into()),
        imported: false,
    }
}

fn input(algorithm: &str, claims: &str, times: (u64, u64)) -> Vec<u8> {
    jwt::signing_input((algorithm, "kid"), claims, times, &[7; 16]).unwrap().expose().to_vec()
}

fn current(claims: &str) -> Vec<u8> {
    input("ES256", claims, (NOW_SECONDS, 300))
}

fn content(input: &[u8]) -> JwtContent {
    JwtContent::of_signing_input(input).unwrap()
}

fn intent(w: &World, content: &JwtContent) -> Intent {
    let content = ExactAction::SIGN_JWT.encode(content.to_bytes());
    Intent { key: KeyName::parse("jwt").unwrap(), kind: ExactAction::KIND, content, ..w.note() }
}

/// Returns the digest that the key may sign.
fn admit(w: &World, intent: &Intent, input: &[u8], purpose: ExactPurpose) -> Result<Vec<u8>, Refusal> {
    let verified = verify_intent(&w.bundle, w.sign_intent(intent))?;
    let record = record(purpose);
    let key = (&record, KeyState::Active);
    let permit = admit_at_home(verified, input, key, &name(0), &Freezes::default(), &w.bundle, NOW)?;
    Ok(permit.operation().jobs().first().to_sign.to_bytes())
}

fn admit_honest(w: &World, input: &[u8]) -> Result<Vec<u8>, Refusal> {
    admit(w, &intent(w, &content(input)), input, ExactPurpose::Jwt)
}

#[test]
fn content_must_describe_the_signing_input() {
    let w = World::with_ceremonies("", RULES);
    let permitted = current(BILLING);
    assert_eq!(admit_honest(&w, &permitted).unwrap(), Digest::of(&permitted).0);
    for denied in [
        current(r#"{"sub": "admin"}"#),
        current(r#"{"sub": "billing", "admin": true}"#),
        input("ES256", BILLING, (NOW_SECONDS, 301)),
    ] {
        assert_eq!(admit_honest(&w, &denied).unwrap_err().reason, Reason::PolicyDenied);
        // The facts of the permitted token, with the digest of the denied one.
        let disguised = intent(&w, &JwtContent { digest: Digest::of(&denied).0.into(), ..content(&permitted) });
        for sent in [&denied[..], &permitted, &[]] {
            let refusal = admit(&w, &disguised, sent, ExactPurpose::Jwt).unwrap_err();
            assert_eq!((refusal.reason, &*refusal.metadata["field"]), (Reason::Malformed, "jwt_signing_input"));
        }
    }
}

#[test]
fn token_cannot_be_dated_ahead_or_already_expired() {
    let w = World::with_ceremonies("", RULES);
    let issued_at = |seconds| admit_honest(&w, &input("ES256", BILLING, (seconds, 300))).map_err(|e| e.reason).err();
    assert_eq!([NOW_SECONDS + 60, NOW_SECONDS - 299].map(issued_at), [None; 2]);
    assert_eq!([NOW_SECONDS + 61, NOW_SECONDS - 300].map(issued_at), [Some(Reason::ParameterRange); 2]);
}

#[test]
fn jwt_key_signs_only_jwts_and_no_other_key_signs_them() {
    let w = World::with_ceremonies("", RULES);
    let valid = current(BILLING);
    let as_jwt = intent(&w, &content(&valid));
    for purpose in [ExactPurpose::Message, ExactPurpose::Raw, ExactPurpose::Transaction] {
        assert_eq!(admit(&w, &as_jwt, &valid, purpose).unwrap_err().reason, Reason::KeyPurpose);
    }
    assert_eq!(w.admit(&Intent { key: w.note().key, ..as_jwt.clone() }).unwrap_err().reason, Reason::KeyPurpose);
    let as_message = Intent { kind: ContentKind::Message, content: valid.clone(), ..as_jwt.clone() };
    let as_digest = Intent { kind: ContentKind::RawDigest, content: Digest::of(&valid).0.to_vec(), ..as_jwt.clone() };
    for other in [as_message, Intent { purpose: Purpose::Raw, ..as_digest.clone() }, as_digest] {
        assert_eq!(admit(&w, &other, &valid, ExactPurpose::Jwt).unwrap_err().reason, Reason::KeyPurpose);
    }
    assert_eq!(admit_honest(&w, &input("RS256", BILLING, (NOW_SECONDS, 300))).unwrap_err().reason, Reason::KeyScheme);
    let older = admit_honest(&World::of_edition_two(""), &valid).unwrap_err();
    assert_eq!(older.exact(), Some(ExactReason::EDITION_TOO_OLD));
}

#[test]
fn voter_decides_without_the_signing_input() {
    let w = World::with_ceremonies("", RULES);
    let verified = verify_intent(&w.bundle, w.sign_intent(&intent(&w, &content(&current(BILLING))))).unwrap();
    let record = record(ExactPurpose::Jwt);
    let permit = admit_hsm_sign(verified, (&record, KeyState::Active), &name(0), &Freezes::default(), &w.bundle, NOW);
    assert_eq!(permit.unwrap().rule(), "jwts");
}

#[test]
fn x5t_needs_edition_four_and_the_intent_covers_it() {
    let plain = current(BILLING);
    let mut header = jwt::JwtHeader::default();
    header.x5t = Some("A".repeat(27));
    let input = header.replace_in(&SecretBytes::new(plain.clone()), "ES256", "kid");
    let input = input.expose();
    let older = admit_honest(&World::of_edition(3, RULES), input).unwrap_err();
    assert_eq!(older.reason, Reason::Malformed);
    assert!(older.metadata["detail"].contains("edition 4"));
    let w = World::of_edition(4, RULES);
    assert_eq!(admit_honest(&w, input).unwrap(), Digest::of(input).0);
    let swapped = admit(&w, &intent(&w, &content(&plain)), input, ExactPurpose::Jwt);
    assert_eq!(swapped.unwrap_err().reason, Reason::Malformed);
}
