//! Events about bundles, keys, backups and nodes. The node verified each signature before it wrote the audit log entry.

use crate::event::{Audience, Told};
use crate::kind::Kind;
use crate::reader::Log;
use serde_json::json;
use tally_audit::event::{Asked, BundleEvent, Event, What};
use tally_domain::activation::{BundleName, BundleVeto, BundleVote};
use tally_domain::key::end::KeyEnd;
use tally_domain::{HsmKeyRecord, KeyName, NodeName, RequestId, Tenant};
use tally_policy::SignedBundle;

/// Builds the event for an audit log entry that is not about a request's lifecycle.
pub(crate) fn told(log: &impl Log, index: u64, leaf: &Event) -> Option<Told> {
    // Each node-local event is a distinct occurrence.
    let here = || format!("{}/{index}/{}", leaf.node, leaf.time.0);
    let of_key = |kind, key| of_key(log, kind, key);
    let of_node = |kind, node: &NodeName| Told::new(kind, Audience::Everyone, node).instance(here());
    let by =
        |told: Told, by: Option<&Asked>| by.into_iter().fold(told, |told, by| asked(told, &by.tenant, by.request_id));
    Some(match &leaf.what {
        What::Bundle(BundleEvent::MachineLeft { node, .. }) => {
            of_node(Kind::NodeLeft, node).with(json!({ "peer": node }))
        }
        What::Bundle(event) => bundle(event)?,
        What::KekMade(made) => {
            let told = by(of_key(Kind::KekChanged, &made.kek), Some(&made.by)).instance(here());
            told.with(json!({ "version": made.number.0, "change": "made" }))
        }
        What::KekChanged(changed) => {
            let told = by(of_key(Kind::KekChanged, &changed.kek), changed.by.as_ref()).instance(here());
            told.with(json!({ "version": changed.number.0, "change": changed.event.as_str() }))
        }
        What::Wrapped(done) => {
            let told = by(of_key(Kind::KekUsed, &done.kek), Some(&done.by)).instance(here());
            told.with(json!({ "version": done.number.0, "action": done.kind.action().as_str() }))
        }
        What::DomainChanged(changed) => {
            let told = by(of_key(Kind::DomainChanged, &changed.domain), changed.by.as_ref()).instance(here());
            told.with(json!({ "change": changed.what }))
        }
        What::TokensUsed(used) => {
            let told = by(of_key(Kind::DomainUsed, &used.domain), Some(&used.by)).instance(here());
            told.with(json!({ "action": used.action.as_str(), "rows": used.rows, "refused": used.refused }))
        }
        What::KeyErased { key } => of_key(Kind::KeyErased, key).instance(&leaf.node),
        What::BackedUp { key, epoch, file, .. } => of_key(Kind::BackupWritten, key)
            .instance(here())
            .with(json!({ "epoch": epoch.0, "file": file.to_string() })),
        What::HomeRestored(restored) => of_key(Kind::BackupRestored, &restored.key)
            .instance(here())
            .with(json!({ "file": restored.file.to_string() })),
        What::Boot { bundle, version, .. } => of_node(Kind::NodeStarted, &leaf.node)
            .with(json!({ "start": leaf.incarnation.0, "version": version, "bundle": bundle.to_string() })),
        What::HandedOver { tellers } => of_node(Kind::NodeJoined, &leaf.node).with(json!({ "tellers": tellers })),
        What::Accepted { statement } => {
            of_node(Kind::NodeAccepted, &leaf.node).with(json!({ "by": statement.claimed()?.0 }))
        }
        What::Banned { key, peer, .. } => of_key(Kind::NodeBanned, key).instance(here()).with(json!({ "peer": peer })),
        What::BanLifted { key, peer } => of_key(Kind::NodeUnbanned, key).instance(here()).with(json!({ "peer": peer })),
        other => key(other)?,
    })
}

