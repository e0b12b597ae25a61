//! Events about bundles, keys, backups and nodes. The node verified each signature before it wrote the audit log entry.
//!
//! An event draft is an event that has no ID or log position yet. Its subject is the CloudEvents `subject`, and its
//! instance distinguishes it from other events of the same type and subject.

use crate::event::{Audience, EventDraft};
use crate::kind::Kind;
use crate::reader::Log;
use serde_json::json;
use tally_audit::event::{BundleEvent, CardActionTaken, CardStep, CausingRequest, Event, EventBody, Lost};
use tally_domain::activation::{BundleName, BundleVeto, BundleVote};
use tally_domain::key::end::KeyRetirement;
use tally_domain::{HsmKeyRecord, KeyName, NodeName, RequestId, Tenant};
use tally_policy::SignedBundle;

/// Builds the event for an audit log entry that is not about a request's lifecycle.
pub(crate) fn draft(log: &impl Log, index: u64, entry: &Event) -> Option<EventDraft> {
    // Each node-local event is a distinct occurrence.
    let local_instance = || format!("{}/{index}/{}", entry.node, entry.time.0);
    let key_draft = |kind, key| key_draft(log, kind, key);
    let node_draft = |kind, node: &NodeName| EventDraft::new(kind, Audience::Everyone, node).instance(local_instance());
    let by = |draft: EventDraft, by: Option<&CausingRequest>| {
        by.into_iter().fold(draft, |draft, by| with_request(draft, &by.tenant, by.request_id))
    };
    Some(match &entry.body {
        EventBody::Bundle(BundleEvent::MachineLeft { node, .. }) => {
            node_draft(Kind::NodeLeft, node).with_fields(json!({ "peer": node }))
        }
        EventBody::Bundle(event) => bundle(event)?,
        EventBody::KekCreated(created) => {
            let draft = by(key_draft(Kind::KekChanged, &created.kek), Some(&created.cause)).instance(local_instance());
            draft.with_fields(json!({ "version": created.number.0, "change": "made" }))
        }
        EventBody::KekChanged(changed) => {
            let draft =
                by(key_draft(Kind::KekChanged, &changed.kek), changed.cause.as_ref()).instance(local_instance());
            draft.with_fields(json!({ "version": changed.number.0, "change": changed.event.as_str() }))
        }
        EventBody::Wrapped(usage) => {
            let draft = by(key_draft(Kind::KekUsed, &usage.kek), Some(&usage.cause)).instance(local_instance());
            draft.with_fields(json!({ "version": usage.number.0, "action": usage.kind.action().as_str() }))
        }
        EventBody::DomainChanged(changed) => {
            let draft =
                by(key_draft(Kind::DomainChanged, &changed.domain), changed.cause.as_ref()).instance(local_instance());
            draft.with_fields(json!({ "change": changed.description }))
        }
        EventBody::TokensUsed(used) => {
            let draft = by(key_draft(Kind::DomainUsed, &used.domain), Some(&used.cause)).instance(local_instance());
            draft
                .with_fields(json!({ "action": used.action.as_str(), "rows": used.rows, "refused": used.refused_rows }))
        }
        EventBody::CardAction(CardActionTaken { cause, domain, step: step @ CardStep::Updated { .. } }) => {
            let draft = by(key_draft(Kind::DomainUsed, domain), Some(cause)).instance(local_instance());
            draft.with_fields(json!({ "action": step.action(), "rows": 1, "refused": 0 }))
        }
        EventBody::KeyErased { key } => key_draft(Kind::KeyErased, key).instance(&entry.node),
        EventBody::BackedUp { key, epoch, file_digest: file, .. } => key_draft(Kind::BackupWritten, key)
            .instance(local_instance())
            .with_fields(json!({ "epoch": epoch.0, "file": file.to_string() })),
        EventBody::HsmKeyRestored(restored) => key_draft(Kind::BackupRestored, &restored.key)
            .instance(local_instance())
            .with_fields(json!({ "file": restored.file_digest.to_string() })),
        EventBody::LossAccepted(loss) => {
            let draft = match &loss.lost {
                Lost::Key(key) => key_draft(Kind::LossAccepted, key).instance(local_instance()),
                Lost::Changes { store_generation, backup_generation } => {
                    let lost = json!({ "store_generation": store_generation, "backup_generation": backup_generation });
                    node_draft(Kind::LossAccepted, &entry.node).with_fields(lost)
                }
            };
            draft.with_fields(json!({ "accepted_at": loss.accepted_at.to_string() }))
        }
        EventBody::Boot { bundle, version, .. } => node_draft(Kind::NodeStarted, &entry.node)
            .with_fields(json!({ "start": entry.incarnation.0, "version": version, "bundle": bundle.to_string() })),
        EventBody::StateSynced { sync_sources } => {
            node_draft(Kind::NodeJoined, &entry.node).with_fields(json!({ "tellers": sync_sources }))
        }
        EventBody::RestoreAccepted { message } => {
            node_draft(Kind::NodeAccepted, &entry.node).with_fields(json!({ "by": message.claimed()?.0 }))
        }
        EventBody::Banned { key, peer, .. } => {
            key_draft(Kind::NodeBanned, key).instance(local_instance()).with_fields(json!({ "peer": peer }))
        }
        EventBody::BanLifted { key, peer } => {
            key_draft(Kind::NodeUnbanned, key).instance(local_instance()).with_fields(json!({ "peer": peer }))
        }
        other => key(other)?,
    })
}

