//! Signing with a key in this node's HSM. This node alone runs the same admission checks, in the same order, as for a
//! threshold key. A result is built only from a verified signature.

use crate::approval::unless_rejected;
use crate::boot::BootIdentity;
use crate::ceremony;
use crate::exclusion_key::exclusion_key;
use crate::freeze::unless_frozen;
use crate::freeze_ledger::Freezes;
use crate::intent::{VerifiedIntent, check_bundle_version, check_window_times, expect_action};
use crate::key_view::KeyView;
use crate::operation::Operation;
use crate::request::{ClearedPermit, Permit, complete};
use crate::result::{JobResult, SignResult, WireSignature};
use crate::sign_permit::payload;
use prost::Message as _;
use tally_chains::{Decoded, Job, Jobs, ToSign};
use tally_domain::facts::Facts;
use tally_domain::key::KeyState;
use tally_domain::roster::Roster;
use tally_domain::{
    Action, Digest, Edition, ExactHsmScheme, HsmKeyRecord, HsmPublicKey, Intent, NodeName, Reason, Refusal, UnixMillis,
};
use tally_policy::{Bundle, PolicyAction};
use tally_ports::store::{Write, WriteBatch};

/// A signing request as decoded by the key's home node. It is not necessarily permitted.
#[derive(Debug, Clone)]
#[must_use]
pub struct HsmSignRequest {
    verified: VerifiedIntent,
    record: HsmKeyRecord,
    public_key: HsmPublicKey,
    facts: Facts,
    jobs: Jobs,
    account_nonce: Option<u64>,
}

impl HsmSignRequest {
    /// The facts that another edition's decoders find in the content.
    ///
    /// # Errors
    /// As [`decode_hsm_sign_request`].
    pub fn facts_under(&self, edition: Edition) -> Result<Facts, Refusal> {
        payload::for_hsm_key(edition, self.verified.intent(), &self.record).map(|decoded| decoded.facts)
    }

    pub fn verified(&self) -> &VerifiedIntent {
        &self.verified
    }

    pub fn intent(&self) -> &Intent {
        self.verified.intent()
    }

    pub fn record(&self) -> &HsmKeyRecord {
        &self.record
    }

    /// The key's signature scheme.
    pub fn scheme(&self) -> ExactHsmScheme {
        self.public_key.scheme()
    }

    /// The facts that this node decoded.
    pub fn facts(&self) -> &Facts {
        &self.facts
    }

    /// Whether the request is for a JWT, which can be signed only while its client presents the signing input.
    pub fn is_jwt(&self) -> bool {
        matches!(self.facts, Facts::Jwt(_))
    }

    pub fn jobs(&self) -> &Jobs {
        &self.jobs
    }

    /// One digest that stands for what is to be signed, for votes.
    pub fn digest_to_sign(&self) -> Digest {
        self.jobs.digest()
    }
}

/// Refuses a request for another node's key, and sends the client to that node.
///
/// # Errors
/// `HOME_NODE` with its name and address.
pub fn check_is_home(home: &NodeName, me: &NodeName, roster: &Roster) -> Result<(), Refusal> {
    if home == me {
        return Ok(());
    }
    let refusal = Refusal::new(Reason::HomeNode).with("node", home.as_str());
    Err(match roster.node(home) {
        Some(node) => refusal.with("address", &node.address),
        None => refusal,
    })
}

/// Decodes a request to sign against its key: state, purpose, path, content.
///
/// # Errors
/// `KEY_NOT_FOUND`, `KEY_NOT_ACTIVE`, `KEY_PURPOSE`, `KEY_SCHEME`, `PARAMETER_RANGE`, `TX_UNPARSEABLE`, `TX_TYPE`,
/// `TYPED_DATA_INVALID`, `CHAIN_MISMATCH`,
/// `MALFORMED`.
pub fn decode_hsm_sign_request(
    verified: VerifiedIntent,
    record: &HsmKeyRecord,
    state: KeyState,
) -> Result<HsmSignRequest, Refusal> {
    let intent = verified.intent();
    expect_action(intent, Action::Sign)?;
    if record.tenant != intent.tenant || record.name != intent.key {
        return Err(Reason::KeyNotFound.into());
    }
    if state != KeyState::Active {
        return Err(Reason::KeyNotActive.into());
    }
    let Decoded { facts, jobs, account_nonce } = payload::for_hsm_key(verified.edition(), intent, record)?;
    let public_key = record.public_key().ok_or(Reason::KeyPurpose)?.clone();
    Ok(HsmSignRequest { record: record.clone(), public_key, facts, jobs, account_nonce, verified })
}

impl Operation for HsmSignRequest {
    const SUPPORTS_APPROVAL: bool = true;

    fn policy_action(&self) -> PolicyAction<'_> {
        PolicyAction::Sign(&self.facts)
    }

    fn summary(&self, intent: &Intent, bundle: &Bundle) -> String {
        tally_policy::summary(bundle, intent, &self.facts)
    }

    fn digest(&self, _: &VerifiedIntent) -> Digest {
        self.digest_to_sign()
    }

    fn exclusion_key(&self, bundle: &Bundle) -> Option<Digest> {
        let sender = || self.public_key.secp256k1_compressed();
        exclusion_key(bundle, self.intent(), &self.facts, self.account_nonce, sender)
    }
}

impl ClearedPermit<HsmSignRequest> {
    /// Accepts the HSM's signatures, one per job. If any fails to verify under the recorded key, none is returned.
    ///
    /// # Errors
    /// `HSM` if a signature does not verify; an internal error if the signed transaction cannot be assembled.
    pub fn complete(self, signatures: Vec<Vec<u8>>) -> Result<HsmSignResult, Refusal> {
        let (_, sign_request, work) = self.into_parts();
        verified_result(sign_request, &work.task().rule, signatures)
    }
}

