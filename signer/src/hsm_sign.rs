//! Signing with a key in this node's HSM. This node alone runs the same admission checks, in the same order, as for a
//! threshold key. A result is built only from a verified signature.

use crate::admit::{Opened, check_bundle_version, check_sign_times, expect_action, payload};
use crate::approval::unless_rejected;
use crate::boot::BootIdentity;
use crate::claims::{self};
use crate::freeze::{Freezes, unless_frozen};
use crate::request::{Ask, Permit, Started, complete};
use crate::result::{JobResult, SignResult, WireSignature};
use prost::Message as _;
use tally_chains::{Decoded, Job, Jobs, ToSign};
use tally_domain::facts::Facts;
use tally_domain::key::KeyState;
use tally_domain::ports::store::{Step, Write};
use tally_domain::roster::Roster;
use tally_domain::{Action, Digest, HsmKeyRecord, HsmScheme, Intent, NodeName, PublicKey, Reason, Refusal, UnixMillis};
use tally_policy::{Bundle, PolicyAction};

/// A signing request as decoded by the key's home node. It is not necessarily permitted.
#[derive(Debug, Clone)]
#[must_use]
pub struct HsmSubject {
    opened: Opened,
    record: HsmKeyRecord,
    public_key: PublicKey,
    facts: Facts,
    jobs: Jobs,
    account_nonce: Option<u64>,
}

impl HsmSubject {
    /// The request.
    pub fn opened(&self) -> &Opened {
        &self.opened
    }

    /// The intent.
    pub fn intent(&self) -> &Intent {
        self.opened.intent()
    }

    /// The key.
    pub fn record(&self) -> &HsmKeyRecord {
        &self.record
    }

    /// The key's signature scheme.
    pub fn scheme(&self) -> HsmScheme {
        self.public_key.scheme()
    }

    /// The facts that this node decoded.
    pub fn facts(&self) -> &Facts {
        &self.facts
    }

