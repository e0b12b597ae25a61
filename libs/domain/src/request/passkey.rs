//! Passkeys: credentials with which console users sign in a browser (WebAuthn level 3, section 7.2; `docs/adr/0026`).
//!
//! The challenge is the digest of the bytes that a file-based key would sign. A passkey can therefore sign any
//! envelope, and every node and auditor can verify it without the console. Verification is stateless. The signature
//! counter is ignored, because synced passkeys have none.

mod client_data;
mod key;
mod mnemonic;

pub use key::CredentialKey;
pub use mnemonic::mnemonic;

use crate::base::digest::{Digest, TaggedHash};
use crate::base::edition::{Edition, EditionRule};
use crate::base::ids::NodeName;
use crate::crypto::dsse::{Envelope, SigningKey, VerifyingKey, content_digest};
pub use crate::records::{Assertion, PasskeySignature};
use crate::request::approval::APPROVAL_TYPE;
use crate::request::intent::decode_canonical;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use client_data::ClientData;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

/// Maximum approvals covered by one assertion, enough for a morning's payments. Each approval carries the digests of
/// the whole batch.
pub const BATCH_MAX: usize = 50;

/// Maximum number of consoles that a bundle may require, and so of assertions in a signature.
pub const CONSOLES_NEEDED_MAX: usize = 3;

/// Maximum signature size. A typical one has 300 bytes per console, and 32 of the largest still fit in a peer message.
pub const SIGNATURE_MAX_BYTES: usize = 5 * 1024;

/// Maximum sizes of client data and authenticator extensions. Browsers send about 250 bytes of client data and no
/// extensions.
const CLIENT_DATA_MAX_BYTES: usize = 1024;
const EXTENSIONS_MAX_BYTES: usize = 1024;

/// The prefix of a passkey's key ID.
pub const PREFIX: &str = "passkey:";

/// Flags of authenticator data (section 6.1).
const USER_PRESENT: u8 = 0x01;
const USER_VERIFIED: u8 = 0x04;
const BACKUP_ELIGIBLE: u8 = 0x08;
const BACKED_UP: u8 = 0x10;
const NEW_CREDENTIAL: u8 = 0x40;
const HAS_EXTENSIONS: u8 = 0x80;

/// The cluster as a WebAuthn relying party.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RelyingParty {
    /// The domain that passkeys are made for.
    pub id: String,
    /// The origin of each node's console. All are distinct.
    pub consoles: BTreeMap<NodeName, String>,
    /// The number of consoles at which an approver must sign an approval, an admin a bundle, or an operator an
    /// unfreeze.
    pub consoles_needed: usize,
}

/// An enrolled passkey.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Passkey {
    /// The id by which its authenticator finds it.
    pub id: Vec<u8>,
    /// Its public key, and with that its algorithm.
    pub key: CredentialKey,
    /// Whether it may be copied to other devices.
    pub synced: bool,
    /// The relying party that it belongs to.
    pub relying_party: Arc<RelyingParty>,
    /// The rules that the bundle sets for its assertions.
    pub rules: AssertionRules,
}

/// The checks that differ between bundles. They are part of the passkey, so that nodes and auditors apply the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum AssertionRules {
    /// The client data has a fixed layout, and the "backup eligible" flag is the same as at enrolment.
    #[default]
    EditionTwo,
    /// The client data is any JSON object. The flag may change, as it does when some password managers are updated.
    AnyDevice,
    /// The client data is any JSON object, and the flag is not set.
    DeviceBound,
}

impl AssertionRules {
    /// The rules for a user, who may be in a group that requires device-bound passkeys.
    pub fn new(edition: Edition, is_device_bound: bool) -> Self {
        if edition.lacks(EditionRule::DeviceBoundPasskeys) {
            Self::EditionTwo
        } else if is_device_bound {
            Self::DeviceBound
        } else {
            Self::AnyDevice
        }
    }