/// Verifies a result that another node has permitted, signed with its HSM and stored. This node stores the result too,
/// but its audit log does not record it as this node's signature.
///
/// # Errors
/// `PROTOCOL_VIOLATION` unless the bytes are exactly the result of that key signing this request.
pub fn verify_peer_result(sign_request: HsmSignRequest, bytes: &[u8]) -> Result<HsmSignResult, Refusal> {
    let violation = || Refusal::new(Reason::ProtocolViolation).with("round", "complete");
    let result = SignResult::decode(bytes).map_err(|_| violation())?;
    let signatures = result.iter_signatures().map(|(signature, ..)| signature.bytes.clone()).collect();
    let verified_result = verified_result(sign_request, &result.rule, signatures).map_err(|_| violation())?;
    if verified_result.to_bytes() == bytes { Ok(verified_result) } else { Err(violation()) }
}

fn verified_result(
    sign_request: HsmSignRequest,
    rule: &str,
    signatures: Vec<Vec<u8>>,
) -> Result<HsmSignResult, Refusal> {
    let HsmSignRequest { record, public_key, jobs, .. } = &sign_request;
    if signatures.len() != jobs.count() {
        return Err(Reason::Bug.into());
    }
    let verified = |(job, bytes): (&Job, Vec<u8>)| {
        public_key.verify(job.to_sign.message(), &bytes).map_err(|_| Reason::Hsm)?;
        let recovery_id = match &job.to_sign {
            ToSign::Digest(digest) => public_key.recovery_id(&digest.0, &bytes).unwrap_or_default().into(),
            ToSign::LongDigest(_) | ToSign::Message(_) | ToSign::Output { .. } => 0,
        };
        Ok(JobResult::new(job, public_key.to_spki(), WireSignature { bytes, recovery_id }))
    };
    let verified = jobs.iter().zip(signatures).map(verified).collect::<Result<_, Refusal>>()?;
    let result =
        SignResult { home: record.home.as_str().into(), ..SignResult::new(sign_request.intent(), rule, verified)? };
    Ok(HsmSignResult { sign_request, result })
}

/// A permitted and verified signature. It may be sent only after [`HsmSignResult::batch`] is durable.
#[derive(Debug)]
#[must_use]
pub struct HsmSignResult {
    sign_request: HsmSignRequest,
    result: SignResult,
}

impl HsmSignResult {
    /// Returns the write batch that stores and logs the result. The batch fails if the key is frozen or the request is
    /// rejected by commit time.
    pub fn batch(&self, boot: &BootIdentity, now: UnixMillis) -> WriteBatch {
        let intent = self.sign_request.intent();
        let entry = boot.log_entry(now, self.result.to_event(&self.sign_request.verified, &self.sign_request.jobs));
        unless_frozen(
            unless_rejected(WriteBatch { writes: vec![self.write(now)], log_entries: vec![entry] }, intent),
            &intent.key,
        )
    }

    /// The write that stores the result under the request ID.
    pub fn write(&self, now: UnixMillis) -> Write {
        complete(self.sign_request.intent(), self.to_bytes(), now)
    }

    /// The answer, byte for byte as it is stored.
    pub fn to_bytes(&self) -> Vec<u8> {
        self.result.encode_to_vec()
    }
}

/// Decides whether this node signs with a key in its own HSM. A JWT is checked against its signing input before the
/// policy is evaluated, so that no approver is asked about a description that is false.
///
/// # Errors
/// A [`Refusal`]; `HOME_NODE` when the key lives elsewhere.
pub fn admit_at_home(
    verified: VerifiedIntent,
    jwt_signing_input: &[u8],
    key: (&HsmKeyRecord, KeyState),
    me: &NodeName,
    freezes: &Freezes,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<Permit<HsmSignRequest>, Refusal> {
    let sign_request = check_request(verified, key, me, freezes, bundle, now)?;
    if sign_request.is_jwt() {
        crate::jwt::check(sign_request.intent().payload(), jwt_signing_input, bundle.edition(), now)?;
    }
    Permit::decide(sign_request.verified.clone(), sign_request, me, bundle, now)
}

/// Makes the decision of [`admit_at_home`] from the intent alone, as a voter does. `home` is the key's home node.
///
/// # Errors
/// As [`admit_at_home`].
pub fn admit_hsm_sign(
    verified: VerifiedIntent,
    key: (&HsmKeyRecord, KeyState),
    home: &NodeName,
    freezes: &Freezes,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<Permit<HsmSignRequest>, Refusal> {
    let sign_request = check_request(verified, key, home, freezes, bundle, now)?;
    Permit::decide(sign_request.verified.clone(), sign_request, home, bundle, now)
}

/// The cheapest checks run first, as for a threshold key.
fn check_request(
    verified: VerifiedIntent,
    (record, state): (&HsmKeyRecord, KeyState),
    me: &NodeName,
    freezes: &Freezes,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<HsmSignRequest, Refusal> {
    expect_action(verified.intent(), Action::Sign)?;
    if record.tenant != verified.intent().tenant {
        return Err(Reason::KeyNotFound.into());
    }
    check_is_home(&record.home, me, bundle.roster())?;
    check_window_times(verified.intent(), bundle, now)?;
    check_bundle_version(verified.intent(), bundle)?;
    let sign_request = decode_hsm_sign_request(verified.with_bundle_edition(bundle), record, state)?;
    freezes.check(&sign_request.intent().key)?;
    ceremony::check_closed(sign_request.intent(), KeyView::Hsm(record), bundle)?;
    Ok(sign_request)
}
