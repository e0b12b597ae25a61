//! Findings about operations that are subject to limits and that a home node performs alone.

use tally_domain::{NodeName, RequestId};

/// A fault in such work or its votes.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum HomeProblem {
    /// A certificate for another node's work.
    #[error("the certificate for request {request} is for what {home} does alone, and stands in another node's log")]
    NotItsOwn {
        /// The request.
        request: RequestId,
        /// The home node that the certificate names.
        home: NodeName,
    },
    /// The node logged a certificate without first logging its own vote.
    #[error(
        "the log holds a certificate for request {request} and no vote of the node's own for the same thing before"
    )]
    NotVoted {
        /// The request.
        request: RequestId,
    },
    /// The operation ran without a quorum certificate.
    #[error("request {request} takes of limits, and the node did it without a quorum's certificate before")]
    Uncertified {
        /// The request.
        request: RequestId,
    },
    /// The operation differs from the certified one.
    #[error("what the node did for request {request} is not what its certificate says")]
    OtherWork {
        /// The request.
        request: RequestId,
    },
}
