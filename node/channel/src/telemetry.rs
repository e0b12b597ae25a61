//! Calls for metrics and traces, and for the ports that a follower replica relays.

use serde::{Deserialize, Serialize};
use std::time::SystemTime;

// The node serves this call.
crate::call::calls! {
    ReadMetrics -> MetricsPage;
}

// The helper serves these calls.
crate::call::calls! {
    ExportSpans -> ();
    RelayTo -> ();
}

/// Asks for the present values of all metrics.
#[derive(Serialize, Deserialize)]
pub struct ReadMetrics;

/// The metrics, and who may see them.
#[derive(Serialize, Deserialize)]
pub struct MetricsPage {
    /// The host names that requests may use.
    pub hosts: Vec<String>,
    /// The page in the OpenMetrics format.
    pub text: String,
}

/// Sends spans to the collector. The reply comes when it has accepted them, or they are lost.
#[derive(Serialize, Deserialize)]
pub struct ExportSpans {
    /// The collector's URL. It is the same in all calls to one process.
    pub endpoint: String,
    pub node: String,
    /// The finished spans.
    pub spans: Vec<Span>,
}

/// A finished span. A node's spans have no events or links, and their attributes are text.
#[derive(Serialize, Deserialize)]
pub struct Span {
    pub trace_id: [u8; 16],
    pub trace_state: String,
    pub id: [u8; 8],
    pub parent_id: [u8; 8],
    pub is_parent_remote: bool,
    pub is_server: bool,
    pub is_error: bool,
    pub name: String,
    pub start: SystemTime,
    pub end: SystemTime,
    pub attributes: Vec<(String, String)>,
}

/// Names the owner replica's addresses, and closes the connections that were relayed before.
#[derive(Default, Serialize, Deserialize)]
pub struct RelayTo {
    /// The owner's console, as `host:port`.
    pub console: Option<String>,
    /// The owner's metrics page, as `host:port`.
    pub metrics: Option<String>,
}
