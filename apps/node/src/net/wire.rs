//! Converts wire types to domain types and back. Only the node uses wire types; the crates below it do not.
//!
//! Functions named `*_from_proto` convert from the protobuf types, and those named `*_to_proto` convert to them.

mod fence;
mod freeze;
pub mod reply;
pub mod write_batch;

pub use fence::*;
pub use freeze::*;
use tally_domain::activation::BundleCertificate;
use tally_domain::boot::SignedMessage;
use tally_domain::dsse::{Envelope, Signature};
use tally_domain::key::KeyCertificate;
use tally_domain::spki::ethereum_signature;
use tally_domain::vote::QuorumCertificate;
use tally_domain::{Action, Reason, Refusal, RequestId, Tenant};
use tally_ports::hsm::{HsmStatus, Latency};
use tally_ports::store::{RequestRow, RequestState};
use tally_proto::v1;
pub use tally_signer::host::SessionKey;

/// The envelope that a call must carry.
///
/// # Errors
/// `MALFORMED` when there is none.
pub fn envelope_from_proto(envelope: Option<v1::Envelope>) -> Result<Envelope, Refusal> {
    let e = envelope.ok_or_else(|| Refusal::new(Reason::Malformed).with("field", "intent"))?;
    let signatures = e.signatures.into_iter().map(|s| Signature { key_id: s.key_id, signature: s.signature }).collect();
    Ok(Envelope { payload: e.payload, payload_type: e.payload_type, signatures })
}

pub fn envelope_to_proto(e: &Envelope) -> v1::Envelope {
    let signatures = e
        .signatures
        .iter()
        .map(|s| v1::EnvelopeSignature { key_id: s.key_id.clone(), signature: s.signature.clone() })
        .collect();
    v1::Envelope { payload: e.payload.clone(), payload_type: e.payload_type.clone(), signatures }
}

/// Envelopes from the wire; the caller checks their signatures.
pub fn envelopes_from_proto(envelopes: Vec<v1::Envelope>) -> Vec<Envelope> {
    envelopes.into_iter().filter_map(|e| envelope_from_proto(Some(e)).ok()).collect()
}

/// Converts a node's signed message from the wire. The caller verifies its signatures.
pub fn signed_message_from_proto(s: v1::Statement) -> SignedMessage {
    let part = |e| envelope_from_proto(e).ok();
    SignedMessage { signed: part(s.signed), boot_cert: part(s.boot_cert) }
}

/// Converts a node's signed message to its wire form.
pub fn signed_message_to_proto(s: &SignedMessage) -> v1::Statement {
    v1::Statement {
        signed: s.signed.as_ref().map(envelope_to_proto),
        boot_cert: s.boot_cert.as_ref().map(envelope_to_proto),
    }
}

/// Converts a quorum certificate from the wire. The caller verifies it.
pub fn certificate_from_proto(c: v1::Certificate) -> QuorumCertificate {
    QuorumCertificate { votes: c.votes.into_iter().map(signed_message_from_proto).collect() }
}

/// Converts a quorum certificate to its wire form.
pub fn certificate_to_proto(c: &QuorumCertificate) -> v1::Certificate {
    v1::Certificate { votes: c.votes.iter().map(signed_message_to_proto).collect() }
}

/// A key certificate from the wire; the caller checks it.
pub fn key_certificate_from_proto(statements: Vec<v1::Statement>) -> KeyCertificate {
    KeyCertificate { signed_records: statements.into_iter().map(signed_message_from_proto).collect() }
}

/// Reads a session's id.
///
/// # Errors
/// `MALFORMED` when it is not 16 bytes.
pub fn session(bytes: &[u8]) -> Result<SessionKey, Refusal> {
    bytes.try_into().map_err(|_| Refusal::new(Reason::Malformed).with("field", "session"))
}

/// Reads a request's full name: its tenant and id.
///
/// # Errors
/// `MALFORMED`.
pub fn request_name(tenant: &str, request: &[u8]) -> Result<(Tenant, RequestId), Refusal> {
    let field = |f| Refusal::new(Reason::Malformed).with("field", f);
    let tenant = Tenant::parse(tenant).map_err(|_| field("tenant"))?;
    let request = RequestId::from_slice(request).ok_or_else(|| field("request_id"))?;
    Ok((tenant, request))
}

