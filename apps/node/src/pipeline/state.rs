//! The in-memory state of the request pipeline.

pub mod approvals;
pub mod contents;
pub mod inflight;
pub mod last_signed;
pub mod logged_decisions;
mod named_buckets;

use crate::clock::now;
use crate::state::{Core, extends};
use crate::telemetry::metrics::names;
use anyhow::Context as _;
use approvals::Approvals;
use contents::Contents;
use inflight::Inflight;
use last_signed::{LastSigned, SigningRole};
use logged_decisions::LoggedDecisions;
use named_buckets::NamedBuckets;
use std::sync::Arc;
use tally_domain::KeyName;
use tally_signer::reservations::holds::Holds;

/// The state of the requests in progress.
pub struct Pipeline {
    core: Arc<Core>,
    pub(super) approvals: Approvals,
    pub(super) contents: Contents,
    pub(super) inflight: Arc<Inflight>,
    budget_holds: Arc<Holds>,
    pub(super) named_buckets: NamedBuckets,
    pub(super) logged_decisions: LoggedDecisions,
    pub(super) last_signed: LastSigned,
}

extends!(Pipeline, core: Core);

impl Pipeline {
    /// Loads the state from the store.
    pub fn load(core: &Arc<Core>) -> anyhow::Result<Arc<Self>> {
        Ok(Arc::new(Self {
            core: core.clone(),
            approvals: Approvals::default(),
            contents: Contents::default(),
            inflight: Arc::default(),
            budget_holds: Arc::default(),
            named_buckets: NamedBuckets::default(),
            logged_decisions: LoggedDecisions::default(),
            last_signed: LastSigned::load(&*core.store).context("cannot read the end of the audit log")?,
        }))
    }

    /// Requests that are pending approval.
    pub fn approvals(&self) -> &Approvals {
        &self.approvals
    }

    /// Detached content that has not been written to the audit log yet.
    pub fn contents(&self) -> &Contents {
        &self.contents
    }

    /// Requests that are being worked on.
    pub fn inflight(&self) -> &Arc<Inflight> {
        &self.inflight
    }

    /// Limit budget that this node is about to vote for.
    pub fn budget_holds(&self) -> &Arc<Holds> {
        &self.budget_holds
    }

    /// The time at which each key last signed.
    pub fn last_signed(&self) -> &LastSigned {
        &self.last_signed
    }

    /// Notes that a key has signed, and this node's part in the signature.
    pub fn record_signature(&self, key: &KeyName, role: SigningRole) {
        self.last_signed.record(key, now());
        self.metrics.count(&names::SIGNATURES, &[role.as_str()]);
    }
}