    /// Whether the passkey can sign an unfreeze for a client that its user operates. It can from edition 3.
    pub fn allows_unfreeze(self) -> bool {
        match self {
            Self::EditionTwo => false,
            Self::AnyDevice | Self::DeviceBound => true,
        }
    }
}

/// Why a passkey's signature is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BadAssertion {
    /// It is too long, or not in WebAuthn's format.
    #[error("the passkey's response is malformed")]
    Form,
    /// It signs a different challenge.
    #[error(
        "the passkey signed a different challenge than the one for this operation: reload the console and sign \
         again"
    )]
    Challenge,
    /// It comes from a console that the bundle does not list, or twice from one console.
    #[error("the passkey was used at a console that console.toml does not list, or twice at the same console")]
    Origin,
    /// It was made in a cross-origin frame.
    #[error("the passkey was used in a cross-origin frame")]
    Frame,
    /// For another relying party.
    #[error(
        "the passkey is for another `rp_id` (WebAuthn domain): use a passkey that was enrolled for this \
         cluster's console"
    )]
    Party,
    /// User presence or user verification (PIN or biometrics) is missing.
    #[error("the device did not verify its user: set up a PIN, face recognition or a fingerprint on it")]
    Unverified,
    /// Synced although it was enrolled as bound to its device, or the reverse.
    #[error(
        "the passkey's `synced` state has changed since it was enrolled: enrol it again, or ask the admins to set \
         `edition = 3` in bundle.toml, which accepts this change outside device-bound groups"
    )]
    Backup,
    /// Synced although its user is in a group that requires device-bound passkeys.
    #[error(
        "the passkey can now be synced to other devices, but its user is in a group that requires device-bound \
         passkeys: enrol a security key"
    )]
    NotDeviceBound,
    /// The client data is valid, but not in the layout that edition 2 requires.
    #[error(
        "this browser formats the passkey's response in a way that needs bundle edition 3, as some Android browsers \
         do: use another browser, or ask the admins to set `edition = 3` in bundle.toml"
    )]
    NeedsEditionThree,
    /// The cryptographic verification failed.
    #[error("the passkey's signature does not verify")]
    Signature,
}

impl Passkey {
    /// Verifies a signature over an envelope's content. Returns the number of consoles at which it was made, which is
    /// at least one.
    ///
    /// # Errors
    /// [`BadAssertion`].
    pub fn verify(&self, envelope: &Envelope, signature: &[u8]) -> Result<usize, BadAssertion> {
        let within_size_limit = signature.len() <= SIGNATURE_MAX_BYTES;
        let decoded = within_size_limit.then(|| decode_canonical::<PasskeySignature>(signature).ok()).flatten();
        let decoded = decoded.filter(|decoded| (1..=CONSOLES_NEEDED_MAX).contains(&decoded.assertions.len()));
        let PasskeySignature { assertions, batch } = decoded.ok_or(BadAssertion::Form)?;
        let envelope_digest = content_digest(envelope);
        let challenge = if batch.is_empty() {
            envelope_digest
        } else {
            challenge_if_in_batch(&batch, envelope_digest, &envelope.payload_type)?
        };
        let consoles = assertions.iter().map(|assertion| self.check(challenge.as_bytes(), assertion));
        let consoles = consoles.collect::<Result<BTreeSet<_>, _>>()?;
        if consoles.len() == assertions.len() { Ok(consoles.len()) } else { Err(BadAssertion::Origin) }
    }

    /// Verifies one assertion, and returns the node at whose console it was made.
    ///
    /// # Errors
    /// [`BadAssertion`].
    pub fn check(&self, challenge: &[u8], assertion: &Assertion) -> Result<&NodeName, BadAssertion> {
        let console = self.check_client_data(challenge, &assertion.client_data)?;
        self.check_authenticator(&assertion.authenticator_data)?;
        self.key.verify(&assertion.signed(), &assertion.signature).map_err(|_| BadAssertion::Signature)?;
        Ok(console)
    }

