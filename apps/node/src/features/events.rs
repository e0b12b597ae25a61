//! The node's side of the configured sinks (docs/integrate/events.md). The outgoing process delivers. The node selects
//! each sink's events, and stores its position.
//!
//! The node never waits for a sink. It reads the log on low-priority threads, over a store connection that requests do
//! not use. If a sink is unreachable for a week, its cursor simply does not advance.

mod control;
pub mod evidence;
mod log;
mod pages;
pub mod reminders;
mod sink;
pub mod state;

pub use control::{check, reload, start, stop};
pub use log::{NodeLog, check_tenants, cursor_at, first_needed, position, reader};

use crate::features::bundle::BundleContext;
use crate::features::log::LogContext;
use crate::pipeline::state::Pipeline;
use crate::state::extends;
use state::Sinks;
use std::sync::Arc;

/// The state and handles for event sinks.
pub struct EventsContext {
    pipeline: Arc<Pipeline>,
    bundles: Arc<BundleContext>,
    log: Arc<LogContext>,
    sinks: Sinks,
}

extends!(EventsContext, pipeline: Pipeline);

impl EventsContext {
    pub fn new(
        pipeline: &Arc<Pipeline>,
        bundles: &Arc<BundleContext>,
        log: &Arc<LogContext>,
        sinks: Sinks,
    ) -> Arc<Self> {
        let pipeline = pipeline.clone();
        let bundles = bundles.clone();
        let log = log.clone();
        Arc::new(Self { pipeline, bundles, log, sinks })
    }

    /// The running sinks, and the store connection that they read.
    pub fn sinks(&self) -> &Sinks {
        &self.sinks
    }
}
