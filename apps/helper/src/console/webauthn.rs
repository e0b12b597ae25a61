//! Converts a browser's WebAuthn assertions into the form that nodes verify. Also handles new passkeys, and simulated
//! passkeys for trials.
//!
//! A trial passkey is a key file with which a development node signs in place of an authenticator. In request bodies,
//! `touch` holds the assertions that the user produced with the passkey.

use super::Console;
use super::http::Site;
use super::response::{ApiError, ApiResult, Bytes, to_base64};
use super::sessions::ConsoleUser;
use prost::Message as _;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tally_domain::dsse::{Envelope, Signature, SigningKey, content_digest, pae};
use tally_domain::passkey::{
    Assertion, AssertionRules, BATCH_MAX, BadAssertion, CredentialKey, Passkey, PasskeySignature, RelyingParty,
};
use tally_domain::{ApproverName, Digest, NodeName};
use tally_policy::{Bundle, EnrolledPasskey};

/// The payload type of a new passkey's test signature. The payload is its public key. The signature grants nothing.
const ENROLMENT_TYPE: &str = "application/vnd.tally.passkey-test.v1";

/// One passkey's WebAuthn assertions for one challenge, from one or more consoles.
#[derive(Deserialize)]
pub struct PasskeyResponse {
    credential: Bytes,
    /// Each holds the authenticator data, the client data and the signature.
    assertions: Vec<[Bytes; 3]>,
}

/// Messages built by the browser, with the passkey assertions that sign them.
#[derive(Deserialize)]
pub struct SignedPayloads {
    payloads: Vec<Bytes>,
    touch: PasskeyResponse,
}

pub fn passkeys(bundle: &Bundle) -> impl Iterator<Item = &EnrolledPasskey> {
    bundle.console().into_iter().flat_map(|console| &console.passkeys)
}

impl PasskeyResponse {
    /// Looks up the enrolled passkey by credential ID.
    pub fn passkey<'a>(&self, bundle: &'a Bundle) -> Result<&'a EnrolledPasskey, ApiError> {
        passkeys(bundle).find(|enrolled| enrolled.passkey.id == self.credential.0).ok_or(ApiError::UnknownPasskey)
    }

    /// Looks up the enrolled passkey, which must belong to the logged-in user.
    pub fn own_passkey<'a>(&self, user: &'a ConsoleUser) -> Result<&'a EnrolledPasskey, ApiError> {
        Some(self.passkey(&user.bundle)?)
            .filter(|enrolled| enrolled.user == user.user_name)
            .ok_or(ApiError::UnknownPasskey)
    }

    /// Returns the assertions without verifying them.
    pub fn assertions(&self, enrolled: &EnrolledPasskey) -> Vec<Assertion> {
        let to_assertion = |[authenticator, client, signature]: &[Bytes; 3]| Assertion {
            authenticator_data: authenticator.0.clone(),
            client_data: client.0.clone(),
            signature: enrolled.passkey.key.canonical(signature.0.clone()),
        };
        self.assertions.iter().map(to_assertion).collect()
    }
}

impl SignedPayloads {
    /// Builds the signed envelopes. The node verifies them again, so the check here only provides a precise error
    /// for a bad assertion.
    pub fn envelopes(self, user: &ConsoleUser, payload_type: &str) -> Result<Vec<Envelope>, ApiError> {
        if !(1..=BATCH_MAX).contains(&self.payloads.len()) {
            return Err(ApiError::Passkey(BadAssertion::Form));
        }
        let enrolled = self.touch.own_passkey(user)?;
        let unsigned = |Bytes(payload)| Envelope { payload, payload_type: payload_type.into(), signatures: Vec::new() };
        let mut all: Vec<_> = self.payloads.into_iter().map(unsigned).collect();
        let mut batch_digests: Vec<_> =
            all.iter().filter(|_| all.len() > 1).map(|one| content_digest(one).0.to_vec()).collect();
        batch_digests.sort();
        let signature =
            PasskeySignature { assertions: self.touch.assertions(enrolled), batch: batch_digests }.encode_to_vec();
        for envelope in &mut all {
            enrolled.passkey.verify(envelope, &signature).map_err(ApiError::Passkey)?;
            envelope.signatures.push(Signature { key_id: enrolled.passkey.to_string(), signature: signature.clone() });
        }
        Ok(all)
    }

