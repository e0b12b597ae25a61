//! Adapter for the native ECDSA engine: passes it the bodies of a round, and says what a failed check causes (section
//! 11.1).

use crate::fault::{BadMessage, Disagreement, FailedCheck, Fault};
use crate::machine::RoundMessages;
use tally_ecdsa::{Abort, Check, Received};

/// Runs a step of the engine on the bodies of a complete round.
pub(crate) fn step<T>(
    bodies: &RoundMessages,
    step: impl FnOnce(&Received<'_>) -> Result<T, Abort>,
) -> Result<T, Fault> {
    step(&bodies.raw().collect()).map_err(|abort| fault(abort, bodies.round()))
}

/// Attributes an abort to a party, where that is sound.
pub(crate) fn fault(abort: Abort, round: u8) -> Fault {
    let Abort::Failed { check, peer } = abort else { return Fault::Bug { what: "arguments of the ECDSA engine" } };
    let mismatch = Fault::Mismatch { round, what: Disagreement::Ecdsa(check) };
    let Some(culprit) = peer else { return mismatch };

    match check {
        Check::Encoding | Check::BaseOtPoint => Fault::Violation { culprit, round, what: BadMessage::Malformed },
        // A restart of the peer can cause these, and so can a failure in another session.
        Check::PairingRate | Check::PairingSetup | Check::PairingId | Check::PairingAlive => mismatch,
        Check::Echo | Check::DegenerateKey => mismatch,
        // No honest peer fails these. The caller bans the culprit, except in key generation (section 11).
        Check::PolynomialCommitment
        | Check::ShareCommitment
        | Check::ShareOnPolynomial
        | Check::Extension
        | Check::Multiplication
        | Check::KeyInput
        | Check::KeySum
        | Check::NonceCommitment
        | Check::NonceInput => Fault::Malicious { culprit, round, what: FailedCheck::Ecdsa(check) },
    }
}
