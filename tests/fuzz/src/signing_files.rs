//! The file in which a passkey's signature of a ceremony's record returns from the console.

use crate::target::Verdict;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use std::sync::Arc;
use tally_ceremony::carried;
use tally_domain::dsse::{Envelope, SigningKey, content_digest};
use tally_domain::passkey::{Assertion, AssertionRules, Passkey, RelyingParty};

const RP_ID: &str = "tally.example";
const ORIGINS: [&str; 2] = ["https://node-1.tally.example", "https://node-2.tally.example"];

fn key() -> SigningKey {
    SigningKey::ed25519(&[1; 32])
}

fn record() -> Envelope {
    let payload_type = "application/vnd.tally.ceremony.closing.v1+json".into();
    Envelope { payload_type, payload: b"{}".to_vec(), signatures: Vec::new() }
}

/// Only the record that the passkey signed may be accepted.
pub fn file(bytes: &[u8]) -> Verdict {
    let consoles = ["node-1", "node-2"].map(|node| node.parse().unwrap()).into_iter().zip(ORIGINS.map(String::from));
    let relying_party = Arc::new(RelyingParty { id: RP_ID.into(), consoles: consoles.collect(), consoles_needed: 2 });
    let key = key().verifying_key().into();
    let rules = AssertionRules::AnyDevice;
    let passkey = Passkey { id: Vec::new(), key, synced: false, relying_party, rules };
    match carried::response(&String::from_utf8_lossy(bytes), &[passkey]) {
        Ok(signed) => {
            assert_eq!(content_digest(&signed), content_digest(&record()), "another record was accepted");
            Verdict::Accepted("signed".into())
        }
        Err(error) => Verdict::from_message(&error.0),
    }
}

pub fn files() -> Vec<Vec<u8>> {
    let assertion = |origin| {
        let made = Assertion::simulated(&key(), RP_ID, origin, content_digest(&record()).as_bytes());
        [made.authenticator_data, made.client_data, made.signature].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part))
    };
    let mut file: serde_json::Value = serde_json::from_str(&carried::request(&record(), &record())).unwrap();
    file["assertions"] = serde_json::json!(ORIGINS.map(assertion));
    vec![file.to_string().into_bytes()]
}
