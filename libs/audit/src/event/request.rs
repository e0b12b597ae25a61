//! Maps an audit log entry to its request.

use super::{ApprovalPending, Event, EventBody};
use tally_domain::boot::SignedMessage;
use tally_domain::cancel::Cancellation;
use tally_domain::key::KeyRecord;
use tally_domain::{Approval, HsmKeyRecord, RequestId, Tenant};

impl Event {
    /// Returns the request whose state this entry changes, and its tenant if the entry names it. Returns `None` for a
    /// received intent, because the decision follows in a later entry.
    pub fn request(&self) -> Option<(Option<Tenant>, RequestId)> {
        let with_tenant = |tenant: &Tenant, id: &RequestId| Some((Some(tenant.clone()), *id));
        match &self.body {
            EventBody::Decided { tenant, request_id, .. }
            | EventBody::Completed { tenant, request_id, .. }
            | EventBody::ApprovalPending(ApprovalPending { tenant, request_id, .. }) => with_tenant(tenant, request_id),
            EventBody::Wrapped(event) => with_tenant(&event.cause.tenant, &event.cause.request_id),
            EventBody::KekCreated(event) => with_tenant(&event.cause.tenant, &event.cause.request_id),
            EventBody::TokensUsed(event) => with_tenant(&event.cause.tenant, &event.cause.request_id),
            EventBody::CardAction(event) => with_tenant(&event.cause.tenant, &event.cause.request_id),
            EventBody::KekChanged(event) => {
                event.cause.as_ref().and_then(|cause| with_tenant(&cause.tenant, &cause.request_id))
            }
            EventBody::DomainChanged(event) => {
                event.cause.as_ref().and_then(|cause| with_tenant(&cause.tenant, &cause.request_id))
            }
            EventBody::ApproverDecided { approval } => {
                let decision = Approval::read_unverified(approval).ok()?;
                with_tenant(&decision.tenant, &decision.request_id)
            }
            EventBody::Cancelled { cancellation } => {
                let cancelled = Cancellation::read_unverified(cancellation).ok()?;
                with_tenant(&cancelled.tenant, &cancelled.request_id)
            }
            EventBody::KeyActive { certificate } => {
                let record = KeyRecord::from_bytes(payload(certificate.signed_records.first()?)?).ok()?;
                with_tenant(&record.tenant, &record.request_id)
            }
            EventBody::HsmKeyActive { certificate } => {
                let record = HsmKeyRecord::from_bytes(payload(certificate.signed_records.first()?)?).ok()?;
                with_tenant(&record.tenant, &record.request_id)
            }
            EventBody::EpochActive { certificate } => {
                certificate.unverified_vote().and_then(|vote| with_tenant(&vote.record.tenant, &vote.request_id))
            }
            EventBody::RetirementCertified { certificate } => {
                let vote = certificate.unverified_vote().ok()?;
                with_tenant(&vote.tenant, &vote.request_id)
            }
            EventBody::SessionFailed { request_id, .. } => request_id.map(|id| (None, id)),
            EventBody::Boot { .. }
            | EventBody::IntentReceived { .. }
            | EventBody::Content { .. }
            | EventBody::Voted { .. }
            | EventBody::Released { .. }
            | EventBody::Certified { .. }
            | EventBody::Abandoned { .. }
            | EventBody::KeyPending { .. }
            | EventBody::HsmKeyPending { .. }
            | EventBody::HsmKeyRestored(_)
            | EventBody::Frozen { .. }
            | EventBody::UnfreezeVoted { .. }
            | EventBody::Unfrozen { .. }
            | EventBody::EpochVoted { .. }
            | EventBody::EpochErased { .. }
            | EventBody::RetirementVoted { .. }
            | EventBody::KeyErased { .. }
            | EventBody::OutcomeReported { .. }
            | EventBody::BackedUp { .. }
            | EventBody::Bundle(_)
            | EventBody::RestoreAccepted { .. }
            | EventBody::LossAccepted(_)
            | EventBody::Banned { .. }
            | EventBody::StateSynced { .. }
            | EventBody::Archived { .. }
            | EventBody::BanLifted { .. } => None,
        }
    }
}

fn payload(message: &SignedMessage) -> Option<&[u8]> {
    Some(&message.signed.as_ref()?.payload)
}
