//! Logs received intents and the decisions about them. Unlike `apps/node/src/pipeline/request/decisions.rs` it logs
//! repeated decisions too, and no summary or usage.

use crate::cluster::{Cluster, Interruption};
use crate::journal::RequestKey;
use tally_audit::event::{EventBody, IntentSender};
use tally_domain::{NodeName, Refusal};
use tally_ports::store::{ReserveId, Write, WriteBatch};
use tally_signer::admit::{self, VerifiedIntent};
use tally_signer::recovery::stored_result;

/// The request that an intent names.
pub(crate) fn request_key(verified: &VerifiedIntent) -> RequestKey {
    (verified.intent().tenant.clone(), verified.intent().request_id)
}

impl Cluster {
    /// Returns the write batch that reserves the request ID and logs the intent.
    pub(crate) fn received_batch(
        &mut self,
        node: &NodeName,
        verified: &VerifiedIntent,
        from: &IntentSender,
    ) -> WriteBatch {
        let envelope = verified.envelope().clone();
        let digest = verified.digest();
        let now = self.clock(node);
        let entry = self
            .running_node(node)
            .boot
            .log_entry(now, EventBody::IntentReceived { envelope, sender: from.clone(), digest });
        WriteBatch { writes: vec![self.reserve_id(verified)], log_entries: vec![entry] }
    }

    /// As [`Self::received_batch`], with the decision: the rule that permits, or the refusal.
    pub(crate) fn decision_batch(
        &mut self,
        node: &NodeName,
        verified: &VerifiedIntent,
        from: &IntentSender,
        outcome: Result<&str, &Refusal>,
    ) -> WriteBatch {
        let (tenant, request_id) = request_key(verified);
        let decided = EventBody::Decided {
            tenant,
            request_id,
            intent_digest: verified.digest(),
            verdict: admit::verdict(outcome),
            bundle: verified.bundle(),
            summary: String::new(),
            limits: Vec::new(),
        };
        let mut batch = self.received_batch(node, verified, from);
        let now = self.clock(node);
        batch.log_entries.push(self.running_node(node).boot.log_entry(now, decided));
        batch
    }

    /// Makes a decision durable; logs the conflict if the store refuses it.
    pub(crate) fn commit_decision(
        &mut self,
        node: &NodeName,
        verified: &VerifiedIntent,
        from: &IntentSender,
        batch: WriteBatch,
    ) -> Result<(), Interruption> {
        let done = self.commit(node, batch);
        if let Err(Interruption::Refused(conflict)) = &done {
            let entries = self.decision_batch(node, verified, from, Err(conflict)).log_entries;
            self.commit(node, WriteBatch { writes: Vec::new(), log_entries: entries })?;
        }
        done
    }

    /// Logs a denial and still reserves the request ID.
    pub(crate) fn log_refusal(
        &mut self,
        node: &NodeName,
        verified: &VerifiedIntent,
        from: &IntentSender,
        refusal: &Refusal,
    ) -> Result<(), Interruption> {
        let (tenant, request) = request_key(verified);
        let mut batch = self.decision_batch(node, verified, from, Err(refusal));
        batch.writes.push(Write::Refuse { tenant, request, reason: refusal.reason.as_str().into(), at: self.now });
        self.commit_decision(node, verified, from, batch)
    }

    pub(crate) fn reserve_id(&self, verified: &VerifiedIntent) -> Write {
        let intent = verified.intent();
        Write::ReserveId(ReserveId {
            tenant: intent.tenant.clone(),
            request: intent.request_id,
            intent_digest: verified.digest(),
            client: intent.client.clone(),
            key: intent.key.clone(),
            action: intent.action,
            at: self.now,
            expirable_since: intent.expirable_since(verified.edition()),
        })
    }

    /// The stored result, if the request is done here.
    pub(crate) fn completed(&self, node: &NodeName, verified: &VerifiedIntent) -> Result<Option<Vec<u8>>, Refusal> {
        if let Some(tombstone) = self.journal(node).tombstone(&request_key(verified)) {
            return Err(tombstone.clone().conflict_with(verified.digest()).into());
        }
        stored_result(self.journal(node).request_row(&request_key(verified)), verified)
    }
}
