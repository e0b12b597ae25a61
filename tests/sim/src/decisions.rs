//! Logs received intents and the decisions about them. Unlike `apps/node/src/request/decisions.rs` it logs repeated
//! decisions too, and no summary or usage.

use crate::cluster::{Cluster, Stop};
use crate::journal::RequestKey;
use tally_audit::event::{Origin, What};
use tally_domain::ports::store::{ReserveId, Step, Write};
use tally_domain::{NodeName, Refusal};
use tally_signer::admit::{self, Opened};
use tally_signer::recovery::stored_result;

/// The request that an intent names.
pub(crate) fn request_key(opened: &Opened) -> RequestKey {
    (opened.intent().tenant.clone(), opened.intent().request_id)
}

impl Cluster {
    /// Returns the write batch that reserves the request ID and logs the intent.
    pub(crate) fn received_step(&mut self, at: &NodeName, opened: &Opened, from: &Origin) -> Step {
        let (envelope, digest, now) = (opened.envelope().clone(), opened.digest(), self.clock(at));
        let leaf = self.live(at).boot.leaf(now, What::IntentReceived { envelope, from: from.clone(), digest });
        Step { writes: vec![self.claim(opened)], leaves: vec![leaf] }
    }

    /// As [`Self::received_step`], with the decision: the rule that permits, or the refusal.
    pub(crate) fn decision_step(
        &mut self,
        at: &NodeName,
        opened: &Opened,
        from: &Origin,
        outcome: Result<&str, &Refusal>,
    ) -> Step {
        let (tenant, request_id) = request_key(opened);
        let decided = What::Decided {
            tenant,
            request_id,
            intent_digest: opened.digest(),
            verdict: admit::verdict(outcome),
            bundle: opened.bundle(),
            summary: String::new(),
            limits: Vec::new(),
        };
        let (mut step, now) = (self.received_step(at, opened, from), self.clock(at));
        step.leaves.push(self.live(at).boot.leaf(now, decided));
        step
    }

    /// Makes a decision durable; logs the conflict if the store refuses it.
    pub(crate) fn commit_decision(
        &mut self,
        at: &NodeName,
        opened: &Opened,
        from: &Origin,
        step: Step,
    ) -> Result<(), Stop> {
        let done = self.commit(at, step);
        if let Err(Stop::Refused(conflict)) = &done {
            let leaves = self.decision_step(at, opened, from, Err(conflict)).leaves;
            self.commit(at, Step { writes: Vec::new(), leaves })?;
        }
        done
    }

    /// Logs a denial and still reserves the request ID.
    pub(crate) fn log_refusal(
        &mut self,
        at: &NodeName,
        opened: &Opened,
        from: &Origin,
        refusal: &Refusal,
    ) -> Result<(), Stop> {
        let (tenant, request) = request_key(opened);
        let mut step = self.decision_step(at, opened, from, Err(refusal));
        step.writes.push(Write::Refuse { tenant, request, reason: refusal.reason.as_str().into(), at: self.now });
        self.commit_decision(at, opened, from, step)
    }

    pub(crate) fn claim(&self, opened: &Opened) -> Write {
        let intent = opened.intent();
        Write::ReserveId(ReserveId {
            tenant: intent.tenant.clone(),
            request: intent.request_id,
            intent_digest: opened.digest(),
            client: intent.client.clone(),
            key: intent.key.clone(),
            action: intent.action,
            at: self.now,
        })
    }

    /// The stored result, if the request is done here.
    pub(crate) fn completed(&self, at: &NodeName, opened: &Opened) -> Result<Option<Vec<u8>>, Refusal> {
        stored_result(self.journal(at).request_row(&request_key(opened)), opened)
    }
}
