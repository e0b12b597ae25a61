//! Calls for event sinks, log witnesses and time stamps.

pub mod config;

use config::Sink;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tally_domain::{NodeName, UnixMillis};
use tally_events::{CloudEvent, Page, Position};

// The helper serves these.
crate::call::calls! {
    CheckSink -> Result<(), String>;
    RunSinks -> ();
    CosignSoon -> ();
}

// The node serves these.
crate::call::calls! {
    FindStart -> Position;
    ReadEvents -> Events;
    ReportStatus -> ();
    GetCheckpoint -> String;
    ProveConsistency -> Vec<[u8; 32]>;
    GetTimestampWait -> Duration;
    StoreEvidence -> ();
}

/// Identifies a sink until the next reload, so that a late call cannot affect its successor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SinkId(pub u64);

/// Reads a sink's files and validates its settings, without connecting. An error is a message for the operator.
#[derive(Serialize, Deserialize)]
pub struct CheckSink(pub Sink);

/// Stops the running sinks, waits for their last reports, and starts these.
#[derive(Serialize, Deserialize)]
pub struct RunSinks {
    /// Grows with each call. A helper that was stalled may handle calls out of order, and ignores the older ones.
    pub serial: u64,
    pub sinks: Vec<Assignment>,
}

/// A sink to run.
#[derive(Serialize, Deserialize)]
pub struct Assignment {
    /// Names it in calls.
    pub id: SinkId,
    /// The node, for cursors.
    pub node: NodeName,
    pub config: Sink,
    /// The start of its current run of failures.
    pub failing_since: Option<UnixMillis>,
}

/// Has this many entries cosigned without waiting for the interval.
#[derive(Serialize, Deserialize)]
pub struct CosignSoon(pub u64);

/// Returns where a sink continues. `PARAMETER_RANGE` means that its settings do not match the log or the roster.
#[derive(Serialize, Deserialize)]
pub struct FindStart(pub SinkId);

/// Reads a page of the events that a sink's filter selects.
#[derive(Serialize, Deserialize)]
pub struct ReadEvents {
    pub sink: SinkId,
    /// A position between the sink's start and the end of the pages that it has received.
    pub from: Position,
    /// What the node first waits for, for at most a second.
    pub wait: Option<Wait>,
}

/// A reason to delay a read.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum Wait {
    /// The sink is idle, and waits for the log to grow.
    NewEntry,
    /// The sink has a backlog, and yields to requests in progress.
    IdleNode,
}

/// The reply to [`ReadEvents`].
#[derive(Serialize, Deserialize)]
pub struct Events {
    /// The events from the log.
    pub page: Page,
    /// Whether the page reaches the end of the log.
    pub is_last: bool,
    /// The current reminders, including those that the sink has delivered. They follow the page.
    pub reminders: Vec<CloudEvent>,
}

#[derive(Serialize, Deserialize)]
pub struct ReportStatus(pub SinkId, pub SinkStatus);

/// What the helper knows about a sink.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct SinkStatus {
    /// The first event that is not acknowledged, once [`FindStart`] has succeeded. It is bounded as in [`ReadEvents`].
    pub next: Option<Position>,
    /// The time of that event, if there is one.
    pub oldest_event_at: Option<UnixMillis>,
    /// The start of the current run of failures, which may precede this process.
    pub failing_since: Option<UnixMillis>,
    pub failure: Option<SinkFailure>,
    /// Acknowledgements since the last report.
    pub delivered: u32,
    /// Failures since the last report.
    pub failed: u32,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SinkFailure {
    /// When the consecutive failures began.
    pub since: UnixMillis,
    /// The last fault, for the operator. It omits the URL's path, which may contain secrets.
    pub fault: String,
    /// When it is tried again; `None` if it is paused until the next reload or start.
    pub next_try: Option<UnixMillis>,
}

/// Returns a public checkpoint over the whole log, as a signed note.
#[derive(Serialize, Deserialize)]
pub struct GetCheckpoint(pub SinkId);

/// Returns the proof that the log with these entries extends the log before them.
#[derive(Serialize, Deserialize)]
pub struct ProveConsistency(pub SinkId, pub std::ops::Range<u64>);

/// Returns how long a sink must wait before it asks again, or zero if a time stamp is due.
#[derive(Serialize, Deserialize)]
pub struct GetTimestampWait(pub SinkId);

/// Stores what an outsider has said about a checkpoint.
#[derive(Serialize, Deserialize)]
pub struct StoreEvidence {
    pub sink: SinkId,
    /// A reply to [`GetCheckpoint`].
    pub checkpoint: String,
    /// The outsider's statement.
    pub evidence: Evidence,
}

/// An outsider's statement about a checkpoint.
#[derive(Serialize, Deserialize)]
pub enum Evidence {
    /// The log witness has cosigned it.
    Cosignatures {
        /// Signature lines: that of the sink's log witness, and those that the others have given so far.
        lines: String,
        /// The size that the log witness knew before. The node only logs it.
        from_size: u64,
    },
    /// The log witness has seen a log of this size, which the checkpoint does not extend.
    Conflict(u64),
    /// A `TimeStampResp`, which the node does not parse.
    Timestamp(Vec<u8>),
}
