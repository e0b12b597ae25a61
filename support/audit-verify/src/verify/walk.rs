//! Verifies one log from first entry to last. Each entry is checked by itself and against the entries before it.
//!
//! A "permit" is a logged policy decision that allows a request. What a verified entry proves, such as a vote, is
//! passed to `ledger.rs`, which compares it across all logs.

mod approval_use;
mod approvals;
mod archived;
mod bundles;
mod completed;
mod contents;
mod epochs;
mod freezes;
mod home;
mod id_reuse;
mod intents;
mod keks;
mod keys;
mod permits;
mod restores;
mod retirements;
mod rosters;
mod tokens;
mod votes;

pub(super) use approval_use::report_changed_texts;
pub(super) use id_reuse::Tenure;
pub(super) use retirements::report_signed_after_retirement;

use super::FINDINGS_MAX;
use super::context::Context;
use super::finding::{Finding, Problem};
use super::ledger::{Completion, Position, Questions, RequestKey};
use super::machines::{Machine, MachineId};
use super::prepare::{Opened, Prepared, decode_entry};
use super::report::{Counts, STARTS, StartLine, WARNINGS};
use super::state::{Field, Table, Tag, codec};
use super::trusted::RosterRef;
use super::warning::{Warning, WarningKind};
use std::rc::Rc;
use tally_audit::checkpoint::{self, Checkpoint};
use tally_audit::event::{Event, EventBody};
use tally_audit::merkle::Frontier;
use tally_domain::boot::BootCert;
use tally_domain::dsse::{Envelope, VerifyingKey, content_digest};
use tally_domain::{ApproverName, Digest, HsmLevel, Incarnation, NodeName, UnixMillis};

/// Tolerance for out-of-order timestamps. An entry is timestamped when its write batch is built, but ordered by when
/// the batch became durable, so concurrent batches may appear in either order. A disk write takes less than this, or
/// the node reports its disk as unavailable.
const TIMESTAMP_REORDER_MS: u64 = 1_000;

pub(super) const WALKS: Table<MachineId, WalkState> = Table::new(Tag::Walks);
const REQUESTS: Field<RequestKey, MachineId, RequestState> = Field::new(Tag::Request);

/// The check of one log by itself.
pub(super) struct Walk<'a> {
    pub(super) cx: Rc<Context<'a>>,
    pub(super) questions: Rc<Questions>,
    /// The machine that wrote the log.
    pub(super) machine: Machine,
    pub(super) id: MachineId,
    pub(super) identity: Option<VerifyingKey>,
    /// Whether the machine joined after the first bundle.
    joined_later: bool,
    checkpoint: Result<Checkpoint, Problem>,
    pub(super) roster: RosterRef,
    pub(super) state: WalkState,
    /// The number of positions that the current entry has used.
    step: u32,
    recent_intents: intents::RecentIntents,
}

/// The part of a walk that is saved. Everything that grows with the log is in tables instead.
pub(super) struct WalkState {
    pub(super) frontier: Frontier,
    /// Time of the last entry that was read.
    pub(super) time: UnixMillis,
    incarnation: Option<Incarnation>,
    /// The bundle of the current roster.
    roster: Option<Digest>,
    pub(super) bundles: bundles::BundleHistory,
    pub(super) counts: Counts,
    findings: Vec<Finding>,
}
codec!(struct WalkState { frontier, time, incarnation, roster, bundles, counts, findings });

/// What one log has recorded about a request.
#[derive(Default)]
struct RequestState {
    /// The intent that has the ID.
    intent: Option<Digest>,
    tenure: Tenure,
    /// Whether the node has voted as a signer.
    has_voted: bool,
    /// The bundle of its last such vote for an operation of a home node.
    home_vote_bundle: Option<Digest>,
    /// The latest issue time of limit reservations that the node has voted for.
    reserved_at: Option<UnixMillis>,
    /// The certified digest, if this node performs the request alone as a home node, under a limit.
    home_task: Option<Digest>,
    signatures: u64,
    has_used_kek: bool,
    rejected_by: Option<ApproverName>,
    is_cancelled: bool,
}
codec!(struct RequestState {
    intent, tenure, has_voted, home_vote_bundle, reserved_at, home_task, signatures, has_used_kek, rejected_by,
    is_cancelled
});

