//! Every metric of a node: the one place that dashboards, alert rules and `docs/reference/metrics.md` take their names from.

/// A metric's kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Only grows; its name ends in `_total`.
    Counter,
    /// Goes up and down.
    Gauge,
    /// Seconds, in buckets.
    Seconds,
}

/// One metric.
#[derive(Debug)]
pub struct Metric {
    /// The metric's name in Prometheus, without the endings of a histogram.
    pub name: &'static str,
    /// The metric's kind.
    pub kind: Kind,
    /// Its labels. Their values come from closed lists, from the roster or from the bundle, never from what a caller sends.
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
        /// All metrics.
        pub const TABLE: &[Metric] = &[$($metric),*];
    };
}

table! {
    BUILD = gauge("tally_build_info", &["version"], "1, with the version of the program.");
    STARTED = gauge("tally_started_timestamp_seconds", &[], "When this start of the node began.");
    CALLS = counter("tally_calls_total", &["method", "outcome"], "Calls answered, of gRPC and of JSON-RPC, by method and by `ok` or the reason.");
    CALL_SECONDS = seconds("tally_call_seconds", &["method"], "From a call's head to its answer.");
    CALLS_PENDING = gauge("tally_calls_pending", &[], "Calls that are being worked on.");
    CALLS_QUEUED = gauge("tally_calls_queued", &[], "Calls that wait for room.");
    CALLS_LIMIT = gauge("tally_calls_limit", &[], "Calls that take rounds or a token which are worked on at once at most, as processors are.");
    SHED = counter("tally_calls_shed_total", &["caller"], "Calls refused because there was no room, of clients and of peers.");
    CONNECTIONS = gauge("tally_connections", &[], "Connections whose caller is known.");
    CONNECTIONS_SHED = counter("tally_connections_shed_total", &["why"], "Connections closed because there were too many.");
    STAGE_SECONDS = seconds("tally_stage_seconds", &["session", "stage"], "Stages of signing and of key generation.");
    COMMIT_SECONDS = seconds("tally_commit_seconds", &[], "Steps made durable, waiting for the writer included.");
    SIGNATURES = counter("tally_signatures_total", &["part"], "Signatures that this node led, took part in, or was told of.");
    LAST_SIGNATURE = gauge("tally_last_signature_timestamp_seconds", &[], "When this node last knew of a new signature; 0: not since its start nor in the last 8,192 leaves before.");
    REFUSALS = counter("tally_refusals_total", &["reason", "rule", "from"], "Requests refused after a decision, by reason and by the rule or limit that decided.");
    SESSION_FAILURES = counter("tally_session_failures_total", &["session", "reason"], "Sessions that ended without a result.");
    BLAME = counter("tally_blame_total", &["peer"], "Sessions whose failure this node attributes to a peer.");
    MISSING = counter("tally_missing_total", &["peer"], "Sessions that ended because a peer was silent or away.");
    SESSIONS = gauge("tally_sessions", &[], "Sessions whose rounds are pending.");
    PRESIGNATURES = gauge("tally_presignatures", &["leader"], "Presignatures in memory, for requests that this `node` leads or a `peer`.");
    PRESIGNATURES_WANTED = gauge("tally_presignatures_wanted", &[], "How many this node aims at for its own requests, by the demand of late.");
    ROUNDS = gauge("tally_rounds_pending", &["session", "stage"], "Sessions by the stage whose round is pending.");
    REQUESTS = gauge("tally_requests_inflight", &[], "Requests that are being worked on.");
    WAITING = gauge("tally_requests_waiting_for_persons", &[], "Requests that wait for approvals.");
    PEER_UP = gauge("tally_peer_reachable", &["peer"], "1 if the last call to the peer went through.");
    PEER_FENCED = gauge("tally_peer_fenced", &["peer"], "1 if this node has fenced the peer.");
    CLOCK_OFFSET = gauge("tally_peer_clock_offset_seconds", &["peer"], "The peer's clock minus this node's.");
    RECOVERING = gauge("tally_recovering", &[], "1 if peers have fenced this node.");
    LEARNING = gauge("tally_learning", &[], "1 while this node is a new machine that does not vote yet.");
    BANS = gauge("tally_bans", &[], "Bans of peers for keys that are in force here.");
    INTERRUPTED = gauge("tally_interrupted_checks", &["peer"], "How often checks of the peer's messages were interrupted since a key last got new shares; the highest count of all keys. At 16 the peer is blocked for that key.");
    FREEZES = gauge("tally_freezes", &[], "Freezes in force here.");
    KEYS = gauge("tally_keys", &[], "Keys that this node knows.");
    KEYS_BY_SIGNERS = gauge("tally_keys_by_signers", &["signers"], "Threshold keys by who can sign with them now: `all` that were given shares, enough with some to `spare`, the `last` that suffice, or `none`.");
    SHARES_LOST = gauge("tally_shares_lost", &["node"], "Shares of keys that a node has lost, by its own word.");
    BACKUPS_MISSING = gauge("tally_backups_missing", &[], "Shares and keys of this node that should be backed up and are not.");
    HOME_BACKUP_LAG = gauge("tally_home_backup_lag_seconds", &[], "For how long changes of KEKs and cards may be missing from the backup.");
    HOME_BACKUP_OUTDATED = gauge("tally_home_backup_outdated", &[], "1 while pages of cards are being rewritten, and may still hold deleted ones.");
    BACKUPS_OLD = gauge("tally_backups_old", &[], "Backups that the node no longer needs and that are not destroyed.");
    BACKUP_FAULTS = gauge("tally_backup_faults", &[], "Faults of the medium, and files on it that do not read.");
    RECOVERY_KEY_SHARED = gauge("tally_recovery_key_shared", &[], "Peers that have this node's recovery key.");
    DRILL_PASSED = gauge("tally_drill_passed_timestamp_seconds", &[], "When a drill last passed with the present recovery key; 0 if none has.");
    DRILL_FAILED = gauge("tally_drill_failed", &[], "1 if the last drill has failed or is unfinished.");
    BACKUPS_NEEDED = gauge("tally_backups_needed", &[], "Shares and keys that this node holds and has to back up.");
    CERTIFICATE_END = gauge("tally_certificate_end_timestamp_seconds", &["whose"], "When the first certificate expires of this `node`, its `authority`, a `peer` or a `client`; 0 if none has been seen.");
    LOG_LEAVES = gauge("tally_log_leaves", &[], "Leaves of the audit log.");
    LOG_GROWTH = counter("tally_log_leaves_total", &[], "The same as a counter, for rates.");
    BUNDLE = gauge("tally_bundle_version", &[], "Version of the active policy bundle.");
    BUNDLE_END = gauge("tally_bundle_end_timestamp_seconds", &[], "When the active policy bundle expires; 0 if it does not.");
    HSM_UP = gauge("tally_hsm_up", &["token"], "1 if the token signed when it was tried.");
    HSM_QUEUED = gauge("tally_hsm_queued", &["token"], "Operations that wait for a worker.");
    HSM_HUNG = gauge("tally_hsm_hung", &["token"], "Workers that a call into the module has not given back.");
    HSM_RESTARTS = gauge("tally_hsm_restarts", &["token"], "How often the module's process has been replaced since the start.");
    HSM_REPLACED = counter("tally_hsm_restarts_total", &["token"], "The same as a counter, for rates.");
    HSM_CALLS = counter("tally_hsm_calls_total", &["operation", "outcome"], "Operations asked of the token.");
    HSM_SECONDS = seconds("tally_hsm_call_seconds", &["operation"], "Operations of the token, waiting for a worker included.");
    SINK_EVENTS = counter("tally_sink_events_total", &["sink"], "Events that a sink has acknowledged.");
    SINK_FAILURES = counter("tally_sink_failures_total", &["sink"], "Deliveries to a sink that failed.");
    SINK_BEHIND = gauge("tally_sink_behind_leaves", &["sink"], "Leaves of the log that a sink has yet to pass.");
    SINK_LAG = gauge("tally_sink_lag_seconds", &["sink"], "Age of the first event that a sink has not acknowledged.");
    SINK_PAUSED = gauge("tally_sink_paused", &["sink"], "1 if a sink is not tried again until a reload.");
    BACKGROUND_ROUNDS = counter("tally_background_rounds_total", &["task"], "Rounds that a background task has completed.");
    RELOAD_FAILED = gauge("tally_reload_failed", &[], "1 if the last reload was refused and what was there before stays in use.");
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Operators' dashboards and alerts refer to metrics by name and label.
    #[test]
    fn metrics_of_every_release_are_there_with_their_labels() {
        let versions = include_str!("../../../../released/versions");
        let path = |version: &str| format!("{}/../released/{version}/metrics", env!("CARGO_MANIFEST_DIR"));
        if std::env::var_os("TALLY_RECORD").is_some() {
            let line = |m: &Metric| format!("{} {:?} {}\n", m.name, m.kind, m.labels.join(" "));
            let newest = path(versions.lines().next_back().unwrap());
            std::fs::write(newest, TABLE.iter().map(line).collect::<String>()).unwrap();
        }
        for version in versions.lines() {
            let then = std::fs::read_to_string(path(version)).unwrap();
            assert!(then.lines().count() > 30, "{version}");
            for line in then.lines() {
                let mut words = line.split(' ').filter(|word| !word.is_empty());
                let (name, kind) = (words.next().unwrap(), words.next().unwrap());
                let now = TABLE.iter().find(|m| m.name == name && format!("{:?}", m.kind) == kind);
                let now =
                    now.unwrap_or_else(|| panic!("{version} has the {kind} {name} (docs/reference/compatibility.md)"));
                assert!(words.all(|label| now.labels.contains(&label)), "{version}: {line}: a label is gone");
            }
        }
    }
}
