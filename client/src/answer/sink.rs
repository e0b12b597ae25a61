//! How a node's sinks of events fare.

use tally_domain::UnixMillis;
use tally_proto::v1;

/// One sink.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SinkInfo {
    /// Its name in the node's configuration.
    pub name: String,
    /// `webhook`, `nats`, `slack` or `teams`.
    pub kind: String,
    /// Where it goes on.
    pub cursor: String,
    /// Leaves of the log from there on.
    pub behind_leaves: u64,
    /// The time of the first event that it has not acknowledged.
    pub oldest: Option<UnixMillis>,
    /// Since when it has only failed, and why it last did.
    pub failing: Option<(UnixMillis, String)>,
    /// When it is tried again.
    pub next_try: Option<UnixMillis>,
    /// Whether it waits for its operator.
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