    fn check_client_data(&self, challenge: &[u8], client_data: &[u8]) -> Result<&NodeName, BadAssertion> {
        let text = std::str::from_utf8(client_data).ok().filter(|text| text.len() <= CLIENT_DATA_MAX_BYTES);
        let text = text.ok_or(BadAssertion::Form)?;
        let as_json = || ClientData::from_json(text).and_then(|data| self.console_of(challenge, &data));
        match self.rules {
            AssertionRules::AnyDevice | AssertionRules::DeviceBound => as_json(),
            // JSON is parsed only to name the cause of a rejection.
            AssertionRules::EditionTwo => ClientData::from_fixed_layout(text)
                .and_then(|data| self.console_of(challenge, &data))
                .map_err(|cause| if as_json().is_ok() { BadAssertion::NeedsEditionThree } else { cause }),
        }
    }

    fn console_of(&self, challenge: &[u8], data: &ClientData) -> Result<&NodeName, BadAssertion> {
        if data.challenge != URL_SAFE_NO_PAD.encode(challenge) {
            return Err(BadAssertion::Challenge);
        }
        if data.is_cross_origin {
            return Err(BadAssertion::Frame);
        }
        let console = self.relying_party.consoles.iter().find(|(_, origin)| **origin == data.origin);
        console.map(|(node, _)| node).ok_or(BadAssertion::Origin)
    }

    fn check_authenticator(&self, data: &[u8]) -> Result<(), BadAssertion> {
        let Some((rp_id_hash, [flags, _, _, _, _, extensions @ ..])) = data.split_first_chunk::<32>() else {
            return Err(BadAssertion::Form);
        };
        let has = |flag: u8| flags & flag != 0;
        let extensions_match_flag = has(HAS_EXTENSIONS) != extensions.is_empty();
        if has(NEW_CREDENTIAL) || !extensions_match_flag || extensions.len() > EXTENSIONS_MAX_BYTES {
            Err(BadAssertion::Form)
        } else if rp_id_hash != Digest::of(self.relying_party.id.as_bytes()).as_bytes() {
            Err(BadAssertion::Party)
        } else if !has(USER_PRESENT) || !has(USER_VERIFIED) {
            Err(BadAssertion::Unverified)
        } else {
            self.check_backup_flags(has(BACKUP_ELIGIBLE), has(BACKED_UP))
        }
    }

    fn check_backup_flags(&self, is_eligible: bool, is_backed_up: bool) -> Result<(), BadAssertion> {
        match self.rules {
            // Section 6.1.3 forbids this combination.
            _ if is_backed_up && !is_eligible => Err(BadAssertion::Form),
            AssertionRules::EditionTwo if is_eligible != self.synced => Err(BadAssertion::Backup),
            AssertionRules::DeviceBound if is_eligible => Err(BadAssertion::NotDeviceBound),
            _ => Ok(()),
        }
    }

    /// Returns the weight of the envelope's only signature, or `None` if this passkey did not make it.
    pub fn verify_sole(&self, envelope: &Envelope, payload_type: &str) -> Option<SignatureWeight> {
        let [sole_signature] = envelope.signatures.as_slice() else { return None };
        let claimed_fingerprint =
            sole_signature.key_id.strip_prefix(PREFIX).filter(|_| envelope.payload_type == payload_type);
        let fingerprint_matches = claimed_fingerprint
            .is_some_and(|claimed_fingerprint| claimed_fingerprint == self.key.fingerprint().to_string());
        if fingerprint_matches { self.weigh(envelope, &sole_signature.signature) } else { None }
    }

    fn weigh(&self, envelope: &Envelope, signature: &[u8]) -> Option<SignatureWeight> {
        let is_enough = self.verify(envelope, signature).ok()? >= self.relying_party.consoles_needed;
        Some(if is_enough { SignatureWeight::Full } else { SignatureWeight::TooFewConsoles })
    }
}

