//! Findings about KEKs.

use tally_domain::{KekNumber, KeyName, NodeName, RequestId};

/// A fault in the lifecycle or use of a KEK.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum KekProblem {
    /// The node acted on a request that it had not permitted.
    #[error("the node acted on request {request} for KEK {kek} without first permitting that intent")]
    NotPermitted { request: RequestId, kek: KeyName },
    /// The operation differs from the intent that the client signed.
    #[error(
        "the operation that the node performed for request {request} with KEK {kek} differs from what the intent \
         specifies"
    )]
    IntentMismatch { request: RequestId, kek: KeyName },
    /// The log records two KEK operations for one request.
    #[error(
        "request {request} has two outcomes: the log records two KEK operations for it, but a request may be \
         carried out only once"
    )]
    TwoOutcomes { request: RequestId },
    /// A version that does not follow the one before.
    #[error(
        "version {number} of KEK {kek} does not follow the previous version; a version number permanently \
         identifies one key"
    )]
    OutOfSequence {
        kek: KeyName,
        /// The version.
        number: KekNumber,
    },
    /// A version that was never made.
    #[error("the log has no version {number} of KEK {kek}")]
    NoVersion { kek: KeyName, number: KekNumber },
    #[error("version {number} of KEK {kek} was used for request {request} while it was {state}")]
    NotEnabled {
        request: RequestId,
        kek: KeyName,
        /// The version.
        number: KekNumber,
        state: &'static str,
    },
    #[error("invalid state transition: version {number} of KEK {kek} was {event} while it was {state}")]
    InvalidTransition {
        kek: KeyName,
        /// The version.
        number: KekNumber,
        state: &'static str,
        /// The logged change.
        event: &'static str,
    },
    #[error("version {number} of KEK {kek} was destroyed before its scheduled time")]
    TooEarly {
        kek: KeyName,
        /// The version.
        number: KekNumber,
    },
    #[error("version {number} of KEK {kek} was changed without a request")]
    Unrequested {
        kek: KeyName,
        /// The version.
        number: KekNumber,
    },
    /// No record of the KEK.
    #[error("KEK {kek} was used, but no log contains its quorum certificate")]
    NoKek { kek: KeyName },
    /// The KEK was used on a node other than its home node.
    #[error("KEK {kek} was used on this node, but its home node is {home}")]
    NotHome { kek: KeyName, home: NodeName },
    /// The first version is not the key in the KEK's quorum certificate.
    #[error("the first version of KEK {kek} differs from the key in its quorum certificate")]
    OtherKek { kek: KeyName },
}
