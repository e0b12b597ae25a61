//! Converts audit log entries to and from protobuf. Every field is either copied unchanged or rejected, so two
//! different entries never decode to the same event.

mod approval;
mod boot;
mod bundle;
mod completed;
mod decided;
mod fields;
mod kek;
mod loss;
mod token;
mod verdict;

use super::{BadLogEntry, ENTRY_VERSION, Event, EventBody, IntentSender};
use crate::schema::entry::Body;
use crate::schema::intent_received::Sender;
use crate::schema::{
    Archived, BackedUp, BanLifted, Banned, Boot, CompletedBody, Content, DecidedBody, Entry, IntentReceived, Released,
    SessionFailed, StateSynced,
};
use fields::{parse_digest, parse_key, parse_node, parse_request_id, parse_tenant};
use tally_domain::detached::ContentId;
use tally_domain::{Attempt, ClientId, Epoch, Incarnation, UnixMillis};

impl From<&Event> for Entry {
    fn from(event: &Event) -> Self {
        Self {
            version: ENTRY_VERSION,
            node: event.node.as_str().into(),
            incarnation: event.incarnation.0,
            time_ms: event.time.0,
            body: Some(Body::from(&event.body)),
        }
    }
}

impl From<&EventBody> for Body {
    fn from(detail: &EventBody) -> Self {
        match detail {
            EventBody::Boot { boot_cert, bundle, version, machine } => Self::Boot(Boot {
                boot_cert: Some(boot_cert.clone()),
                bundle: bundle.0.to_vec(),
                version: version.clone(),
                machine: machine.as_ref().map(Into::into),
            }),
            EventBody::IntentReceived { envelope, sender: from, digest } => Self::IntentReceived(IntentReceived {
                envelope: Some(envelope.clone()),
                digest: digest.0.to_vec(),
                sender: Some(from.into()),
            }),
            EventBody::Decided { tenant, request_id, intent_digest, verdict, bundle, summary, limits } => {
                Self::Decided(DecidedBody {
                    tenant: tenant.as_str().into(),
                    request_id: request_id.0.to_vec(),
                    intent_digest: intent_digest.0.to_vec(),
                    bundle: bundle.0.to_vec(),
                    summary: summary.clone(),
                    decision: Some(verdict.into()),
                    limits: limits.iter().map(Into::into).collect(),
                })
            }
            EventBody::Content { id, chunk } => Self::Content(Content { id: id.0.0.to_vec(), chunk: chunk.clone() }),
            EventBody::Voted { vote } => Self::Voted(vote.clone()),
            EventBody::Released { tenant, request_id, attempt, certificate, partial_digest } => {
                Self::Released(Released {
                    tenant: tenant.as_str().into(),
                    request_id: request_id.0.to_vec(),
                    attempt: attempt.0,
                    certificate: Some(certificate.clone()),
                    partial_digest: partial_digest.0.to_vec(),
                })
            }
            EventBody::Certified { certificate } => Self::Certified(certificate.clone()),
            EventBody::Abandoned { message } => Self::Abandoned(message.clone()),
            EventBody::Completed { tenant, request_id, intent_digest, key, signatures } => {
                Self::Completed(CompletedBody::new(tenant, request_id, intent_digest, key, signatures))
            }
            EventBody::KeyPending { record } => Self::KeyPending(record.clone()),
            EventBody::KeyActive { certificate } => Self::KeyActive(certificate.clone()),
            EventBody::HsmKeyPending { record } => Self::HsmKeyPending(record.clone()),
            EventBody::HsmKeyActive { certificate } => Self::HsmKeyActive(certificate.clone()),
            EventBody::KekCreated(created) => Self::KekCreated(created.into()),
            EventBody::KekChanged(changed) => Self::KekChanged(changed.into()),
            EventBody::HsmKeyRestored(restored) => Self::HsmKeyRestored(restored.into()),
            EventBody::Wrapped(wrapped) => Self::Wrapped(wrapped.into()),
            EventBody::DomainChanged(changed) => Self::DomainChanged(changed.into()),
            EventBody::TokensUsed(used) => Self::TokensUsed(used.into()),
            EventBody::CardAction(action) => Self::CardAction(action.into()),
            EventBody::Frozen { message } => Self::Frozen(message.clone()),
            EventBody::UnfreezeVoted { message } => Self::UnfreezeVoted(message.clone()),
            EventBody::Unfrozen { certificate } => Self::Unfrozen(certificate.clone()),
            EventBody::EpochVoted { vote } => Self::EpochVoted(vote.clone()),
            EventBody::EpochActive { certificate } => Self::EpochActive(certificate.clone()),
            EventBody::EpochErased { record } => Self::EpochErased(record.clone()),
            EventBody::RetirementVoted { vote } => Self::RetirementVoted(vote.clone()),
            EventBody::RetirementCertified { certificate } => Self::RetirementCertified(certificate.clone()),
            EventBody::KeyErased { key } => Self::KeyErased(key.as_str().into()),
            EventBody::BackedUp { key, epoch, file_digest: file, recovery_key } => Self::BackedUp(BackedUp {
                key: key.as_str().into(),
                epoch: epoch.0,
                file: file.0.to_vec(),
                recovery_key: recovery_key.0.to_vec(),
            }),
            EventBody::ApprovalPending(pending) => Self::ApprovalPending(pending.into()),
            EventBody::ApproverDecided { approval } => Self::ApproverDecided(approval.clone()),
            EventBody::Cancelled { cancellation } => Self::Cancelled(cancellation.clone()),
            EventBody::OutcomeReported { outcome } => Self::OutcomeReported(outcome.clone()),
            EventBody::Bundle(event) => Self::Bundle(event.into()),
            EventBody::RestoreAccepted { message } => Self::RestoreAccepted(message.clone()),
            EventBody::LossAccepted(loss) => Self::LossAccepted(loss.into()),
            EventBody::Banned { key, epoch, peer, failed_check: detail } => Self::Banned(Banned {
                key: key.as_str().into(),
                epoch: epoch.0,
                peer: peer.as_str().into(),
                check: detail.clone(),
            }),
            EventBody::StateSynced { sync_sources } => {
                Self::StateSynced(StateSynced { sync_sources: sync_sources.iter().map(ToString::to_string).collect() })
            }
            EventBody::Archived { entries, root } => {
                Self::Archived(Archived { start: entries.start, end: entries.end, root: root.0.to_vec() })
            }
            EventBody::BanLifted { key, peer } => {
                Self::BanLifted(BanLifted { key: key.as_str().into(), peer: peer.as_str().into() })
            }
            EventBody::SessionFailed { request_id, reason: detail, culprit, missing } => {
                Self::SessionFailed(SessionFailed {
                    request_id: request_id.map(|r| r.0.to_vec()),
                    reason: detail.clone(),
                    culprit: culprit.as_ref().map(|c| c.as_str().into()),
                    missing: missing.iter().map(|m| m.as_str().into()).collect(),
                })
            }
        }
    }
}

