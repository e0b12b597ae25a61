//! Retirement and destruction of signing keys: a node's admission of the request, and its vote. A majority of votes
//! forms the quorum certificate on which every node acts.

use crate::boot::BootIdentity;
use crate::freeze_ledger::Freezes;
use crate::intent::{VerifiedIntent, check_bundle_version, check_sign_times};
use crate::key_view::KeyView;
use crate::operation::Operation;
use crate::request::{ClearedPermit, Permit};
use crate::veto::while_bundle_active;
use tally_audit::event::EventBody;
use tally_domain::boot::SignedMessage;
use tally_domain::key::KeyRecord;
use tally_domain::key::end::{KeyFacts, KeyRetirement, KeyShape, RetirementVote, key_digest};
use tally_domain::{
    Attempt, ClusterId, DerivationPath, Digest, ExactHsmKeySpec, ExactPurpose, HsmKeyRecord, Intent, KeyName, KeySpec,
    Material, NodeName, Reason, Refusal, Scheme, UnixMillis,
};
use tally_policy::{Bundle, PolicyAction};
use tally_ports::store::{AttemptId, RetirementWrite, Write, WriteBatch};

/// A request to retire or to destroy a key of the client's tenant.
#[derive(Debug)]
pub struct RetirementRequest {
    retirement: KeyRetirement,
    facts: KeyFacts,
    cluster: ClusterId,
    record: Digest,
}

impl RetirementRequest {
    /// Reads the request, with this node's record of the key that it names.
    ///
    /// # Errors
    /// `MALFORMED`; `KEY_NOT_FOUND`, also for another tenant's key; `KEY_PURPOSE` for a KEK or a token domain.
    pub fn read(intent: &Intent, key: KeyView<'_>) -> Result<Self, Refusal> {
        let retirement = KeyRetirement::from_action(intent.action).ok_or_else(|| Refusal::malformed("action"))?;
        if !intent.order(intent.action)?.is_empty() {
            return Err(Refusal::malformed("content"));
        }
        let (facts, cluster, record) = match key {
            KeyView::Threshold(key) if key.tenant == intent.tenant => {
                (threshold_key_facts(key)?, &key.cluster, key.to_bytes())
            }
            KeyView::Hsm(key) if key.tenant == intent.tenant => (hsm_key_facts(key)?, &key.cluster, key.to_bytes()),
            KeyView::Threshold(_) | KeyView::Hsm(_) | KeyView::None => return Err(Reason::KeyNotFound.into()),
        };
        Ok(Self { retirement, facts, cluster: cluster.clone(), record: key_digest(&record) })
    }
}

impl Operation for RetirementRequest {
    const SUPPORTS_APPROVAL: bool = true;

    fn policy_action(&self) -> PolicyAction<'_> {
        PolicyAction::RetireKey(self.retirement, &self.facts)
    }

    fn summary(&self, intent: &Intent, _: &Bundle) -> String {
        format!("{} key {}: {}", self.retirement.as_str(), intent.key, self.facts.shape)
    }
}

pub(crate) fn threshold_key_facts(key: &KeyRecord) -> Result<KeyFacts, Refusal> {
    let root_key = tally_mpc::derive(key.scheme, &key.public_key, &key.chain_code, &DerivationPath::default());
    let public_key = root_key.map_err(|_| Reason::Tampered)?.public_key;
    let evm_address = tally_chains::evm_address(&public_key).ok().filter(|_| key.scheme == Scheme::EcdsaSecp256k1);
    let spec = KeySpec { scheme: key.scheme, purpose: key.purpose, threshold: key.threshold };
    Ok(KeyFacts { shape: KeyShape::Threshold(spec), public_key, evm_address })
}

