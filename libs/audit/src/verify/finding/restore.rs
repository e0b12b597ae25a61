//! Findings about the acceptance of a restored node.

use tally_domain::NodeName;
use tally_domain::boot::BadStatement;

/// A fault in the acceptance by another node's operator.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreProblem {
    /// The acceptance fails verification.
    #[error("the word that this node was accepted after a restore is not believed: {0}")]
    Statement(BadStatement),
    /// It is about another node.
    #[error("the word of an operator accepts {said} after a restore, not this node")]
    OtherNode {
        /// The node that it names.
        said: NodeName,
    },
}
