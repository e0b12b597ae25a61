//! The result of an audit without findings.

use super::conclusion::LATE_WARNINGS;
use super::context::Context;
use super::machines::MachineId;
use super::state::{List, StateError, Tag, codec};
use super::walk::Walk;
use super::warning::{Warning, WarningKind};
use std::rc::Rc;
use tally_audit::event::BootQuote;
use tally_domain::dsse::VerifyingKey;
use tally_domain::key::end::RetirementState;
use tally_domain::roster::Roster;
use tally_domain::{Approval, Digest, HsmLevel, Incarnation, KeyName, NodeName, Reason, RequestId, Tenant, UnixMillis};

pub(super) const PERMITS: List<MachineId, PermitLine> = List::new(Tag::PermitLines);
pub(super) const REFUSALS: List<MachineId, RefusalLine> = List::new(Tag::RefusalLines);
pub(super) const APPROVALS: List<MachineId, ApprovalLine> = List::new(Tag::ApprovalLines);
pub(super) const RETIREMENTS: List<MachineId, RetirementLine> = List::new(Tag::RetirementLines);
pub(super) const STARTS: List<MachineId, StartLine> = List::new(Tag::StartLines);
pub(super) const WARNINGS: List<MachineId, Warning> = List::new(Tag::Warnings);

/// The totals of one log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    pub intents: u64,
    /// Decisions that permitted a request.
    pub permits: u64,
    /// Decisions that refused a request, except those in `needed_approval`.
    pub refusals: u64,
    /// Decisions that held a request for approval.
    pub needed_approval: u64,
    /// Partial signatures that were released.
    pub releases: u64,
    /// Signatures that verify. A request can have several.
    pub signatures: u64,
    /// Keys that all their participants certified.
    pub keys: u64,
    /// KEK wrap and unwrap operations.
    pub wraps: u64,
    /// Cards and card tokens that token domains have processed.
    pub tokens: u64,
}

/// A checked log, without its lists.
#[derive(Debug, Clone)]
pub struct Summary {
    /// The node that owns the log.
    pub node: NodeName,
    /// The identity key that signed the checkpoint.
    pub identity: Option<VerifyingKey>,
    /// Whether the log's machine has since been replaced or removed.
    pub is_former_machine: bool,
    /// Number of audit log entries.
    pub entries: u64,
    /// Merkle root of the entries.
    pub root: Digest,
    pub counts: Counts,
    id: MachineId,
}

/// Logs that have passed the audit. Their lists are read from the storage, in the order of the entries.
pub struct Verified<'a> {
    cx: Rc<Context<'a>>,
    /// The logs, in the order in which they were added.
    pub logs: Vec<Summary>,
}

impl<'a> Verified<'a> {
    pub(super) fn new(cx: Rc<Context<'a>>, walks: &[Walk<'_>], latest_roster: &Roster) -> Self {
        let summary = |walk: &Walk<'_>| Summary {
            node: walk.machine.node.clone(),
            identity: walk.identity.clone(),
            is_former_machine: !walk.machine.is_in(latest_roster),
            entries: walk.size(),
            root: walk.state.frontier.root(),
            counts: walk.state.counts,
            id: walk.id,
        };
        Self { cx, logs: walks.iter().map(summary).collect() }
    }

    /// The permitted requests.
    pub fn permits(&self, log: &Summary) -> impl Iterator<Item = PermitLine> {
        PERMITS.items(&self.cx.db, log.id)
    }

    /// The refused requests, including those that were held for approval.
    pub fn refusals(&self, log: &Summary) -> impl Iterator<Item = RefusalLine> {
        REFUSALS.items(&self.cx.db, log.id)
    }

    /// The signed approvals and rejections.
    pub fn approvals(&self, log: &Summary) -> impl Iterator<Item = ApprovalLine> {
        APPROVALS.items(&self.cx.db, log.id)
    }

    /// The retirements and destructions of keys.
    pub fn retirements(&self, log: &Summary) -> impl Iterator<Item = RetirementLine> {
        RETIREMENTS.items(&self.cx.db, log.id)
    }

    pub fn starts(&self, log: &Summary) -> impl Iterator<Item = StartLine> {
        STARTS.items(&self.cx.db, log.id)
    }

    /// The lowest HSM level at which the node has started.
    pub fn hsm_level(&self, log: &Summary) -> HsmLevel {
        let cannot_erase = WARNINGS.items(&self.cx.db, log.id).any(|warning| warning.kind == WarningKind::CannotErase);
        if cannot_erase { HsmLevel::Shares } else { HsmLevel::Full }
    }

    /// The warnings about the log itself, followed by those from its comparison with other logs.
    pub fn warnings(&self, log: &Summary) -> impl Iterator<Item = Warning> {
        let late = LATE_WARNINGS.scan(&self.cx.db, log.id).map(|(_, warning)| warning);
        WARNINGS.items(&self.cx.db, log.id).chain(late)
    }

    /// Checks that the lists that were read so far are complete.
    ///
    /// # Errors
    /// The failure of the storage that ended a list early.
    pub fn status(&self) -> Result<(), StateError> {
        self.cx.db.status()
    }

    /// Reads all lists into memory.
    ///
    /// # Errors
    /// [`StateError`].
    pub fn reports(&self) -> Result<Vec<Report>, StateError> {
        let report = |log: &Summary| Report {
            node: log.node.clone(),
            is_former_machine: log.is_former_machine,
            entries: log.entries,
            root: log.root,
            intents: log.counts.intents,
            permits: self.permits(log).collect(),
            refusals: self.refusals(log).collect(),
            approvals: self.approvals(log).collect(),
            releases: log.counts.releases,
            signatures: log.counts.signatures,
            keys: log.counts.keys,
            retirements: self.retirements(log).collect(),
            wraps: log.counts.wraps,
            tokens: log.counts.tokens,
            warnings: self.warnings(log).collect(),
        };
        let reports = self.logs.iter().map(report).collect();
        self.status().map(|()| reports)
    }
}

