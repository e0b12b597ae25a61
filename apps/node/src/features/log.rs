//! Reads this node's own log: checkpoints, proofs, past decisions, and what a draft bundle would have decided instead.

pub mod checkpoint;
pub mod explain;
pub mod history;
pub mod proof;
pub mod replay;
mod state;

use crate::features::bundle::BundleContext;
use crate::pipeline::state::Pipeline;
use crate::state::extends;
use state::Checkpoints;
use std::sync::Arc;

/// The state and handles for checkpoints, proofs and replays.
pub struct LogContext {
    pipeline: Arc<Pipeline>,
    bundles: Arc<BundleContext>,
    checkpoints: Checkpoints,
}

extends!(LogContext, pipeline: Pipeline);

impl LogContext {
    pub fn new(pipeline: &Arc<Pipeline>, bundles: &Arc<BundleContext>) -> Arc<Self> {
        Arc::new(Self { pipeline: pipeline.clone(), bundles: bundles.clone(), checkpoints: Checkpoints::default() })
    }
}
