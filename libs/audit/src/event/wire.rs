//! Converts audit log entries to and from protobuf. Every field is either copied unchanged or rejected, so two
//! different entries never decode to the same event.

mod approval;
mod bundle;
mod completed;
mod decided;
mod fields;
mod kek;
mod token;
mod verdict;

use super::{BadLogEntry, ENTRY_VERSION, Event, EventBody, Origin};
use fields::{digest, key, node, request_id, tenant};
use tally_domain::boot::SignedMessage;
use tally_domain::detached::ContentId;
use tally_domain::dsse::Envelope;
use tally_domain::freeze::UnfreezeCertificate;
use tally_domain::hsm_key::HsmKeyCertificate;
use tally_domain::key::KeyCertificate;
use tally_domain::key::end::RetirementCertificate;
use tally_domain::key::epoch::EpochCertificate;
use tally_domain::vote::QuorumCertificate;
use tally_domain::{Attempt, ClientId, Epoch, Incarnation, UnixMillis};

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Entry {
    #[prost(uint32, tag = "1")]
    pub(super) version: u32,
    #[prost(string, tag = "2")]
    node: String,
    #[prost(uint64, tag = "3")]
    incarnation: u64,
    #[prost(uint64, tag = "4")]
    time_ms: u64,
    #[prost(
        oneof = "Body",
        tags = "10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 30, 35, 40, 41, 42, 43, 44, 45, 50, \
             51, 52, 53, 60, 70, 71, 72, 80, 95, 100, 101, 102, 110, 115"
    )]
    body: Option<Body>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum Body {
    #[prost(message, tag = "10")]
    Boot(Boot),
    #[prost(message, tag = "11")]
    IntentReceived(IntentReceived),
    #[prost(message, tag = "12")]
    Decided(decided::DecidedBody),
    #[prost(message, tag = "13")]
    Voted(SignedMessage),
    #[prost(message, tag = "14")]
    Released(Released),
    #[prost(message, tag = "15")]
    Abandoned(SignedMessage),
    #[prost(message, tag = "16")]
    Completed(completed::CompletedBody),
    #[prost(bytes = "vec", tag = "17")]
    KeyPending(Vec<u8>),
    #[prost(message, tag = "18")]
    KeyActive(KeyCertificate),
    #[prost(message, tag = "19")]
    Banned(Banned),
    #[prost(message, tag = "20")]
    SessionFailed(SessionFailed),
    #[prost(bytes = "vec", tag = "21")]
    HsmKeyPending(Vec<u8>),
    #[prost(message, tag = "22")]
    HsmKeyActive(HsmKeyCertificate),
    #[prost(message, tag = "23")]
    KekCreated(kek::KekCreatedBody),
    #[prost(message, tag = "24")]
    KekChanged(kek::KekChangedBody),
    #[prost(message, tag = "115")]
    HsmKeyRestored(kek::HsmKeyRestoredBody),
    #[prost(message, tag = "25")]
    Wrapped(kek::WrappedBody),
    #[prost(message, tag = "30")]
    BanLifted(BanLifted),
    #[prost(message, tag = "95")]
    StateSynced(StateSynced),
    #[prost(message, tag = "35")]
    Content(Content),
    #[prost(message, tag = "40")]
    Frozen(SignedMessage),
    #[prost(message, tag = "41")]
    UnfreezeVoted(SignedMessage),
    #[prost(message, tag = "42")]
    Unfrozen(UnfreezeCertificate),
    #[prost(message, tag = "100")]
    EpochVoted(SignedMessage),
    #[prost(message, tag = "101")]
    EpochActive(EpochCertificate),
    #[prost(bytes = "vec", tag = "102")]
    EpochErased(Vec<u8>),
    #[prost(message, tag = "43")]
    RetirementVoted(SignedMessage),
    #[prost(message, tag = "44")]
    RetirementCertified(RetirementCertificate),
    #[prost(string, tag = "45")]
    KeyErased(String),
    #[prost(message, tag = "110")]
    BackedUp(BackedUp),
    #[prost(message, tag = "50")]
    ApprovalPending(approval::ApprovalPendingBody),
    #[prost(message, tag = "51")]
    ApproverDecided(Envelope),
    #[prost(message, tag = "52")]
    Cancelled(Envelope),
    #[prost(message, tag = "53")]
    OutcomeReported(Envelope),
    #[prost(message, tag = "60")]
    Bundle(bundle::BundleBody),
    #[prost(message, tag = "70")]
    Certified(QuorumCertificate),
    #[prost(message, tag = "71")]
    DomainChanged(token::DomainChangedBody),
    #[prost(message, tag = "72")]
    TokensUsed(token::TokensUsedBody),
    #[prost(message, tag = "80")]
    RestoreAccepted(SignedMessage),
}

#[derive(Clone, PartialEq, prost::Message)]
struct Boot {
    #[prost(message, optional, tag = "1")]
    boot_cert: Option<Envelope>,
    #[prost(bytes = "vec", tag = "2")]
    bundle: Vec<u8>,
    #[prost(string, tag = "3")]
    version: String,
}

