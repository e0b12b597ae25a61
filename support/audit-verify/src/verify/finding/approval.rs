//! Findings about approvals.

use tally_domain::approval::BadApproval;
use tally_domain::{ApproverName, NodeName, RequestId};

/// An invalid approval or rejection, or an action that ignores the approvers' decision.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ApprovalProblem {
    /// The approval is malformed or not signed by the approver.
    #[error("the approval or rejection fails verification: {0}")]
    Invalid(#[from] BadApproval),
    /// The bundle does not name the approver.
    #[error("{approver} is not in groups.toml of the bundle under which the approval was given")]
    UnknownApprover { approver: ApproverName },
    /// The approval refers to an intent that is not in the log.
    #[error("approver {approver} decided on request {request}, but the log has no earlier entry for that intent")]
    WithoutIntent { approver: ApproverName, request: RequestId },
    /// A vote names an approval that the log does not have.
    #[error("the vote for request {request} refers to an approval that does not appear earlier in the log")]
    NotInLog { request: RequestId },
    /// A vote names an approval of something else, or one that was void by then.
    #[error(
        "the vote for request {request} refers to an approval by {approver} that is not valid for that request: \
         `{field}`"
    )]
    Mismatch {
        request: RequestId,
        approver: ApproverName,
        /// The field that does not match.
        field: &'static str,
    },
    /// The node applied a rule without approvals to a request that asks for approval.
    #[error("request {request} asks for approval, but the node proceeded under a rule that requires none")]
    AskingIgnored { request: RequestId },
    #[error("the node proceeded with request {request} after approver {approver} had rejected it")]
    AfterRejection { request: RequestId, approver: ApproverName },
    /// The node counted approvals from an earlier bundle, although the new bundle changed the request's summary.
    #[error(
        "request {request} was permitted with approvals from an earlier bundle, but the log of {witness} shows that \
         its text had changed"
    )]
    TextChanged {
        request: RequestId,
        /// The node that logged the new summary's digest.
        witness: NodeName,
    },
    /// The node proceeded with a request that is valid for more than a day, without meeting the conditions for that.
    #[error("the node proceeded with request {request}, which is valid for more than a day, although {why}")]
    Window {
        request: RequestId,
        /// The condition that was not met.
        why: &'static str,
    },
    /// The node proceeded with too few approvals, or with the wrong approvers.
    #[error("rule {rule} permitted request {request}, but the request lacks the approvals that the rule requires")]
    NotEnough { request: RequestId, rule: String },
}
