//! Findings about freezes.

use super::Witness;
use tally_domain::boot::BadStatement;
use tally_domain::{FreezeName, KekNumber, KeyName, NodeName, RequestId};

/// An invalid freeze or lift, or an action that ignores a freeze.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FreezeProblem {
    /// A signed message fails verification.
    #[error("the statement about freezes is not believed: {0}")]
    Statement(BadStatement),
    /// Freezes were lifted by fewer than a majority, or by votes that disagree.
    #[error("freezes were lifted without the same words of a majority of nodes: {0}")]
    NoMajority(BadStatement),
    /// The node used a key after logging its freeze.
    #[error("request {request} was served with key {key} while freeze {freeze} was in force here")]
    UsedWhileFrozen {
        /// The request.
        request: RequestId,
        /// The key.
        key: KeyName,
        /// The freeze.
        freeze: FreezeName,
    },
    /// The node proceeded to destroy a KEK version after logging the KEK's freeze.
    #[error("version {number} of KEK {kek} was destroyed, or about to be, while freeze {freeze} was in force here")]
    DestroyedWhileFrozen {
        /// The KEK.
        kek: KeyName,
        /// The version.
        number: KekNumber,
        /// The freeze.
        freeze: FreezeName,
    },
    /// The node signed a freeze or an unfreeze vote without first permitting a matching intent.
    #[error("this node froze, or wanted freezes lifted, without having permitted an intent that asks for just that")]
    NotPermitted,
    /// The node logged another node's unfreeze vote as its own.
    #[error("the word that freezes shall be lifted is {by}'s, not this node's")]
    NotItsOwn {
        /// The node that signed the vote.
        by: NodeName,
    },
    /// The node signed a message about a freeze or a key's retirement or destruction. Its own log continues past that
    /// time but lacks the message.
    #[error(
        "{by} gave its word about freezes or a key's end, as {shown_by} shows, but its own log does not hold it; leaves were removed"
    )]
    WordRemoved {
        /// The node that signed it.
        by: NodeName,
        /// The log entry that contains the message.
        shown_by: Witness,
    },
    /// The log ends before a message that its node signed, while other logs continue long after it.
    #[error(
        "the log ends before {by}'s word about freezes or a key's end, as {shown_by} shows it; its end was cut, or it is an older export"
    )]
    EndsEarly {
        /// The node that signed it.
        by: NodeName,
        /// The log entry that contains the message.
        shown_by: Witness,
    },
}
