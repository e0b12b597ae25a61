//! The one result of a request, as bytes that every node stores and returns unchanged.

use crate::boot::BootIdentity;
use crate::intent::VerifiedIntent;
use crate::release::sign_inputs;
use crate::reservations::ballot::key_ids_match;
use crate::sign_permit::SignRequest;
use prost::Message as _;
use std::collections::BTreeMap;
use tally_audit::event::{EventBody, LoggedSignature};
use tally_chains::{Assembled, Job, Jobs, ProducedSignature};
use tally_domain::detached::{ContentId, ContentRef};
use tally_domain::roster::Roster;
use tally_domain::transaction::TransactionContent;
use tally_domain::vote::{QuorumCertificate, VoteBody};
use tally_domain::{
    ContentKind, Digest, ExactAction, Intent, NodeName, PayloadKind, Reason, Refusal, Scheme, SignerSet, UnixMillis,
    WalletFormat,
};
use tally_mpc::{Signature, derive_output, verify};
use tally_ports::store::{Write, WriteBatch};

/// The `format` of a BIP-137 signature. It has no signed payload, because the client chooses the header byte.
const BIP137_FORMAT: &str = "bip137";

/// The result; field numbers are those of `SignResponse` in `proto/`, so that the stored bytes are the answer.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SignResult {
    /// The signature, or the first of several. The same goes for `public_key` and `signed_bytes`.
    #[prost(message, optional, tag = "1")]
    pub signature: Option<WireSignature>,
    /// The complete transaction; empty for messages.
    #[prost(bytes = "vec", tag = "2")]
    pub signed_payload: Vec<u8>,
    /// The (derived) public key. For Taproot this is the output key, and for an HSM key its SubjectPublicKeyInfo.
    #[prost(bytes = "vec", tag = "3")]
    pub public_key: Vec<u8>,
    /// The rule that permitted it.
    #[prost(string, tag = "4")]
    pub rule: String,
    /// The votes of the signers only. Each signer stores the other voters' votes with its released partial. Absent for
    /// an HSM key.
    #[prost(message, optional, tag = "5")]
    pub certificate: Option<QuorumCertificate>,
    /// The signed bytes. For a Taproot output with scripts, their Merkle root is appended.
    #[prost(bytes = "vec", tag = "6")]
    pub signed_bytes: Vec<u8>,
    /// The node whose HSM signed; empty for a threshold key.
    #[prost(string, tag = "7")]
    pub home: String,
    /// All signatures in order, if the request asks for a list of them; else empty.
    #[prost(message, repeated, tag = "9")]
    pub signatures: Vec<JobResult>,
    /// The name of the [`WalletFormat`], for Bitcoin and Solana content. In that case `signed_payload` is not stored,
    /// and [`SignResult::assemble`] builds it.
    #[prost(string, tag = "10")]
    pub format: String,
    /// The id of such a transaction, if it has all its signatures.
    #[prost(string, tag = "11")]
    pub transaction_id: String,
    /// The content from which such a result is assembled. It is never sent to clients.
    #[prost(message, optional, tag = "100")]
    pub source: Option<ContentSource>,
}

/// The content of an intent, or a reference to it in the audit log.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ContentSource {
    /// The content, unless it is detached.
    #[prost(bytes = "vec", tag = "1")]
    pub content: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    id: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    sha256: Vec<u8>,
    #[prost(uint64, tag = "4")]
    size: u64,
    /// Whether the content is that of the exact action `sign_transaction`, which encloses the transaction.
    #[prost(bool, tag = "5")]
    is_exact: bool,
}

impl ContentSource {
    fn from_intent(intent: &Intent) -> Self {
        let is_exact = intent.kind == ExactAction::KIND;
        let Some((content_ref, id)) = intent.detached.zip(intent.content_id()) else {
            return Self { content: intent.content.clone(), is_exact, ..Self::default() };
        };
        Self {
            content: Vec::new(),
            id: id.0.0.into(),
            sha256: content_ref.sha256().0.into(),
            size: content_ref.size() as u64,
            is_exact,
        }
    }

    /// The reference to the content, if it is detached.
    pub fn detached(&self) -> Option<(ContentRef, ContentId)> {
        Some((ContentRef::new(Digest::from_slice(&self.sha256)?, self.size)?, ContentId(Digest::from_slice(&self.id)?)))
    }
}

