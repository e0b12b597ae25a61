//! The parts of this node's machine: HSMs, replicas, backups, archive and event sinks.
//!
//! Only auditors may see names, locations and error texts (docs/reference/access.md), so these reports have states and
//! figures only.

use super::ConsoleUser;
use crate::api::grpc;
use crate::features::backup::health::DRILL_INTERVAL_MS;
use crate::features::{archive, backup};
use crate::net::wire;
use crate::node::Node;
use serde_json::{Value, json};
use tally_domain::Tenant;
use tally_ports::hsm::HsmStatus;
use tally_proto::v1;

/// The maximum number of keys that are listed as not backed up. The Keys screen has all of them.
const NOT_BACKED_UP_MAX: usize = 10;

/// Protobuf messages use 0 for a time that is absent.
fn time(ms: u64) -> Option<u64> {
    (ms > 0).then_some(ms)
}

/// The primary HSM, and then the standby. Empty if the HSM did not respond.
pub fn hsms(status: Option<HsmStatus>) -> Vec<Value> {
    let primary = status.map(wire::hsm_to_proto);
    let standby = primary.as_ref().and_then(|primary| primary.standby.as_deref());
    let to_json = |hsm: &v1::HsmStatus| {
        json!({
            "ok": hsm.ok, "breaker": hsm.breaker, "sessions": hsm.sessions, "queued": hsm.queued, "hung": hsm.hung,
            "signed_ms_ago": hsm.proven_ms_ago,
        })
    };
    primary.iter().chain(standby).map(to_json).collect()
}

/// `None` unless this process is the owner of a replicated node.
pub fn replicas(node: &Node) -> Option<Value> {
    let replicas = grpc::replicas(node)?;
    let to_json = |follower: &v1::Follower| {
        let v1::Follower { behind, silent_ms, version, too_old, .. } = follower;
        json!({ "behind": behind, "silent_ms": silent_ms, "version": version, "too_old": too_old })
    };
    let followers: Vec<_> = replicas.followers.iter().map(to_json).collect();
    Some(json!({ "head": replicas.head, "followers": followers, "at_risk": !replicas.refused_setting.is_empty() }))
}

/// The backups of the keys that the user may see, and the last drill.
pub fn backups(node: &Node, user: &ConsoleUser) -> Value {
    let report = backup::status::report(&node.backup, |name| user.sees_key_named(node, name));
    let lacking = report.items.iter().filter(|item| item.state != "backed-up");
    let to_json = |item: &v1::BackupItem| json!({ "kind": item.kind, "name": item.name, "state": item.state });
    let drill = json!({
        "result": report.drill, "started": time(report.drill_started_ms),
        "due": time(report.drill_passed_ms).map(|passed| passed + DRILL_INTERVAL_MS),
    });
    json!({
        "recovery_key": hex::encode(&report.recovery_key), "same_key_peers": report.same_key_peers,
        "has_fault": !report.faults.is_empty(), "total": report.item_count, "missing": report.missing_count,
        "not_exportable": lacking.clone().filter(|item| item.state == "cannot-leave").count(),
        "lacking": lacking.take(NOT_BACKED_UP_MAX).map(to_json).collect::<Vec<_>>(),
        "obsolete": report.old_count, "drill": drill,
    })
}

/// `None` if the node has no archive. `progress` is absent if the store cannot be read.
pub fn archive(node: &Node, has_store: bool) -> Option<Value> {
    node.config.archive.as_ref()?;
    let report = has_store.then(|| archive::status::report(&node.archiver, None).ok()).flatten();
    let progress = report.map(|report| {
        let mut holds: Vec<_> = report.holds.iter().map(|hold| &hold.kind).collect();
        holds.dedup();
        json!({
            "entries": report.log_size, "archived": report.archived_entries, "dropped": report.dropped_entries,
            "retention_ms": report.retention_ms, "expired": report.expired_entries, "holds": holds,
            "faults": report.faults.len(),
        })
    });
    Some(json!({ "progress": progress }))
}

/// Whether the user may know of a sink. One that serves only other tenants is theirs.
pub fn sees_sink(node: &Node, user: &ConsoleUser, name: &str) -> bool {
    let Some(sink) = node.config.sinks.iter().find(|sink| sink.name.as_str() == name) else {
        // A reload has added it, so its tenants are not in the configuration that the node started with.
        return user.sees_every_tenant();
    };
    let is_visible =
        |tenant: &String| tenant == "*" || Tenant::parse(tenant).is_ok_and(|tenant| user.sees_whole_tenant(&tenant));
    sink.tenants.is_empty() || sink.tenants.iter().any(is_visible)
}

/// The sinks in the order of the configuration. A sink's name can reveal a tenant, so few users get it.
pub fn sinks(node: &Node, user: &ConsoleUser) -> Vec<Value> {
    let sees_names = user.sees_every_tenant();
    let to_json = |sink: &v1::SinkStatus| {
        json!({
            "name": sees_names.then_some(&sink.name), "kind": sink.kind, "behind": sink.behind_leaves,
            "oldest": time(sink.oldest_ms), "failing_since": time(sink.failing_since_ms),
            "next_try": time(sink.next_try_ms), "paused": sink.paused,
        })
    };
    grpc::sinks(node).iter().filter(|sink| sees_sink(node, user, &sink.name)).map(to_json).collect()
}
