//! Findings about freezes.

use super::EntryRef;
use tally_domain::boot::BadSignedMessage;
use tally_domain::{FreezeName, KekNumber, KeyName, NodeName, RequestId};

/// An invalid freeze or lift, or an action that ignores a freeze.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FreezeProblem {
    #[error("the signed message about freezes fails verification: {0}")]
    InvalidMessage(BadSignedMessage),
    /// Freezes were lifted by fewer than a majority, or by votes that disagree.
    #[error("freezes were lifted without matching votes from a majority of nodes: {0}")]
    NoMajority(BadSignedMessage),
    /// The node used a key after logging its freeze.
    #[error("key {key} was used for request {request} while freeze {freeze} was in force on this node")]
    UsedWhileFrozen { request: RequestId, key: KeyName, freeze: FreezeName },
    /// The node proceeded to destroy a KEK version after logging the KEK's freeze.
    #[error("version {number} of KEK {kek} was destroyed, or about to be, while freeze {freeze} was in force here")]
    DestroyedWhileFrozen {
        kek: KeyName,
        /// The version.
        number: KekNumber,
        freeze: FreezeName,
    },
    #[error("this node signed a freeze or an unfreeze vote without first permitting a matching intent")]
    NotPermitted,
    /// The node logged another node's unfreeze vote as its own.
    #[error("the unfreeze vote was signed by {signer}, not by this node")]
    ForeignVote { signer: NodeName },
    /// The node signed a message about a freeze, a veto or a change of a key. Its own log continues past that
    /// time but lacks the message.
    #[error(
        "{signer} signed a message about a freeze, a veto or a change of a key, as {evidence_at} shows, but \
         the message is missing from its own log; entries were removed"
    )]
    MessageRemoved {
        signer: NodeName,
        /// The log entry that contains the message.
        evidence_at: EntryRef,
    },
    /// The log ends before a message that its node signed, while other logs continue long after it.
    #[error(
        "the log ends before {signer} signed the message about a freeze, a veto or a change of a key that \
         {evidence_at} shows; the log was truncated, or is an older export (see `--end-tolerance`)"
    )]
    EndsEarly {
        signer: NodeName,
        /// The log entry that contains the message.
        evidence_at: EntryRef,
    },
}
