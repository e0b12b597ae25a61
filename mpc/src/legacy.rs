//! The legacy ECDSA engine: an adapter for `dkls23-core`, which no other module uses. This file converts party indices
//! and classifies the library's aborts.
//!
//! The library draws its randomness from the thread-local generator of `rand`, seeded by the operating system, and does
//! not accept another generator. The caller reseeds it before each call, on the same thread. Otherwise a virtual
//! machine restored from a snapshot would repeat its nonces.
//!
//! When no supported release needs this engine, delete the module. Only a reader of the scalar in [`Share`] must stay.

pub(crate) mod keygen;
pub(crate) mod offline;
mod share;

pub(crate) use share::Share;

use crate::fault::{BadMessage, Disagreement, FailedCheck, Fault};
use dkls23_core::protocols::{Abort, AbortKind, AbortReason, PartiesMessage, PartyIndex as LibraryIndex};
use tally_domain::PartyIndex;

/// Converts a party index to the library's type.
pub(crate) fn library_index(party: PartyIndex) -> Result<LibraryIndex, Fault> {
    LibraryIndex::new(party.get()).map_err(|_| Fault::Bug { what: "party index zero" })
}

/// Whether the parties named inside a message are the two ends of the authenticated channel that delivered it (S-3.20).
pub(crate) fn check_parties(claimed: &PartiesMessage, from: PartyIndex, to: PartyIndex) -> Result<(), BadMessage> {
    let matches_channel = claimed.sender.as_u8() == from.get() && claimed.receiver.as_u8() == to.get();
    if matches_channel { Ok(()) } else { Err(BadMessage::OtherParty) }
}

/// Attributes an abort to a party. A ban by the library is always a ban here. Some aborts that the library calls
/// recoverable also name a counterparty. These concern a proof or opening received directly from that party, after the
/// sessions were confirmed to match, so S-3.14 treats them as malicious.
pub(crate) fn classify_abort(abort: &Abort, me: PartyIndex, round: u8) -> Fault {
    let blame = |party: LibraryIndex, cause| match PartyIndex::new(party.as_u8()) {
        Ok(culprit) if culprit != me => Fault::Malicious { culprit, round, what: cause },
        _ => Fault::Bug { what: "the library blames ourselves" },
    };
    if let AbortKind::BanCounterparty(party) = abort.kind {
        return blame(party, FailedCheck::Multiplication);
    }

    let mismatch = |cause| Fault::Mismatch { round, what: cause };
    match abort.reason {
        AbortReason::ProofVerificationFailed { counterparty } => blame(counterparty, FailedCheck::Proof),
        AbortReason::MultiplicationVerificationFailed { counterparty, .. } => {
            blame(counterparty, FailedCheck::Multiplication)
        }
        AbortReason::CommitmentMismatch { counterparty }
        | AbortReason::ZeroShareDecommitFailed { counterparty }
        | AbortReason::ChainCodeCommitmentFailed { party: counterparty }
        | AbortReason::TrivialInstancePoint { counterparty } => blame(counterparty, FailedCheck::Opening),
        AbortReason::SessionBindingMismatch { .. } => mismatch(Disagreement::Session),
        AbortReason::PolynomialInconsistency | AbortReason::TrivialPublicKey | AbortReason::TrivialKeyShare => {
            mismatch(Disagreement::PublicKey)
        }
        // Lengths, indices, order and our own state were checked earlier, so any other abort is our bug.
        _ => Fault::Bug { what: "an abort of the library that our checks exclude" },
    }
}
