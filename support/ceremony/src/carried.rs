//! The *signing file*, which carries a record to the console and its passkey signature back
//! (`apps/console/src/ceremony/signing-file.ts`).
//!
//! The file holds no text for display. The console derives what it shows from the record, and from the opening record
//! whose digest the record contains.

use crate::file::FILE_MAX_BYTES;
use crate::{Invalid, require};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use prost::Message as _;
use serde::{Deserialize, Serialize};
use tally_domain::dsse::{Envelope, Signature};
use tally_domain::passkey::{Assertion, BadAssertion, CONSOLES_NEEDED_MAX, Passkey, PasskeySignature};

/// The maximum size of a signing file: two records, and room for the assertions.
pub const SIGNING_FILE_MAX_BYTES: usize = 3 * FILE_MAX_BYTES;

const FORMAT: &str = "tally-signing-file-1";

/// All bytes are in base64url without padding.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct SigningFile {
    format: String,
    opening: Record,
    record: Record,
    /// The passkey's credential ID, with which the next console asks for the same passkey.
    credential: Option<String>,
    /// For each console: the authenticator data, the client data and the signature.
    assertions: Vec<[String; 3]>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Record {
    #[serde(rename = "payloadType")]
    payload_type: String,
    payload: String,
}

impl From<&Envelope> for Record {
    fn from(envelope: &Envelope) -> Self {
        Self { payload_type: envelope.payload_type.clone(), payload: URL_SAFE_NO_PAD.encode(&envelope.payload) }
    }
}

/// Returns the file that a participant opens in the console. For the opening record, pass it twice.
pub fn request(opening: &Envelope, record: &Envelope) -> String {
    let opening = opening.into();
    let record = record.into();
    let file = SigningFile { format: FORMAT.into(), opening, record, credential: None, assertions: Vec::new() };
    // Serialization fails only for maps whose keys are not strings.
    serde_json::to_string(&file).unwrap_or_default() + "\n"
}

/// Reads a file that the console has saved, and returns its record with the signature of one of `passkeys`. The caller
/// must check that it is the expected record.
///
/// # Errors
/// [`Invalid`] unless one of the passkeys has signed the record at enough consoles.
pub fn response(file: &str, passkeys: &[Passkey]) -> Result<Envelope, Invalid> {
    let (mut envelope, assertions) = parse(file)?;
    let mut cause = BadAssertion::Signature;
    for passkey in passkeys {
        let canonical =
            |one: &Assertion| Assertion { signature: passkey.key.canonical(one.signature.clone()), ..one.clone() };
        let assertions = assertions.iter().map(canonical).collect();
        let signature = PasskeySignature { assertions, batch: Vec::new() }.encode_to_vec();
        match passkey.verify(&envelope, &signature) {
            Ok(consoles) => {
                let needed = passkey.relying_party.consoles_needed;
                require!(
                    consoles >= needed,
                    "the passkey has signed at {consoles} of the {needed} consoles that `pages_needed` requires; \
                     open this file in the console of another node, and sign it there too"
                );
                envelope.signatures.push(Signature { key_id: passkey.to_string(), signature });
                return Ok(envelope);
            }
            Err(BadAssertion::Signature) => {}
            Err(other) => cause = other,
        }
    }
    Err(Invalid(match cause {
        BadAssertion::Signature => "the file was not signed with the passkey of a participant".into(),
        BadAssertion::Challenge => {
            "the passkey signed something other than the record in this file; the file was changed, or a console is \
             faulty or compromised"
                .into()
        }
        other => other.to_string(),
    }))
}

fn parse(file: &str) -> Result<(Envelope, Vec<Assertion>), Invalid> {
    require!(file.len() <= SIGNING_FILE_MAX_BYTES, "the file is larger than {SIGNING_FILE_MAX_BYTES} bytes");
    let malformed =
        || Invalid("this is not a file that the console's ceremony page has saved, or it is damaged".into());
    let parsed = serde_json::from_str::<SigningFile>(file.trim_start_matches('\u{feff}')).ok();
    let SigningFile { record, assertions, .. } = parsed
        .filter(|file| file.format == FORMAT && file.assertions.len() <= CONSOLES_NEEDED_MAX)
        .ok_or_else(malformed)?;
    require!(
        !assertions.is_empty(),
        "the file has no signature yet; open it in the console, sign it, and use the file that the console saves"
    );
    let bytes = |text: &String| URL_SAFE_NO_PAD.decode(text).map_err(|_| malformed());
    let assertion = |[authenticator, client, signature]: &[String; 3]| -> Result<Assertion, Invalid> {
        let authenticator_data = bytes(authenticator)?;
        let client_data = bytes(client)?;
        Ok(Assertion { authenticator_data, client_data, signature: bytes(signature)? })
    };
    let assertions = assertions.iter().map(assertion).collect::<Result<_, _>>()?;
    let payload = bytes(&record.payload)?;
    Ok((Envelope { payload, payload_type: record.payload_type, signatures: Vec::new() }, assertions))
}
