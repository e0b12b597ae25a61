//! Every metric of a node: the one place that dashboards, alert rules and `docs/reference/metrics.md` take their names
//! from.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Only grows; its name ends in `_total`.
    Counter,
    /// Goes up and down.
    Gauge,
    /// A histogram of durations in seconds.
    Seconds,
}

#[derive(Debug)]
pub struct Metric {
    /// The metric's name in Prometheus, without a histogram's suffixes.
    pub name: &'static str,
    pub kind: Kind,
    /// Its labels. Their values come from fixed sets, from the roster or from the bundle, never from what a caller
    /// sends.
    pub labels: &'static [&'static str],
    /// Help text for people.
    pub help: &'static str,
}

const fn counter(name: &'static str, labels: &'static [&'static str], help: &'static str) -> Metric {
    Metric { name, kind: Kind::Counter, labels, help }
}

const fn gauge(name: &'static str, labels: &'static [&'static str], help: &'static str) -> Metric {
    Metric { name, kind: Kind::Gauge, labels, help }
}

const fn seconds(name: &'static str, labels: &'static [&'static str], help: &'static str) -> Metric {
    Metric { name, kind: Kind::Seconds, labels, help }
}

macro_rules! table {
    ($($id:ident = $metric:expr;)*) => {
        $(#[doc = "See its help text."] pub const $id: Metric = $metric;)*
        pub const TABLE: &[Metric] = &[$($metric),*];
    };
}

table! {
    BUILD = gauge("tally_build_info", &["version"], "Always 1. The label gives the program's version.");
    STARTED = gauge("tally_started_timestamp_seconds", &[], "Time at which the node last started.");
    FINDINGS = gauge("tally_health_findings", &["kind", "severity"], "Current health findings of this node, by kind and severity (`critical` or `warning`).");
    DISK_FREE = gauge("tally_disk_free_bytes", &[], "Space that the node can still use on its data disk.");
    DISK_SIZE = gauge("tally_disk_size_bytes", &[], "Size of the data disk.");
    DISK_FULL_AT = gauge("tally_disk_full_timestamp_seconds", &[], "Estimated time at which the data disk will be full. 0 unless free space is shrinking steadily.");
    DISK_LAG = gauge("tally_disk_lag_seconds", &[], "Age of the oldest unfinished read or write of the store. It keeps growing while the disk hangs.");
    CALLS = counter("tally_calls_total", &["method", "outcome"], "Completed gRPC and JSON-RPC calls, by method and outcome. The outcome is `ok` or the error reason.");
    CALL_SECONDS = seconds("tally_call_seconds", &["method"], "Time from receiving a call's headers to sending its response.");
    CALLS_PENDING = gauge("tally_calls_pending", &[], "Calls in progress, including queued calls.");
    CALLS_QUEUED = gauge("tally_calls_queued", &[], "Calls that are waiting for a free slot.");
    CALLS_LIMIT = gauge("tally_calls_limit", &[], "Current limit on concurrent calls that need protocol rounds or the HSM. It adapts to processor load and to the round-trip time between nodes.");
    SHED = counter("tally_calls_shed_total", &["caller"], "Calls from clients and from peers that were rejected because of overload.");
    CONNECTIONS = gauge("tally_connections", &[], "Connections whose caller has been identified.");
    CONNECTIONS_SHED = counter("tally_connections_shed_total", &["why"], "Connections closed because a limit was reached: on unfinished `handshakes`, on one `caller`, or on all \
         `clients`.");
    STAGE_SECONDS = seconds("tally_stage_seconds", &["session", "stage"], "Duration of each protocol stage, such as `vote`. The session is `sign`, `presign`, `key` (key generation) \
         or `shares` (refresh, repair or reshare).");
    COMMIT_SECONDS = seconds("tally_commit_seconds", &[], "Time to make a write batch durable, including the wait for the writer.");
    SIGNATURES = counter("tally_signatures_total", &["part"], "Signatures that this node led (`led`), took part in (`took`) or was notified of (`heard`).");
    LAST_SIGNATURE = gauge("tally_last_signature_timestamp_seconds", &[], "Time at which this node last learned of a new signature. 0 if there was none since its start or in the \
         8,192 audit log entries before it.");
    REFUSALS = counter("tally_refusals_total", &["reason", "rule", "from"], "Requests denied after their intent was verified, by reason, by the deciding rule or limit if any, and by \
         sender (`client` or `peer`).");
    FORWARDS = counter("tally_forwards_total", &["processor", "outcome"], "Permitted forwards by payment processor and outcome: `answered`, `not_sent` or `in_doubt`.");
    SESSION_FAILURES = counter("tally_session_failures_total", &["session", "reason"], "Sessions that ended without a result.");
    BLAME = counter("tally_blame_total", &["peer"], "Failed sessions that this node attributes to the peer.");
    MISSING = counter("tally_missing_total", &["peer"], "Sessions that ended because the peer was silent or unreachable.");
    SESSIONS = gauge("tally_sessions", &[], "Sessions with protocol rounds still pending.");
    PRESIGNATURES = gauge("tally_presignatures", &["leader"], "Presignatures in memory, for requests led by this `node` or by a `peer`.");
    PRESIGNATURES_WANTED = gauge("tally_presignatures_wanted", &[], "Target number of presignatures for requests that this node leads, based on recent demand.");
    ROUNDS = gauge("tally_rounds_pending", &["session", "stage"], "Sessions in progress, by protocol and current stage.");
    REQUESTS = gauge("tally_requests_inflight", &[], "Requests in progress.");
    PENDING_APPROVAL = gauge("tally_requests_waiting_for_persons", &[], "Requests that are pending approval.");
    PEER_UP = gauge("tally_peer_reachable", &["peer"], "1 if the last call to the peer succeeded.");
    PEER_FENCED = gauge("tally_peer_fenced", &["peer"], "1 if this node has fenced the peer.");
    PEER_ROUND_TRIP = gauge("tally_peer_round_trip_seconds", &["peer"], "The duration of the fastest recent call to the peer. 0 until it has answered 8 calls.");
    CLOCK_OFFSET = gauge("tally_peer_clock_offset_seconds", &["peer"], "The peer's clock minus this node's clock.");
    RECOVERING = gauge("tally_recovering", &[], "1 if peers have fenced this node.");
    SYNCING = gauge("tally_learning", &[], "1 while this node is a new machine in state sync and does not vote yet.");
    BANS = gauge("tally_bans", &[], "Bans in force at this node. Each applies to one peer and one key.");
    INTERRUPTED = gauge("tally_interrupted_checks", &["peer"], "Interrupted checks of the peer's messages since a \
         key last got new shares, for the key with the highest count. At 16 the peer is blocked for that key.");
    FREEZES = gauge("tally_freezes", &[], "Freezes in force at this node.");
    KEYS = gauge("tally_keys", &[], "Keys known to this node.");
    KEYS_BY_SIGNERS = gauge("tally_keys_by_signers", &["signers"], "Threshold keys by available signers: `all` share \
         holders, or else `spare` (more than the threshold), `last` (exactly the threshold) or `none` (too few to \
         sign).");
    SHARES_LOST = gauge("tally_shares_lost", &["node"], "Key shares that a node reports as lost.");
    BACKUPS_MISSING = gauge("tally_backups_missing", &[], "Shares and keys of this node that need a backup and have none.");
    HSM_BACKUP_LAG = gauge("tally_home_backup_lag_seconds", &[], "Time since the backup of HSM keys, KEKs and cards \
         was last up to date, or since the node started if that is shorter.");
    HSM_BACKUP_OUTDATED = gauge("tally_home_backup_outdated", &[], "1 while card backup files are being rewritten and may still contain deleted cards.");
    BACKUPS_OLD = gauge("tally_backups_old", &[], "Backups that the node no longer needs and that have not been destroyed.");
    BACKUP_FAULTS = gauge("tally_backup_faults", &[], "Faults of the backup directory, and unreadable files in it.");
    RECOVERY_KEY_SHARED = gauge("tally_recovery_key_shared", &[], "Peers that have the same recovery key as this node.");
    DRILL_PASSED = gauge("tally_drill_passed_timestamp_seconds", &[], "Time at which a recovery drill last passed with the current recovery key. 0 if none has passed.");
    DRILL_FAILED = gauge("tally_drill_failed", &[], "1 if the last recovery drill failed or is unfinished.");
    BACKUPS_NEEDED = gauge("tally_backups_needed", &[], "Shares and keys that this node holds and must back up.");
    CERTIFICATE_EXPIRY = gauge("tally_certificate_end_timestamp_seconds", &["whose"], "Earliest certificate expiry for this `node`, its `authority`, a `peer` or a `client`. 0 if no certificate \
         has been seen.");
    LOG_ENTRIES = gauge("tally_log_leaves", &[], "Number of audit log entries.");
    LOG_GROWTH = counter("tally_log_leaves_total", &[], "Number of audit log entries, as a counter for computing rates.");
    LOG_STORED = gauge("tally_log_stored_entries", &[], "Audit log entries that are still on the node. With a retention, this levels off.");
    ARCHIVE_BEHIND = gauge("tally_archive_behind_entries", &[], "Audit log entries that are not in the archive yet. 0 if the node has no archive.");
    ARCHIVE_REWRITES = counter("tally_archive_rewrites_total", &[], "Times that the node found an archived segment missing or changed, and wrote it again.");
    EXPIRY_MARK = gauge("tally_expiry_mark_timestamp_seconds", &[], "The time up to which tombstones have expired. 0 if none has.");
    BUNDLE = gauge("tally_bundle_version", &[], "Version of the active policy bundle.");
    BUNDLE_EXPIRY = gauge("tally_bundle_end_timestamp_seconds", &[], "Expiry time of the active policy bundle. 0 for an unsigned development bundle, which does not expire.");
    HSM_UP = gauge("tally_hsm_up", &["token"], "1 if the HSM signed successfully when it was tested.");
    HSM_QUEUED = gauge("tally_hsm_queued", &["token"], "HSM operations that are waiting for a worker.");
    HSM_HUNG = gauge("tally_hsm_hung", &["token"], "Workers stuck in a call to the PKCS#11 module.");
    HSM_RESTARTS = gauge("tally_hsm_restarts", &["token"], "Number of times that the module's process has been replaced since the node started.");
    HSM_REPLACED = counter("tally_hsm_restarts_total", &["token"], "Number of times that the module's process has been replaced, as a counter for computing rates.");
    HSM_CALLS = counter("tally_hsm_calls_total", &["operation", "outcome"], "Operations requested from the HSM.");
    HSM_SECONDS = seconds("tally_hsm_call_seconds", &["operation"], "Duration of HSM operations, including the wait for a worker.");
    SINK_EVENTS = counter("tally_sink_events_total", &["sink"], "Events or checkpoints that the sink has acknowledged.");
    SINK_FAILURES = counter("tally_sink_failures_total", &["sink"], "Failed deliveries to the sink.");
    SINK_BEHIND = gauge("tally_sink_behind_leaves", &["sink"], "Audit log entries that have not yet been processed for the sink.");
    SINK_LAG = gauge("tally_sink_lag_seconds", &["sink"], "Age of the oldest event that the sink has not acknowledged.");
    LOG_WITNESS_ALARM = gauge("tally_log_witness_alarm", &["sink"], "1 if the sink is a log witness that has seen a longer or a different audit log.");
    SINK_PAUSED = gauge("tally_sink_paused", &["sink"], "1 if delivery to the sink is paused until the next reload.");
    BACKGROUND_ROUNDS = counter("tally_background_rounds_total", &["task"], "Iterations that a background task has completed. If the counter stops growing, the task is stuck.");
    RELOAD_FAILED = gauge("tally_reload_failed", &[], "1 if the last reload was rejected and the previous settings remain in use.");
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Operators' dashboards and alerts refer to metrics by name and label.
    #[test]
    fn metrics_of_every_release_are_there_with_their_labels() {
        let versions = include_str!("../../../../../tests/compat/versions");
        let path = |version: &str| tally_checkout::path(format!("tests/compat/{version}/metrics"));
        for version in versions.lines() {
            let released = std::fs::read_to_string(path(version)).unwrap();
            assert!(released.lines().count() > 30, "{version}");
            for line in released.lines() {
                let mut words = line.split(' ').filter(|word| !word.is_empty());
                let name = words.next().unwrap();
                let kind = words.next().unwrap();
                let now = TABLE.iter().find(|m| m.name == name && format!("{:?}", m.kind) == kind);
                let now =
                    now.unwrap_or_else(|| panic!("{version} has the {kind} {name} (docs/reference/compatibility.md)"));
                assert!(words.all(|label| now.labels.contains(&label)), "{version}: {line}: a label is gone");
            }
        }
    }
}