#[derive(Clone, PartialEq, prost::Message)]
struct IntentReceived {
    #[prost(message, optional, tag = "1")]
    envelope: Option<Envelope>,
    #[prost(bytes = "vec", tag = "2")]
    digest: Vec<u8>,
    #[prost(oneof = "From_", tags = "3, 4")]
    from: Option<From_>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Content {
    #[prost(bytes = "vec", tag = "1")]
    id: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    chunk: Vec<u8>,
}

/// [`Origin`] as protobuf.
#[derive(Clone, PartialEq, prost::Oneof)]
enum From_ {
    #[prost(string, tag = "3")]
    Client(String),
    #[prost(string, tag = "4")]
    Peer(String),
}

#[derive(Clone, PartialEq, prost::Message)]
struct Released {
    #[prost(string, tag = "1")]
    tenant: String,
    #[prost(bytes = "vec", tag = "2")]
    request_id: Vec<u8>,
    #[prost(uint32, tag = "3")]
    attempt: u32,
    #[prost(message, optional, tag = "4")]
    certificate: Option<QuorumCertificate>,
    #[prost(bytes = "vec", tag = "5")]
    partial_digest: Vec<u8>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Banned {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(uint32, tag = "2")]
    epoch: u32,
    #[prost(string, tag = "3")]
    peer: String,
    #[prost(string, tag = "4")]
    check: String,
}

#[derive(Clone, PartialEq, prost::Message)]
struct BackedUp {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(uint32, tag = "2")]
    epoch: u32,
    #[prost(bytes = "vec", tag = "3")]
    file: Vec<u8>,
    #[prost(bytes = "vec", tag = "4")]
    recovery_key: Vec<u8>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct StateSynced {
    #[prost(string, repeated, tag = "1")]
    sync_sources: Vec<String>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct BanLifted {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(string, tag = "2")]
    peer: String,
}

#[derive(Clone, PartialEq, prost::Message)]
struct SessionFailed {
    #[prost(bytes = "vec", optional, tag = "1")]
    request_id: Option<Vec<u8>>,
    #[prost(string, tag = "2")]
    reason: String,
    #[prost(string, optional, tag = "3")]
    culprit: Option<String>,
    #[prost(string, repeated, tag = "4")]
    missing: Vec<String>,
}

impl From<&Event> for Entry {
    fn from(e: &Event) -> Self {
        Self {
            version: ENTRY_VERSION,
            node: e.node.as_str().into(),
            incarnation: e.incarnation.0,
            time_ms: e.time.0,
            body: Some(Body::from(&e.body)),
        }
    }
}

impl From<&EventBody> for Body {
    fn from(what: &EventBody) -> Self {
        match what {
            EventBody::Boot { boot_cert, bundle, version } => Self::Boot(Boot {
                boot_cert: Some(boot_cert.clone()),
                bundle: bundle.0.to_vec(),
                version: version.clone(),
            }),
            EventBody::IntentReceived { envelope, from, digest } => Self::IntentReceived(IntentReceived {
                envelope: Some(envelope.clone()),
                digest: digest.0.to_vec(),
                from: Some(from.into()),
            }),
            EventBody::Decided { tenant, request_id, intent_digest, verdict, bundle, summary, limits } => {
                Self::Decided(decided::DecidedBody {
                    tenant: tenant.as_str().into(),
                    request_id: request_id.0.to_vec(),
                    intent_digest: intent_digest.0.to_vec(),
                    bundle: bundle.0.to_vec(),
                    summary: summary.clone(),
                    verdict: Some(verdict.into()),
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
                Self::Completed(completed::CompletedBody::new(tenant, request_id, intent_digest, key, signatures))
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
            EventBody::Frozen { message } => Self::Frozen(message.clone()),
            EventBody::UnfreezeVoted { message } => Self::UnfreezeVoted(message.clone()),
            EventBody::Unfrozen { certificate } => Self::Unfrozen(certificate.clone()),
            EventBody::EpochVoted { vote } => Self::EpochVoted(vote.clone()),
            EventBody::EpochActive { certificate } => Self::EpochActive(certificate.clone()),
            EventBody::EpochErased { record } => Self::EpochErased(record.clone()),
            EventBody::RetirementVoted { vote } => Self::RetirementVoted(vote.clone()),
            EventBody::RetirementCertified { certificate } => Self::RetirementCertified(certificate.clone()),
            EventBody::KeyErased { key } => Self::KeyErased(key.as_str().into()),
            EventBody::BackedUp { key, epoch, file, recovery_key } => Self::BackedUp(BackedUp {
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
            EventBody::Banned { key, epoch, peer, check: what } => Self::Banned(Banned {
                key: key.as_str().into(),
                epoch: epoch.0,
                peer: peer.as_str().into(),
                check: what.clone(),
            }),
            EventBody::StateSynced { sync_sources } => {
                Self::StateSynced(StateSynced { sync_sources: sync_sources.iter().map(ToString::to_string).collect() })
            }
            EventBody::BanLifted { key, peer } => {
                Self::BanLifted(BanLifted { key: key.as_str().into(), peer: peer.as_str().into() })
            }
            EventBody::SessionFailed { request_id, reason: what, culprit, missing } => {
                Self::SessionFailed(SessionFailed {
                    request_id: request_id.map(|r| r.0.to_vec()),
                    reason: what.clone(),
                    culprit: culprit.as_ref().map(|c| c.as_str().into()),
                    missing: missing.iter().map(|m| m.as_str().into()).collect(),
                })
            }
        }
    }
}

impl From<&Origin> for From_ {
    fn from(from: &Origin) -> Self {
        match from {
            Origin::Client(c) => Self::Client(c.as_str().into()),
            Origin::Peer(n) => Self::Peer(n.as_str().into()),
        }
    }
}

impl TryFrom<Entry> for Event {
    type Error = BadLogEntry;

    fn try_from(w: Entry) -> Result<Self, BadLogEntry> {
        Ok(Self {
            node: node("node", &w.node)?,
            incarnation: Incarnation(w.incarnation),
            time: UnixMillis(w.time_ms),
            body: w.body.ok_or(BadLogEntry::Field("what"))?.try_into()?,
        })
    }
}

impl TryFrom<Body> for EventBody {
    type Error = BadLogEntry;

    fn try_from(body: Body) -> Result<Self, BadLogEntry> {
        Ok(match body {
            Body::Boot(b) => Self::Boot {
                boot_cert: b.boot_cert.ok_or(BadLogEntry::Field("boot_cert"))?,
                bundle: digest("bundle", &b.bundle)?,
                version: b.version,
            },
            Body::IntentReceived(i) => Self::IntentReceived {
                envelope: i.envelope.ok_or(BadLogEntry::Field("envelope"))?,
                digest: digest("digest", &i.digest)?,
                from: match i.from.ok_or(BadLogEntry::Field("from"))? {
                    From_::Client(c) => Origin::Client(ClientId::parse(&c).map_err(|_| BadLogEntry::Field("from"))?),
                    From_::Peer(n) => Origin::Peer(node("from", &n)?),
                },
            },
            Body::Decided(d) => Self::Decided {
                tenant: tenant(&d.tenant)?,
                request_id: request_id(&d.request_id)?,
                intent_digest: digest("intent_digest", &d.intent_digest)?,
                verdict: d.verdict.ok_or(BadLogEntry::Field("verdict"))?.into(),
                bundle: digest("bundle", &d.bundle)?,
                summary: d.summary,
                limits: d.limits.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            },
            Body::Content(c) => Self::Content { id: ContentId(digest("id", &c.id)?), chunk: c.chunk },
            Body::Voted(vote) => Self::Voted { vote },
            Body::Released(r) => Self::Released {
                tenant: tenant(&r.tenant)?,
                request_id: request_id(&r.request_id)?,
                attempt: Attempt(r.attempt),
                certificate: r.certificate.ok_or(BadLogEntry::Field("certificate"))?,
                partial_digest: digest("partial_digest", &r.partial_digest)?,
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
            Body::Frozen(message) => Self::Frozen { message },
            Body::UnfreezeVoted(message) => Self::UnfreezeVoted { message },
            Body::Unfrozen(certificate) => Self::Unfrozen { certificate },
            Body::EpochVoted(vote) => Self::EpochVoted { vote },
            Body::EpochActive(certificate) => Self::EpochActive { certificate },
            Body::EpochErased(record) => Self::EpochErased { record },
            Body::RetirementVoted(vote) => Self::RetirementVoted { vote },
            Body::RetirementCertified(certificate) => Self::RetirementCertified { certificate },
            Body::KeyErased(name) => Self::KeyErased { key: key(&name)? },
            Body::BackedUp(b) => Self::BackedUp {
                key: key(&b.key)?,
                epoch: Epoch(b.epoch),
                file: digest("file", &b.file)?,
                recovery_key: digest("recovery_key", &b.recovery_key)?,
            },
            Body::ApprovalPending(pending) => Self::ApprovalPending(pending.try_into()?),
            Body::ApproverDecided(approval) => Self::ApproverDecided { approval },
            Body::Cancelled(cancellation) => Self::Cancelled { cancellation },
            Body::OutcomeReported(outcome) => Self::OutcomeReported { outcome },
            Body::Bundle(event) => Self::Bundle(event.try_into()?),
            Body::RestoreAccepted(message) => Self::RestoreAccepted { message },
            Body::Banned(b) => {
                Self::Banned { key: key(&b.key)?, epoch: Epoch(b.epoch), peer: node("peer", &b.peer)?, check: b.check }
            }
            Body::StateSynced(h) => Self::StateSynced {
                sync_sources: h.sync_sources.iter().map(|t| node("tellers", t)).collect::<Result<_, _>>()?,
            },
            Body::BanLifted(b) => Self::BanLifted { key: key(&b.key)?, peer: node("peer", &b.peer)? },
            Body::SessionFailed(s) => Self::SessionFailed {
                request_id: s.request_id.as_deref().map(request_id).transpose()?,
                reason: s.reason,
                culprit: s.culprit.as_deref().map(|c| node("culprit", c)).transpose()?,
                missing: s.missing.iter().map(|m| node("missing", m)).collect::<Result<_, _>>()?,
            },
        })
    }
}