/// One of several signatures; field numbers are those of `ListedSignature` in `proto/`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct JobResult {
    #[prost(message, required, tag = "1")]
    pub signature: WireSignature,
    /// As [`SignResult::public_key`].
    #[prost(bytes = "vec", tag = "2")]
    pub public_key: Vec<u8>,
    /// As [`SignResult::signed_bytes`].
    #[prost(bytes = "vec", tag = "3")]
    pub signed_bytes: Vec<u8>,
    /// The derivation path of the child key that signed.
    #[prost(uint32, repeated, tag = "4")]
    pub path: Vec<u32>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct WireSignature {
    /// 64 bytes, or more for P-384 and RSA.
    #[prost(bytes = "vec", tag = "1")]
    pub bytes: Vec<u8>,
    /// ECDSA only.
    #[prost(uint32, tag = "2")]
    pub recovery_id: u32,
}

impl JobResult {
    pub(crate) fn new(job: &Job, public_key: Vec<u8>, signature: WireSignature) -> Self {
        Self { signature, public_key, signed_bytes: job.to_sign.to_bytes(), path: job.path.steps().to_vec() }
    }
}

impl SignResult {
    /// Builds a result from verified signatures, without a quorum certificate or home node yet.
    pub(crate) fn new(intent: &Intent, rule: &str, all: Vec<JobResult>) -> Result<Self, Refusal> {
        let JobResult { signature, public_key, signed_bytes, .. } = all.first().ok_or(Reason::Bug)?.clone();
        let signed_payload = match intent.payload_kind() {
            Ok(PayloadKind::EvmTransaction) => signed_transaction(intent.payload(), &signature).ok_or(Reason::Bug)?,
            _ => Vec::new(),
        };
        let wallet = intent.wallet_format();
        let is_list =
            all.len() > 1 || intent.kind == ContentKind::RawDigests || wallet.is_some_and(|kind| !kind.is_message());
        let mut result = Self {
            signature: Some(signature),
            signed_payload,
            public_key,
            rule: rule.into(),
            signed_bytes,
            signatures: if is_list { all } else { Vec::new() },
            ..Self::default()
        };
        if intent.payload_kind().is_ok_and(|kind| kind == PayloadKind::Bip137Message) {
            result.format = BIP137_FORMAT.into();
        }
        if let Some(kind) = wallet {
            result.format = kind.spec().name.into();
            result.source = Some(ContentSource::from_intent(intent));
            result.transaction_id = result.assemble(&intent.content)?.transaction_id;
        }
        Ok(result)
    }

    /// Rebuilds the signatures, the signed payload and the transaction ID from the log, for a request that has shrunk
    /// to a tombstone. The result has no rule, quorum certificate or home node.
    ///
    /// # Errors
    /// `INTERNAL` if the signatures do not belong to the intent.
    pub fn from_log(intent: &Intent, logged: &[LoggedSignature]) -> Result<Self, Refusal> {
        let job = |one: &LoggedSignature| JobResult {
            signature: WireSignature {
                bytes: one.signature.clone(),
                recovery_id: recovery_id(one).unwrap_or(0).into(),
            },
            public_key: one.public_key.clone(),
            signed_bytes: one.to_sign.clone(),
            path: one.path.steps().to_vec(),
        };
        Self::new(intent, "", logged.iter().map(job).collect())
    }

    /// The request's content with the signatures in it, for a result that has a `format`.
    ///
    /// # Errors
    /// `INTERNAL` if the signatures do not belong to that content.
    pub fn assemble(&self, content: &[u8]) -> Result<Assembled, Refusal> {
        let signatures = self.iter_signatures().map(|(wire, public_key, signed_bytes)| ProducedSignature {
            public_key,
            signed_bytes,
            signature: &wire.bytes,
        });
        let kind = WalletFormat::parse(&self.format).ok_or(Reason::Bug)?;
        let is_exact = self.source.as_ref().is_some_and(|source| source.is_exact);
        let transaction = is_exact.then(|| TransactionContent::from_intent_content(content).ok_or(Reason::Bug));
        let transaction = transaction.transpose()?;
        let content = transaction.as_ref().map_or(content, TransactionContent::payload);
        Ok(tally_chains::assemble(kind, content, &signatures.collect::<Vec<_>>()).map_err(|_| Reason::Bug)?)
    }

