//! Findings about the acceptance of a restored node.

use tally_domain::NodeName;
use tally_domain::boot::BadSignedMessage;

/// A fault in the acceptance by another node's operator.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreProblem {
    #[error("the signed acceptance of this node's restore fails verification: {0}")]
    InvalidMessage(BadSignedMessage),
    /// It is about another node.
    #[error("the operator's acceptance is for a restore of {claimed}, not of this node")]
    OtherNode {
        /// The node that it names.
        claimed: NodeName,
    },
}
