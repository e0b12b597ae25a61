//! Determines which approvals are valid for a request, and whether they satisfy a rule (S-2.2 step 13).
//!
//! A *quorum* here is a required number of approvers from one group, such as `2 of treasury`, and not a quorum of
//! nodes. An approver *operates* the clients that the approver's entry in `groups.toml` lists, and may not decide on
//! their requests. The *summary* is the description of the request that approvers read.

use crate::bundle::rules::Rule;
use crate::bundle::{APPROVALS_MAX, Approver, Bundle, DAY_MS, Quorum, missing};
use std::collections::BTreeSet;
use tally_domain::approval::{Approval, BadApproval, ExtendedWindow, Verdict};
use tally_domain::dsse::{Envelope, VerifyingKey};
use tally_domain::passkey::ApproverKey;
use tally_domain::time::CLOCK_TOLERANCE_MS;
use tally_domain::{ApproverName, ClientId, Digest, EditionRule, RequestId, Tenant, UnixMillis};

/// The maximum validity of an approval (S-2.2 step 4), which bounds how long an approved request can be signed. In an
/// [`ExtendedWindow`], it applies only to the final approval.
pub const APPROVAL_VALIDITY_MAX_MS: u64 = DAY_MS;

#[derive(Debug, Clone, Copy)]
pub struct ApprovalTarget<'a> {
    pub tenant: &'a Tenant,
    pub request_id: RequestId,
    /// The requesting client. Approvers who operate it cannot approve.
    pub client: &'a ClientId,
    pub intent_digest: Digest,
    /// Digest of the summary that this node displays to approvers, from [`crate::summary_digest`].
    pub summary_digest: Digest,
    /// The intent's validity period, if it is longer than a day.
    pub window: Option<ExtendedWindow>,
}

/// The approvers who have approved a request, and those who have rejected it. Only verified decisions are included.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Approvals {
    approved: BTreeSet<ApproverName>,
    rejected: BTreeSet<ApproverName>,
    window: Option<ExtendedWindow>,
}

/// Why an approval does not count.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InvalidApproval {
    /// The message is not a valid approval, or the approver did not sign it.
    #[error(transparent)]
    Bad(#[from] BadApproval),
    #[error("the approver is not in groups.toml of the active bundle")]
    UnknownApprover,
    #[error("the approver operates the requesting client; another approver must approve")]
    Initiator,
    /// For another cluster, tenant or request.
    #[error("the approval is for another request")]
    OtherRequest,
    /// The request ID matches, but the intent differs.
    #[error("the approval is for another intent under this request id")]
    OtherIntent,
    /// The bundle has changed, and the active one is of edition 1 or 2.
    #[error("the approval was given under another bundle; review the request and approve it again")]
    OtherBundle,
    #[error("the approver was shown a text that differs from what this node decodes; review the request again")]
    OtherSummary,
    #[error("the approval has expired; the request can be approved again while it is pending")]
    Expired,
    #[error("the approval is valid for longer than a day; sign one with a shorter validity")]
    TooLong,
    /// A rejection includes a reason, which edition 1 does not allow.
    #[error("a rejection with a reason requires bundle edition 2; reject without a reason")]
    Reason,
}

impl Approvals {
    /// No approvals and no rejections.
    pub fn none() -> Self {
        Self::default()
    }

    /// Collects the valid decisions in `envelopes` and ignores the rest. With more than [`APPROVALS_MAX`] envelopes,
    /// all are ignored.
    pub fn collect(bundle: &Bundle, target: &ApprovalTarget<'_>, envelopes: &[Envelope], now: UnixMillis) -> Self {
        let mut approvals = Self { window: target.window, ..Self::none() };
        let candidates = if envelopes.len() > APPROVALS_MAX { &[] } else { envelopes };
        for approval in candidates.iter().filter_map(|e| check_approval(bundle, target, e, now).ok()) {
            match approval.verdict {
                Verdict::Approve => approvals.approved.insert(approval.approver),
                Verdict::Reject => approvals.rejected.insert(approval.approver),
            };
        }
        approvals
    }

    /// Assumes that these approvers have signed. Use it only to test a bundle, never for a real decision.
    pub fn assumed(approved: BTreeSet<ApproverName>, rejected: BTreeSet<ApproverName>) -> Self {
        Self { approved, rejected, window: None }
    }

    /// The same decisions, for an intent that only rules with a long enough approval window can permit.
    #[must_use]
    pub fn within(self, window: ExtendedWindow) -> Self {
        Self { window: Some(window), ..self }
    }

    /// Whether the rule lets the request wait for as long as its intent is valid.
    pub(crate) fn fit_window_of(&self, rule: &Rule) -> bool {
        self.window.is_none_or(|window| window.length_ms <= rule.approval_window_ms)
    }

    /// Returns the approvals that are still needed to satisfy all of `quorums`.
    pub(crate) fn missing(&self, bundle: &Bundle, client: &ClientId, quorums: &[Quorum]) -> Vec<Quorum> {
        let approved = self.approved.iter().filter(|approver| !operates(bundle, approver, client)).collect();
        missing(quorums, &bundle.groups, &approved)
    }

    /// Returns the members of the groups in `quorums` who have rejected the request.
    pub(crate) fn rejected_by<'a>(&'a self, bundle: &Bundle, quorums: &[Quorum]) -> BTreeSet<&'a ApproverName> {
        let is_eligible = |approver: &ApproverName| {
            quorums.iter().any(|q| bundle.groups.group(&q.group).is_some_and(|members| members.contains(approver)))
        };
        self.rejected.iter().filter(|approver| is_eligible(approver)).collect()
    }
}