pub(crate) fn hsm_key_facts(key: &HsmKeyRecord) -> Result<KeyFacts, Refusal> {
    let wrong_purpose =
        |detail| Refusal::new(Reason::KeyPurpose).with("purpose", key.purpose.as_str()).with("detail", detail);
    let public = match &key.material {
        Material::Signing(public) => public,
        Material::Kek { .. } => {
            return Err(wrong_purpose(
                "a KEK is retired one version at a time; use `tally wrap disable` or `tally wrap destroy`",
            ));
        }
        Material::Tokens { .. } => {
            return Err(wrong_purpose(
                "a token domain cannot be retired or destroyed as a key; use `tally domain delete`",
            ));
        }
    };
    let point = public.secp256k1_compressed().filter(|_| key.purpose == ExactPurpose::Transaction);
    let evm_address = point.and_then(|point| tally_chains::evm_address(&point).ok());
    let spec = ExactHsmKeySpec::new(public.scheme(), key.purpose, key.home.clone()).map_err(|_| Reason::Tampered)?;
    Ok(KeyFacts { shape: KeyShape::Hsm(spec), public_key: public.to_spki(), evm_address })
}

/// Checks that a key may be retired or destroyed now. A frozen key can be retired, so an abused key need not be
/// unfrozen first.
///
/// # Errors
/// `KEY_NOT_RETIRED`, `FROZEN`.
pub fn check_key_state(retirement: KeyRetirement, key: &KeyName, freezes: &Freezes) -> Result<(), Refusal> {
    match retirement {
        KeyRetirement::Retire => Ok(()),
        KeyRetirement::Destroy if freezes.is_retired(key) => freezes.check_unfrozen(key),
        KeyRetirement::Destroy => Err(Reason::KeyNotRetired.into()),
    }
}

/// Admits a request to retire or destroy a key. The key's state is checked before the policy, so that no approver is
/// asked needlessly.
///
/// # Errors
/// A [`Refusal`].
pub fn admit_retirement(
    verified: VerifiedIntent,
    key: KeyView<'_>,
    freezes: &Freezes,
    me: &NodeName,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<Permit<RetirementRequest>, Refusal> {
    let intent = verified.intent();
    check_sign_times(intent, now)?;
    check_bundle_version(intent, bundle)?;
    let operation = RetirementRequest::read(intent, key)?;
    check_key_state(operation.retirement, &intent.key, freezes)?;
    Permit::decide(verified, operation, me, bundle, now)
}

impl ClearedPermit<RetirementRequest> {
    /// The vote body, which is the same on every node that permits the request.
    pub fn vote(&self) -> RetirementVote {
        let operation = self.operation();
        let intent = self.intent();
        RetirementVote {
            cluster: operation.cluster.clone(),
            key: intent.key.clone(),
            record: operation.record,
            stage: operation.retirement,
            tenant: intent.tenant.clone(),
            request_id: intent.request_id,
            intent: self.verified().digest(),
        }
    }

    /// Signs this node's vote. Also returns the write batch that must be durable before the vote is sent.
    ///
    /// The vote is this node's part of the result, so it is stored like a released partial signature. The store refuses
    /// it after a rejection or cancellation, and a later cancellation sees that the vote may already have been sent.
    pub fn sign_vote(&self, boot: &BootIdentity, now: UnixMillis) -> (SignedMessage, WriteBatch) {
        let vote = self.vote();
        let message = vote.sign(boot.key(), boot.cert());
        let body = vote.to_bytes();
        let attempt = AttemptId { tenant: vote.tenant, request: vote.request_id, attempt: Attempt(1) };
        // The rows hold the unsigned bytes, so that the node can repeat its vote with the boot key of a later start.
        let mut writes = vec![
            Write::Vote { attempt: attempt.clone(), message: body.clone(), body: body.clone() },
            Write::Release { attempt, partial: body, certificate: Vec::new() },
        ];
        if vote.stage == KeyRetirement::Destroy {
            writes.push(Write::Retirement(vote.key, RetirementWrite::Destroyable));
        }
        let entries = vec![boot.log_entry(now, EventBody::RetirementVoted { vote: message.clone() })];
        (message, while_bundle_active(WriteBatch { writes, log_entries: entries }, self.bundle()))
    }
}
