//! Reasons for refusing a statement file.

use super::xml::{DEPTH_MAX, ELEMENTS_MAX, FILE_MAX_BYTES};
use tally_chains::iso20022::BadPayment;

/// Why a file cannot be read as a bank statement. The message says what to do.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BadStatement {
    #[error("the file is {0}; ask the bank for the statement in the XML format camt.053, version 02 or later")]
    OtherFormat(&'static str),
    /// The file is compressed.
    #[error("the file is a {0} archive; unpack it, and pass each camt.053 file in it")]
    Archive(&'static str),
    /// The file exceeds [`FILE_MAX_BYTES`] or [`ELEMENTS_MAX`].
    #[error(
        "the file has more than {} MiB or {ELEMENTS_MAX} relevant elements; download statements for shorter periods",
        FILE_MAX_BYTES >> 20
    )]
    TooLarge,
    /// The file exceeds [`DEPTH_MAX`].
    #[error("elements are nested more than {DEPTH_MAX} deep, which no statement needs; download the file again")]
    TooDeep,
    /// The bytes are not text in the declared encoding.
    #[error(transparent)]
    Encoding(BadPayment),
    /// A document type could define entities.
    #[error("the file has a document type (DTD), which is not supported; remove it")]
    Doctype,
    /// The XML is damaged, or an element is missing or has an invalid value.
    #[error("line {line}: {fault}; download the statement again, and do not edit it")]
    Invalid {
        /// The line, from 1.
        line: usize,
        /// What is wrong there.
        fault: String,
    },
}
