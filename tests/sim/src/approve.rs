//! Simulates requests that are pending approval, as in `apps/node/src/pipeline/approval.rs` and `approval/gossip.rs`.
//! The node that the client called stores the request as pending and announces it to the others, in packets that may be
//! lost. Approvers submit verdicts (signed approvals or rejections) to nodes, which verify, store and forward them.
//! The node that the client called signs once there are enough approvals.

use crate::cluster::{Cluster, Interruption};
use crate::decisions::request_key;
use crate::faults::Faults;
use crate::packet::Body;
use rand::RngExt as _;
use std::sync::Arc;
use tally_audit::event::IntentSender;
use tally_domain::dsse::Envelope;
use tally_domain::{NodeName, Reason, Refusal};
use tally_ports::store::{ApprovalRow, RequestState, WriteBatch};
use tally_signer::admit::{self, SignRequest, VerifiedIntent};
use tally_signer::approval::{
    ApprovalQuery, ApprovalState, check_not_rejected, decode_verdict, new_approvals_batch, verdict_batch,
};

/// Maximum attempts of one approver at one node, which may be down or may not know the request yet.
const TRIES_MAX: u32 = 20;

/// An approval or rejection on its way to a node.
pub(crate) struct PendingVerdict {
    node: NodeName,
    request: Envelope,
    verdict: Envelope,
    tries: u32,
}

impl Cluster {
    /// Schedules an approver's signed verdict on a request, to reach `node` at a random time.
    pub fn submit_verdict(&mut self, node: &NodeName, request: &Envelope, verdict: &Envelope) {
        let request = request.clone();
        let verdict = verdict.clone();
        self.pending_verdicts.push(PendingVerdict { node: node.clone(), request, verdict, tries: 0 });
    }

    /// Randomly delivers a scheduled verdict. Returns whether it tried to.
    pub(crate) fn maybe_deliver_verdict(&mut self, idle: bool) -> bool {
        let probability = if idle { 0.3 } else { 0.05 };
        if self.pending_verdicts.is_empty() || !self.rng.random_bool(probability) {
            return false;
        }
        let index = self.rng.random_range(0..self.pending_verdicts.len());
        let mut pending = self.pending_verdicts.swap_remove(index);
        pending.tries += 1;
        if !self.deliver_verdict(&pending) && pending.tries < TRIES_MAX {
            self.pending_verdicts.push(pending);
        }
        true
    }

    /// Submits the verdict to its node. Returns whether the node's response is final.
    fn deliver_verdict(&mut self, pending: &PendingVerdict) -> bool {
        let node = &pending.node;
        if !self.is_up(node) {
            return false;
        }
        if self.is_attacking(node) {
            // A malicious leader does not forward the verdict.
            return true;
        }
        let verified = admit::verify_intent(&self.world.bundle, pending.request.clone()).expect("clients are honest");
        let key = request_key(&verified);
        let journal = &self.nodes[node].journal;
        if journal.pending(&key).is_none() {
            let done = |state: &RequestState| matches!(state, RequestState::Completed(_));
            return journal.request(&key).is_some_and(|(_, state)| done(state));
        }
        match self.store_verdict(node, &verified, &pending.verdict) {
            Ok(changed) => {
                if changed {
                    self.history.record_verdict();
                    self.gossip_verdicts(node, &verified);
                }
                self.sign_if_approved(node, &verified);
                true
            }
            Err(Interruption::Refused(refusal)) => refusal.reason != Reason::Storage,
            Err(Interruption::Crashed) => false,
        }
    }

    /// Stores an approver's verdict unless it is already known. Returns whether it was new.
    fn store_verdict(
        &mut self,
        node: &NodeName,
        verified: &VerifiedIntent,
        verdict: &Envelope,
    ) -> Result<bool, Interruption> {
        let stored = self.nodes[node].journal.verdicts(&request_key(verified));
        if stored.iter().filter_map(decode_verdict).any(|e| e == *verdict) {
            return Ok(false);
        }
        let sign_request = self.sign_request(node, verified)?;
        let now = self.clock(node);
        let approval = approval_query(&sign_request).check(&self.world.bundle, verdict, &stored, now)?;
        let now = self.now;
        let batch = verdict_batch(&approval, verdict, &self.running_node(node).boot, now);
        self.commit(node, batch)?;
        Ok(true)
    }

