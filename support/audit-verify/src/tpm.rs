//! Checks the TPM quotes of a node's starts against the attestation keys and measurements that an auditor has pinned.
//!
//! A *quote* is a TPM's signature over a nonce and over some of its PCRs, the registers that record how the machine
//! booted. A *measurement* is a list of PCRs with their values.

mod pins;
mod structures;
#[cfg(test)]
mod tests;

pub use pins::{BadPins, NodePins, Pins};

use crate::verify::StartLine;
use structures::Quote;
use tally_audit::event::BootQuote;

/// Why a start is not attested.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum QuoteProblem {
    /// The `boot` entry has no result of a quote command.
    #[error("it has no TPM quote")]
    Missing,
    /// The node has logged this failure instead of a quote.
    #[error("it has no TPM quote, and the node reports {0:?}")]
    CommandFailed(String),
    /// The command's output is something else than a supported quote.
    #[error("its TPM quote is malformed, or is not an ECDSA P-256 quote of only the SHA-256 bank")]
    Malformed,
    /// The quote is from another TPM, or was changed.
    #[error("no pinned attestation key has signed its TPM quote")]
    OtherKey,
    /// The nonce is not the digest of this start's boot certificate.
    #[error("its TPM quote was made for another start")]
    OtherStart,
    /// The machine booted differently, or the command selects other PCRs.
    #[error("its TPM quote shows no allowed measurement: the PCRs {pcrs:?} have the digest {digest}")]
    OtherMeasurement {
        /// The numbers of the quoted PCRs.
        pcrs: Vec<usize>,
        /// The SHA-256 of their values.
        digest: tally_domain::Digest,
    },
}

/// Checks the quote of a start, whether or not the start is exempt.
///
/// # Errors
/// [`QuoteProblem`].
pub fn check(pins: &NodePins, start: &StartLine) -> Result<(), QuoteProblem> {
    let quote = match &start.quote {
        None => return Err(QuoteProblem::Missing),
        Some(BootQuote::Failure(cause)) => return Err(QuoteProblem::CommandFailed(cause.clone())),
        Some(BootQuote::Output(output)) => Quote::parse(output).ok_or(QuoteProblem::Malformed)?,
    };
    if !pins.keys.iter().any(|key| quote.is_signed_by(key)) {
        return Err(QuoteProblem::OtherKey);
    }
    if quote.nonce != start.nonce.0 {
        return Err(QuoteProblem::OtherStart);
    }
    if !pins.measurements.contains(&quote.measurement) {
        return Err(QuoteProblem::OtherMeasurement { pcrs: quote.measurement.pcrs, digest: quote.measurement.digest });
    }
    Ok(())
}