/// The contents of a checked log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    /// The node that owns the log.
    pub node: NodeName,
    /// Whether the log's machine has since been replaced or removed.
    pub is_former_machine: bool,
    /// Number of audit log entries.
    pub entries: u64,
    /// Merkle root of the entries.
    pub root: Digest,
    /// Number of intents received.
    pub intents: u64,
    /// Permitted requests, in order.
    pub permits: Vec<PermitLine>,
    /// Refused requests, in order.
    pub refusals: Vec<RefusalLine>,
    /// Signed approvals and rejections, in order.
    pub approvals: Vec<ApprovalLine>,
    /// Partial signatures that were released.
    pub releases: u64,
    /// Number of signatures that verify. A request can have several.
    pub signatures: u64,
    /// Keys that all their participants certified.
    pub keys: u64,
    /// Retirements and destructions of keys, in order.
    pub retirements: Vec<RetirementLine>,
    /// Number of KEK wrap and unwrap operations.
    pub wraps: u64,
    /// Number of cards and card tokens that token domains have processed.
    pub tokens: u64,
    /// Events that are allowed but worth a look.
    pub warnings: Vec<Warning>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PermitLine {
    /// Index of the audit log entry.
    pub entry_index: u64,
    pub tenant: Tenant,
    pub request_id: RequestId,
    /// The rule that permitted it.
    pub rule: String,
    /// The request, as the node decoded it.
    pub summary: String,
    /// Descriptions of the risk provider attestations that counted for the request.
    pub attestations: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApprovalLine {
    /// The decision that the approver signed.
    pub approval: Approval,
    /// The key or passkey that signed it.
    pub key: String,
    /// The reason for a rejection. Empty if none was given.
    pub reason: String,
}

/// One stage of a key's retirement or destruction at one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetirementLine {
    /// Index of the audit log entry.
    pub entry_index: u64,
    pub time: UnixMillis,
    pub key: KeyName,
    /// The state that the node has reached.
    pub state: RetirementState,
    /// The request that asked for it.
    pub request_id: RequestId,
}

/// One start of a node. The state keeps its quote unchecked, so that a resumed audit can have other pins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StartLine {
    /// Index of the audit log entry.
    pub entry_index: u64,
    pub incarnation: Incarnation,
    /// The digest of the boot certificate, which a quote must have as its nonce.
    pub nonce: Digest,
    /// The result of the node's quote command, if it has one.
    pub quote: Option<BootQuote>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RefusalLine {
    /// Index of the audit log entry.
    pub entry_index: u64,
    pub tenant: Tenant,
    pub request_id: RequestId,
    /// A [`tally_domain::Reason`] code.
    pub reason: String,
    /// The rule that decided, if any.
    pub rule: String,
    /// The condition that failed, if any.
    pub condition: String,
    /// The request, as the node decoded it.
    pub summary: String,
}

impl RefusalLine {
    /// Whether the request was only held for approval. The log records this and a denial as the same kind of decision.
    pub fn is_pending_approval(&self) -> bool {
        self.reason == Reason::ApprovalsRequired.as_str()
    }
}

codec!(struct Counts { intents, permits, refusals, needed_approval, releases, signatures, keys, wraps, tokens });
codec!(struct PermitLine { entry_index, tenant, request_id, rule, summary, attestations });
codec!(struct RefusalLine { entry_index, tenant, request_id, reason, rule, condition, summary });
codec!(struct ApprovalLine { approval, key, reason });
codec!(struct RetirementLine { entry_index, time, key, state, request_id });
codec!(struct StartLine { entry_index, incarnation, nonce, quote });