impl From<&IntentSender> for Sender {
    fn from(from: &IntentSender) -> Self {
        match from {
            IntentSender::Client(c) => Self::Client(c.as_str().into()),
            IntentSender::Peer(n) => Self::Peer(n.as_str().into()),
        }
    }
}

impl TryFrom<Entry> for Event {
    type Error = BadLogEntry;

    fn try_from(entry: Entry) -> Result<Self, BadLogEntry> {
        Ok(Self {
            node: parse_node("node", &entry.node)?,
            incarnation: Incarnation(entry.incarnation),
            time: UnixMillis(entry.time_ms),
            body: entry.body.ok_or(BadLogEntry::Field("what"))?.try_into()?,
        })
    }
}

impl TryFrom<Body> for EventBody {
    type Error = BadLogEntry;

    fn try_from(body: Body) -> Result<Self, BadLogEntry> {
        Ok(match body {
            Body::Boot(b) => Self::Boot {
                boot_cert: b.boot_cert.ok_or(BadLogEntry::Field("boot_cert"))?,
                bundle: parse_digest("bundle", &b.bundle)?,
                version: b.version,
                machine: b.machine.map(TryInto::try_into).transpose()?,
            },
            Body::IntentReceived(i) => Self::IntentReceived {
                envelope: i.envelope.ok_or(BadLogEntry::Field("envelope"))?,
                digest: parse_digest("digest", &i.digest)?,
                sender: match i.sender.ok_or(BadLogEntry::Field("from"))? {
                    Sender::Client(c) => {
                        IntentSender::Client(ClientId::parse(&c).map_err(|_| BadLogEntry::Field("from"))?)
                    }
                    Sender::Peer(n) => IntentSender::Peer(parse_node("from", &n)?),
                },
            },
            Body::Decided(d) => Self::Decided {
                tenant: parse_tenant(&d.tenant)?,
                request_id: parse_request_id(&d.request_id)?,
                intent_digest: parse_digest("intent_digest", &d.intent_digest)?,
                verdict: d.decision.ok_or(BadLogEntry::Field("verdict"))?.into(),
                bundle: parse_digest("bundle", &d.bundle)?,
                summary: d.summary,
                limits: d.limits.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            },
            Body::Content(c) => Self::Content { id: ContentId(parse_digest("id", &c.id)?), chunk: c.chunk },
            Body::Voted(vote) => Self::Voted { vote },
            Body::Released(r) => Self::Released {
                tenant: parse_tenant(&r.tenant)?,
                request_id: parse_request_id(&r.request_id)?,
                attempt: Attempt(r.attempt),
                certificate: r.certificate.ok_or(BadLogEntry::Field("certificate"))?,
                partial_digest: parse_digest("partial_digest", &r.partial_digest)?,
            },
            Body::Certified(certificate) => Self::Certified { certificate },
            Body::Abandoned(message) => Self::Abandoned { message },
            Body::Completed(completed) => completed.try_into()?,
            Body::KeyPending(record) => Self::KeyPending { record },
            Body::KeyActive(certificate) => Self::KeyActive { certificate },
            Body::HsmKeyPending(record) => Self::HsmKeyPending { record },
            Body::HsmKeyActive(certificate) => Self::HsmKeyActive { certificate },
            Body::KekCreated(created) => Self::KekCreated(created.try_into()?),
            Body::KekChanged(changed) => Self::KekChanged(changed.try_into()?),
            Body::HsmKeyRestored(restored) => Self::HsmKeyRestored(restored.try_into()?),
            Body::Wrapped(wrapped) => Self::Wrapped(wrapped.try_into()?),
            Body::DomainChanged(changed) => Self::DomainChanged(changed.try_into()?),
            Body::TokensUsed(used) => Self::TokensUsed(used.try_into()?),
            Body::CardAction(action) => Self::CardAction(action.try_into()?),
            Body::Frozen(message) => Self::Frozen { message },
            Body::UnfreezeVoted(message) => Self::UnfreezeVoted { message },
            Body::Unfrozen(certificate) => Self::Unfrozen { certificate },
            Body::EpochVoted(vote) => Self::EpochVoted { vote },
            Body::EpochActive(certificate) => Self::EpochActive { certificate },
            Body::EpochErased(record) => Self::EpochErased { record },
            Body::RetirementVoted(vote) => Self::RetirementVoted { vote },
            Body::RetirementCertified(certificate) => Self::RetirementCertified { certificate },
            Body::KeyErased(name) => Self::KeyErased { key: parse_key(&name)? },
            Body::BackedUp(b) => Self::BackedUp {
                key: parse_key(&b.key)?,
                epoch: Epoch(b.epoch),
                file_digest: parse_digest("file", &b.file)?,
                recovery_key: parse_digest("recovery_key", &b.recovery_key)?,
            },
            Body::ApprovalPending(pending) => Self::ApprovalPending(pending.try_into()?),
            Body::ApproverDecided(approval) => Self::ApproverDecided { approval },
            Body::Cancelled(cancellation) => Self::Cancelled { cancellation },
            Body::OutcomeReported(outcome) => Self::OutcomeReported { outcome },
            Body::Bundle(event) => Self::Bundle(event.try_into()?),
            Body::RestoreAccepted(message) => Self::RestoreAccepted { message },
            Body::LossAccepted(loss) => Self::LossAccepted(loss.try_into()?),
            Body::Banned(b) => Self::Banned {
                key: parse_key(&b.key)?,
                epoch: Epoch(b.epoch),
                peer: parse_node("peer", &b.peer)?,
                failed_check: b.check,
            },
            Body::StateSynced(h) => Self::StateSynced {
                sync_sources: h.sync_sources.iter().map(|t| parse_node("tellers", t)).collect::<Result<_, _>>()?,
            },
            Body::BanLifted(b) => Self::BanLifted { key: parse_key(&b.key)?, peer: parse_node("peer", &b.peer)? },
            Body::Archived(a) => Self::Archived { entries: a.start..a.end, root: parse_digest("root", &a.root)? },
            Body::SessionFailed(s) => Self::SessionFailed {
                request_id: s.request_id.as_deref().map(parse_request_id).transpose()?,
                reason: s.reason,
                culprit: s.culprit.as_deref().map(|c| parse_node("culprit", c)).transpose()?,
                missing: s.missing.iter().map(|m| parse_node("missing", m)).collect::<Result<_, _>>()?,
            },
        })
    }
}