    /// Each signature with its public key and signed bytes, in order, whether there is one or several.
    pub fn iter_signatures(&self) -> impl Iterator<Item = (&WireSignature, &[u8], &[u8])> {
        let first = self.signature.iter().map(|signature| (signature, &*self.public_key, &*self.signed_bytes));
        first.chain(self.signatures.iter().skip(1).map(|one| (&one.signature, &*one.public_key, &*one.signed_bytes)))
    }

    /// The result as the log records it.
    pub(crate) fn to_event(&self, verified: &VerifiedIntent, jobs: &Jobs) -> EventBody {
        let intent = verified.intent();
        let signatures =
            jobs.iter().zip(self.iter_signatures()).map(|(job, (signature, public_key, to_sign))| LoggedSignature {
                path: job.path.clone(),
                signature: signature.bytes.clone(),
                public_key: public_key.to_vec(),
                to_sign: to_sign.to_vec(),
            });
        EventBody::Completed {
            tenant: intent.tenant.clone(),
            request_id: intent.request_id,
            intent_digest: verified.digest(),
            key: intent.key.clone(),
            signatures: signatures.collect(),
        }
    }
}

/// The recovery ID of a secp256k1 signature, which the log omits.
fn recovery_id(logged: &LoggedSignature) -> Option<u8> {
    if let Ok(hsm_key) = tally_domain::PublicKey::from_spki(&logged.public_key) {
        return hsm_key.recovery_id(logged.to_sign.as_slice().try_into().ok()?, &logged.signature);
    }
    (0..2).find(|id: &u8| {
        let wire = WireSignature { bytes: logged.signature.clone(), recovery_id: (*id).into() };
        signature_from_wire(Scheme::EcdsaSecp256k1, &wire)
            .is_some_and(|signature| verify(Scheme::EcdsaSecp256k1, &logged.public_key, &logged.to_sign, &signature))
    })
}

fn signed_transaction(content: &[u8], signature: &WireSignature) -> Option<Vec<u8>> {
    let Signature::Ecdsa { r, s, recovery_id } = signature_from_wire(Scheme::EcdsaSecp256k1, signature)? else {
        return None;
    };
    tally_chains::signed_transaction(content, r, s, recovery_id).ok()
}

/// Builds the result from signatures, one for each job.
///
/// # Errors
/// `INTERNAL` if a signature is missing, does not verify under its derived key, or cannot be inserted into the
/// transaction. Nothing is then returned or stored.
pub fn build(
    sign_request: &SignRequest,
    rule: &str,
    signatures: &[Signature],
    certificate: QuorumCertificate,
) -> Result<SignResult, Refusal> {
    build_with(sign_request, rule, signatures, certificate, verify)
}

/// Like [`build`], for signatures that this node has just combined from the [`sign_inputs`] of `sign_request`.
/// Combining has already verified them.
pub(crate) fn from_combined(
    sign_request: &SignRequest,
    rule: &str,
    signatures: &[Signature],
    certificate: QuorumCertificate,
) -> Result<SignResult, Refusal> {
    build_with(sign_request, rule, signatures, certificate, |_, _, _, _| true)
}

fn build_with(
    sign_request: &SignRequest,
    rule: &str,
    signatures: &[Signature],
    certificate: QuorumCertificate,
    verify: fn(Scheme, &[u8], &[u8], &Signature) -> bool,
) -> Result<SignResult, Refusal> {
    let record = sign_request.record();
    let jobs = sign_request.jobs();
    if signatures.len() != jobs.count() {
        return Err(Reason::Bug.into());
    }
    let verified = |(job, signature): (&Job, &Signature)| {
        let root = &record.public_key;
        let merkle_root = job.to_sign.merkle_root();
        let key = derive_output(record.scheme, root, &record.chain_code, &job.path, merkle_root).ok()?.public_key;
        let verifies = verify(record.scheme, &key, job.to_sign.message(), signature);
        verifies.then(|| JobResult::new(job, key, signature_to_wire(signature)))
    };
    let verified = jobs.iter().zip(signatures).map(verified).collect::<Option<_>>().ok_or(Reason::Bug)?;
    let certificate = Some(certificate.signers_part(usize::from(record.threshold.t())));
    Ok(SignResult { certificate, ..SignResult::new(sign_request.intent(), rule, verified)? })
}