    /// Builds the envelope of a message that is signed on its own.
    pub fn envelope(self, user: &ConsoleUser, payload_type: &str) -> Result<Envelope, ApiError> {
        self.envelopes(user, payload_type)?.pop().ok_or(ApiError::Passkey(BadAssertion::Form))
    }
}

/// A passkey that a browser has just made.
#[derive(Deserialize)]
pub struct NewPasskey {
    person: String,
    admin: bool,
    label: String,
    synced: bool,
    id: Bytes,
    key: Bytes,
    /// The test signature.
    touch: PasskeyResponse,
}

#[derive(Serialize)]
pub struct Enrolment {
    entry: String,
    words: String,
}

/// Returns the bundle entry and the verification words that a user gives to the admins. Nothing is stored, because only
/// a bundle can enrol a passkey. The test signature reveals a device that nodes would reject before the admins sign a
/// bundle for it and wait for the time lock.
pub fn enrol(node: &NodeName, site: &Site, new_passkey: NewPasskey) -> ApiResult<Enrolment> {
    let person = ApproverName::parse(new_passkey.person.trim()).map_err(ApiError::invalid_parameter)?;
    let key = CredentialKey::from_spki(&new_passkey.key.0).ok_or_else(|| {
        ApiError::invalid_parameter(
            "the device's key is none of ES256, EdDSA and RS256; use an authenticator that supports one of them",
        )
    })?;
    let consoles = [(node.clone(), site.origin.clone())].into();
    let party = Arc::new(RelyingParty { id: site.rp_id.clone(), consoles, consoles_needed: 1 });
    // The caller is anonymous, so the answer must not depend on the user's groups. Loading the bundle checks those.
    let rules = AssertionRules::new(site.bundle.edition(), false);
    let passkey = Passkey { id: new_passkey.id.0, key, synced: new_passkey.synced, relying_party: party, rules };
    let mut enrolled =
        EnrolledPasskey { user: person, admin: new_passkey.admin, label: new_passkey.label.trim().into(), passkey };
    let assertion = new_passkey.touch.assertions(&enrolled).pop().ok_or(ApiError::Passkey(BadAssertion::Form))?;
    // Some providers set the flag only once the passkey is in use.
    enrolled.passkey.synced |= assertion.is_backup_eligible();
    let challenge = Digest::of(&pae(ENROLMENT_TYPE, &new_passkey.key.0));
    enrolled.passkey.check(challenge.as_bytes(), &assertion).map_err(ApiError::Passkey)?;
    Ok(Enrolment { entry: enrolled.entry(), words: enrolled.fingerprint_words() })
}

/// A request for a simulated passkey signature, from a visitor without an authenticator.
#[derive(Deserialize)]
pub struct TrialParams {
    person: ApproverName,
    challenge: Bytes,
}

/// The private key of a trial passkey, if this is a development node that has it.
pub fn trial_key(console: &Console, enrolled: &EnrolledPasskey) -> Option<SigningKey> {
    let file = console.settings.trial_keys.as_ref()?.join(format!("{}.key", enrolled.user));
    let key = SigningKey::from_line(&console.process.read_file(&file).ok()?)?;
    (enrolled.passkey.key.as_file_key() == Some(&key.verifying_key())).then_some(key)
}

/// A [`PasskeyResponse`] for the browser to send back.
#[derive(Serialize)]
pub struct TrialResponse {
    credential: String,
    assertions: Vec<[String; 3]>,
}

/// Signs a challenge as an authenticator would.
pub fn sign_with_trial_key(console: &Console, site: &Site, params: &TrialParams) -> ApiResult<TrialResponse> {
    let mut user_passkeys = passkeys(&site.bundle).filter(|one| one.user == params.person);
    let (enrolled, key) =
        user_passkeys.find_map(|one| Some((one, trial_key(console, one)?))).ok_or(ApiError::UnknownPasskey)?;
    let simulated = Assertion::simulated(&key, &site.rp_id, &site.origin, &params.challenge.0);
    let assertion =
        [simulated.authenticator_data, simulated.client_data, simulated.signature].map(|part| to_base64(&part));
    Ok(TrialResponse { credential: to_base64(&enrolled.passkey.id), assertions: vec![assertion] })
}
