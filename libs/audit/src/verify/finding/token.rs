//! Findings about token domains.

use tally_domain::{KeyName, RequestId};

/// A fault in the change or use of a token domain.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TokenProblem {
    /// The node acted on a request that it had not permitted.
    #[error(
        "the node acted on request {request} about token domain {domain} without having permitted that intent before"
    )]
    NotPermitted {
        /// The request.
        request: RequestId,
        /// The domain.
        domain: KeyName,
    },
    /// The operation differs from the intent that the client signed.
    #[error("what the node did for request {request} in token domain {domain} is not what its intent asks for")]
    NotAsked {
        /// The request.
        request: RequestId,
        /// The domain.
        domain: KeyName,
    },
}