pub(crate) fn of_key(log: &impl Log, kind: Kind, key: &KeyName) -> Told {
    let tenant = log.owner(key);
    let data = json!({ "tenant": tenant, "key": key });
    Told::new(kind, tenant.map_or(Audience::Unknown, Audience::Tenant), key).with(data)
}

fn asked(told: Told, tenant: &Tenant, request: RequestId) -> Told {
    let told = Told { audience: Audience::Tenant(tenant.clone()), ..told };
    told.with(json!({ "tenant": tenant, "request": request.to_string() }))
}

/// Builds the event for a key change that a quorum certificate records.
fn key(what: &What) -> Option<Told> {
    let of = |kind, key: &KeyName, tenant: Tenant, request| {
        asked(Told::new(kind, Audience::Unknown, key), &tenant, request).with(json!({ "key": key }))
    };
    match what {
        What::KeyActive { certificate } => certificate.claimed().map(|key| {
            let shape = json!({
                "backing": "threshold", "scheme": key.scheme.as_str(), "purpose": key.purpose.as_str(),
                "threshold": key.threshold.t(), "holders": key.participants,
            });
            of(Kind::KeyCreated, &key.name, key.tenant.clone(), key.request_id).with(shape)
        }),
        What::HsmKeyActive { certificate } => {
            let key = HsmKeyRecord::from_bytes(certificate.statements.first()?.claimed()?.1).ok()?;
            let shape = json!({
                "backing": "hsm", "scheme": key.algorithm(), "purpose": key.purpose.as_str(), "threshold": 1,
                "holders": [key.home],
            });
            Some(of(Kind::KeyCreated, &key.name, key.tenant.clone(), key.request_id).with(shape))
        }
        What::EpochActive { certificate } => {
            let vote = certificate.claimed()?;
            let key = &vote.record;
            let shares = json!({ "epoch": key.epoch.0, "threshold": key.threshold.t(), "holders": key.participants });
            Some(
                of(Kind::KeyReshared, &key.name, key.tenant.clone(), vote.request_id)
                    .instance(key.epoch.0)
                    .with(shares),
            )
        }
        What::KeyEndCertified { certificate } => {
            let vote = certificate.claimed().ok()?;
            let kind = match vote.end {
                KeyEnd::Retire => Kind::KeyRetired,
                KeyEnd::Destroy => Kind::KeyDestroyed,
            };
            Some(of(kind, &vote.key, vote.tenant, vote.request_id))
        }
        _ => None,
    }
}

fn bundle(event: &BundleEvent) -> Option<Told> {
    let of = |kind, name: BundleName| {
        let data = json!({ "version": name.version, "bundle": name.digest.to_string() });
        Told::new(kind, Audience::Everyone, "policy").instance(name.digest).with(data)
    };
    let signed = |kind, envelope: &[u8]| {
        let bundle = SignedBundle::from_bytes(envelope).ok()?;
        let told = of(kind, BundleName { version: bundle.header().version, digest: bundle.digest() });
        Some(told.with(json!({ "valid_until": bundle.header().validity.map(|valid| valid.not_after.to_string()) })))
    };
    match event {
        BundleEvent::Began { envelope } => signed(Kind::BundleActivated, envelope),
        BundleEvent::Seen { envelope, tightens } => {
            Some(signed(Kind::BundleProposed, envelope)?.with(json!({ "tightens": tightens })))
        }
        BundleEvent::Forked { envelope } => signed(Kind::BundleForked, envelope),
        BundleEvent::Activated { certificate, .. } => Some(of(
            Kind::BundleActivated,
            BundleVote::from_bytes(certificate.votes.first()?.claimed()?.1).ok()?.bundle,
        )),
        BundleEvent::Vetoed { statement } => {
            let (by, body) = statement.claimed()?;
            let name = BundleVeto::from_bytes(body).ok()?.bundle;
            Some(of(Kind::BundleVetoed, name).instance(format!("{}/{by}", name.digest)).with(json!({ "by": by })))
        }
        BundleEvent::Voted { .. } | BundleEvent::MachineLeft { .. } => None,
    }
}