/// Combines the stored partials of an earlier attempt into the request's result.
///
/// # Errors
/// `SESSION_ABORTED` if the partials do not combine into a valid signature for every job.
pub fn combine(
    sign_request: &SignRequest,
    vote: &VoteBody,
    certificate: QuorumCertificate,
    partials: &BTreeMap<NodeName, Vec<u8>>,
) -> Result<SignResult, Refusal> {
    let error = || Refusal::new(Reason::SessionAborted).with("round", "recover");
    let record = sign_request.record();
    let by_party = partials.iter().filter_map(|(node, bytes)| Some((record.party(node)?, bytes.clone()))).collect();
    let parties: Vec<_> = vote.signers.iter().filter_map(|signer| record.party(signer)).collect();
    let signers = SignerSet::new(record.threshold, &parties).map_err(|_| error())?;
    let inputs = sign_inputs(sign_request, &vote.session, &vote.nonce_binding);
    let signatures = tally_mpc::batch::combine(&by_party, record, &signers, &inputs).map_err(|_| error())?;
    build(sign_request, &vote.rule, &signatures, certificate)
}

/// Checks a result that another node gives for a request that this node has decoded itself: the certificate must be for
/// this very intent and rule, and every signature must verify under the key.
///
/// # Errors
/// `PROTOCOL_VIOLATION` if the result fails verification.
pub fn check(bytes: &[u8], sign_request: &SignRequest, roster: &Roster) -> Result<SignResult, Refusal> {
    let error = || Refusal::new(Reason::ProtocolViolation).with("round", "complete");
    let mut result = SignResult::decode(bytes).map_err(|_| error())?;
    let certificate = result.certificate.take().ok_or_else(error)?;
    // The signers may have been replaced since. Their old identity keys alone cannot forge a result, because the
    // signature must verify too.
    let verified =
        roster.verify_with_history(|past_roster| certificate.open_signers(past_roster).map(|body| (body, past_roster)));
    let (body, past_roster) = verified.map_err(|_| error())?;
    if !certificate.votes.iter().all(|vote| key_ids_match(vote, past_roster)) {
        return Err(error());
    }
    let intent = sign_request.intent();
    let record = sign_request.record();
    let matches_request = body.tenant == intent.tenant
        && body.request_id == intent.request_id
        && body.intent_digest == sign_request.verified().digest()
        && body.digest == sign_request.digest_to_sign()
        && body.rule == result.rule
        && body.signers.len() == usize::from(record.threshold.t())
        && body.signers.iter().all(|s| record.party(s).is_some());
    if !matches_request {
        return Err(error());
    }
    let signatures: Option<Vec<_>> =
        result.iter_signatures().map(|(wire, ..)| signature_from_wire(record.scheme, wire)).collect();
    let rebuilt =
        build(sign_request, &result.rule, &signatures.ok_or_else(error)?, certificate).map_err(|_| error())?;
    if rebuilt.encode_to_vec() == bytes { Ok(rebuilt) } else { Err(error()) }
}

fn signature_to_wire(signature: &Signature) -> WireSignature {
    let recovery_id = match signature {
        Signature::Ecdsa { recovery_id, .. } => u32::from(*recovery_id),
        Signature::Ed25519(_) | Signature::Bip340(_) => 0,
    };
    WireSignature { bytes: signature.to_bytes().to_vec(), recovery_id }
}

fn signature_from_wire(scheme: Scheme, wire: &WireSignature) -> Option<Signature> {
    let bytes: [u8; 64] = wire.bytes.as_slice().try_into().ok()?;
    match scheme {
        Scheme::EcdsaSecp256k1 => {
            let (r, s) = bytes.split_first_chunk::<32>()?;
            let recovery_id = u8::try_from(wire.recovery_id).ok()?;
            Some(Signature::Ecdsa { r: *r, s: s.try_into().ok()?, recovery_id })
        }
        Scheme::Ed25519 => Some(Signature::Ed25519(bytes)),
        Scheme::Taproot => Some(Signature::Bip340(bytes)),
    }
}

/// Returns the write batch that stores and logs a result.
pub fn complete_batch(
    sign_request: &SignRequest,
    result: &SignResult,
    boot: &BootIdentity,
    now: UnixMillis,
) -> WriteBatch {
    let intent = sign_request.intent();
    let entry = boot.log_entry(now, result.to_event(sign_request.verified(), sign_request.jobs()));
    let write = Write::Complete {
        tenant: intent.tenant.clone(),
        request: intent.request_id,
        result: result.encode_to_vec(),
        at: now,
    };
    WriteBatch { writes: vec![write], log_entries: vec![entry] }
}
