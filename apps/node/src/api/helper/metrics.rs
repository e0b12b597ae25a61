//! Renders the metrics page, which the console process serves.

use crate::api::grpc;
use crate::api::health::certificates::earliest_expiries;
use crate::api::health::{self, refresh};
use crate::api::visibility::Visibility;
use crate::features::shares::{KeyHealth, count_by_health};
use crate::features::{archive, backup, sign};
use crate::node::Node;
use crate::telemetry::metrics::names;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tally_channel::telemetry::{self, ReadMetrics};
use tally_domain::health::{FindingKind, Severity};
use tally_ports::hsm::HsmStatus;
use tally_signer::presign::PoolLevel;
use tokio::sync::Mutex;

/// The HSM's state is read at most this often, however often collectors ask.
const HSM_STATUS_AGE_MAX: Duration = Duration::from_secs(5);

struct MetricsPage {
    /// The names of all event sinks for which metrics have been exported.
    sinks: parking_lot::Mutex<std::collections::BTreeSet<String>>,
    node: Arc<Node>,
    /// The host names that requests may use.
    hosts: Vec<String>,
    hsm_status: Mutex<Option<(Instant, Option<HsmStatus>)>>,
}

/// Serves the console process's call for the page.
pub fn register(node: &Arc<Node>) {
    let hosts = allowed_names(node);
    let page = MetricsPage { sinks: Default::default(), node: node.clone(), hosts, hsm_status: Mutex::default() };
    page.init();
    node.helpers.console.handlers().on(&Arc::new(page), |page, _: ReadMetrics| async move {
        page.update().await;
        Ok(telemetry::MetricsPage { hosts: page.hosts.clone(), text: page.node.metrics.render() })
    });
}

/// The names of a node: its name and its address's host in the roster, and those that its configuration adds.
fn allowed_names(node: &Node) -> Vec<String> {
    let bundle = node.bundle();
    let address = bundle.roster().node(node.name()).and_then(|own| Some(own.address.rsplit_once(':')?.0.to_owned()));
    let configured = node.config.metrics.iter().flat_map(|metrics| metrics.hosts.clone());
    configured.chain(address).chain([node.name().to_string()]).collect()
}

impl MetricsPage {
    /// Sets the constant metrics, and creates series before their first event.
    fn init(&self) {
        let metrics = &self.node.metrics;
        metrics.set(&names::BUILD, &[env!("CARGO_PKG_VERSION")], 1.0);
        metrics.set(&names::RELOAD_FAILED, &[], 0.0);
        metrics.set(&names::STARTED, &[], seconds(self.node.started_at.0));
        for peer in self.node.peers.by_reachability() {
            metrics.add(&names::BLAME, &[peer.as_str()], 0);
            metrics.add(&names::MISSING, &[peer.as_str()], 0);
        }
        for session in ["sign", "key"] {
            metrics.add(&names::SESSION_FAILURES, &[session, "SESSION_ABORTED"], 0);
        }
        for part in ["led", "took", "heard"] {
            metrics.add(&names::SIGNATURES, &[part], 0);
        }
        metrics.add(&names::REFUSALS, &["POLICY_DENIED", "", "client"], 0);
        for caller in ["client", "peer"] {
            metrics.add(&names::SHED, &[caller], 0);
        }
        for reason in crate::net::connections::SHED_REASONS {
            metrics.add(&names::CONNECTIONS_SHED, &[reason], 0);
        }
    }

    /// Creates the series of the bundle's processors. An alert on an increase would otherwise miss the first forward
    /// in doubt.
    fn init_forwards(&self) {
        for route in self.node.bundle().routes() {
            for outcome in ["answered", "not_sent", "in_doubt"] {
                self.node.metrics.add(&names::FORWARDS, &[route.processor().as_str(), outcome], 0);
            }
        }
    }

    /// Updates the sink gauges. A sink removed by a reload stays at 0, so that its alerts stop firing.
    fn update_sinks(&self) {
        let sinks = grpc::sinks(&self.node);
        let metrics = &self.node.metrics;
        let alarms = crate::features::events::evidence::alarms(&self.node.events);
        let mut exported = self.sinks.lock();
        exported.extend(sinks.iter().map(|sink| sink.name.clone()));
        for name in exported.iter() {
            let sink = sinks.iter().find(|sink| sink.name == *name).cloned().unwrap_or_default();
            let age_ms = if sink.oldest_ms == 0 { 0 } else { crate::clock::now().0.saturating_sub(sink.oldest_ms) };
            metrics.set(&names::SINK_BEHIND, &[name], u64_value(sink.behind_leaves));
            metrics.set(&names::SINK_LAG, &[name], seconds(age_ms));
            metrics.set(&names::SINK_PAUSED, &[name], flag(sink.paused));
            metrics.set(&names::LOG_WITNESS_ALARM, &[name], flag(alarms.iter().any(|(sink, _)| sink.as_str() == name)));
        }
    }