impl<'a> Walk<'a> {
    /// Continues the saved walk of a log, or starts one. `first_roster` is the one under which its machine started.
    pub(super) fn resume(
        cx: Rc<Context<'a>>,
        questions: Rc<Questions>,
        first_roster: RosterRef,
        node: &NodeName,
        note: &str,
    ) -> Self {
        let machine = Machine::in_roster(&first_roster, node);
        let id = cx.id_of(&machine);
        let origin = checkpoint::origin(&first_roster.cluster, node);
        let identity = first_roster.node(node).map(|node| node.identity.clone());
        let verify = |key| Checkpoint::verify(note, &origin, &origin, key).map_err(Problem::Checkpoint);
        let checkpoint = identity.as_ref().map_or(Err(Problem::UnknownNode), verify);
        let state = WALKS.get(&cx.db, &id).unwrap_or_else(|| WalkState {
            frontier: Frontier::new(),
            time: UnixMillis(0),
            incarnation: None,
            roster: first_roster.bundle(),
            bundles: bundles::BundleHistory::default(),
            counts: Counts::default(),
            findings: Vec::new(),
        });
        let roster = cx.roster(state.roster);
        let joined_later = !machine.is_in(&cx.trusted_roster);
        let recent_intents = intents::RecentIntents::default();
        Self { cx, questions, machine, id, identity, joined_later, checkpoint, roster, state, step: 0, recent_intents }
    }

    pub(super) fn save(&self) {
        // An empty log does not show which machine it belongs to.
        if self.size() > 0 {
            WALKS.set(&self.cx.db, &self.id, &self.state);
        }
    }

    /// The number of entries that have been checked, which is also the index of the current entry.
    pub(super) fn size(&self) -> u64 {
        self.state.frontier.size()
    }

    pub(super) fn apply(&mut self, Prepared { leaf_hash, event, entry, roster, opened }: Prepared) {
        let (event, opened) = match roster == self.roster.bundle() {
            true => (event, opened),
            false => (entry.map_or(event, |entry| decode_entry(&entry)), Opened::Nothing),
        };
        self.step = 0;
        match event {
            Ok(event) => self.check_event(event, opened),
            Err(problem) => self.add_finding(problem),
        }
        self.append_leaf(leaf_hash);
    }

    pub(super) fn check_checkpoint(&self, tree: &Frontier) -> Result<(), Problem> {
        match self.checkpoint.clone()? {
            c if c.size != tree.size() => Err(Problem::Size { checkpoint: c.size, entries: tree.size() }),
            c if c.root != tree.root() => Err(Problem::Root { checkpoint: c.root, found: tree.root() }),
            _ => Ok(()),
        }
    }

    /// The faults of the log by itself, if it ends here.
    pub(super) fn findings(&self) -> Vec<Finding> {
        let problem = self.check_checkpoint(&self.state.frontier).err().or_else(|| self.untrusted_policy());
        let first = problem.map(|problem| Finding { node: self.machine.node.clone(), entry_index: None, problem });
        first.into_iter().chain(self.state.findings.iter().cloned()).take(FINDINGS_MAX).collect()
    }

    pub(super) fn next_position(&mut self) -> Position {
        self.step += 1;
        Position { log: self.id, entry_index: self.size(), step: self.step }
    }

    fn add_finding(&mut self, problem: Problem) {
        if self.state.findings.len() < FINDINGS_MAX {
            let finding = Finding { node: self.machine.node.clone(), entry_index: Some(self.size()), problem };
            self.state.findings.push(finding);
        }
    }

    fn warn(&self, kind: WarningKind) {
        let warning = Warning { node: self.machine.node.clone(), entry_index: self.size(), kind };
        WARNINGS.push(&self.cx.db, &self.id, &warning);
    }

    fn request(&self, request: &RequestKey) -> RequestState {
        REQUESTS.get(&self.cx.db, request, &self.id).unwrap_or_default()
    }

    fn update_request<T>(&self, request: &RequestKey, change: impl FnOnce(&mut RequestState) -> T) -> T {
        let mut state = self.request(request);
        let result = change(&mut state);
        REQUESTS.set(&self.cx.db, request, &self.id, &state);
        result
    }

