//! The checks of the protocols (section 11.1), and the one function that gives their verdicts.

use crate::secrets::declassify;
use subtle::Choice;
use tally_domain::PartyIndex;

/// A check that can end a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Check {
    /// A body has its exact length, and its points and scalars are valid.
    Encoding,
    /// All parties received the same commitments in key generation.
    Echo,
    /// The polynomial and the part of the chain code are the committed ones.
    PolynomialCommitment,
    /// The share is the committed one.
    ShareCommitment,
    /// The share lies on the committed polynomial.
    ShareOnPolynomial,
    /// The key, the highest coefficient and the public shares are not zero.
    DegenerateKey,
    /// The peer has not caused too many new pairings.
    PairingRate,
    /// No point of a base OT is the identity.
    BaseOtPoint,
    /// The peer sends only one setup for a pairing.
    PairingSetup,
    /// Both nodes use the same pairing.
    PairingId,
    /// The pairing has not been destroyed.
    PairingAlive,
    /// Bob used the same choice bits in every column.
    Extension,
    /// Alice used the same inputs in every row.
    Multiplication,
    /// Alice's second input is the discrete logarithm of her public key share.
    KeyInput,
    /// The signers' public key shares add up to the public key.
    KeySum,
    /// The nonce point is the committed one.
    NonceCommitment,
    /// Alice's first input is the discrete logarithm of her nonce point.
    NonceInput,
}

/// Why a protocol step failed. The step has consumed its state, so the protocol cannot continue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Abort {
    /// A check has failed.
    Failed {
        /// The check.
        check: Check,
        /// The party whose message was being checked, unless the check covers the messages of several.
        peer: Option<PartyIndex>,
    },
    /// The caller has passed arguments that do not belong together, or has called the steps in the wrong order.
    Misuse,
}

impl Check {
    pub(crate) fn failed(self, peer: PartyIndex) -> Abort {
        Abort::Failed { check: self, peer: Some(peer) }
    }

    /// Gives the verdict. Whether a check holds is public, because the session ends if it does not.
    pub(crate) fn require(self, peer: impl Into<Option<PartyIndex>>, holds: Choice) -> Result<(), Abort> {
        let holds = declassify(holds.unwrap_u8()) == 1;

        // A test of a cheating party runs a second time without its check, to show that nothing else catches the cheat.
        #[cfg(test)]
        let holds = holds || DISABLED.get() == Some(self);

        if holds { Ok(()) } else { Err(Abort::Failed { check: self, peer: peer.into() }) }
    }

    /// Like [`Check::require`], for a condition on public values.
    pub(crate) fn require_public(self, peer: impl Into<Option<PartyIndex>>, holds: bool) -> Result<(), Abort> {
        self.require(peer, Choice::from(u8::from(holds)))
    }
}

#[cfg(test)]
thread_local! {
    /// The check that always passes on this thread.
    pub(crate) static DISABLED: std::cell::Cell<Option<Check>> = const { std::cell::Cell::new(None) };
}