/// The HSM's status as clients see it.
pub fn hsm_to_proto(s: HsmStatus) -> v1::HsmStatus {
    let latency = |l: Latency| v1::HsmLatency {
        operation: l.operation.into(),
        count: l.count,
        p50_us: l.p50_us,
        p99_us: l.p99_us,
    };
    v1::HsmStatus {
        ok: s.fault.is_none(),
        module: s.module,
        model: s.model,
        label: s.label,
        serial: s.serial,
        sessions: s.sessions,
        error: s.fault.map(|fault| fault.to_string()).unwrap_or_default(),
        capabilities: s.capabilities,
        breaker: s.breaker.to_string(),
        queued: s.queued,
        hung: s.hung_workers,
        pin: s.pin.to_string(),
        proven_ms_ago: s.last_signed_ms_ago,
        latencies: s.latencies.into_iter().map(latency).collect(),
        hardware: s.hardware,
        firmware: s.firmware,
        cryptoki: s.cryptoki,
        isolation: s.isolation.to_string(),
        process: s.process,
        restarts: s.restarts,
        warnings: s.warnings,
        standby: s.standby.map(|other| Box::new(hsm_to_proto(*other))),
    }
}

/// A signature's result as clients see it: the bytes that all nodes store, and its Ethereum form if it has one.
///
/// # Errors
/// [`prost::DecodeError`] when the bytes are not a valid result.
pub fn result_to_proto(result: &[u8]) -> Result<v1::SignResponse, prost::DecodeError> {
    let mut signed: v1::SignResponse = prost::Message::decode(result)?;
    if let Some(signature) =
        signed.signature.as_ref().filter(|_| signed.signed_payload.is_empty() && signed.format.is_empty())
    {
        let encoded = ethereum_signature(&signed.public_key, &signature.bytes, signature.recovery_id);
        signed.ethereum_signature = encoded.map(Vec::from).unwrap_or_default();
    }
    Ok(signed)
}

/// A request as clients see it.
pub fn request_to_proto(row: RequestRow) -> v1::Request {
    let (state, reason, result) = match row.state {
        RequestState::Received => (v1::RequestState::Received, String::new(), None),
        RequestState::Refused(reason) => (v1::RequestState::Refused, reason, None),
        RequestState::Completed(bytes) => {
            let signed = row.reserved_id.action == Action::Sign;
            let result = signed.then(|| result_to_proto(&bytes).ok()).flatten();
            (v1::RequestState::Completed, String::new(), result)
        }
    };
    v1::Request {
        tenant: row.reserved_id.tenant.to_string(),
        request_id: row.reserved_id.request.0.to_vec(),
        client: row.reserved_id.client.to_string(),
        key: row.reserved_id.key.to_string(),
        action: row.reserved_id.action.as_str().into(),
        intent_digest: row.reserved_id.intent_digest.0.to_vec(),
        state: state.into(),
        reason,
        result,
        received_at_ms: row.reserved_id.at.0,
        updated_at_ms: row.updated_at.0,
        pending: None,
        said: Vec::new(),
        archived: false,
    }
}

/// A tombstone as the clients of its tenant see it. It has nothing that they could not see of the whole request.
pub fn tombstone_to_proto(tombstone: tally_ports::store::Tombstone) -> v1::Request {
    use tally_ports::store::TombstoneOutcome::{Completed, Refused, Unknown};
    let state = match tombstone.outcome {
        Completed => RequestState::Completed(Vec::new()),
        Refused(code) => RequestState::Refused(code),
        Unknown => RequestState::Received,
    };
    let row =
        RequestRow { updated_at: tombstone.reserved_id.at, reserved_id: tombstone.reserved_id, state, position: 0 };
    v1::Request { result: None, archived: true, ..request_to_proto(row) }
}

/// The votes that activate a bundle, from the wire; the caller checks them.
pub fn bundle_certificate_from_proto(votes: Vec<v1::Statement>) -> BundleCertificate {
    BundleCertificate { votes: votes.into_iter().map(signed_message_from_proto).collect() }
}