    /// Sets the gauges to their present values.
    async fn update(&self) {
        let node = &self.node;
        tokio::join!(self.update_hsm(), refresh::store(node, refresh::StoreValues::All));
        let set = |metric, value: f64| node.metrics.set(metric, &[], value);
        let (calls, queued) = node.load.counts();
        set(&names::CALLS_PENDING, usize_value(calls));
        set(&names::CALLS_QUEUED, usize_value(queued));
        set(&names::CALLS_LIMIT, usize_value(node.load.concurrency_limit()));
        set(&names::SESSIONS, usize_value(node.sign.sessions().count()));
        set(&names::REQUESTS, usize_value(node.inflight().count()));
        set(&names::LAST_SIGNATURE, node.last_signed().latest().map_or(0.0, |at| seconds(at.0)));
        set(&names::KEYS, usize_value(node.keys.all().len() + node.hsm_keys.all().len()));
        set(&names::BANS, usize_value(node.bans.all().len()));
        set(&names::FREEZES, usize_value(node.freezes.ledger().in_force().count()));
        set(&names::SYNCING, flag(node.state_sync.in_progress()));
        set(&names::RECOVERING, flag(node.check_not_fenced().is_err()));
        set(&names::BUNDLE, u64_value(node.bundle().version()));
        set(&names::BUNDLE_EXPIRY, node.bundle().header().validity.map_or(0.0, |valid| seconds(valid.not_after.0)));
        for (holder, end) in earliest_expiries(node) {
            node.metrics.set(&names::CERTIFICATE_EXPIRY, &[holder], end.map_or(0.0, |end| seconds(end.0)));
        }
        self.update_presignatures();
        self.update_shares();
        self.update_backups();
        self.init_forwards();
        self.update_sinks();
        self.update_store();
        self.update_findings();
        // Report the maximum over all keys, because one power cut interrupts the checks for all of them.
        let interrupted = sign::pending_checks::interrupted_checks(&node.sign);
        for peer in node.peers.by_reachability() {
            let times = interrupted.iter().filter(|check| check.peer == peer).map(|check| check.count).max();
            node.metrics.set(&names::INTERRUPTED, &[peer.as_str()], f64::from(times.unwrap_or(0)));
            let round_trip = node.peers.round_trip(&peer).unwrap_or_default();
            node.metrics.set(&names::PEER_ROUND_TRIP, &[peer.as_str()], round_trip.as_secs_f64());
            let peer_status = node.peers.status(&peer);
            let peer = [peer.as_str()];
            node.metrics.set(&names::PEER_UP, &peer, flag(peer_status.reachable));
            node.metrics.set(&names::PEER_FENCED, &peer, flag(peer_status.fenced));
            let offset = Duration::from_millis(peer_status.clock_offset_ms.unsigned_abs()).as_secs_f64();
            node.metrics.set(
                &names::CLOCK_OFFSET,
                &peer,
                offset.copysign(if peer_status.clock_offset_ms < 0 { -1.0 } else { 1.0 }),
            );
        }
    }

    fn update_store(&self) {
        let metrics = &self.node.metrics;
        let disk = self.node.disk.status();
        let set = |metric, value: f64| metrics.set(metric, &[], value);
        set(&names::DISK_LAG, disk.oldest_operation.max(disk.journal_wait).unwrap_or_default().as_secs_f64());
        let measured = self.node.health.measurements();
        set(&names::LOG_ENTRIES, u64_value(measured.log_size));
        metrics.raise_to(&names::LOG_GROWTH, &[], measured.log_size);
        let archive = archive::status::current(&self.node.archiver);
        let behind =
            self.node.config.archive.as_ref().map_or(0, |_| measured.log_size.saturating_sub(archive.copied()));
        set(&names::ARCHIVE_BEHIND, u64_value(behind));
        set(&names::LOG_STORED, u64_value(measured.log_size.saturating_sub(archive.marks.first_stored)));
        metrics.raise_to(&names::ARCHIVE_REWRITES, &[], archive.rewritten);
        set(&names::EXPIRY_MARK, archive.marks.expiry_mark.map_or(0.0, |mark| seconds(mark.0)));
        set(&names::PENDING_APPROVAL, usize_value(measured.pending_approvals));
        if let Some(space) = measured.space {
            set(&names::DISK_FREE, u64_value(space.free_bytes));
            set(&names::DISK_SIZE, u64_value(space.total_bytes));
            set(&names::DISK_FULL_AT, space.full_in_ms().map_or(0.0, |ms| seconds(crate::clock::now().plus(ms).0)));
        }
    }

