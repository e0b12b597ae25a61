//! Reads a payment file to sign. The file is ISO 20022 pain.001 XML. If it is too large, the error says how many of its
//! transfers fit.

use std::path::Path;
use tally_chains::iso20022::{FILE_MAX_BYTES, TRANSFERS_MAX};
use tally_cli_support::input;
use tally_cli_support::output::UsageError;

/// The end of a transfer's start tag and end tag, whatever its XML namespace prefix.
const TRANSFER: &str = "CdtTrfTxInf>";

/// Reads the file, stopping once it exceeds the size limit of a request.
pub(super) fn read(path: &Path) -> anyhow::Result<Vec<u8>> {
    let file = input::read_prefix(path, FILE_MAX_BYTES as u64 + 1)?;
    if file.len() <= FILE_MAX_BYTES {
        return Ok(file);
    }
    let size = format!("{}: the file is larger than the {} MiB of one request", path.display(), FILE_MAX_BYTES >> 20);
    Err(UsageError(match transfers_that_fit(file) {
        0 => format!("{size}; send the payments in several files"),
        fit => format!("{size}; {fit} of its transfers fit into one, so send them in several files"),
    })
    .into())
}

/// Counts the complete transfers at the start of a file, minus one to leave space for the document's end tags.
fn transfers_that_fit(mut start: Vec<u8>) -> usize {
    // Removing the zero bytes turns a UTF-16 tag into ASCII.
    start.retain(|byte| *byte != 0);
    (String::from_utf8_lossy(&start).matches(TRANSFER).count() / 2).saturating_sub(1).min(TRANSFERS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oversized_payroll_error_says_how_many_transfers_fit() {
        let saved = tempfile::NamedTempFile::new().unwrap();
        let refusal = |file: Vec<u8>| {
            std::fs::write(&saved, file).unwrap();
            read(saved.path()).err().map(|why| why.to_string())
        };
        let transfer = format!("<CdtTrfTxInf>{}</CdtTrfTxInf>\n", "x".repeat(972));
        let file = |n: usize| format!("<Document>{}</Document>", transfer.repeat(n)).into_bytes();
        let why = refusal(file(20_000)).unwrap();
        assert!(why.contains("16 MiB") && why.contains("16776 of its transfers fit into one"), "{why}");
        assert_eq!(refusal(file(16_776)), None);
        assert!(refusal(vec![b'x'; FILE_MAX_BYTES + 1]).unwrap().ends_with("send the payments in several files"));
        assert_eq!(transfers_that_fit(file(20).into_iter().flat_map(|byte| [byte, 0]).collect()), 19);
        assert_eq!(transfers_that_fit(TRANSFER.repeat(60_000).into()), TRANSFERS_MAX);
    }
}
