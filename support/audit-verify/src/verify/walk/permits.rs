//! The permit that each kind of entry needs. A "permit" is a logged policy decision that allows a request. It must be
//! earlier in the same log.

use super::Walk;
use super::approvals::LAST_PERMITS;
use super::id_reuse::SUPERSEDED;
use crate::verify::finding::{BundleProblem, FreezeProblem, KekProblem, Problem, TokenProblem};
use crate::verify::ledger::RequestKey;
use crate::verify::machines::{Machine, MachineId};
use crate::verify::prepare::{Opened, OpenedVote};
use crate::verify::signature::KeyKind;
use crate::verify::state::{Field, Tag};
use std::rc::Rc;
use tally_audit::event::{
    BundleEvent, CardActionTaken, CausingRequest, DomainChanged, EventBody, KekChanged, KekCreated, KekUsed, TokensUsed,
};
use tally_domain::activation::{BundleVeto, VetoParams};
use tally_domain::boot::SignedMessage;
use tally_domain::digest::TaggedHash;
use tally_domain::freeze::{FreezeSpec, Unfreeze, UnfreezeSpec};
use tally_domain::key::KeyRecord;
use tally_domain::key::change::{Holders, ShareChangeParams};
use tally_domain::key::end::RetirementVote;
use tally_domain::key::epoch::EpochVote;
use tally_domain::{ActionKind, Digest, Epoch, Freeze, HsmKeyRecord, Intent, KeyName, Material, RequestId, Tenant};

/// The bundles under which each log has permitted an intent or a [`share_change`]. `None` stands for any bundle.
const PERMITS: Field<Digest, (MachineId, Option<Digest>), ()> = Field::new(Tag::Permit);

