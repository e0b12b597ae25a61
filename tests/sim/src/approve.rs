//! Simulates requests that are pending approval, as in `apps/node/src/approval.rs` and `approval/gossip.rs`. The node that
//! the client called stores the request as pending and announces it to the others, in packets that may be lost.
//! Approvers submit statements (signed approvals or rejections) to nodes, which verify, store and forward them. The
//! node that the client called signs once there are enough approvals.

use crate::cluster::{Cluster, Stop};
use crate::decisions::request_key;
use crate::faults::Faults;
use crate::packet::Body;
use rand::RngExt as _;
use std::sync::Arc;
use tally_audit::event::Origin;
use tally_domain::dsse::Envelope;
use tally_domain::ports::store::{ApprovalRow, RequestState, Step};
use tally_domain::{NodeName, Reason, Refusal};
use tally_signer::admit::{self, Opened, Subject};
use tally_signer::approval::{
    ApprovalState, Question, check_not_rejected, envelope_of, new_approvals_step, statement_step,
};

/// Maximum attempts of one approver at one node, which may be down or may not know the request yet.
const TRIES_MAX: u32 = 20;

/// An approval or rejection on its way to a node.
pub(crate) struct PendingStatement {
    at: NodeName,
    request: Envelope,
    statement: Envelope,
    tries: u32,
}

impl Cluster {
    /// Schedules an approver's signed statement about a request, to reach `at` at a random time.
    pub fn say(&mut self, at: &NodeName, request: &Envelope, statement: &Envelope) {
        let (request, statement) = (request.clone(), statement.clone());
        self.words.push(PendingStatement { at: at.clone(), request, statement, tries: 0 });
    }

    /// Randomly delivers a scheduled statement. Returns whether it tried to.
    pub(crate) fn maybe_bring_statement(&mut self, calm: bool) -> bool {
        let soon = if calm { 0.3 } else { 0.05 };
        if self.words.is_empty() || !self.rng.random_bool(soon) {
            return false;
        }
        let which = self.rng.random_range(0..self.words.len());
        let mut word = self.words.swap_remove(which);
        word.tries += 1;
        if !self.bring(&word) && word.tries < TRIES_MAX {
            self.words.push(word);
        }
        true
    }

    /// Submits the statement to its node. Returns whether the node's response is final.
    fn bring(&mut self, word: &PendingStatement) -> bool {
        let at = &word.at;
        if !self.is_up(at) {
            return false;
        }
        if self.is_astray(at) {
            // A malicious leader does not forward the statement.
            return true;
        }
        let opened = admit::open(&self.world.bundle, word.request.clone()).expect("clients are honest");
        let key = request_key(&opened);
        let journal = &self.nodes[at].journal;
        if journal.waiting(&key).is_none() {
            let done = |state: &RequestState| matches!(state, RequestState::Completed(_));
            return journal.request(&key).is_some_and(|(_, state)| done(state));
        }
        match self.learn_statement(at, &opened, &word.statement) {
            Ok(news) => {
                if news {
                    self.history.note_statement();
                    self.gossip_statements(at, &opened);
                }
                self.look(at, &opened);
                true
            }
            Err(Stop::Refused(refusal)) => refusal.reason != Reason::Storage,
            Err(Stop::Crashed) => false,
        }
    }

    /// Stores an approver's statement unless it is already known. Returns whether it was new.
    fn learn_statement(&mut self, at: &NodeName, opened: &Opened, statement: &Envelope) -> Result<bool, Stop> {
        let known = self.nodes[at].journal.statements(&request_key(opened));
        if known.iter().filter_map(envelope_of).any(|e| e == *statement) {
            return Ok(false);
        }
        let (subject, now) = (self.subject(at, opened)?, self.clock(at));
        let approval = question(&subject).check(&self.world.bundle, statement, &known, now)?;
        let now = self.now;
        let step = statement_step(&approval, statement, &self.live(at).boot, now);
        self.commit(at, step)?;
        Ok(true)
    }

    /// Signs if there are enough approvals and this is the node that the client called.
    fn look(&mut self, at: &NodeName, opened: &Opened) {
        let key = request_key(opened);
        let journal = &self.nodes[at].journal;
        if journal.waiting(&key).is_none_or(|row| row.owner != *at) {
            return;
        }
        let (statements, now) = (journal.statements(&key), self.clock(at));
        let Ok(subject) = self.subject(at, opened) else { return };
        if question(&subject).approval_state(&self.world.bundle, &statements, now) == ApprovalState::Approved {
            self.call(at, opened.envelope());
        }
    }

    /// Announces a pending request to the other nodes, with its approvals and rejections.
    pub(crate) fn gossip_statements(&mut self, at: &NodeName, opened: &Opened) {
        let key = request_key(opened);
        let Some(row) = self.nodes[at].journal.waiting(&key) else { return };
        let owner = row.owner.clone();
        let statements = self.nodes[at].journal.statements(&key).iter().filter_map(envelope_of).collect();
        let body =
            Body::Statements { envelope: Arc::new(opened.envelope().clone()), owner, statements: Arc::new(statements) };
        self.gossip(at, &body);
    }

