//! Converts a browser's WebAuthn assertions into the form that nodes verify. Also handles new passkeys, and simulated
//! passkeys for trials.

use super::answer::{Answer, Bytes, Fault, text};
use super::http::Place;
use super::sessions::Visitor;
use crate::node::Node;
use prost::Message as _;
use serde::Deserialize;
use serde_json::json;
use std::sync::Arc;
use tally_domain::PersonName;
use tally_domain::dsse::{Envelope, Signature, SigningKey, content_digest};
use tally_domain::passkey::{
    Assertion, BadAssertion, CredentialKey, LIST_MAX, Passkey, PasskeySignature, RelyingParty,
};
use tally_policy::{Bundle, Enrolled};

/// One passkey's WebAuthn assertions for one challenge, from one or more consoles.
#[derive(Deserialize)]
pub struct Touch {
    credential: Bytes,
    /// Each holds the authenticator data, the client data and the signature.
    assertions: Vec<[Bytes; 3]>,
}

/// Messages built by the browser, with the passkey assertions that sign them.
#[derive(Deserialize)]
pub struct Signed {
    payloads: Vec<Bytes>,
    touch: Touch,
}

impl Touch {
    /// Looks up the enrolled passkey by credential ID.
    pub fn passkey<'a>(&self, bundle: &'a Bundle) -> Result<&'a Enrolled, Fault> {
        let mut all = bundle.console().into_iter().flat_map(|console| &console.passkeys);
        all.find(|enrolled| enrolled.passkey.id == self.credential.0).ok_or(Fault::UnknownPasskey)
    }

    /// Looks up the enrolled passkey, which must belong to the visitor.
    pub fn own_passkey<'a>(&self, visitor: &'a Visitor) -> Result<&'a Enrolled, Fault> {
        Some(self.passkey(&visitor.bundle)?)
            .filter(|enrolled| enrolled.person == visitor.person)
            .ok_or(Fault::UnknownPasskey)
    }

    /// Its assertions, unchecked.
    pub fn assertions(&self, enrolled: &Enrolled) -> Vec<Assertion> {
        let one = |[authenticator, client, signature]: &[Bytes; 3]| Assertion {
            authenticator_data: authenticator.0.clone(),
            client_data: client.0.clone(),
            signature: enrolled.passkey.key.canonical(signature.0.clone()),
        };
        self.assertions.iter().map(one).collect()
    }
}

impl Signed {
    /// Builds the signed envelopes. Their consumers verify them again, so the check here only provides a precise error
    /// for a bad assertion.
    pub fn envelopes(self, visitor: &Visitor, payload_type: &str) -> Result<Vec<Envelope>, Fault> {
        if !(1..=LIST_MAX).contains(&self.payloads.len()) {
            return Err(Fault::Passkey(BadAssertion::Form));
        }
        let enrolled = self.touch.own_passkey(visitor)?;
        let unsigned = |Bytes(payload)| Envelope { payload, payload_type: payload_type.into(), signatures: Vec::new() };
        let mut all: Vec<_> = self.payloads.into_iter().map(unsigned).collect();
        let mut list: Vec<_> = all.iter().filter(|_| all.len() > 1).map(|one| content_digest(one).0.to_vec()).collect();
        list.sort();
        let signature = PasskeySignature { assertions: self.touch.assertions(enrolled), list }.encode_to_vec();
        for envelope in &mut all {
            enrolled.passkey.pages(envelope, &signature).map_err(Fault::Passkey)?;
            envelope.signatures.push(Signature { key_id: enrolled.passkey.to_string(), signature: signature.clone() });
        }
        Ok(all)
    }

    /// Builds the envelope of a message that is signed on its own.
    pub fn envelope(self, visitor: &Visitor, payload_type: &str) -> Result<Envelope, Fault> {
        self.envelopes(visitor, payload_type)?.pop().ok_or(Fault::Passkey(BadAssertion::Form))
    }
}

/// A passkey that a browser has just made.
#[derive(Deserialize)]
pub struct New {
    person: String,
    admin: bool,
    label: String,
    synced: bool,
    id: Bytes,
    key: Bytes,
}

/// Returns the bundle entry and the verification words that a user gives to the admins. Nothing is stored, because only
/// a bundle can enrol a passkey.
pub fn enrol(place: &Place, new: New) -> Answer {
    let person = PersonName::parse(new.person.trim()).map_err(Fault::range)?;
    let key = CredentialKey::from_spki(&new.key.0)
        .ok_or_else(|| Fault::range("the device's key is none of ES256, EdDSA and RS256"))?;
    let party = Arc::new(RelyingParty { id: place.rp_id.clone(), pages: Default::default(), pages_needed: 1 });
    let passkey = Passkey { id: new.id.0, key, synced: new.synced, party };
    let enrolled = Enrolled { person, admin: new.admin, label: new.label.trim().into(), passkey };
    Ok(json!({ "entry": enrolled.entry(), "words": enrolled.words() }))
}

/// A request for a simulated passkey signature, from a visitor without an authenticator.
#[derive(Deserialize)]
pub struct Trial {
    person: PersonName,
    challenge: Bytes,
}

/// The private key of a trial passkey, if this is a development node that has it.
pub fn trial_key(node: &Node, enrolled: &Enrolled) -> Option<SigningKey> {
    let folder = node.config.console.as_ref()?.trial_keys.as_ref()?;
    let key = SigningKey::from_line(&zeroize::Zeroizing::new(
        std::fs::read(folder.join(format!("{}.key", enrolled.person))).ok()?,
    ))?;
    (enrolled.passkey.key.as_file_key() == Some(&key.verifying_key())).then_some(key)
}

/// Signs a challenge as an authenticator would.
pub fn trial(node: &Node, place: &Place, asked: &Trial) -> Answer {
    let bundle = node.bundle();
    let mut own =
        bundle.console().into_iter().flat_map(|console| &console.passkeys).filter(|one| one.person == asked.person);
    let (enrolled, key) = own.find_map(|one| Some((one, trial_key(node, one)?))).ok_or(Fault::UnknownPasskey)?;
    let made = Assertion::simulated(&key, &place.rp_id, &place.origin, &asked.challenge.0);
    let assertion = [made.authenticator_data, made.client_data, made.signature].map(|part| text(&part));
    Ok(json!({ "credential": text(&enrolled.passkey.id), "assertions": [assertion] }))
}