impl Walk<'_> {
    /// Returns the finding for an entry that lacks its permit. An invalid entry is left to the handler of its kind.
    ///
    /// The match has no wildcard, so that a new kind of entry does not compile until it is listed here.
    pub(super) fn missing_permit(&self, body: &EventBody, opened: &Opened) -> Option<Problem> {
        match body {
            EventBody::Voted { vote } => match opened {
                Opened::Vote(vote) => self.unpermitted_vote(vote),
                _ => self.unpermitted_vote(&self.cx.preparer.vote(vote, &self.roster).ok()?),
            },
            // Any node may learn of a threshold signature, but only the home node logs that of an HSM key.
            EventBody::Completed { tenant, request_id, intent_digest, key, signatures } => {
                let kind = match opened {
                    Opened::Signatures(opened) => opened.kind,
                    _ => self.cx.preparer.signatures(key, signatures)?.kind,
                };
                (kind == KeyKind::Hsm && !self.permits_request(*intent_digest, None, tenant, *request_id))
                    .then_some(Problem::SignatureNotPermitted { request: *request_id })
            }
            EventBody::KeyPending { record } => self.unpermitted_share(KeyRecord::from_bytes(record).ok()?),
            EventBody::HsmKeyPending { record } => self.unpermitted_hsm_key(HsmKeyRecord::from_bytes(record).ok()?),
            EventBody::EpochVoted { vote } => self.unpermitted_epoch_vote(vote),
            EventBody::RetirementVoted { vote } => self.unpermitted_retirement_vote(vote),
            EventBody::Frozen { message } => self.unpermitted_freeze(message),
            EventBody::UnfreezeVoted { message } => self.unpermitted_unfreeze_vote(message),
            EventBody::Bundle(BundleEvent::Vetoed { message }) => self.unpermitted_veto(message),

            // These name their intent. Their handlers compare the operation with it.
            EventBody::KekCreated(KekCreated { cause, kek, .. })
            | EventBody::KekChanged(KekChanged { cause: Some(cause), kek, .. })
            | EventBody::Wrapped(KekUsed { cause, kek, .. }) => (!self.permits_cause(cause))
                .then(|| KekProblem::NotPermitted { request: cause.request_id, kek: kek.clone() }.into()),
            EventBody::DomainChanged(DomainChanged { cause: Some(cause), domain, .. })
            | EventBody::TokensUsed(TokensUsed { cause, domain, .. })
            | EventBody::CardAction(CardActionTaken { cause, domain, .. }) => (!self.permits_cause(cause))
                .then(|| TokenProblem::NotPermitted { request: cause.request_id, domain: domain.clone() }.into()),

            // These need the node's own vote, which needs the permit.
            EventBody::Released { .. } | EventBody::Certified { .. } => None,

            // A node may learn of a certificate without having taken part, or after a restore has erased its part.
            EventBody::KeyActive { .. }
            | EventBody::HsmKeyActive { .. }
            | EventBody::EpochActive { .. }
            | EventBody::RetirementCertified { .. }
            | EventBody::Unfrozen { .. } => None,

            // The node's background work, and its operator's commands.
            EventBody::Boot { .. }
            | EventBody::KekChanged(KekChanged { cause: None, .. })
            | EventBody::DomainChanged(DomainChanged { cause: None, .. })
            | EventBody::EpochErased { .. }
            | EventBody::KeyErased { .. }
            | EventBody::BackedUp { .. }
            | EventBody::HsmKeyRestored(_)
            | EventBody::RestoreAccepted { .. }
            | EventBody::LossAccepted(_)
            | EventBody::StateSynced { .. }
            | EventBody::Archived { .. }
            | EventBody::Banned { .. }
            | EventBody::BanLifted { .. } => None,

            // The progress of a request, which uses no key.
            EventBody::IntentReceived { .. }
            | EventBody::Content { .. }
            | EventBody::Decided { .. }
            | EventBody::ApprovalPending(_)
            | EventBody::ApproverDecided { .. }
            | EventBody::Cancelled { .. }
            | EventBody::Abandoned { .. }
            | EventBody::SessionFailed { .. }
            | EventBody::OutcomeReported { .. } => None,

            // A bundle is authorized by the admins' signatures.
            EventBody::Bundle(
                BundleEvent::Pinned { .. }
                | BundleEvent::Seen { .. }
                | BundleEvent::Ready { .. }
                | BundleEvent::Voted { .. }
                | BundleEvent::VotedInRound { .. }
                | BundleEvent::VotesAnnulled { .. }
                | BundleEvent::Activated { .. }
                | BundleEvent::MachineLeft { .. }
                | BundleEvent::Forked { .. },
            ) => None,
        }
    }

    fn unpermitted_vote(&self, OpenedVote { voter, body, .. }: &OpenedVote) -> Option<Problem> {
        let is_permitted = self.permits_request(body.intent_digest, Some(body.bundle), &body.tenant, body.request_id);
        (*voter == self.machine.node && !is_permitted).then_some(Problem::VoteNotPermitted { request: body.request_id })
    }

    fn unpermitted_share(&self, record: KeyRecord) -> Option<Problem> {
        let is_permitted = match record.epoch {
            Epoch(1) => {
                let request = (record.tenant, record.request_id);
                let permits = |action| self.permits_creation(&request, action, &record.name);
                permits(ActionKind::CreateKey) || permits(ActionKind::ImportKey)
            }
            _ => {
                // A node that has missed the key's first certificate can still take part.
                let from = self.active_record(&record.name).map_or(Epoch(1), |active| active.epoch);
                PERMITS.has(&self.cx.db, &share_change(&record.name, from), &(self.id, None))
            }
        };
        (!is_permitted).then_some(Problem::KeyNotPermitted { key: record.name })
    }

    /// Only the home node makes the key. The others reserve its name, and log a permit only if it rests on approvals.
    fn unpermitted_hsm_key(&self, record: HsmKeyRecord) -> Option<Problem> {
        let action = match record.material {
            Material::Signing(_) if record.imported => ActionKind::ImportHsmKey,
            Material::Signing(_) => ActionKind::CreateHsmKey,
            Material::Kek { .. } => ActionKind::CreateKek,
            Material::Tokens { .. } => ActionKind::CreateDomain,
        };
        let is_permitted = self.permits_creation(&(record.tenant, record.request_id), action, &record.name);
        (record.home == self.machine.node && !is_permitted).then_some(Problem::KeyNotPermitted { key: record.name })
    }

    fn unpermitted_epoch_vote(&self, message: &SignedMessage) -> Option<Problem> {
        let (voter, EpochVote { record, request_id: request, intent }) =
            EpochVote::verify(message, &self.roster).ok()?;
        let before = Holders::from_record(self.active_record(&record.name).as_ref().unwrap_or(&record));
        let is_permitted = self.permitted(intent, None).is_some_and(|i| {
            let after =
                ShareChangeParams::from_bytes(i.action, &i.content).and_then(|params| params.change.after(&before));
            (&i.key, &i.tenant, i.request_id) == (&record.name, &record.tenant, request)
                && after.is_ok_and(|after| after == Holders::from_record(&record))
        });
        (voter == self.machine.node && !is_permitted).then_some(Problem::VoteNotPermitted { request })
    }

    fn unpermitted_retirement_vote(&self, message: &SignedMessage) -> Option<Problem> {
        let (voter, RetirementVote { key, stage, tenant, request_id: request, intent, .. }) =
            RetirementVote::verify(message, &self.roster).ok()?;
        let is_permitted = self.permitted(intent, None).is_some_and(|i| {
            i.action_kind() == ActionKind::of_category(stage.action())
                && (&i.key, &i.tenant, i.request_id) == (&key, &tenant, request)
        });
        (voter == self.machine.node && !is_permitted).then_some(Problem::VoteNotPermitted { request })
    }

    /// A freeze of this node's former machine counts as a peer's.
    fn unpermitted_freeze(&self, message: &SignedMessage) -> Option<Problem> {
        let verify = |roster| Freeze::verify(message, roster).map(|verified| (verified, roster));
        let ((signer, freeze), roster) = self.roster.verify_with_history(verify).ok()?;
        let is_permitted = self.permitted(freeze.intent, None).is_some_and(|intent| {
            let spec = FreezeSpec::from_bytes(&intent.content);
            intent.action_kind() == ActionKind::Freeze && spec.is_ok_and(|spec| spec.scope == freeze.scope)
        });
        (Machine::in_roster(roster, &signer) == self.machine
            && !is_permitted
            && !self.has_come_back(message, freeze.intent))
        .then_some(FreezeProblem::NotPermitted.into())
    }

    fn unpermitted_unfreeze_vote(&self, message: &SignedMessage) -> Option<Problem> {
        let (voter, unfreeze) = Unfreeze::verify(message, &self.roster).ok()?;
        let is_permitted = self.permitted(unfreeze.intent, None).is_some_and(|intent| {
            let spec = UnfreezeSpec::from_bytes(&intent.content);
            intent.action_kind() == ActionKind::Unfreeze && spec.is_ok_and(|spec| spec.lifts == unfreeze.lifts)
        });
        (voter == self.machine.node && !is_permitted).then_some(FreezeProblem::NotPermitted.into())
    }

    fn unpermitted_veto(&self, message: &SignedMessage) -> Option<Problem> {
        let (by, veto) = BundleVeto::verify(message, &self.roster).ok()?;
        let is_permitted = self.permitted(veto.intent, None).is_some_and(|intent| {
            let spec = VetoParams::from_bytes(&intent.content);
            intent.action_kind() == ActionKind::VetoPolicy && spec.is_ok_and(|spec| spec.bundle == veto.bundle)
        });
        (by == self.machine.node && !is_permitted && !self.has_come_back(message, veto.intent))
            .then_some(BundleProblem::VetoNotPermitted.into())
    }

    /// Whether a message is of another start, and this log lacks its permit.
    pub(super) fn has_come_back(&self, message: &SignedMessage, intent: Digest) -> bool {
        self.permitted(intent, None).is_none() && !self.is_of_this_start(message)
    }

    /// Records that the node has permitted an intent.
    pub(super) fn add_permit(&self, intent: &Intent, digest: Digest, bundle: Digest) {
        for bundle in [None, Some(bundle)] {
            PERMITS.set(&self.cx.db, &digest, &(self.id, bundle), &());
        }
        if matches!(intent.action_kind(), ActionKind::RefreshKey | ActionKind::RepairKey | ActionKind::ReshareKey)
            && let Ok(params) = ShareChangeParams::from_bytes(intent.action, &intent.content)
        {
            PERMITS.set(&self.cx.db, &share_change(&intent.key, params.from), &(self.id, None), &());
        }
    }

    /// Returns the intent if the node has permitted it under `bundle`, or under any bundle if that is `None`.
    fn permitted(&self, intent: Digest, bundle: Option<Digest>) -> Option<Rc<Intent>> {
        let is_current = !SUPERSEDED.has(&self.cx.db, &intent, &self.id);
        self.intent(intent).filter(|_| is_current && PERMITS.has(&self.cx.db, &intent, &(self.id, bundle)))
    }

    fn permits_request(&self, intent: Digest, bundle: Option<Digest>, tenant: &Tenant, request: RequestId) -> bool {
        self.permitted(intent, bundle).is_some_and(|intent| (&intent.tenant, intent.request_id) == (tenant, request))
    }

    fn permits_cause(&self, cause: &CausingRequest) -> bool {
        self.permits_request(cause.intent_digest, None, &cause.tenant, cause.request_id)
    }

    fn permits_creation(&self, request: &RequestKey, action: ActionKind, key: &KeyName) -> bool {
        let intent = LAST_PERMITS.get(&self.cx.db, request, &self.id).and_then(|permit| self.intent(permit.intent));
        intent.is_some_and(|intent| (intent.action_kind(), &intent.key) == (action, key))
    }
}

/// Stands for any intent to replace an epoch's shares, because the record of new shares does not name its intent.
fn share_change(key: &KeyName, from: Epoch) -> Digest {
    TaggedHash::new("share-change").field(key.as_str().as_bytes()).field(&from.0.to_be_bytes()).finish()
}
