//! Findings about operations that are subject to limits and that a home node performs alone.

use tally_domain::{NodeName, RequestId};

/// A fault in an operation that a home node performs alone, or in the votes that reserve its budget.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum HomeProblem {
    /// A certificate for another node's work.
    #[error(
        "the quorum certificate for request {request} covers what home node {home} performs alone, but appears in \
         another node's log"
    )]
    ForeignCertificate {
        request: RequestId,
        /// The home node that the certificate names.
        home: NodeName,
    },
    /// The node logged a certificate without first logging its own vote.
    #[error("the log contains a quorum certificate for request {request} but no earlier matching vote by this node")]
    NotVoted { request: RequestId },
    /// The operation ran without a quorum certificate.
    #[error(
        "request {request} is subject to velocity limits, but the node carried it out without first obtaining a \
         quorum certificate"
    )]
    Uncertified { request: RequestId },
    /// The operation differs from the certified one.
    #[error(
        "the operation that the node performed for request {request} differs from what the quorum certificate \
         authorises"
    )]
    OperationMismatch { request: RequestId },
}
