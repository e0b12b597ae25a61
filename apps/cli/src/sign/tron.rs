//! Reads the file of `--tron-tx`, and writes the signed transaction in the same form.

use super::encoded::Encoding;
use std::path::Path;
use tally_chain_tools::tron::{FILE_MAX_BYTES, Unsigned};
use tally_cli_support::input;
use tally_cli_support::output::UsageError;
use tally_domain::text;

/// An unsigned transaction, and the form of its file.
pub struct TronFile {
    unsigned: Unsigned,
    /// `None` for JSON.
    encoding: Option<Encoding>,
}

impl TronFile {
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        let file = input::read_limited(path, FILE_MAX_BYTES as u64)?;
        let unsigned = Unsigned::read(&file).map_err(|why| UsageError(format!("{}: {why}", path.display())))?;
        // Protobuf can be valid UTF-8 by chance, but it has control characters.
        let is_control = |c: char| c.is_control() && !c.is_whitespace();
        let encoding = match text::read(&file).ok().filter(|text| !text.contains(is_control)) {
            Some(text) if text.contains('{') => None,
            Some(_) => Some(Encoding::Hex),
            None => Some(Encoding::Binary),
        };
        Ok(Self { unsigned, encoding })
    }

    pub fn raw_data(&self) -> &[u8] {
        self.unsigned.raw_data()
    }

    /// The signed transaction as `/wallet/broadcasttransaction` takes it.
    pub fn signed_json(&self, signed_transaction: &[u8]) -> anyhow::Result<serde_json::Value> {
        Ok(self.unsigned.signed_json(signed_transaction)?)
    }

    /// The content of the file of `--out`.
    pub fn write(&self, signed_transaction: &[u8]) -> anyhow::Result<Vec<u8>> {
        Ok(match self.encoding {
            Some(encoding) => encoding.write(signed_transaction),
            None => format!("{:#}\n", self.signed_json(signed_transaction)?).into_bytes(),
        })
    }
}
