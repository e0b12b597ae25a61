//! Protocol errors, classified by who is responsible. The class determines the caller's response, and the details are
//! for the log.

use tally_domain::PartyIndex;
use tally_ecdsa::Check;

/// Why a protocol step failed. Every fault but [`Fault::Caller`] ends the session: start a new one with fresh nonces
/// (S-3.18).
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// The caller passed invalid arguments. The state machine is unchanged, unless the error arose inside a round, as
    /// it does when a reshare finds an invalid public share in the old key record.
    #[error("invalid input to the threshold protocol: {what:?}")]
    Caller {
        /// The kind of misuse.
        what: Misuse,
    },
    /// A check failed that no honest party can fail. The caller must durably ban `culprit` for the key before anything
    /// observable leaves the node (S-3.14, S-3.15). A failed oblivious transfer (OT) check leaks information about our
    /// OT secrets, which the legacy engine keeps until the key has new shares.
    #[error("party {culprit} cheated in round {round}: {what:?}")]
    Malicious {
        culprit: PartyIndex,
        /// The round in which it was detected.
        round: u8,
        what: FailedCheck,
    },
    /// The legacy engine panicked while checking messages, which reveals as much to their senders as a failed check
    /// (S-3.16). The caller bans a `culprit` as for [`Fault::Malicious`].
    #[error("the check of round {round} crashed")]
    Crashed {
        /// The party whose messages were being checked. `None` with several senders, because the panic cannot be
        /// attributed.
        culprit: Option<PartyIndex>,
        /// The round in which it was detected.
        round: u8,
    },
    /// A message is invalid at this point in the protocol. There is no ban, because detecting it used no secret.
    #[error("party {culprit} broke the protocol in round {round}: {what:?}")]
    Violation {
        culprit: PartyIndex,
        /// This node's round at the time.
        round: u8,
        what: BadMessage,
    },
    /// The parties disagree, and the fault cannot be attributed. A new session may succeed.
    #[error("the parties disagree in round {round}: {what:?}")]
    Mismatch {
        /// The round in which it was detected.
        round: u8,
        what: Disagreement,
    },
    /// An internal error in this crate.
    #[error("internal error in the threshold protocol: {what}; report this as a bug")]
    Bug {
        /// A short description that locates the error.
        what: &'static str,
    },
}

/// A mistake by the caller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Misuse {
    /// The party does not take part in this session, or is this node itself.
    NotAMember(PartyIndex),
    /// This node's index is not among the key's share-holders or the signers.
    NotASigner,
    /// The state machine has already finished or failed.
    Ended,
    /// The share, key or signer set differs from the one the session started with.
    OtherKey,
    /// The stored share does not decode or is not consistent in itself.
    BadShare,
    /// The public key or a public share is not a canonical point of the scheme.
    BadPublicKey,
    /// There is no child at this index (probability below 2^-127).
    NoSuchChild,
    /// A Merkle root of scripts was given for a key that is not a Taproot key.
    Scripts,
    /// The message is not 32 bytes long, as ECDSA and Taproot require.
    DigestLength,
    /// A member of the signer set S has supplied no partial signature or seed, or a non-member has supplied a partial
    /// signature.
    MissingSigner,
    /// A batch is empty, is too large, or does not have one presignature per input. Also used for fewer than t distinct
    /// shares.
    Count,
    /// The session's ECDSA engine does not fit: the legacy one cannot sign with a share of the native one, and the
    /// native one needs a handshake with exactly the other signers.
    Engine,
}

/// A check that only a malicious party can fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum FailedCheck {
    /// An OT extension or multiplication check failed. This failure leaks information, so DKLs23 requires a permanent
    /// ban.
    Multiplication,
    /// A proof of knowledge does not verify.
    Proof,
    /// A revealed value does not match its commitment.
    Opening,
    /// A secret share is not on the committed polynomial.
    SecretShare,
    /// A dealer shared a value other than its share of the key's current epoch.
    ConstantTerm,
    /// A partial signature does not verify under the party's public share, or gives no valid signature with the only
    /// other one.
    Partial,
    /// A check of the native ECDSA engine.
    Ecdsa(Check),
}

/// A defect in a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum BadMessage {
    /// Longer than the protocol's messages can be.
    Oversized,
    /// A non-canonical encoding, trailing bytes, a vector of the wrong length, or an invalid point or scalar.
    Malformed,
    /// Another version of the format.
    Version,
    /// For a round that is over or too far ahead.
    OutOfTurn,
    /// A second message from the same sender in one round.
    Duplicate,
    /// Made for another session, sender or receiver.
    OtherSession,
    /// The sender or receiver named in the message does not match the channel.
    OtherParty,
    /// A seed is not the one that was committed to.
    Opening,
}

/// The subject of a disagreement between parties.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Disagreement {
    /// The previous round's broadcasts. A party sent two versions and cannot be identified.
    Broadcast,
    /// The session parameters.
    Session,
    /// The public key: the shares do not lie on one polynomial.
    PublicKey,
    /// The message being signed, or the one-time material used to sign it.
    Input,
    /// The combined signature does not verify and no single partial signature can be blamed.
    Signature,
    /// The subject of this check of the native ECDSA engine.
    Ecdsa(Check),
}

impl Fault {
    /// The party that the caller must durably ban for this key before it replies to anyone (S-3.15).
    pub fn party_to_ban(&self) -> Option<PartyIndex> {
        match self {
            Self::Malicious { culprit, .. } => Some(*culprit),
            Self::Crashed { culprit, .. } => *culprit,
            Self::Caller { .. } | Self::Violation { .. } | Self::Mismatch { .. } | Self::Bug { .. } => None,
        }
    }

    /// The party at fault, whether banned or not. A retry excludes it if possible (S-3.18).
    pub fn culprit(&self) -> Option<PartyIndex> {
        match self {
            Self::Malicious { culprit, .. } | Self::Violation { culprit, .. } => Some(*culprit),
            Self::Crashed { culprit, .. } => *culprit,
            Self::Caller { .. } | Self::Mismatch { .. } | Self::Bug { .. } => None,
        }
    }

    pub(crate) fn caller(what: Misuse) -> Self {
        Self::Caller { what }
    }
}
