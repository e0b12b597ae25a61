//! Limits a request that may wait for several days to one day in which it can be signed. See [`ExtendedWindow`], and
//! `docs/adr/0030-approvals-that-last.md` for the argument.

use super::{ApprovalQuery, decode_verdict};
use std::collections::BTreeSet;
use tally_domain::approval::ExtendedWindow;
use tally_domain::dsse::Envelope;
use tally_domain::time::CLOCK_TOLERANCE_MS;
use tally_domain::{Approval, ApproverName, Intent, Reason, Refusal, UnixMillis};
use tally_policy::{ApprovalTarget, Approvals, Bundle, Decision, decide_approved};
use tally_ports::store::ApprovalRow;

/// When a request expires: with its intent, or with the earliest final approval among these stored verdicts. A final
/// approval that no longer counts, for example after a policy change, still sets the deadline.
pub fn deadline<'a>(intent: &Intent, verdicts: impl IntoIterator<Item = &'a ApprovalRow>) -> UnixMillis {
    let Some(window) = ExtendedWindow::of(intent) else { return intent.expires_at };
    let approvals = verdicts.into_iter().filter_map(|row| Approval::read_unverified(&decode_verdict(row)?).ok());
    let final_approvals = approvals.filter(|approval| window.is_final(approval));
    final_approvals.map(|approval| approval.expires_at).min().unwrap_or(intent.expires_at)
}

/// Checks that no final approval among these stored verdicts has expired.
///
/// # Errors
/// `EXPIRED`.
pub fn check_deadline(intent: &Intent, verdicts: &[ApprovalRow], now: UnixMillis) -> Result<(), Refusal> {
    let deadline = deadline(intent, verdicts);
    if deadline < intent.expires_at && deadline <= now {
        let detail = format!("the request was not signed before its final approval expired, at {deadline}");
        return Err(Refusal::new(Reason::Expired).with("detail", detail));
    }
    Ok(())
}

/// Whether this approval would replace its approver's stored final approval with one that expires later.
pub(super) fn postpones_deadline(intent: &Intent, approval: &Approval, stored: &[ApprovalRow]) -> bool {
    let own_deadline = deadline(intent, stored.iter().filter(|row| row.approver == approval.approver));
    own_deadline < intent.expires_at && own_deadline < approval.expires_at
}

/// Checks that a node that was restored from an older copy may sign a request. Its operators waited only a day for
/// requests to expire, so it may have forgotten signing or cancelling one that is valid for longer.
///
/// # Errors
/// `RECOVERING`, after which the client or the leader turns to another node.
pub fn check_after_restore(intent: &Intent, restored_at: Option<UnixMillis>) -> Result<(), Refusal> {
    let began_before = |at: &UnixMillis| intent.not_before <= at.plus(CLOCK_TOLERANCE_MS);
    match ExtendedWindow::of(intent).and(restored_at).filter(began_before) {
        None => Ok(()),
        Some(at) => Err(Refusal::new(Reason::Recovering).with(
            "detail",
            format!(
                "this node was restored at {at}, and signs no earlier request that is valid for more than a day; if \
                 the other nodes cannot sign it, cancel it, and use a new request ID only after that has succeeded"
            ),
        )),
    }
}

impl ApprovalQuery<'_> {
    /// Returns the latest expiry time for this approver's approval if it must be a final one, because it may complete
    /// the approvals that the request needs.
    pub fn final_expiry(
        &self,
        bundle: &Bundle,
        approver: &ApproverName,
        stored: &[ApprovalRow],
        now: UnixMillis,
    ) -> Option<UnixMillis> {
        let intent = self.verified.intent();
        let window = ExtendedWindow::of(intent)?;
        let deadline = deadline(intent, stored);
        if deadline < intent.expires_at {
            return Some(deadline);
        }
        let counted = self.valid_approvals(bundle, stored, now);
        let others = counted.iter().filter_map(|envelope| Approval::claimed_approver(envelope).ok());
        let approved = others.chain([approver.clone()]).collect();
        let approvals = Approvals::assumed(approved, BTreeSet::new()).within(window);
        self.is_permitted_with(bundle, &approvals, now).then(|| window.final_expiry(now))
    }

    /// Whether the request needs a final approval by an eligible approver, and these valid approvals include none.
    pub(super) fn lacks_final(&self, bundle: &Bundle, valid: &[Envelope], now: UnixMillis) -> bool {
        let Some(window) = ExtendedWindow::of(self.verified.intent()) else { return false };
        let decision = decide_approved(bundle, &self.request(), &Approvals::none().within(window), now);
        let Decision::NeedsApproval(requirements) = decision else { return true };
        let mut approvals = valid.iter().filter_map(|envelope| Approval::read_unverified(envelope).ok());
        !approvals.any(|one| window.is_final(&one) && bundle.needs_approver(&requirements, &one.approver))
    }

    /// Drops approvals from the end until the request needs another one, which will then be final. Enough approvals
    /// without a final one arise if two approvers sign at the same time, or if a new bundle requires fewer.
    pub(super) fn leave_room_for_final(
        &self,
        bundle: &Bundle,
        target: &ApprovalTarget<'_>,
        valid: &mut Vec<Envelope>,
        now: UnixMillis,
    ) {
        while !valid.is_empty() && self.is_permitted_with(bundle, &Approvals::collect(bundle, target, valid, now), now)
        {
            valid.pop();
        }
    }

    fn is_permitted_with(&self, bundle: &Bundle, approvals: &Approvals, now: UnixMillis) -> bool {
        matches!(decide_approved(bundle, &self.request(), approvals, now), Decision::Permit { .. })
    }
}