    fn check_event(&mut self, event: Event, opened: Opened) {
        if event.node != self.machine.node {
            return self.add_finding(Problem::OtherNode { claimed: event.node });
        }
        if let EventBody::Boot { boot_cert, machine, .. } = &event.body {
            self.check_boot(boot_cert, &event);
            let start = StartLine {
                entry_index: self.size(),
                incarnation: event.incarnation,
                nonce: content_digest(boot_cert),
                quote: machine.as_ref().and_then(|machine| machine.quote.clone()),
            };
            STARTS.push(&self.cx.db, &self.id, &start);
            if machine.as_ref().is_some_and(|machine| machine.hsm_level == HsmLevel::Shares) {
                self.warn(WarningKind::CannotErase);
            }
        } else if self.state.incarnation != Some(event.incarnation) {
            self.add_finding(Problem::NotBooted { claimed: event.incarnation });
        } else if event.time.plus(TIMESTAMP_REORDER_MS) < self.state.time {
            self.warn(WarningKind::ClockWentBack { ms: self.state.time.0 - event.time.0 });
        }
        self.state.time = event.time;
        let missing_permit = self.missing_permit(&event.body, &opened);
        let result = match event.body {
            EventBody::SessionFailed { .. } | EventBody::StateSynced { .. } => Ok(()),
            EventBody::Boot { bundle, .. } => self.check_boot_bundle(bundle),
            EventBody::IntentReceived { envelope, digest, .. } => self.record_intent(envelope, digest, opened),
            EventBody::Content { id, chunk } => {
                self.add_content(id, &chunk);
                Ok(())
            }
            EventBody::Decided { tenant, request_id, intent_digest, verdict, bundle, summary, .. } => {
                self.check_decision((tenant, request_id), intent_digest, verdict, bundle, summary)
            }
            EventBody::Voted { vote } => self.check_vote(&vote, opened),
            EventBody::Released { tenant, request_id, attempt, certificate, partial_digest } => {
                self.check_release((tenant, request_id), attempt, &certificate, partial_digest, opened)
            }
            EventBody::Certified { certificate } => self.check_home_certificate(&certificate, opened),
            EventBody::Abandoned { message } => self.check_abandonment(&message),
            EventBody::Completed { tenant, request_id, intent_digest, key, signatures } => {
                self.check_completion((tenant, request_id), intent_digest, Completion { key, signatures }, opened)
            }
            EventBody::KeyPending { record } => self.check_pending_key(&record),
            EventBody::KeyActive { certificate } => self.check_key_certificate(&certificate),
            EventBody::HsmKeyPending { record } => self.check_pending_hsm_key(&record),
            EventBody::HsmKeyActive { certificate } => self.check_hsm_key_certificate(&certificate),
            EventBody::KekCreated(created) => self.check_kek_creation(created),
            EventBody::KekChanged(changed) => self.check_kek_change(changed),
            EventBody::HsmKeyRestored(restored) => self.check_hsm_key_restore(restored),
            EventBody::Wrapped(wrapped) => self.check_wrap_operation(wrapped),
            EventBody::DomainChanged(changed) => self.check_domain_change(changed),
            EventBody::TokensUsed(used) => self.check_token_operation(used),
            EventBody::CardAction(action) => self.check_card_action(action),
            EventBody::Frozen { message } => self.check_freeze(&message),
            EventBody::UnfreezeVoted { message } => self.check_unfreeze_vote(&message),
            EventBody::Unfrozen { certificate } => self.check_unfreeze(&certificate),
            EventBody::EpochVoted { vote } => self.check_epoch_vote(&vote),
            EventBody::EpochActive { certificate } => self.check_epoch_activation(&certificate),
            EventBody::EpochErased { record } => self.check_epoch_erasure(&record),
            EventBody::RetirementVoted { vote } => self.check_retirement_vote(&vote),
            EventBody::RetirementCertified { certificate } => self.check_retirement_certificate(&certificate),
            EventBody::KeyErased { key } => self.check_key_erasure(key),
            // Checking that the file decrypts needs the recovery key, so it is left to recovery drills.
            EventBody::BackedUp { .. } => Ok(()),
            EventBody::ApprovalPending(pending) => self.check_approval_pending(&pending),
            EventBody::ApproverDecided { approval } => self.check_approval(&approval),
            EventBody::Cancelled { cancellation } => self.check_cancellation(&cancellation),
            EventBody::OutcomeReported { outcome } => self.cx.preparer.outcome(&outcome, &self.roster),
            EventBody::Archived { entries, root } => self.check_archived(entries, root),
            EventBody::Bundle(event) => self.check_bundle_event(&event),
            EventBody::RestoreAccepted { message } => self.check_restore_acceptance(&message),
            EventBody::LossAccepted(loss) => {
                self.warn_of_loss(loss);
                Ok(())
            }
            EventBody::Banned { key, peer, .. } => {
                self.warn(WarningKind::Banned { peer, key });
                Ok(())
            }
            EventBody::BanLifted { key, peer } => {
                self.warn(WarningKind::BanLifted { peer, key });
                Ok(())
            }
        };
        if let Some(problem) = missing_permit.or(result.err()) {
            self.add_finding(problem);
        }
    }

    fn check_boot(&mut self, boot_cert: &Envelope, event: &Event) {
        let now = event.incarnation;
        match BootCert::verify(boot_cert, &self.roster) {
            Err(error) => self.add_finding(Problem::BootCert(error)),
            Ok(cert) if cert.node != self.machine.node || cert.incarnation != now => {
                self.add_finding(Problem::OtherBoot)
            }
            Ok(cert) => self.record_start(&cert, event),
        }
        if let Some(before) = self.state.incarnation.filter(|before| *before >= now) {
            self.add_finding(Problem::BootNotNewer { before, now });
        }
        self.state.incarnation = Some(now);
    }
}