/// Verifies an approval's signer, request, bundle and expiry. A rejection is final: it survives a new bundle, a changed
/// summary and its own expiry.
///
/// From edition 3 on, an approval may have been given under another bundle. All other checks use `bundle`.
///
/// # Errors
/// [`InvalidApproval`].
pub fn check_approval(
    bundle: &Bundle,
    target: &ApprovalTarget<'_>,
    envelope: &Envelope,
    now: UnixMillis,
) -> Result<Approval, InvalidApproval> {
    let claimed = Approval::claimed_approver(envelope)?;
    let approver = bundle.groups.approver(&claimed).ok_or(InvalidApproval::UnknownApprover)?;
    let approval = Approval::verify(envelope, &approver.all_keys())?;
    // Nodes of version 0.1 cannot parse a rejection that includes a reason.
    if bundle.edition().lacks(EditionRule::RejectionReasons) && !Approval::reason(envelope).is_empty() {
        return Err(InvalidApproval::Reason);
    }
    if operates(bundle, &approval.approver, target.client) {
        return Err(InvalidApproval::Initiator);
    }
    let same_request = approval.tenant == *target.tenant && approval.request_id == target.request_id;
    if approval.cluster != bundle.header().cluster || !same_request {
        return Err(InvalidApproval::OtherRequest);
    }
    if approval.intent_digest != target.intent_digest {
        return Err(InvalidApproval::OtherIntent);
    }
    match approval.verdict {
        Verdict::Reject => Ok(approval),
        Verdict::Approve => check_current(bundle, target, approval, now),
    }
}

fn check_current(
    bundle: &Bundle,
    target: &ApprovalTarget<'_>,
    approval: Approval,
    now: UnixMillis,
) -> Result<Approval, InvalidApproval> {
    if bundle.edition().lacks(EditionRule::ApprovalsOutliveBundles) && approval.bundle != bundle.digest() {
        return Err(InvalidApproval::OtherBundle);
    }
    if approval.summary_digest != target.summary_digest {
        return Err(InvalidApproval::OtherSummary);
    }
    if now >= approval.expires_at {
        return Err(InvalidApproval::Expired);
    }
    let expires_with_intent = target.window.is_some_and(|window| approval.expires_at == window.expires_at);
    if !expires_with_intent && approval.expires_at > now.plus(APPROVAL_VALIDITY_MAX_MS + CLOCK_TOLERANCE_MS) {
        return Err(InvalidApproval::TooLong);
    }
    Ok(approval)
}

impl Bundle {
    /// Whether any approval path in `requirements` includes this approver.
    pub fn needs_approver(&self, requirements: &[ApprovalRequirement], approver: &ApproverName) -> bool {
        let quorums = requirements.iter().flat_map(|requirement| &requirement.paths).flat_map(|path| &path.needed);
        quorums.into_iter().any(|q| self.groups.group(&q.group).is_some_and(|members| members.contains(approver)))
    }

    /// Whether these approvers satisfy the rule that permitted a client's request. Several rule IDs are joined by `,`.
    pub fn has_enough_approvals(&self, rule: &str, client: &ClientId, members: &BTreeSet<ApproverName>) -> bool {
        let approvals = Approvals { approved: members.clone(), ..Approvals::none() };
        rule.split(',').all(|id| {
            let rule = self.full_rules().iter().find(|rule| rule.id == id);
            rule.is_some_and(|rule| approvals.missing(self, client, &rule.approvals).is_empty())
        })
    }

    /// The shortest approval window among these rules, whose IDs are joined by `,`. `None` if they need no approval.
    pub fn approval_window_ms(&self, rule: &str) -> Option<u64> {
        let named = self.full_rules().iter().filter(|one| rule.split(',').any(|id| id == one.id));
        named.filter(|one| !one.approvals.is_empty()).map(|one| one.approval_window_ms).min()
    }

    /// An approver's keys and passkeys.
    pub fn approver_keys(&self, approver: &ApproverName) -> Option<Vec<ApproverKey>> {
        self.groups.approver(approver).map(Approver::all_keys)
    }

    /// The approver who has this file-based key.
    pub fn approver_with_key(&self, key: &VerifyingKey) -> Option<ApproverName> {
        self.groups.approvers().find(|(_, approver)| approver.keys.contains(key)).map(|(name, _)| name.clone())
    }

    /// Returns the eligible approvers for `requirements` with their file-based keys. Excludes those who operate the
    /// client.
    pub fn approvers(
        &self,
        requirements: &[ApprovalRequirement],
        client: &ClientId,
    ) -> Vec<(ApproverName, Vec<VerifyingKey>)> {
        let eligible = self
            .groups
            .approvers()
            .filter(|(name, p)| self.needs_approver(requirements, name) && !p.clients.contains(client));
        eligible.map(|(name, approver)| (name.clone(), approver.keys.clone())).collect()
    }

    /// Returns the approvers who operate a client, with their keys. They cannot approve or reject its requests.
    pub fn operators(&self, client: &ClientId) -> Vec<(ApproverName, Vec<VerifyingKey>)> {
        let operators = self.groups.approvers().filter(|(_, approver)| approver.clients.contains(client));
        operators.map(|(name, approver)| (name.clone(), approver.keys.clone())).collect()
    }
}

fn operates(bundle: &Bundle, approver: &ApproverName, client: &ClientId) -> bool {
    bundle.groups.approver(approver).is_some_and(|p| p.clients.contains(client))
}

/// The alternative ways to approve one part of a request, one per matching permit. The path with the fewest missing
/// approvals comes first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApprovalRequirement {
    /// One of these paths is enough.
    pub paths: Vec<ApprovalPath>,
}

/// A matching permit that is pending approval.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApprovalPath {
    /// The permit.
    pub rule: String,
    /// The approvals that it requires from each group.
    pub needed: Vec<Quorum>,
    pub missing: Vec<Quorum>,
}
