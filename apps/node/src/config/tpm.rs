//! `[tpm]`: attested start.

use serde::Deserialize;
use std::path::PathBuf;

/// The command that asks the machine's TPM for a quote.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tpm {
    /// The path of the program, normally `/usr/bin/tpm2_quote`. It runs without a shell and with an empty environment.
    pub quote_program: PathBuf,
    /// The program's arguments. The node appends the nonce, as 64 hex digits.
    #[serde(default)]
    pub quote_arguments: Vec<String>,
}