    /// Signs if there are enough approvals and this is the node that the client called.
    fn sign_if_approved(&mut self, node: &NodeName, verified: &VerifiedIntent) {
        let key = request_key(verified);
        let journal = &self.nodes[node].journal;
        if journal.pending(&key).is_none_or(|row| row.leader != *node) {
            return;
        }
        let verdicts = journal.verdicts(&key);
        let now = self.clock(node);
        let Ok(sign_request) = self.sign_request(node, verified) else { return };
        if approval_query(&sign_request).approval_state(&self.world.bundle, &verdicts, now) == ApprovalState::Approved {
            self.call(node, verified.envelope());
        }
    }

    /// Announces a pending request to the other nodes, with its approvals and rejections.
    pub(crate) fn gossip_verdicts(&mut self, node: &NodeName, verified: &VerifiedIntent) {
        let key = request_key(verified);
        let Some(row) = self.nodes[node].journal.pending(&key) else { return };
        let origin_node = row.leader.clone();
        let verdicts = self.nodes[node].journal.verdicts(&key).iter().filter_map(decode_verdict).collect();
        let body = Body::Verdicts {
            envelope: Arc::new(verified.envelope().clone()),
            owner: origin_node,
            verdicts: Arc::new(verdicts),
        };
        self.gossip(node, &body);
    }

    /// Handles another node's announcement of a pending request and its approvals and rejections.
    pub(crate) fn receive_verdicts(
        &mut self,
        node: &NodeName,
        from: &NodeName,
        envelope: Arc<Envelope>,
        origin_node: &NodeName,
        verdicts: &[Envelope],
    ) {
        if self.is_attacking(node) {
            return;
        }
        let Ok(verified) = admit::verify_intent(&self.world.bundle, (*envelope).clone()) else { return };
        if let Ok(Some(result)) = self.completed(node, &verified) {
            return self.send(node, from, Body::Complete { envelope, result });
        }
        let Ok(mut changed) = self.accept_pending(node, from, &verified, origin_node) else { return };
        for verdict in verdicts {
            // A verdict that is invalid here may be valid elsewhere, so continue with the others.
            match self.store_verdict(node, &verified, verdict) {
                Ok(is_new) => changed |= is_new,
                Err(Interruption::Refused(_)) => {}
                Err(Interruption::Crashed) => return,
            }
        }
        if changed {
            self.gossip_verdicts(node, &verified);
            self.sign_if_approved(node, &verified);
        }
    }

    /// Stores a request as pending if this node's own evaluation requires approvals. Returns whether it is new.
    fn accept_pending(
        &mut self,
        node: &NodeName,
        from: &NodeName,
        verified: &VerifiedIntent,
        origin_node: &NodeName,
    ) -> Result<bool, Interruption> {
        let key = request_key(verified);
        if self.nodes[node].journal.pending(&key).is_some() {
            return Ok(false);
        }
        if self.nodes[node].journal.rejected_by(&key).is_some() {
            return Err(Reason::NotWaiting.into());
        }
        let sign_request = self.sign_request(node, verified)?;
        let now = self.clock(node);
        match approval_query(&sign_request).decide(&self.world.bundle, now) {
            Err(missing) if missing.reason == Reason::ApprovalsRequired => {
                let mut batch = self.decision_batch(node, verified, &IntentSender::Peer(from.clone()), Err(&missing));
                self.add_pending_writes(&mut batch, node, &sign_request, origin_node);
                self.commit(node, batch).map(|()| true)
            }
            Err(refusal) => Err(refusal.into()),
            Ok(_) => Err(Reason::NotWaiting.into()),
        }
    }

