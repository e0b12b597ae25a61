//! Findings about approvals.

use tally_domain::approval::BadApproval;
use tally_domain::{PersonName, RequestId};

/// An invalid approval or rejection, or an action that ignores the approvers' decision.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ApprovalProblem {
    /// The approval is malformed or not signed by the approver.
    #[error("what a person is said to have signed is not believed: {0}")]
    Statement(#[from] BadApproval),
    /// The bundle does not name the approver.
    #[error("{person} is not in groups.toml of the bundle under which the approval was given")]
    UnknownPerson {
        /// The approver.
        person: PersonName,
    },
    /// The approval refers to an intent that is not in the log.
    #[error("{person} decided about request {request}, but the log has no such intent before")]
    WithoutIntent {
        /// The approver.
        person: PersonName,
        /// The request.
        request: RequestId,
    },
    /// A vote names an approval that the log does not have.
    #[error("the vote for request {request} names an approval that the log does not have before")]
    NotInLog {
        /// The request.
        request: RequestId,
    },
    /// A vote names an approval of something else, or one that was void by then.
    #[error("the vote for request {request} names an approval by {person} that does not count for it: `{field}`")]
    DoesNotCount {
        /// The request.
        request: RequestId,
        /// The approver.
        person: PersonName,
        /// The field that does not match.
        field: &'static str,
    },
    /// The node proceeded with a request that an approver had rejected.
    #[error("the node went on with request {request} after {person} had rejected it")]
    AfterRejection {
        /// The request.
        request: RequestId,
        /// The approver.
        person: PersonName,
    },
    /// The node proceeded with too few approvals, or with the wrong approvers.
    #[error("rule {rule} permitted request {request}, and its approvals are not those that the rule asks for")]
    NotEnough {
        /// The request.
        request: RequestId,
        /// The rule.
        rule: String,
    },
}
