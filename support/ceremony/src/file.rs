//! The files of a transcript. Each is a DSSE envelope in JSON with exactly one signature.
//!
//! A file's name follows from its record and its signer. Folders can therefore be merged by copying, in any order.

use crate::record::{Closing, Console, Exception, Opening, Person, PersonKey, StepRecord};
use crate::{Invalid, require};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use tally_domain::dsse::{Envelope, Signature, SigningKey, content_digest};
use tally_domain::passkey::{ApproverKey, AssertionRules, Passkey, RelyingParty, SignatureWeight};

/// The maximum number of files: four for each of [`crate::cast::TASKS_MAX`] tasks.
pub const FILES_MAX: usize = 2_048;

/// The maximum size of a file. The largest is a closing record that lists [`FILES_MAX`] files.
pub const FILE_MAX_BYTES: usize = 1024 * 1024;

/// The maximum size of all files, which are held in memory together.
pub const FOLDER_MAX_BYTES: usize = 64 * 1024 * 1024;

/// The files of a folder, by name.
pub type Files = BTreeMap<String, Vec<u8>>;

/// Whether a run is real. The modes have different payload types, so no signature is valid in both.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    Real,
    Rehearsal,
}

impl Mode {
    fn payload_type(self, kind: &str) -> String {
        let mode = if self == Self::Real { "ceremony" } else { "rehearsal" };
        format!("application/vnd.tally.{mode}.{kind}.v1+json")
    }
}

/// The body of any record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum Body {
    Opening(Box<Opening>),
    Step(Box<StepRecord>),
    Exception(Box<Exception>),
    Closing(Box<Closing>),
}

impl Body {
    fn kind(&self) -> &'static str {
        match self {
            Self::Opening(_) => "opening",
            Self::Step(_) => "step",
            Self::Exception(_) => "exception",
            Self::Closing(_) => "closing",
        }
    }

    /// The record's name in commands and file names, such as `exception-2`.
    pub fn label(&self) -> String {
        match self {
            Self::Step(record) => format!("step-{}", record.step),
            Self::Exception(exception) => format!("exception-{}", exception.number),
            Self::Opening(_) | Self::Closing(_) => self.kind().into(),
        }
    }

    /// The envelope without a signature.
    pub fn envelope(&self, mode: Mode) -> Envelope {
        Envelope { payload_type: mode.payload_type(self.kind()), payload: to_json(self), signatures: Vec::new() }
    }

    /// Parses an envelope's payload. It does not verify a signature.
    ///
    /// # Errors
    /// [`Invalid`] for anything that [`Body::envelope`] would not have written.
    pub fn read(envelope: &Envelope) -> Result<(Mode, Self), Invalid> {
        for mode in [Mode::Real, Mode::Rehearsal] {
            let is = |kind| envelope.payload_type == mode.payload_type(kind);
            let body = match &envelope.payload {
                payload if is("opening") => Self::Opening(from_json(payload)?),
                payload if is("step") => Self::Step(from_json(payload)?),
                payload if is("exception") => Self::Exception(from_json(payload)?),
                payload if is("closing") => Self::Closing(from_json(payload)?),
                _ => continue,
            };
            return Ok((mode, body));
        }
        Err(Invalid("it has a payload type that this program does not know".into()))
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct EnvelopeJson {
    #[serde(rename = "payloadType")]
    payload_type: String,
    payload: String,
    signatures: Vec<SignatureJson>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct SignatureJson {
    keyid: String,
    sig: String,
}

fn to_json(value: &impl Serialize) -> Vec<u8> {
    // Serialization fails only for maps whose keys are not strings, and the records have none.
    serde_json::to_vec(value).unwrap_or_default()
}

/// Parses JSON that has the one encoding that [`to_json`] writes.
fn from_json<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Result<T, Invalid> {
    let value = serde_json::from_slice(bytes).ok().filter(|value| to_json(value) == bytes);
    value.ok_or_else(|| Invalid("it is not a record of a ceremony, or it was changed after it was written".into()))
}

/// Returns the file of an envelope. It has no line break, so tools that convert line endings leave it alone.
pub fn encode(envelope: &Envelope) -> Vec<u8> {
    let signature = |one: &Signature| SignatureJson { keyid: one.key_id.clone(), sig: STANDARD.encode(&one.signature) };
    to_json(&EnvelopeJson {
        payload_type: envelope.payload_type.clone(),
        payload: STANDARD.encode(&envelope.payload),
        signatures: envelope.signatures.iter().map(signature).collect(),
    })
}

/// Reads the file of an envelope.
///
/// # Errors
/// [`Invalid`] for anything that [`encode`] would not have written, and unless there is exactly one signature.
pub fn decode(file: &[u8]) -> Result<Envelope, Invalid> {
    require!(file.len() <= FILE_MAX_BYTES, "it is larger than {FILE_MAX_BYTES} bytes");
    let EnvelopeJson { payload_type, payload, signatures } = from_json(file)?;
    let bytes = |text: &str| STANDARD.decode(text).map_err(|_| Invalid("it has invalid Base64".into()));
    let [SignatureJson { keyid, sig }] = &signatures[..] else {
        return Err(Invalid("it does not have exactly one signature".into()));
    };
    let signatures = vec![Signature { key_id: keyid.clone(), signature: bytes(sig)? }];
    Ok(Envelope { payload_type, payload: bytes(&payload)?, signatures })
}

/// The name of the file that holds this person's signature of a record.
pub fn name(body: &Body, envelope: &Envelope, signer: &Person) -> String {
    format!("{}.{:.16}.{}.json", body.label(), content_digest(envelope).to_string(), signer.name)
}

/// Returns the envelope with only this key's signature.
pub fn sign(envelope: &Envelope, key: &SigningKey) -> Envelope {
    key.seal(&envelope.payload_type, envelope.payload.clone())
}

/// A participant's passkey, or `None` if the participant has a key file or the run has no consoles.
pub fn passkey(person: &Person, console: Option<&Console>) -> Option<Passkey> {
    let (PersonKey::Passkey(key), Some(Console { rp_id, pages, pages_needed })) = (&person.key, console) else {
        return None;
    };
    let party = RelyingParty { id: rp_id.clone(), consoles: pages.clone(), consoles_needed: *pages_needed };
    let relying_party = Arc::new(party);
    let rules = AssertionRules::AnyDevice;
    Some(Passkey { id: Vec::new(), key: key.clone(), synced: false, relying_party, rules })
}

/// Whether the envelope's only signature is this person's, and was made at enough consoles if it is a passkey's.
pub(crate) fn is_signed_by(envelope: &Envelope, person: &Person, console: Option<&Console>) -> bool {
    let [signature] = &envelope.signatures[..] else { return false };
    if signature.key_id != person.key.key_id() {
        return false;
    }
    let key = match &person.key {
        PersonKey::File(key) => Some(ApproverKey::File((**key).clone())),
        PersonKey::Passkey(_) => passkey(person, console).map(ApproverKey::Passkey),
    };
    key.and_then(|key| key.verify(envelope, &signature.signature)) == Some(SignatureWeight::Full)
}
