//! Checks that the approvals on which a vote or an operation rests were valid and sufficient at that time, under the
//! bundle that permitted the request.
//!
//! A *carried* approval was given under another bundle. From edition 3 on, it counts if it passes every check again.

use super::approvals::{
    APPROVALS, DECISION_LOG_DELAY_MAX_MS, ENVELOPES, LAST_PERMITS, LoggedApproval, LoggedPermit, TEXTS,
};
use super::{RequestKey, Walk};
use crate::verify::conclusion::{Conclusion, Stage};
use crate::verify::finding::{ApprovalProblem, Problem};
use crate::verify::ledger::Position;
use crate::verify::state::{List, Tag, codec};
use crate::verify::trusted::BundleRules;
use std::collections::BTreeSet;
use tally_audit::event::TokensUsed;
use tally_domain::approval::ExtendedWindow;
use tally_domain::time::{APPROVED_INTENT_VALIDITY_MAX_MS, CLOCK_TOLERANCE_MS};
use tally_domain::vote::VoteBody;
use tally_domain::{Action, Approval, Digest, EditionRule, Intent, RequestId, UnixMillis};

/// The number of valid approvals of one intent that are counted. It is far above what a rule can require, and bounds
/// the memory that a malicious approver can occupy. Ignoring an approval can only add a finding.
const COUNTED_MAX: usize = 10_000;

/// The length to which a finding shortens the logged name of a rule. Findings stay in memory.
const RULE_SHOWN_MAX_CHARS: usize = 512;

const CARRIED: List<(), CarriedUse> = List::new(Tag::Carried);

/// The policy decision on which a vote or an operation rests.
#[derive(Clone, Copy)]
struct Basis<'a> {
    intent: Digest,
    rule: &'a str,
    bundle: Digest,
    /// The earliest time at which the node can have decided.
    at: UnixMillis,
}

/// A vote or an operation that depends on carried approvals.
struct CarriedUse {
    position: Position,
    request: RequestId,
    is_signature: bool,
    intent: Digest,
    bundle: Digest,
    /// The digests of the summaries that have enough approvals.
    approved_texts: Vec<Digest>,
}
codec!(struct CarriedUse { position, request, is_signature, intent, bundle, approved_texts });

