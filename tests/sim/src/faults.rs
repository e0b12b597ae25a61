//! The faults of a run, and how often they happen.

use crate::cluster::Cluster;
use rand::RngExt as _;
use rand::rngs::StdRng;
use tally_domain::NodeName;

impl Cluster {
    /// Sets a node's clock ahead for its decisions.
    pub fn set_clock_ahead(&mut self, node: &NodeName, ms: u64) {
        self.skew_ms.insert(node.clone(), ms);
    }
}

/// How often things go wrong, each as a probability.
#[derive(Debug, Clone, Copy)]
pub struct Faults {
    /// A packet is lost.
    pub drop: f64,
    /// A partial signature is lost, so its receiver cannot complete the signature.
    pub drop_partial: f64,
    /// A packet arrives twice.
    pub duplicate: f64,
    /// A node goes down at a write, before or after it.
    pub crash_at_write: f64,
    /// A node goes down at an event.
    pub crash: f64,
    /// A node that is down comes back at an event.
    pub restart: f64,
    /// The disk refuses a write.
    pub storage: f64,
    /// A write takes so long that other events come first.
    pub slow_write: f64,
    /// A call's deadline expires, and its leader task is dropped wherever it is waiting.
    pub deadline: f64,
    /// The network is partitioned at an event.
    pub partition: f64,
    /// The partition heals at an event.
    pub heal: f64,
    /// A node times out although packets are still in flight.
    pub early_timeout: f64,
    /// An injected bug that the checks must find: open sessions with a peer continue after it is banned in another
    /// session.
    pub lax_bans: bool,
}

impl Faults {
    /// No faults. Only the order of packets is random.
    pub const NONE: Self = Self {
        drop: 0.0,
        drop_partial: 0.0,
        duplicate: 0.0,
        crash_at_write: 0.0,
        crash: 0.0,
        restart: 0.0,
        storage: 0.0,
        slow_write: 0.0,
        deadline: 0.0,
        partition: 0.0,
        heal: 1.0,
        early_timeout: 0.0,
        lax_bans: false,
    };

    /// Draws the probabilities of a run: some faults never happen, some often.
    pub fn random(rng: &mut StdRng) -> Self {
        let mut scaled = |p: f64| p * [0.0, 0.5, 1.0, 3.0, 8.0][rng.random_range(0..5)];
        let all = Self::ALL;
        Self {
            drop: scaled(all.drop),
            drop_partial: scaled(all.drop_partial),
            duplicate: scaled(all.duplicate),
            crash_at_write: scaled(all.crash_at_write),
            crash: scaled(all.crash),
            storage: scaled(all.storage),
            partition: scaled(all.partition),
            early_timeout: scaled(all.early_timeout),
            slow_write: scaled(all.slow_write),
            deadline: scaled(all.deadline),
            ..all
        }
    }

    /// The base probability of each fault, which [`Faults::random`] scales.
    const ALL: Self = Self {
        drop: 0.02,
        drop_partial: 0.08,
        duplicate: 0.01,
        crash_at_write: 0.04,
        crash: 0.004,
        restart: 0.05,
        storage: 0.01,
        slow_write: 0.05,
        deadline: 0.0005,
        partition: 0.004,
        heal: 0.03,
        early_timeout: 0.01,
        lax_bans: false,
    };
}