/// `passkey:` and the fingerprint, as envelopes name it.
impl fmt::Display for Passkey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}", self.key.fingerprint())
    }
}

/// Returns the challenge of a batch that contains this approval. Only approvals may be batched, because a console could
/// hide other payloads in the list.
fn challenge_if_in_batch(
    batch: &[Vec<u8>],
    envelope_digest: Digest,
    payload_type: &str,
) -> Result<Digest, BadAssertion> {
    let digests: Option<Vec<_>> = batch.iter().map(|digest| Digest::from_slice(digest)).collect();
    let digests = digests.filter(|all| (2..=BATCH_MAX).contains(&all.len()) && all.is_sorted_by(|a, b| a < b));
    let digests = digests.filter(|_| payload_type == APPROVAL_TYPE).ok_or(BadAssertion::Form)?;
    if digests.contains(&envelope_digest) { Ok(batch_challenge(&digests)) } else { Err(BadAssertion::Challenge) }
}

/// Returns the challenge for a batch of approvals. The digests must be in ascending order.
pub fn batch_challenge(digests: &[Digest]) -> Digest {
    digests.iter().fold(TaggedHash::new("tally/v1/approvals"), |hash, digest| hash.field(&digest.0)).finish()
}

impl Assertion {
    /// Simulates a browser and a device-bound authenticator with a file-based key. Used in tests, and to try the
    /// console without a device.
    pub fn simulated(key: &SigningKey, rp_id: &str, origin: &str, challenge: &[u8]) -> Self {
        let challenge = URL_SAFE_NO_PAD.encode(challenge);
        let client_data =
            format!(r#"{{"type":"webauthn.get","challenge":"{challenge}","origin":"{origin}","crossOrigin":false}}"#);
        let authenticator_data =
            [&Digest::of(rp_id.as_bytes()).0[..], &[USER_PRESENT | USER_VERIFIED], &[0; 4]].concat();
        let unsigned = Self { authenticator_data, client_data: client_data.into(), signature: Vec::new() };
        Self { signature: key.sign(&unsigned.signed()), ..unsigned }
    }

    /// Whether the authenticator reports that the passkey may be copied to other devices.
    pub fn is_backup_eligible(&self) -> bool {
        self.authenticator_data.get(32).is_some_and(|flags| flags & BACKUP_ELIGIBLE != 0)
    }

    /// The bytes that the authenticator signs.
    pub fn signed(&self) -> Vec<u8> {
        [&self.authenticator_data[..], &Digest::of(&self.client_data).0].concat()
    }
}

/// A key of an approver, console user or admin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ApproverKey {
    /// A key whose private half the `tally` CLI reads from a file.
    File(VerifyingKey),
    /// A passkey, which signs in the web console.
    Passkey(Passkey),
}

/// The authority that a valid signature carries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SignatureWeight {
    /// The signature has full authority.
    Full,
    /// A passkey signature from fewer consoles than the bundle requires. It can stop an operation, but cannot permit
    /// one.
    TooFewConsoles,
}

impl ApproverKey {
    /// Checks one of an envelope's signatures; `None` if it is not this key's.
    pub fn verify(&self, envelope: &Envelope, signature: &[u8]) -> Option<SignatureWeight> {
        match self {
            Self::File(key) => {
                let signed = crate::crypto::dsse::pae(&envelope.payload_type, &envelope.payload);
                key.verify(&signed, signature).ok().map(|()| SignatureWeight::Full)
            }
            Self::Passkey(key) => key.weigh(envelope, signature),
        }
    }
}

impl From<VerifyingKey> for ApproverKey {
    fn from(key: VerifyingKey) -> Self {
        Self::File(key)
    }
}

impl fmt::Display for ApproverKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(key) => write!(f, "{key}"),
            Self::Passkey(key) => write!(f, "{key}"),
        }
    }
}