    /// Sets every series, so that an alert stops firing when its finding is gone.
    fn update_findings(&self) {
        let findings = health::evaluate(&self.node, &Visibility::UNRESTRICTED);
        for &kind in FindingKind::ALL {
            for &severity in Severity::ALL {
                let count = findings.iter().filter(|one| (one.kind, one.severity) == (kind, severity)).count();
                self.node.metrics.set(&names::FINDINGS, &[kind.as_str(), severity.as_str()], usize_value(count));
            }
        }
    }

    fn update_presignatures(&self) {
        let metrics = &self.node.metrics;
        let pool_levels = self.node.sign.presignatures().levels();
        let sum = |part: fn(&PoolLevel) -> usize| usize_value(pool_levels.values().map(part).sum());
        metrics.set(&names::PRESIGNATURES, &["node"], sum(|pool_level| pool_level.ready));
        metrics.set(&names::PRESIGNATURES, &["peer"], sum(|pool_level| pool_level.for_peers));
        metrics.set(&names::PRESIGNATURES_WANTED, &[], sum(|pool_level| pool_level.target));
    }

    fn update_shares(&self) {
        let (keys, lost) = count_by_health(&self.node.shares);
        for health in KeyHealth::ALL {
            let count = keys.get(&health).copied().unwrap_or_default();
            self.node.metrics.set(&names::KEYS_BY_SIGNERS, &[health.as_str()], usize_value(count));
        }
        for signer in self.node.bundle().roster().signers() {
            let count = lost.get(signer.name.as_str()).copied().unwrap_or_default();
            self.node.metrics.set(&names::SHARES_LOST, &[signer.name.as_str()], usize_value(count));
        }
    }

    fn update_backups(&self) {
        let backups = backup::status::report(&self.node.backup, |_| true);
        let set = |metric, value: f64| self.node.metrics.set(metric, &[], value);
        set(&names::BACKUPS_NEEDED, u64_value(backups.item_count));
        set(&names::BACKUPS_MISSING, u64_value(backups.missing_count));
        let lag = self
            .node
            .backup
            .backups()
            .target()
            .map(|_| self.node.hsm_backup.hsm_backups().lag_ms(self.node.started_at));
        set(&names::HSM_BACKUP_LAG, seconds(lag.unwrap_or(0)));
        set(&names::BACKUPS_OLD, u64_value(backups.old_count));
        set(&names::BACKUP_FAULTS, usize_value(backups.faults.len()));
        set(&names::RECOVERY_KEY_SHARED, usize_value(backups.same_key_peers.len()));
        set(&names::DRILL_PASSED, seconds(backups.drill_passed_ms));
        set(&names::DRILL_FAILED, flag(matches!(backups.drill.as_str(), "failed" | "unfinished")));
    }

    async fn update_hsm(&self) {
        let mut cached = self.hsm_status.lock().await;
        if cached.as_ref().is_none_or(|(at, _)| at.elapsed() > HSM_STATUS_AGE_MAX) {
            *cached = Some((Instant::now(), refresh::hsm(&self.node).await));
        }
        let Some((_, Some(status))) = &*cached else { return self.node.metrics.set(&names::HSM_UP, &["primary"], 0.0) };
        let standby = status.standby.as_deref().map(|s| ("standby", s));
        for (hsm, status) in std::iter::once(("primary", status)).chain(standby) {
            let set = |metric, value: f64| self.node.metrics.set(metric, &[hsm], value);
            set(&names::HSM_UP, flag(status.fault.is_none()));
            set(&names::HSM_QUEUED, f64::from(status.queued));
            set(&names::HSM_HUNG, f64::from(status.hung_workers));
            set(&names::HSM_RESTARTS, f64::from(status.restarts));
            self.node.metrics.raise_to(&names::HSM_REPLACED, &[hsm], u64::from(status.restarts));
        }
    }
}

fn flag(value: bool) -> f64 {
    f64::from(u8::from(value))
}

fn usize_value(n: usize) -> f64 {
    f64::from(u32::try_from(n).unwrap_or(u32::MAX))
}

/// Exact for counts up to 2^53.
fn u64_value(n: u64) -> f64 {
    Duration::from_secs(n).as_secs_f64()
}

fn seconds(ms: u64) -> f64 {
    Duration::from_millis(ms).as_secs_f64()
}