impl Walk<'_> {
    /// Checks that the approvals named by a vote are in the log, apply to this request, and satisfy the rule.
    pub(super) fn check_vote_approvals(&mut self, body: &VoteBody) -> Result<(), Problem> {
        let request = body.request_id;
        self.check_not_rejected(&(body.tenant.clone(), request))?;
        let mut approved_by = BTreeSet::new();
        let mut counted = Vec::new();
        for digest in &body.approvals {
            let logged =
                APPROVALS.get(&self.cx.db, &(self.id, *digest), &()).ok_or(ApprovalProblem::NotInLog { request })?;
            let approval = &logged.approval;
            let field_matches = [
                ("request_id", (&approval.tenant, approval.request_id) == (&body.tenant, request)),
                ("intent_digest", approval.intent_digest == body.intent_digest),
                ("bundle", self.holds_under(&logged, body.bundle)),
                ("expires_at", !is_expired(approval, self.state.time)),
                ("person", approved_by.insert(approval.approver.clone())),
            ];
            if let Some((field, _)) = field_matches.into_iter().find(|(_, field_matches)| !field_matches) {
                return Err(ApprovalProblem::Mismatch { request, approver: approval.approver.clone(), field }.into());
            }
            counted.push(approval.clone());
        }
        let basis = Basis { intent: body.intent_digest, rule: &body.rule, bundle: body.bundle, at: self.state.time };
        self.check_enough(basis, &counted)
    }

    /// Checks an operation that does not name its approvals, such as an HSM key's signature. The valid approvals
    /// earlier in the log must be enough.
    pub(super) fn check_logged_approvals(&mut self, request: &RequestKey, intent: Digest) -> Result<(), Problem> {
        self.check_not_rejected(request)?;
        self.check_approved_at(request, intent, self.state.time)
    }

    /// Checks a reveal of card numbers whose rule requires approval. A stream is decided once, when it is opened.
    pub(super) fn check_reveal_approvals(&mut self, reveal: &TokensUsed) -> Result<(), Problem> {
        let request = (reveal.cause.tenant.clone(), reveal.cause.request_id);
        let intent = reveal.cause.intent_digest;
        let Some(permit) = LAST_PERMITS.get(&self.cx.db, &request, &self.id) else { return Ok(()) };
        let (Some(rules), Some(signed)) = (self.cx.rules(&permit.bundle), self.intent(intent)) else {
            return Ok(());
        };
        if rules.is_satisfied(&permit.rule, &signed.client, &BTreeSet::new()) {
            return Ok(());
        }
        if reveal.action == Action::RevealMany && permit.was_open {
            let opened_at = permit.at;
            return self.check_approved_at(&request, intent, opened_at);
        }
        self.check_logged_approvals(&request, intent)
    }

    /// Checks this node's part in creating a key, changing a KEK or a token domain, or lifting freezes.
    pub(super) fn check_administration(&mut self, request: &RequestKey) -> Result<(), Problem> {
        let Some(permit) = self.administrative_permit(request) else { return Ok(()) };
        self.check_logged_approvals(request, permit.intent)
    }

    /// Checks this node's vote in the certificate of an HSM key. The certificate may be logged long after the vote, so
    /// the approvals must have been valid at the time of the permit.
    pub(super) fn check_name_vote(&mut self, request: &RequestKey) -> Result<(), Problem> {
        let Some(permit) = self.administrative_permit(request) else { return Ok(()) };
        self.check_approved_at(request, permit.intent, permit.at)
    }

    /// The request's last permit, if its bundle has an edition in which administration can require approvals.
    fn administrative_permit(&self, request: &RequestKey) -> Option<LoggedPermit> {
        let permit = LAST_PERMITS.get(&self.cx.db, request, &self.id)?;
        (self.cx.rules(&permit.bundle)?.edition().has(EditionRule::DualControl)).then_some(permit)
    }

    fn check_approved_at(&mut self, request: &RequestKey, intent: Digest, time: UnixMillis) -> Result<(), Problem> {
        let Some(permit) = LAST_PERMITS.get(&self.cx.db, request, &self.id) else { return Ok(()) };
        let rule = permit.rule.clone();
        let bundle = permit.bundle;
        let at = time.minus(DECISION_LOG_DELAY_MAX_MS);
        let valid = self
            .approvals_of(intent)
            .filter(|logged| !is_expired(&logged.approval, at.max(logged.at)) && self.holds_under(logged, bundle));
        let counted: Vec<_> = valid.map(|logged| logged.approval).take(COUNTED_MAX).collect();
        self.check_enough(Basis { intent, rule: &rule, bundle, at }, &counted)
    }

    /// Whether the approval can count under this bundle. If the bundle was not supplied, the node is trusted on that.
    fn holds_under(&self, logged: &LoggedApproval, bundle: Digest) -> bool {
        let Some(rules) = self.cx.rules(&bundle) else { return true };
        if rules.edition().lacks(EditionRule::ApprovalsOutliveBundles) {
            return logged.approval.bundle == bundle;
        }
        let keys = rules.keys(&logged.approval.approver).unwrap_or_default();
        ENVELOPES
            .items(&self.cx.db, (self.id, logged.digest))
            .any(|envelope| Approval::verify(&envelope, &keys).is_ok())
    }

    fn check_enough(&mut self, basis: Basis<'_>, counted: &[Approval]) -> Result<(), Problem> {
        let Some(rules) = self.cx.rules(&basis.bundle) else { return Ok(()) };
        let Some(intent) = self.intent(basis.intent) else { return Ok(()) };
        self.check_window(basis, &*rules, &intent, counted)?;
        let is_automatic = |rule| rules.is_satisfied(rule, &intent.client, &BTreeSet::new());
        // Each part of a request has its own rule, and the approvals for one part do not cover another.
        if intent.asks_for_approval() && basis.rule.split(',').any(is_automatic) {
            return Err(ApprovalProblem::AskingIgnored { request: intent.request_id }.into());
        }
        let suffice = |is_selected: &dyn Fn(&Approval) -> bool| {
            let approvers = counted.iter().filter(|one| is_selected(one)).map(|one| one.approver.clone());
            rules.is_satisfied(basis.rule, &intent.client, &approvers.collect())
        };
        if suffice(&|one| one.bundle == basis.bundle) {
            return Ok(());
        }
        let mut approved_texts: BTreeSet<_> = counted.iter().map(|one| one.summary_digest).collect();
        approved_texts.retain(|text| suffice(&|one| one.summary_digest == *text));
        let request = intent.request_id;
        let is_signature = intent.action == Action::Sign;
        if approved_texts.is_empty() {
            let rule = basis.rule.chars().take(RULE_SHOWN_MAX_CHARS).collect();
            return Err(ApprovalProblem::NotEnough { request, rule }.into());
        }
        let Basis { intent, bundle, .. } = basis;
        let position = self.next_position();
        let approved_texts = approved_texts.into_iter().collect();
        CARRIED.push(&self.cx.db, &(), &CarriedUse { position, request, is_signature, intent, bundle, approved_texts });
        Ok(())
    }

    /// Checks the conditions for an intent that is valid for more than a day.
    fn check_window(
        &self,
        basis: Basis<'_>,
        rules: &dyn BundleRules,
        intent: &Intent,
        counted: &[Approval],
    ) -> Result<(), Problem> {
        let Some(window) = ExtendedWindow::of(intent) else { return Ok(()) };
        let latest = self.state.time.plus(APPROVED_INTENT_VALIDITY_MAX_MS + CLOCK_TOLERANCE_MS);
        // The deadline is checked with the decision, and an earlier one than the vote's may pass during the session.
        let decided_at = basis.at.min(self.state.time.minus(DECISION_LOG_DELAY_MAX_MS));
        let mut logged = self.approvals_of(basis.intent).map(|logged| logged.approval);
        let why = if rules.approval_window_ms(basis.rule).is_none_or(|allowed| allowed < window.length_ms) {
            "its rule has no such approval window"
        } else if logged.any(|one| window.is_final(&one) && is_expired(&one, decided_at)) {
            "its final approval had expired"
        } else if !counted.iter().any(|one| window.is_final(one) && one.expires_at <= latest) {
            "it had no final approval that expires within a day"
        } else {
            return Ok(());
        };
        Err(ApprovalProblem::Window { request: intent.request_id, why }.into())
    }
}

fn is_expired(approval: &Approval, at: UnixMillis) -> bool {
    approval.expires_at.plus(CLOCK_TOLERANCE_MS) <= at
}

/// Finds uses of carried approvals whose text differs from the one that a node logged under the deciding bundle. The
/// audit does not decode requests, so it relies on those entries.
pub(in crate::verify) fn report_changed_texts(out: &mut Conclusion<'_, '_>) {
    let cx = out.cx;
    let walks = out.walks;
    for used in CARRIED.items(&cx.db, ()) {
        // The text of other requests includes the state of a key, which honest nodes learn at different times.
        let mut comparable = walks.iter().filter(|other| used.is_signature || other.id == used.position.log);
        let witness = comparable.find(|other| {
            let logged = TEXTS.get(&cx.db, &used.intent, &(other.id, used.bundle));
            logged.is_some_and(|text| !used.approved_texts.contains(&text))
        });
        if let Some(witness) = witness {
            let problem = ApprovalProblem::TextChanged { request: used.request, witness: witness.machine.node.clone() };
            out.find_at(Stage::Texts, used.position, problem.into());
        }
    }
}
