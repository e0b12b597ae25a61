//! Read-only snapshots for the console's screens. The console decides which user sees which part.

use super::search::{check_disk, checkpoint};
use super::{freeze_origin, keys};
use crate::api::grpc;
use crate::api::health::{self, certificates, refresh};
use crate::api::visibility::Visibility;
use crate::clock::now;
use crate::features::activity::balances;
use crate::features::backup::health::DRILL_INTERVAL_MS;
use crate::features::{archive, backup};
use crate::net::wire;
use crate::node::Node;
use crate::pipeline::approval;
use crate::telemetry::causes::tampered;
use prost::Message as _;
use std::sync::Arc;
use tally_channel::Proto;
use tally_channel::inventory::{
    Bucket, Buckets, Finding, GetDomain, GetFreezeOrigin, GetHealth, GetKey, GetKeyHistory, GetMachine, Health,
    ListBalances, ListBuckets, ListKeys, ListUnfreezes, Machine, NodeState,
};
use tally_channel::search::GetCheckpoint;
use tally_domain::dsse::Envelope;
use tally_domain::health::{FindingKind, Outage};
use tally_domain::reservation::{BucketLedger, Claimant};
use tally_domain::{Action, Digest, Intent, Reason, Refusal, RequestId};
use tally_ports::store::NamedBucket;
use tally_proto::v1;

/// Maximum buckets examined, taken from all limits in turn. A limit per payee can have any number.
const BUCKETS_MAX: u32 = 2_048;

/// Stands for no request, so that every reservation counts as another request's.
const NOBODY: Claimant = Claimant { exclusion_key: Digest([0; 32]), request: RequestId([0; 16]) };

/// Serves the calls, if the node has a console.
pub fn register(node: &Arc<Node>) {
    if node.config.console.is_none() {
        return;
    }
    let calls = node.helpers.console.handlers();
    calls.on_blocking(node, |node, ListKeys(text)| Ok(keys::list(node, &text)));
    calls.on_blocking(node, |node, GetKey(name)| keys::get(node, &name));
    calls.on_blocking(node, |node, GetHealth| Ok(read_health(node)));
    calls.on(node, machine);
    calls.on_blocking(node, |node, GetKeyHistory(name)| check_disk(node).and_then(|()| keys::history(node, &name)));
    calls.on_blocking(node, domain);
    calls.on_blocking(node, list_balances);
    calls.on_blocking(node, buckets);
    calls.on_blocking(node, |node, GetFreezeOrigin(freeze)| Ok(freeze_origin::of(node, &freeze.0)));
    calls.on_blocking(node, unfreezes);
    calls.on(node, |node, GetCheckpoint| async move { checkpoint(&node).await });
}

fn domain(node: &Arc<Node>, GetDomain(name): GetDomain) -> Result<Proto<v1::TokenDomain>, Refusal> {
    check_disk(node)?;
    let entry = node.hsm_keys.get(&name).filter(|entry| entry.is_domain()).ok_or(Reason::DomainNotFound)?;
    grpc::domain_to_proto(node, &entry).map(Proto)
}

fn list_balances(node: &Arc<Node>, ListBalances(tenants): ListBalances) -> Result<Vec<Proto<Envelope>>, Refusal> {
    check_disk(node)?;
    Ok(balances::latest(node, |tenant| tenants.contains(tenant)).into_iter().map(|one| Proto(one.envelope)).collect())
}

fn buckets(node: &Arc<Node>, _: ListBuckets) -> Result<Buckets, Refusal> {
    check_disk(node)?;
    let limits = node.bundle().limit_summaries();
    let named = node.store.named_buckets(BUCKETS_MAX)?;
    let mut found = Buckets { in_use: Vec::new(), is_complete: named.len() < BUCKETS_MAX as usize };
    for NamedBucket { bucket, limit, mut by } in named {
        let Some(summary) = limits.iter().find(|summary| summary.id == limit) else { continue };
        let reserved = |ledger: &BucketLedger| ledger.reserved_by_others(&NOBODY, now(), summary.window_ms);
        let used = node.buckets.with_bucket(&*node.store, bucket, reserved)?;
        // A card token can have the form of a card number, so only the field's presence is shown.
        by.iter_mut().filter(|(field, _)| field == "token").for_each(|(_, value)| value.clear());
        found.in_use.extend((used > 0).then_some(Bucket { limit, by, used }));
    }
    Ok(found)
}

