//! Reasons for rejecting a payment file. The caller can fix all of them.

use super::pain001::FIRST_EDITION_TRANSFERS_MAX;
use super::terms::SERVICES_MAX;
use super::{DEPTH_MAX, ELEMENTS_MAX, FILE_MAX_BYTES, TRANSFERS_MAX};
use tally_domain::account::{BadIban, HiddenChar};
use tally_domain::{Coded, Phrase, Text};

/// Longest part of a wrong value that an error repeats.
pub(super) const EXCERPT_MAX_CHARS: usize = 64;

/// A payment file is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
#[error("line {line}: {fault}")]
pub struct BadPayment {
    /// Line of the file, from 1.
    pub line: usize,
    pub fault: Fault,
}

/// A fault in a payment file. The message explains how to fix it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum Fault {
    /// More than [`FILE_MAX_BYTES`].
    #[error("the file is larger than {FILE_MAX_BYTES} bytes; send the payments in several files")]
    Oversized,
    /// Another encoding, and none is declared.
    #[error("the byte 0x{byte:02X} is not UTF-8, and the file declares no other encoding; save it as UTF-8")]
    NotUtf8 {
        /// The first byte that does not fit.
        byte: u8,
    },
    #[error("the file is UTF-16 without a byte-order mark; save it as UTF-8")]
    MissingBom,
    /// A character is truncated or invalid.
    #[error("a character is not valid {encoding}; save the file as UTF-8")]
    InvalidCharacter {
        /// The encoding that the byte-order mark indicates.
        encoding: &'static str,
    },
    #[error("the file declares the encoding `{declared}`, which is not supported; save it as UTF-8")]
    Encoding { declared: String },
    /// A declared encoding that the file does not have.
    #[error("the file declares the encoding `{declared}`, but is saved as UTF-8; change the declaration to UTF-8")]
    Misdeclared { declared: String },
    #[error("the byte 0x{byte:02X} is invalid or unsupported in the declared encoding `{declared}`; save it as UTF-8")]
    InvalidByte {
        declared: String,
        /// The first byte that does not fit.
        byte: u8,
    },
    #[error("there is {character}, which XML does not allow; remove it")]
    Control { character: HiddenChar },
    /// An XML declaration of another version.
    #[error("the XML declaration must say version 1.0")]
    Declaration,
    /// The file ends before its last element does.
    #[error("the file ends inside an element; it may be truncated")]
    Truncated,
    #[error("this is not well-formed XML: {message}")]
    NotXml { message: Text },
    /// A document type, which could define entities.
    #[error("the file has a document type (DTD), which is not supported; remove it")]
    Doctype,
    /// An entity that XML does not predefine, or an invalid numeric character reference.
    #[error("`&{name};` is not supported; write the character itself")]
    Entity { name: String },
    /// A processing instruction, which programs may or may not follow.
    #[error("the file has a processing instruction (`<?`), which is not supported; remove it")]
    Instruction,
    /// A value is split, and some parsers would see only its first part.
    #[error("a {what} splits the text of `{within}`, which XML parsers handle inconsistently; remove it")]
    SplitText {
        /// The construct that splits it.
        what: Phrase,
        /// The element.
        within: String,
    },
    /// A prefix is not bound to a namespace.
    #[error("the prefix `{prefix}` is bound to no namespace; declare it with `xmlns:{prefix}`")]
    Unbound { prefix: String },
    /// An element of another standard.
    #[error("`{element}` is not in the document's namespace; remove it")]
    Foreign { element: String },
    /// More namespaces than programs ever bind.
    #[error("the file binds too many namespaces; keep only the pain.001 namespace")]
    TooManyNamespaces,
    #[error("the file's XML elements are nested more than {DEPTH_MAX} deep")]
    TooDeep,
    /// More than [`ELEMENTS_MAX`].
    #[error("the file has more than {ELEMENTS_MAX} elements; send the payments in several files")]
    TooManyElements,
    /// More than [`TRANSFERS_MAX`].
    #[error("the file has more than {TRANSFERS_MAX} transfers; send them in several files")]
    TooManyTransfers,
    /// The file has more transfers than bundle edition 1 allows.
    #[error(
        "the file has more than {FIRST_EDITION_TRANSFERS_MAX} transfers; a policy bundle with `edition = 2` allows \
         {TRANSFERS_MAX}"
    )]
    TransfersNeedEdition,
    /// More service levels than are read.
    #[error("`PmtTpInf` has more than {SERVICES_MAX} service levels")]
    TooManyServices,
    /// The file is not a supported version of pain.001.
    #[error("the file's format is `{found}`, but only pain.001.001.03, .09 and .11 are supported")]
    Namespace {
        /// The namespace, or what is there instead.
        found: String,
    },
    /// An element that is not on the list of those that are read here.
    #[error("`{element}` in `{within}` is not supported, and a bank could act on it; remove it")]
    Unknown {
        element: String,
        /// Its parent.
        within: String,
    },
    /// An element uses its name from another version of pain.001, such as `BIC` instead of `BICFI`.
    #[error("this version of pain.001 has no `{element}`; write `{write}`")]
    OtherVersion {
        /// The name that is there.
        element: &'static str,
        /// The name in this version.
        write: &'static str,
    },
    /// The execution date lacks the `Dt` wrapper that versions 09 and 11 require.
    #[error("in this version the date is in an element of its own; put it into `Dt`: `<Dt>{given}</Dt>`")]
    BareDate { given: String },
    /// The execution date has a `Dt` or `DtTm` wrapper, which version 03 does not allow.
    #[error("in pain.001.001.03 `ReqdExctnDt` has the date itself; remove the element around it")]
    DateInElement,
    /// An attribute that is not read here.
    #[error("attribute `{attribute}` of `{element}` is not supported; remove it")]
    Attribute {
        attribute: String,
        /// The element that has it.
        element: String,
    },
    /// Text beside elements.
    #[error("`{element}` must contain only elements; remove its text")]
    Text { element: String },
    /// An element that may be there only once.
    #[error("`{element}` appears more than once in `{within}`; keep only one")]
    Duplicate {
        element: String,
        /// Its parent.
        within: String,
    },
    /// An element that must be there.
    #[error("`{element}` is missing in `{within}`")]
    Missing {
        element: &'static str,
        /// Its parent.
        within: String,
    },
    /// An element appears on both a payment information block (`PmtInf`) and one of its transfers, which is ambiguous.
    #[error(
        "`{element}` is already set for the whole block (`PmtInf`); set it either for the block or for each \
         transfer"
    )]
    SetAtBothLevels { element: &'static str },
    /// A value is malformed.
    #[error("`{given}` is not a valid `{element}`: {want}")]
    Value {
        element: String,
        /// The supplied value, truncated.
        given: String,
        /// A description of the valid values.
        want: Phrase,
    },
    /// The value is not a valid IBAN of any country.
    #[error("`{given}` is not a valid IBAN: {why}")]
    Iban { given: String, why: BadIban },
    /// An invisible character in a field that allows only letters, digits and punctuation.
    #[error("there is {character} in `{element}`; remove it")]
    Hidden { element: String, character: HiddenChar },
    /// A non-IBAN account number lacks the bank that is needed to interpret it.
    #[error("the account is not an IBAN, so its bank must be given by BIC or by clearing system and member number")]
    AccountWithoutBank,
    /// A currency of which the decimals are not known.
    #[error("`{code}` is not a supported ISO 4217 currency code")]
    UnknownCurrency { code: String },
    #[error("the file mixes `{other}` with `{first}`; send a separate file for each currency")]
    TwoCurrencies { first: &'static str, other: &'static str },
    /// The amount is zero or negative.
    #[error("the amount `{given}` must be greater than zero")]
    NotPositive {
        /// The amount.
        given: String,
    },
    #[error("`{given}` has more decimals than {currency}, which has {decimals}")]
    Decimals {
        /// The amount.
        given: String,
        currency: &'static str,
        decimals: u8,
    },
    /// `NbOfTxs` is wrong.
    #[error("`NbOfTxs` of `{within}` says {stated}, but there are {counted} transfers")]
    Count {
        /// Group header or block.
        within: String,
        stated: u64,
        counted: u64,
    },
    /// `CtrlSum` is wrong.
    #[error("`CtrlSum` of `{within}` says {stated}, but the amounts add up to {added}")]
    Sum {
        /// Group header or block.
        within: String,
        stated: String,
        /// The actual sum.
        added: String,
    },
}

impl Fault {
    pub(super) fn at(self, line: usize) -> BadPayment {
        BadPayment { line, fault: self }
    }
}

/// Truncates a value for an error message, and removes control and invisible characters.
pub(super) fn excerpt(given: &str) -> String {
    let is_visible = |c: &char| !c.is_control() && !HiddenChar(*c).is_invisible();
    given.chars().filter(is_visible).take(EXCERPT_MAX_CHARS).collect()
}
