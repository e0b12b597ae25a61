//! The part of a `boot` entry that identifies the node's software and hardware.

use tally_domain::{Digest, HsmLevel};

/// The program and the HSM with which a node started. The node reports both itself, so they reveal a wrong installation,
/// but not a malicious program.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BootMachine {
    /// SHA-256 of the executable file.
    pub program: Digest,
    /// The serial number of the PKCS#11 token.
    pub hsm_serial: String,
    /// Always the full level if the bundle's edition is below 5.
    pub hsm_level: HsmLevel,
    /// Absent if the bundle's edition is below 4, or if the node has no quote command.
    pub quote: Option<BootQuote>,
}

/// The result of the command that asks the machine's TPM for a quote. The quote's nonce is the
/// [content digest](tally_domain::dsse::content_digest) of the boot certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BootQuote {
    /// The command's output. The node has not checked it.
    Output(Vec<u8>),
    /// Why the command gave no quote.
    Failure(String),
}