    fn add_pending_writes(
        &mut self,
        batch: &mut WriteBatch,
        node: &NodeName,
        sign_request: &SignRequest,
        origin_node: &NodeName,
    ) {
        let bundle = self.world.bundle.clone();
        let now = self.now;
        let stored = self.nodes[node].journal.verdicts(&request_key(sign_request.verified()));
        let WriteBatch { writes, log_entries: entries } = approval_query(sign_request).pending_batch(
            &bundle,
            &stored,
            origin_node,
            &self.running_node(node).boot,
            now,
        );
        batch.writes.extend(writes);
        batch.log_entries.extend(entries);
    }

    /// Stores a client's request as pending approval, unless it already is, and announces it to the other nodes.
    pub(crate) fn store_pending(
        &mut self,
        node: &NodeName,
        verified: &VerifiedIntent,
        from: &IntentSender,
        missing: &Refusal,
    ) -> Result<(), Interruption> {
        let mut batch = self.decision_batch(node, verified, from, Err(missing));
        if self.nodes[node].journal.pending(&request_key(verified)).is_none() {
            let sign_request = self.sign_request(node, verified)?;
            self.add_pending_writes(&mut batch, node, &sign_request, node);
        }
        self.commit_decision(node, verified, from, batch)?;
        self.gossip_verdicts(node, verified);
        Ok(())
    }

    /// Returns a client's request with the valid approvals that this node has stored.
    ///
    /// # Errors
    /// `REJECTED`.
    pub(crate) fn with_stored_approvals(
        &mut self,
        node: &NodeName,
        verified: &VerifiedIntent,
    ) -> Result<VerifiedIntent, Refusal> {
        let key = request_key(verified);
        let verdicts: Vec<ApprovalRow> = self.nodes[node].journal.verdicts(&key);
        if verdicts.is_empty() {
            return Ok(verified.clone());
        }
        check_not_rejected(&verdicts)?;
        let sign_request = self.sign_request(node, verified)?;
        let now = self.clock(node);
        tally_signer::approval::check_deadline(verified.intent(), &verdicts, now)?;
        Ok(verified.clone().with_approvals(approval_query(&sign_request).valid_approvals(
            &self.world.bundle,
            &verdicts,
            now,
        )))
    }

    /// Stores the approvals under which this node permitted another leader's request, so that they are logged before
    /// its vote.
    pub(crate) fn store_approvals(
        &mut self,
        node: &NodeName,
        verified: &VerifiedIntent,
        approvals: &[Envelope],
    ) -> Result<(), Interruption> {
        if approvals.is_empty() {
            return Ok(());
        }
        let rows = self.journal(node).verdicts(&request_key(verified));
        let now = self.now;
        let batch = new_approvals_batch(verified.intent(), approvals, &rows, &self.running_node(node).boot, now)?;
        if batch.log_entries.is_empty() { Ok(()) } else { self.commit(node, batch) }
    }

    /// Stops all faults, and lets every node learn all that any node knows about these requests.
    pub fn sync_verdicts(&mut self, requests: &[Envelope]) {
        self.set_faults(Faults::NONE);
        self.heal(None);
        self.run();
        for request in requests {
            let verified = admit::verify_intent(&self.world.bundle, request.clone()).expect("clients are honest");
            for node in self.world.names.clone() {
                self.gossip_verdicts(&node, &verified);
            }
        }
        self.run();
    }

    fn sign_request(&mut self, node: &NodeName, verified: &VerifiedIntent) -> Result<SignRequest, Refusal> {
        let loaded_key = self.running_node(node).key(&verified.intent().key);
        admit::decode_sign_request(verified.clone(), loaded_key.as_ref().map(|h| (&*h.record, h.state)))
    }
}

fn approval_query(sign_request: &SignRequest) -> ApprovalQuery<'_> {
    ApprovalQuery::new(sign_request.verified(), sign_request.facts())
}
