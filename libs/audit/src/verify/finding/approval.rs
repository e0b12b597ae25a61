//! Findings about approvals.

use tally_domain::approval::BadApproval;
use tally_domain::{PersonName, RequestId};

/// An invalid approval or rejection, or an action that ignores the approvers' decision.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ApprovalProblem {
    /// The approval is malformed or not signed by the approver.
    #[error("the approval or rejection fails verification: {0}")]
    Statement(#[from] BadApproval),
    /// The bundle does not name the approver.
    #[error("{person} is not in groups.toml of the bundle under which the approval was given")]
    UnknownPerson {
        /// The approver.
        person: PersonName,
    },
    /// The approval refers to an intent that is not in the log.
    #[error("approver {person} decided on request {request}, but the log has no earlier entry for that intent")]
    WithoutIntent {
        /// The approver.
        person: PersonName,
        /// The request.
        request: RequestId,
    },
    /// A vote names an approval that the log does not have.
    #[error("the vote for request {request} refers to an approval that does not appear earlier in the log")]
    NotInLog {
        /// The request.
        request: RequestId,
    },
    /// A vote names an approval of something else, or one that was void by then.
    #[error(
        "the vote for request {request} refers to an approval by {person} that is not valid for that request: \
         `{field}`"
    )]
    DoesNotCount {
        /// The request.
        request: RequestId,
        /// The approver.
        person: PersonName,
        /// The field that does not match.
        field: &'static str,
    },
    /// The node proceeded with a request that an approver had rejected.
    #[error("the node proceeded with request {request} after approver {person} had rejected it")]
    AfterRejection {
        /// The request.
        request: RequestId,
        /// The approver.
        person: PersonName,
    },
    /// The node proceeded with too few approvals, or with the wrong approvers.
    #[error("rule {rule} permitted request {request}, but the request lacks the approvals that the rule requires")]
    NotEnough {
        /// The request.
        request: RequestId,
        /// The rule.
        rule: String,
    },
}
