//! The parts of this node's machine: HSMs, replicas, backups, archive and event sinks.
//!
//! Only auditors may see names, locations and error texts (docs/reference/access.md), so these reports have states and
//! figures only.

use super::ConsoleUser;
use serde::Serialize;
use tally_channel::Proto;
use tally_channel::inventory::{Health, Machine};
use tally_domain::Tenant;
use tally_proto::v1;

/// The maximum number of keys that are listed as not backed up. The Keys screen has all of them.
const NOT_BACKED_UP_MAX: usize = 10;

#[derive(Serialize)]
pub struct Parts {
    /// The primary HSM, and then the standby. Empty if the HSM did not respond.
    hsms: Vec<Hsm>,
    /// `None` unless this is the owner of a replicated node.
    replicas: Option<Replicas>,
    backups: Backups,
    archive: Option<Archive>,
    /// In the order of the configuration.
    sinks: Vec<Sink>,
}

#[derive(Serialize)]
struct Hsm {
    ok: bool,
    breaker: String,
    sessions: u32,
    queued: u32,
    hung: u32,
    signed_ms_ago: Option<u64>,
}

#[derive(Serialize)]
struct Replicas {
    head: u64,
    followers: Vec<Follower>,
    at_risk: bool,
}

#[derive(Serialize)]
struct Follower {
    behind: u64,
    silent_ms: u64,
    version: String,
    too_old: bool,
}

/// The backups of the keys that the user may see, and the last drill.
#[derive(Serialize)]
struct Backups {
    recovery_key: String,
    same_key_peers: Vec<String>,
    has_fault: bool,
    total: u64,
    missing: u64,
    not_exportable: usize,
    lacking: Vec<BackupItem>,
    obsolete: u64,
    drill: Drill,
}

#[derive(Serialize)]
struct BackupItem {
    kind: String,
    name: String,
    state: String,
}

#[derive(Serialize)]
struct Drill {
    result: String,
    started: Option<u64>,
    due: Option<u64>,
}

#[derive(Serialize)]
struct Archive {
    /// `None` if the store cannot be read.
    progress: Option<Progress>,
}

#[derive(Serialize)]
struct Progress {
    entries: u64,
    archived: u64,
    dropped: u64,
    retention_ms: Option<u64>,
    expired: u64,
    holds: Vec<String>,
    faults: usize,
}

#[derive(Serialize)]
struct Sink {
    /// A sink's name can reveal a tenant, so few users get it.
    name: Option<String>,
    kind: String,
    behind: u64,
    oldest: Option<u64>,
    failing_since: Option<u64>,
    next_try: Option<u64>,
    paused: bool,
}

/// Protobuf messages use 0 for a time that is absent.
pub fn time(ms: u64) -> Option<u64> {
    (ms > 0).then_some(ms)
}

pub fn parts(user: &ConsoleUser, health: &Health, machine: Machine) -> Parts {
    let primary = machine.hsm.as_ref().map(|Proto(primary)| primary);
    let standby = primary.and_then(|primary| primary.standby.as_deref());
    let sinks = machine.sinks.into_iter().filter(|Proto(one)| sees_sink(user, health, &one.name));
    let sees_names = user.sees_every_tenant();
    Parts {
        hsms: primary.into_iter().chain(standby).map(hsm).collect(),
        replicas: machine.replicas.map(replicas),
        backups: backups(machine.backups, health.drill_due_ms),
        archive: machine.has_archive.then_some(Archive { progress: machine.archive.map(progress) }),
        sinks: sinks.map(|one| sink(one, sees_names)).collect(),
    }
}

fn hsm(status: &v1::HsmStatus) -> Hsm {
    let v1::HsmStatus { ok, sessions, queued, hung, proven_ms_ago: signed_ms_ago, .. } = *status;
    Hsm { ok, breaker: status.breaker.clone(), sessions, queued, hung, signed_ms_ago }
}

fn replicas(Proto(status): Proto<v1::Replicas>) -> Replicas {
    let follower =
        |v1::Follower { behind, silent_ms, version, too_old, .. }| Follower { behind, silent_ms, version, too_old };
    let followers = status.followers.into_iter().map(follower).collect();
    Replicas { head: status.head, followers, at_risk: !status.refused_setting.is_empty() }
}

fn backups(Proto(report): Proto<v1::GetBackupsResponse>, drill_due_ms: Option<u64>) -> Backups {
    let lacking = report.items.iter().filter(|item| item.state != "backed-up");
    let item = |v1::BackupItem { kind, name, state, .. }| BackupItem { kind, name, state };
    Backups {
        recovery_key: hex::encode(&report.recovery_key),
        same_key_peers: report.same_key_peers,
        has_fault: !report.faults.is_empty(),
        total: report.item_count,
        missing: report.missing_count,
        not_exportable: lacking.clone().filter(|item| item.state == "cannot-leave").count(),
        lacking: lacking.take(NOT_BACKED_UP_MAX).cloned().map(item).collect(),
        obsolete: report.old_count,
        drill: Drill { result: report.drill, started: time(report.drill_started_ms), due: drill_due_ms },
    }
}

fn progress(Proto(report): Proto<v1::GetArchiveResponse>) -> Progress {
    let mut holds: Vec<_> = report.holds.into_iter().map(|hold| hold.kind).collect();
    holds.dedup();
    Progress {
        entries: report.log_size,
        archived: report.archived_entries,
        dropped: report.dropped_entries,
        retention_ms: report.retention_ms,
        expired: report.expired_entries,
        holds,
        faults: report.faults.len(),
    }
}

/// Whether the user may know of a sink. One that serves only other tenants is theirs.
pub fn sees_sink(user: &ConsoleUser, health: &Health, name: &str) -> bool {
    let Some(tenants) = health.sink_tenants.get(name) else {
        // A reload has added it, so its tenants are not in the configuration that the node started with.
        return user.sees_every_tenant();
    };
    let is_visible =
        |tenant: &String| tenant == "*" || Tenant::parse(tenant).is_ok_and(|tenant| user.sees_whole_tenant(&tenant));
    tenants.is_empty() || tenants.iter().any(is_visible)
}

fn sink(Proto(sink): Proto<v1::SinkStatus>, sees_name: bool) -> Sink {
    Sink {
        name: sees_name.then_some(sink.name),
        kind: sink.kind,
        behind: sink.behind_leaves,
        oldest: time(sink.oldest_ms),
        failing_since: time(sink.failing_since_ms),
        next_try: time(sink.next_try_ms),
        paused: sink.paused,
    }
}