fn read_health(node: &Node) -> Health {
    let public = health::evaluate(node, &Visibility::NO_TENANT);
    let findings = health::evaluate(node, &Visibility::UNRESTRICTED).into_iter().map(|found| Finding {
        text: public.iter().find(|one| one.kind == found.kind && one.subject == found.subject).map(ToString::to_string),
        kind: found.kind.as_str().into(),
        severity: found.severity.as_str().into(),
        subject: Some(found.subject),
        date_ms: found.date,
    });
    let drill_passed_ms = backup::status::report(&node.backup, |_| false).drill_passed_ms;
    Health {
        state: own_state(node),
        version: env!("CARGO_PKG_VERSION").into(),
        started_at: node.started_at,
        peers: grpc::peers(node).into_iter().map(Proto).collect(),
        findings: findings.collect(),
        freezes: Visibility::UNRESTRICTED.freezes(node).into_iter().map(Proto).collect(),
        certificates: certificates::expiries(node, &Visibility::UNRESTRICTED).into_iter().map(Proto).collect(),
        drill_due_ms: (drill_passed_ms > 0).then_some(drill_passed_ms + DRILL_INTERVAL_MS),
        sink_tenants: node.config.sinks.iter().map(|sink| (sink.name.to_string(), sink.tenants.clone())).collect(),
    }
}

fn own_state(node: &Node) -> NodeState {
    let lacks_hsm = node.health.measurements().hsm.as_ref().is_some_and(|finding| finding.kind == FindingKind::Hsm);
    match health::outage(node) {
        Some(Outage::Store) => NodeState::StoreDown,
        _ if node.check_not_fenced().is_err() => NodeState::Fenced,
        _ if node.state_sync.in_progress() => NodeState::Syncing,
        _ if lacks_hsm => NodeState::HsmDown,
        _ => NodeState::Well,
    }
}

async fn machine(node: Arc<Node>, GetMachine(keys): GetMachine) -> Result<Machine, Refusal> {
    let hsm = refresh::for_status(&node).await;
    let has_archive = node.config.archive.is_some();
    let reads_archive = has_archive && health::outage(&node) != Some(Outage::Store);
    // A sink's fault is a text of the outgoing process, which has other secrets than the console.
    let without_fault = |sink| Proto(v1::SinkStatus { fault: String::new(), ..sink });
    Ok(crate::blocking::run(|| Machine {
        hsm: hsm.map(wire::hsm_to_proto).map(Proto),
        replicas: grpc::replicas(&node).map(Proto),
        backups: Proto(backup::status::report(&node.backup, |name| keys.contains(name))),
        has_archive,
        archive: reads_archive.then(|| archive::status::report(&node.archiver, None).ok()).flatten().map(Proto),
        sinks: grpc::sinks(&node).into_iter().map(without_fault).collect(),
    }))
}

fn unfreezes(node: &Arc<Node>, _: ListUnfreezes) -> Result<Vec<Proto<Envelope>>, Refusal> {
    let mut open = Vec::new();
    for row in node.store.pending_approvals()? {
        let envelope = Envelope::decode(row.intent.as_slice()).map_err(tampered("an intent"))?;
        if Intent::read_unverified(&envelope).is_ok_and(|intent| intent.action == Action::Unfreeze) {
            match approval::find_pending(node, &row.tenant, row.request) {
                Ok(_) => open.push(Proto(Envelope { signatures: Vec::new(), ..envelope })),
                Err(refusal) if matches!(refusal.reason, Reason::Storage | Reason::Tampered) => return Err(refusal),
                Err(_ended) => {}
            }
        }
    }
    Ok(open)
}
