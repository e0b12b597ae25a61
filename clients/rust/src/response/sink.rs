//! The status of a node's event sinks: the external systems, such as webhooks, to which it delivers events from its
//! audit log.

use tally_domain::UnixMillis;
use tally_proto::v1;

/// One sink.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SinkInfo {
    /// Its name in the node's configuration.
    pub name: String,
    /// `webhook`, `nats`, `slack` or `teams`.
    pub kind: String,
    /// The position from which delivery continues.
    pub cursor: String,
    /// The number of audit log entries from the cursor onward.
    pub behind_leaves: u64,
    /// The time of the first event that it has not acknowledged.
    pub oldest: Option<UnixMillis>,
    /// The start of the current run of failures, and the latest error.
    pub failing: Option<(UnixMillis, String)>,
    /// When it is tried again.
    pub next_try: Option<UnixMillis>,
    /// Whether delivery is paused until the operator intervenes.
    pub paused: bool,
}

pub(super) fn sink(s: v1::SinkStatus) -> SinkInfo {
    let time = |ms| (ms != 0).then_some(UnixMillis(ms));
    SinkInfo {
        name: s.name,
        kind: s.kind,
        cursor: s.cursor,
        behind_leaves: s.behind_leaves,
        oldest: time(s.oldest_ms),
        failing: time(s.failing_since_ms).map(|since| (since, s.fault)),
        next_try: time(s.next_try_ms),
        paused: s.paused,
    }
}