    /// Handles another node's announcement of a pending request and its approvals and rejections.
    pub(crate) fn receive_statements(
        &mut self,
        at: &NodeName,
        from: &NodeName,
        envelope: Arc<Envelope>,
        owner: &NodeName,
        statements: &[Envelope],
    ) {
        if self.is_astray(at) {
            return;
        }
        let Ok(opened) = admit::open(&self.world.bundle, (*envelope).clone()) else { return };
        if let Ok(Some(result)) = self.completed(at, &opened) {
            return self.send(at, from, Body::Complete { envelope, result });
        }
        let Ok(mut news) = self.waits_here(at, from, &opened, owner) else { return };
        for statement in statements {
            // A statement that is invalid here may be valid elsewhere, so continue with the others.
            match self.learn_statement(at, &opened, statement) {
                Ok(learnt) => news |= learnt,
                Err(Stop::Refused(_)) => {}
                Err(Stop::Crashed) => return,
            }
        }
        if news {
            self.gossip_statements(at, &opened);
            self.look(at, &opened);
        }
    }

    /// Stores a request as pending if this node's own evaluation requires approvals. Returns whether it is new.
    fn waits_here(&mut self, at: &NodeName, from: &NodeName, opened: &Opened, owner: &NodeName) -> Result<bool, Stop> {
        let key = request_key(opened);
        if self.nodes[at].journal.waiting(&key).is_some() {
            return Ok(false);
        }
        if self.nodes[at].journal.rejected_by(&key).is_some() {
            return Err(Reason::NotWaiting.into());
        }
        let (subject, now) = (self.subject(at, opened)?, self.clock(at));
        match question(&subject).decide(&self.world.bundle, now) {
            Err(missing) if missing.reason == Reason::ApprovalsRequired => {
                let mut step = self.decision_step(at, opened, &Origin::Peer(from.clone()), Err(&missing));
                self.wait_in(&mut step, at, &subject, owner);
                self.commit(at, step).map(|()| true)
            }
            Err(refusal) => Err(refusal.into()),
            Ok(_) => Err(Reason::NotWaiting.into()),
        }
    }

    fn wait_in(&mut self, step: &mut Step, at: &NodeName, subject: &Subject, owner: &NodeName) {
        let (bundle, now) = (self.world.bundle.clone(), self.now);
        let Step { writes, leaves } = question(subject).wait(&bundle, owner, &self.live(at).boot, now);
        step.writes.extend(writes);
        step.leaves.extend(leaves);
    }

    /// Stores a client's request as pending approval, unless it already is, and announces it to the other nodes.
    pub(crate) fn wait(
        &mut self,
        at: &NodeName,
        opened: &Opened,
        from: &Origin,
        missing: &Refusal,
    ) -> Result<(), Stop> {
        let mut step = self.decision_step(at, opened, from, Err(missing));
        if self.nodes[at].journal.waiting(&request_key(opened)).is_none() {
            let subject = self.subject(at, opened)?;
            self.wait_in(&mut step, at, &subject, at);
        }
        self.commit_decision(at, opened, from, step)?;
        self.gossip_statements(at, opened);
        Ok(())
    }

    /// Returns a client's request with the valid approvals that this node has stored.
    ///
    /// # Errors
    /// `REJECTED`.
    pub(crate) fn with_stored_approvals(&mut self, at: &NodeName, opened: &Opened) -> Result<Opened, Refusal> {
        let key = request_key(opened);
        let statements: Vec<ApprovalRow> = self.nodes[at].journal.statements(&key);
        if statements.is_empty() {
            return Ok(opened.clone());
        }
        check_not_rejected(&statements)?;
        let (subject, now) = (self.subject(at, opened)?, self.clock(at));
        Ok(opened.clone().with_approvals(question(&subject).valid_approvals(&self.world.bundle, &statements, now)))
    }

    /// Stores the approvals under which this node permitted another leader's request, so that they are logged before
    /// its vote.
    pub(crate) fn store_statements(
        &mut self,
        at: &NodeName,
        opened: &Opened,
        approvals: &[Envelope],
    ) -> Result<(), Stop> {
        if approvals.is_empty() {
            return Ok(());
        }
        let (rows, now) = (self.journal(at).statements(&request_key(opened)), self.now);
        let step = new_approvals_step(approvals, &rows, &self.live(at).boot, now)?;
        if step.writes.is_empty() { Ok(()) } else { self.commit(at, step) }
    }

    /// Stops all faults, and lets every node learn all that any node knows about these requests.
    pub fn spread_statements(&mut self, requests: &[Envelope]) {
        self.set_faults(Faults::NONE);
        self.mend(None);
        self.run();
        for request in requests {
            let opened = admit::open(&self.world.bundle, request.clone()).expect("clients are honest");
            for at in self.world.names.clone() {
                self.gossip_statements(&at, &opened);
            }
        }
        self.run();
    }

    fn subject(&mut self, at: &NodeName, opened: &Opened) -> Result<Subject, Refusal> {
        let held = self.live(at).key(&opened.intent().key);
        admit::subject(opened.clone(), held.as_ref().map(|h| (&*h.record, h.state)))
    }
}

fn question(subject: &Subject) -> Question<'_> {
    Question::new(subject.opened(), subject.facts())
}
