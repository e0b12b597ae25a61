//! Why a Tron transaction is not signed.

use tally_domain::{Coded, DerivationPath, Phrase, Reason};

/// The reason that a Tron transaction, or a file with one, is rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum BadTron {
    /// The content is not the protobuf message `Transaction.raw`.
    #[error(
        "the content is not the protobuf `raw_data` of a transaction; it may be truncated, or be JSON, hex or a whole \
         Transaction: send the bytes of `raw_data_hex`"
    )]
    Unreadable,
    /// Encoding the message again gives other bytes.
    #[error(
        "`{message}` has an unknown field, an unused one (auths, scripts, provider, ContractName), or fields that are \
         repeated or out of order; build the transaction with a Tron library"
    )]
    NotCanonical {
        /// The protobuf message.
        message: String,
    },
    /// No contract, or several.
    #[error("the transaction has {count} contracts, but Tron accepts exactly one; build one transaction for each")]
    ContractCount {
        /// How many it has.
        count: usize,
    },
    /// The type's number and URL name different types.
    #[error("the contract has the type {number}, which does not match its type URL `{url}`")]
    TypeMismatch {
        number: i32,
        /// The URL, truncated.
        url: String,
    },
    /// The reference block is missing or malformed.
    #[error("the transaction needs a recent reference block: `ref_block_bytes` of 2 bytes and `ref_block_hash` of 8")]
    ReferenceBlock,
    /// A field has a value that the chain refuses.
    #[error("`{field}` must be {want}")]
    Field {
        /// The field's name in the protocol.
        field: &'static str,
        /// The valid values.
        want: Phrase,
    },
    /// The input exceeds a limit.
    #[error("{what} has {bytes} bytes, but at most {max} fit")]
    TooLarge {
        /// The part that is too large.
        what: Phrase,
        /// Its size.
        bytes: usize,
        max: usize,
    },
    /// The contract acts for another account.
    #[error(
        "the transaction's owner is {owner}, but the key's address at {path} is {address}; give the owner's path \
         (--path). Signing for another account, as one signer of a multi-signature account, is not supported"
    )]
    NotOwner {
        /// The contract's `owner_address`.
        owner: String,
        /// The signing path.
        path: DerivationPath,
        address: String,
    },
    /// The text is not a valid address.
    #[error("`{given}` is not a Tron address: 34 case-sensitive characters that begin with T and have a checksum")]
    Address {
        /// The input, truncated.
        given: String,
    },
    #[error("only transactions are signed, not messages")]
    Message,
    /// A transaction was submitted as a message, so signing it would bypass the rules for transactions.
    #[error(
        "the message is a transaction, so the signature could move the key's funds; sign it as a transaction, with a \
         key for transactions"
    )]
    Disguised,
    /// A file holds no transaction in a known form.
    #[error("{0}")]
    File(String),
    #[error("the transaction already has a signature; multi-signature accounts are not supported")]
    AlreadySigned,
    /// The JSON describes another transaction than its `raw_data_hex`.
    #[error("`raw_data` and `raw_data_hex` are different transactions; build the transaction again after any change")]
    HexMismatch,
    /// The JSON has the ID of another transaction.
    #[error(
        "`txID` is not this transaction's ID, {id}; build the transaction again after any change. An offline build \
         with tronpy leaves the memo and `Permission_id` out of the ID: then set `txID` to this value"
    )]
    IdMismatch {
        /// The SHA-256 of `raw_data`.
        id: String,
    },
    /// A signing result belongs to another transaction.
    #[error("the signed transaction is not the one that was submitted")]
    OtherTransaction,
}

impl BadTron {
    pub(crate) fn reason(&self) -> Reason {
        match self {
            Self::Unreadable
            | Self::NotCanonical { .. }
            | Self::ContractCount { .. }
            | Self::TypeMismatch { .. }
            | Self::ReferenceBlock
            | Self::Field { .. } => Reason::TxUnparseable,
            Self::TooLarge { .. } => Reason::Oversized,
            Self::NotOwner { .. } => Reason::TxNotOurs,
            Self::Message | Self::Disguised => Reason::TxType,
            Self::Address { .. }
            | Self::File(_)
            | Self::AlreadySigned
            | Self::HexMismatch
            | Self::IdMismatch { .. } => Reason::Malformed,
            Self::OtherTransaction => Reason::Bug,
        }
    }
}