pub(crate) fn key_draft(log: &impl Log, kind: Kind, key: &KeyName) -> EventDraft {
    let tenant = log.key_tenant(key);
    let data = json!({ "tenant": tenant, "key": key });
    EventDraft::new(kind, tenant.map_or(Audience::Unknown, Audience::Tenant), key).with_fields(data)
}

fn with_request(draft: EventDraft, tenant: &Tenant, request: RequestId) -> EventDraft {
    let draft = EventDraft { audience: Audience::Tenant(tenant.clone()), ..draft };
    draft.with_fields(json!({ "tenant": tenant, "request": request.to_string() }))
}

/// Builds the event for a key change that a quorum certificate records.
fn key(body: &EventBody) -> Option<EventDraft> {
    let new_draft = |kind, key: &KeyName, tenant: Tenant, request| {
        with_request(EventDraft::new(kind, Audience::Unknown, key), &tenant, request).with_fields(json!({ "key": key }))
    };
    match body {
        EventBody::KeyActive { certificate } => certificate.unverified_record().map(|key| {
            let key_fields = json!({
                "backing": "threshold", "scheme": key.scheme.as_str(), "purpose": key.purpose.as_str(),
                "threshold": key.threshold.t(), "holders": key.participants,
                "imported": key.imported.then_some(true),
            });
            new_draft(Kind::KeyCreated, &key.name, key.tenant.clone(), key.request_id).with_fields(key_fields)
        }),
        EventBody::HsmKeyActive { certificate } => {
            let key = HsmKeyRecord::from_bytes(certificate.signed_records.first()?.claimed()?.1).ok()?;
            let key_fields = json!({
                "backing": "hsm", "scheme": key.algorithm(), "purpose": key.purpose.as_str(), "threshold": 1,
                "holders": [key.home], "imported": key.imported.then_some(true),
            });
            Some(new_draft(Kind::KeyCreated, &key.name, key.tenant.clone(), key.request_id).with_fields(key_fields))
        }
        EventBody::EpochActive { certificate } => {
            let vote = certificate.unverified_vote()?;
            let key = &vote.record;
            let shares = json!({ "epoch": key.epoch.0, "threshold": key.threshold.t(), "holders": key.participants });
            Some(
                new_draft(Kind::KeyReshared, &key.name, key.tenant.clone(), vote.request_id)
                    .instance(key.epoch.0)
                    .with_fields(shares),
            )
        }
        EventBody::RetirementCertified { certificate } => {
            let vote = certificate.unverified_vote().ok()?;
            let kind = match vote.stage {
                KeyRetirement::Retire => Kind::KeyRetired,
                KeyRetirement::Destroy => Kind::KeyDestroyed,
            };
            Some(new_draft(kind, &vote.key, vote.tenant, vote.request_id))
        }
        _ => None,
    }
}

fn bundle(event: &BundleEvent) -> Option<EventDraft> {
    let new_draft = |kind, name: BundleName| {
        let data = json!({ "version": name.version, "bundle": name.digest.to_string() });
        EventDraft::new(kind, Audience::Everyone, "policy").instance(name.digest).with_fields(data)
    };
    let draft_from_envelope =
        |kind, envelope: &[u8]| {
            let bundle = SignedBundle::from_bytes(envelope).ok()?;
            let draft = new_draft(kind, BundleName { version: bundle.header().version, digest: bundle.digest() });
            Some(draft.with_fields(
                json!({ "valid_until": bundle.header().validity.map(|valid| valid.not_after.to_string()) }),
            ))
        };
    match event {
        BundleEvent::Pinned { envelope } => draft_from_envelope(Kind::BundleActivated, envelope),
        BundleEvent::Seen { envelope, restrictive } => {
            Some(draft_from_envelope(Kind::BundleProposed, envelope)?.with_fields(json!({ "tightens": restrictive })))
        }
        BundleEvent::Forked { envelope } => draft_from_envelope(Kind::BundleForked, envelope),
        BundleEvent::Activated { certificate, .. } => Some(new_draft(
            Kind::BundleActivated,
            BundleVote::from_bytes(certificate.votes.first()?.claimed()?.1).ok()?.bundle,
        )),
        BundleEvent::Vetoed { message } => {
            let (by, body) = message.claimed()?;
            let BundleVeto { bundle: name, intent, .. } = BundleVeto::from_bytes(body).ok()?;
            Some(
                new_draft(Kind::BundleVetoed, name)
                    .instance(format!("{}/{by}", name.digest))
                    .with_fields(json!({ "by": by, "intent": intent.to_string() })),
            )
        }
        BundleEvent::Ready { .. }
        | BundleEvent::Voted { .. }
        | BundleEvent::VotedInRound { .. }
        | BundleEvent::VotesAnnulled { .. }
        | BundleEvent::MachineLeft { .. } => None,
    }
}
