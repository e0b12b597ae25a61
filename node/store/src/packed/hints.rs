//! Finds a few fields of log entries and results by their numbers in `proto/formats`, without decoding the rest.
//!
//! They say where bytes may repeat, and where a request's entries are. A wrong or missing hint never changes a value.

use prost::encoding::{WireType, decode_key, decode_varint};
use tally_domain::{RequestId, Tenant};

// The fields of `tally.audit.v1.Entry`.
const INTENT_RECEIVED: u32 = 11;
const VOTED: u32 = 13;
const RELEASED: u32 = 14;
const ABANDONED: u32 = 15;
const COMPLETED: u32 = 16;
const APPROVER_DECIDED: u32 = 51;
const CERTIFIED: u32 = 70;

/// `IntentReceived.envelope` and `SignedMessage.signed`.
const ENVELOPE: u32 = 1;
/// `IntentReceived.digest`.
const INTENT_DIGEST: u32 = 2;
/// `Envelope.payload`.
const PAYLOAD: u32 = 1;
/// `SignedMessage.boot_cert`.
const BOOT_CERT: u32 = 2;
/// `QuorumCertificate.votes`.
const VOTES: u32 = 1;
/// `Released.certificate`.
const RELEASED_CERTIFICATE: u32 = 4;
/// `SignResponse.certificate`.
const RESULT_CERTIFICATE: u32 = 5;

/// The type of a boot certificate's envelope, and the field that has it.
const BOOT_CERT_TYPE: &[u8] = b"application/vnd.tally.boot.v1+protobuf";
const PAYLOAD_TYPE: u32 = 2;

/// Boot certificates are kept for ever. One has about 300 bytes, unless a faulty peer has padded it.
const BOOT_CERT_MAX_BYTES: usize = 1024;

/// A request, as its rows name it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestKey<'a> {
    pub tenant: &'a str,
    pub id: [u8; 16],
}

impl<'a> RequestKey<'a> {
    pub fn new(tenant: &'a Tenant, request: &RequestId) -> Self {
        Self { tenant: tenant.as_str(), id: request.0 }
    }
}

/// The request whose rows may repeat parts of this log entry.
pub fn request_of(entry: &[u8]) -> Option<RequestKey<'_>> {
    let (kind, body) = fields(entry).last()?;
    let (message, tenant_field, id_field) = match kind {
        INTENT_RECEIVED => (field(field(body, ENVELOPE)?, PAYLOAD)?, 2, 1),
        VOTED | ABANDONED => (field(field(body, ENVELOPE)?, PAYLOAD)?, 1, 2),
        CERTIFIED => (field(field(field(body, VOTES)?, ENVELOPE)?, PAYLOAD)?, 1, 2),
        RELEASED | COMPLETED => (body, 1, 2),
        APPROVER_DECIDED => (field(body, PAYLOAD)?, 2, 3),
        _ => return None,
    };
    let tenant = str::from_utf8(field(message, tenant_field)?).ok()?;
    Some(RequestKey { tenant, id: field(message, id_field)?.try_into().ok()? })
}

pub fn is_completed(entry: &[u8]) -> bool {
    field(entry, COMPLETED).is_some()
}

/// The digest of the intent, if this entry records the receipt of one.
pub fn received_intent(entry: &[u8]) -> Option<&[u8]> {
    field(field(entry, INTENT_RECEIVED)?, INTENT_DIGEST)
}

/// The boot certificates of the signing votes in a log entry.
pub fn boot_certificates_in_entry(entry: &[u8]) -> Vec<&[u8]> {
    match fields(entry).last() {
        Some((VOTED, vote)) => boot_certificate(vote).into_iter().collect(),
        Some((RELEASED, body)) => in_quorum_certificate(field(body, RELEASED_CERTIFICATE).unwrap_or_default()),
        Some((CERTIFIED, certificate)) => in_quorum_certificate(certificate),
        _ => Vec::new(),
    }
}

/// The boot certificates of the votes in a signature's result.
pub fn boot_certificates_in_result(result: &[u8]) -> Vec<&[u8]> {
    in_quorum_certificate(field(result, RESULT_CERTIFICATE).unwrap_or_default())
}

fn in_quorum_certificate(certificate: &[u8]) -> Vec<&[u8]> {
    fields(certificate).filter_map(|(_, vote)| boot_certificate(vote)).collect()
}

fn boot_certificate(vote: &[u8]) -> Option<&[u8]> {
    field(vote, BOOT_CERT)
        .filter(|found| found.len() <= BOOT_CERT_MAX_BYTES && field(found, PAYLOAD_TYPE) == Some(BOOT_CERT_TYPE))
}

fn field(message: &[u8], number: u32) -> Option<&[u8]> {
    fields(message).find_map(|(found, bytes)| (found == number).then_some(bytes))
}

/// The length-delimited fields of a message with their numbers, as far as it is well formed.
fn fields(mut message: &[u8]) -> impl Iterator<Item = (u32, &[u8])> {
    std::iter::from_fn(move || {
        while !message.is_empty() {
            let (number, kind) = decode_key(&mut message).ok()?;
            let value = decode_varint(&mut message).ok()?;
            match kind {
                WireType::Varint => {}
                WireType::LengthDelimited => return Some((number, message.split_off(..usize::try_from(value).ok()?)?)),
                _ => return None,
            }
        }
        None
    })
}
