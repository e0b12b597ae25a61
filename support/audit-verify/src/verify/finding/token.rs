//! Findings about token domains.

use tally_domain::{KeyName, RequestId};

/// A fault in the change or use of a token domain.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TokenProblem {
    /// The node acted on a request that it had not permitted.
    #[error("the node acted on request {request} in token domain {domain} without first permitting that intent")]
    NotPermitted { request: RequestId, domain: KeyName },
    /// The operation differs from the intent that the client signed.
    #[error(
        "the node's operation for request {request} in token domain {domain} differs from what the intent specifies"
    )]
    IntentMismatch { request: RequestId, domain: KeyName },
    /// An update, a forward or an export was carried out twice.
    #[error("the node carried out request {request} in token domain {domain} more than once")]
    Repeated { request: RequestId, domain: KeyName },
}
