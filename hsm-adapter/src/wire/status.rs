//! [`HsmStatus`] on the wire.
//!
//! The wire is the socket between a node and its `hsmd` process.

use super::error::{WireError, intern_name};
use serde::{Deserialize, Serialize};
use tally_ports::hsm::{BreakerState, HsmError, HsmStatus, Isolation, Latency, PinState};

/// [`HsmStatus`]. The fault and the latencies are sent separately, because their operation names must be interned.
#[derive(Serialize, Deserialize)]
pub struct WireStatus {
    #[serde(with = "StatusFields")]
    status: HsmStatus,
    fault: Option<WireError>,
    latencies: Vec<WireLatency>,
}

/// The node fills in the process and its restarts. The standby is omitted: a process serves one HSM, and a nested
/// status would allow unbounded recursion.
#[derive(Serialize, Deserialize)]
#[serde(remote = "HsmStatus")]
struct StatusFields {
    module: String,
    model: String,
    label: String,
    serial: String,
    hardware: String,
    firmware: String,
    cryptoki: String,
    capabilities: String,
    warnings: Vec<String>,
    sessions: u32,
    hung_workers: u32,
    queued: u32,
    #[serde(with = "WireBreaker")]
    breaker: BreakerState,
    #[serde(with = "WirePin")]
    pin: PinState,
    last_signed_ms_ago: Option<u64>,
    #[serde(skip, default = "process_isolation")]
    isolation: Isolation,
    #[serde(skip)]
    process: Option<u32>,
    #[serde(skip)]
    restarts: u32,
    #[serde(skip)]
    fault: Option<HsmError>,
    #[serde(skip)]
    latencies: Vec<Latency>,
    #[serde(skip)]
    standby: Option<Box<HsmStatus>>,
}

fn process_isolation() -> Isolation {
    Isolation::Process
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "BreakerState")]
enum WireBreaker {
    Closed,
    Open,
    HalfOpen,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "PinState")]
enum WirePin {
    Good,
    CountLow,
    FinalTry,
    Refused,
    Locked,
}

#[derive(Serialize, Deserialize)]
struct WireLatency {
    operation: String,
    count: u64,
    p50_us: u64,
    p99_us: u64,
}

impl From<&HsmStatus> for WireStatus {
    fn from(status: &HsmStatus) -> Self {
        let latencies = status.latencies.iter().cloned().map(Into::into).collect();
        Self { status: status.clone(), fault: status.fault.as_ref().map(Into::into), latencies }
    }
}

impl From<WireStatus> for HsmStatus {
    fn from(WireStatus { status, fault, latencies }: WireStatus) -> Self {
        Self { fault: fault.map(Into::into), latencies: latencies.into_iter().map(Into::into).collect(), ..status }
    }
}

impl From<Latency> for WireLatency {
    fn from(l: Latency) -> Self {
        Self { operation: l.operation.into(), count: l.count, p50_us: l.p50_us, p99_us: l.p99_us }
    }
}

impl From<WireLatency> for Latency {
    fn from(l: WireLatency) -> Self {
        Self { operation: intern_name(&l.operation), count: l.count, p50_us: l.p50_us, p99_us: l.p99_us }
    }
}