    /// The signatures to make.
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
pub fn must_be_home(home: &NodeName, me: &NodeName, roster: &Roster) -> Result<(), Refusal> {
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
pub fn subject(opened: Opened, record: &HsmKeyRecord, state: KeyState) -> Result<HsmSubject, Refusal> {
    let intent = opened.intent();
    expect_action(intent, Action::Sign)?;
    if record.tenant != intent.tenant || record.name != intent.key {
        return Err(Reason::KeyNotFound.into());
    }
    if state != KeyState::Active {
        return Err(Reason::KeyNotActive.into());
    }
    let Decoded { facts, jobs, account_nonce } = payload::for_hsm_key(opened.edition(), intent, record)?;
    let public_key = record.public_key().ok_or(Reason::KeyPurpose)?.clone();
    Ok(HsmSubject { record: record.clone(), public_key, facts, jobs, account_nonce, opened })
}

impl Ask for HsmSubject {
    const MAY_WAIT: bool = true;

    fn policy_action(&self) -> PolicyAction<'_> {
        PolicyAction::Sign(&self.facts)
    }

    fn summary(&self, _: &Intent, bundle: &Bundle) -> String {
        tally_policy::summary(bundle, &self.facts)
    }

    fn digest(&self, _: &Opened) -> Digest {
        self.digest_to_sign()
    }

    fn effect_id(&self, bundle: &Bundle) -> Option<Digest> {
        let sender = || self.public_key.secp256k1_compressed();
        claims::once(bundle, self.intent(), &self.facts, self.account_nonce, sender)
    }
}

impl Started<HsmSubject> {
    /// Accepts the HSM's signatures, one per job. If any fails to verify under the recorded key, none is released.
    ///
    /// # Errors
    /// `HSM` when it does not verify; `INTERNAL` when it does not fit the transaction.
    pub fn complete(self, signatures: Vec<Vec<u8>>) -> Result<Completed, Refusal> {
        let (_, subject, work) = self.into_parts();
        completed(subject, &work.task().rule, signatures)
    }
}

/// Verifies a result that another node has permitted, signed with its HSM and stored. This node stores the result too,
/// but its audit log does not record it as this node's signature.
///
/// # Errors
/// `PROTOCOL_VIOLATION` unless the bytes are exactly the result of that key signing this request.
pub fn check_others(subject: HsmSubject, bytes: &[u8]) -> Result<Completed, Refusal> {
    let violation = || Refusal::new(Reason::ProtocolViolation).with("round", "complete");
    let result = SignResult::decode(bytes).map_err(|_| violation())?;
    let signatures = result.each().map(|(signature, ..)| signature.bytes.clone()).collect();
    let completed = completed(subject, &result.rule, signatures).map_err(|_| violation())?;
    if completed.to_bytes() == bytes { Ok(completed) } else { Err(violation()) }
}

fn completed(subject: HsmSubject, rule: &str, signatures: Vec<Vec<u8>>) -> Result<Completed, Refusal> {
    let HsmSubject { record, public_key, jobs, .. } = &subject;
    if signatures.len() != jobs.count() {
        return Err(Reason::Bug.into());
    }
    let verified = |(job, bytes): (&Job, Vec<u8>)| {
        public_key.verify(job.to_sign.message(), &bytes).map_err(|_| Reason::Hsm)?;
        let recovery_id = match &job.to_sign {
            ToSign::Digest(digest) => public_key.recovery_id(&digest.0, &bytes).unwrap_or_default().into(),
            ToSign::Message(_) | ToSign::Output { .. } => 0,
        };
        Ok(JobResult::new(job, public_key.to_spki(), WireSignature { bytes, recovery_id }))
    };
    let verified = jobs.iter().zip(signatures).map(verified).collect::<Result<_, Refusal>>()?;
    let result = SignResult { home: record.home.as_str().into(), ..SignResult::new(subject.intent(), rule, verified)? };
    Ok(Completed { subject, result })
}

/// A permitted and verified signature. It may be sent only after [`Completed::step`] is durable.
#[derive(Debug)]
#[must_use]
pub struct Completed {
    subject: HsmSubject,
    result: SignResult,
}

impl Completed {
    /// Returns the write batch that stores and logs the result. The batch fails if the key is frozen or the request is
    /// rejected by commit time.
    pub fn step(&self, boot: &BootIdentity, now: UnixMillis) -> Step {
        let intent = self.subject.intent();
        let leaf = boot.leaf(now, self.result.to_event(&self.subject.opened, &self.subject.jobs));
        unless_frozen(unless_rejected(Step { writes: vec![self.write(now)], leaves: vec![leaf] }, intent), &intent.key)
    }

    /// The write that answers the request.
    pub fn write(&self, now: UnixMillis) -> Write {
        complete(self.subject.intent(), self.to_bytes(), now)
    }

    /// The answer, byte for byte as it is stored.
    pub fn to_bytes(&self) -> Vec<u8> {
        self.result.encode_to_vec()
    }
}

/// Decides whether this node signs with a key in its own HSM. The cheapest checks run first, as for a threshold key. A
/// voter makes the same decision, with the key's home node as `me`.
///
/// # Errors
/// A [`Refusal`]; `HOME_NODE` when the key lives elsewhere.
pub fn admit_hsm_sign(
    opened: Opened,
    (record, state): (&HsmKeyRecord, KeyState),
    me: &NodeName,
    freezes: &Freezes,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<Permit<HsmSubject>, Refusal> {
    expect_action(opened.intent(), Action::Sign)?;
    if record.tenant != opened.intent().tenant {
        return Err(Reason::KeyNotFound.into());
    }
    must_be_home(&record.home, me, bundle.roster())?;
    check_sign_times(opened.intent(), now)?;
    check_bundle_version(opened.intent(), bundle)?;
    let subject = subject(opened.under(bundle), record, state)?;
    freezes.check(&subject.intent().key)?;
    Permit::decide(subject.opened.clone(), subject, me, bundle, now)
}
