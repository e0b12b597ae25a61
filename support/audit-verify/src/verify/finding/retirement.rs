//! Findings about the retirement and destruction of keys.

use tally_domain::boot::BadSignedMessage;
use tally_domain::{KeyName, RequestId};

/// An invalid retirement or destruction, or an action that ignores one.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RetirementProblem {
    /// The certificate has too few votes, or votes that disagree.
    #[error("a key was retired or destroyed without matching votes from a majority of nodes: {0}")]
    NoMajority(BadSignedMessage),
    /// The node used a key after logging its retirement.
    #[error("key {key} was used for request {request} after the key was retired on this node")]
    UsedAfterRetirement { request: RequestId, key: KeyName },
    /// The node voted for a destruction that it had to refuse.
    #[error("the node voted to destroy key {key} while the key was frozen or not retired on this node")]
    NotDestroyable { key: KeyName },
    #[error("the node erased key {key} without a quorum certificate for its destruction")]
    ErasedUncertified { key: KeyName },
}
