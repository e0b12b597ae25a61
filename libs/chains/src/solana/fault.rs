//! Why a transaction or message of Solana is not signed.

use super::message::TRANSACTION_MAX_BYTES;
use super::message::version_one::{ACCOUNTS_MAX, INSTRUCTIONS_MAX, MAX_BYTES, SIGNERS_MAX};
use crate::ChainError;
use tally_domain::intent::BadIntent;
use tally_domain::{Coded, DerivationPath, Reason};

/// The reason that a Solana transaction or message is rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum BadSolana {
    /// The content is not the protobuf message that wraps the transaction with its signing paths, payees and mints.
    #[error("the content is not a valid protobuf SolanaTransaction: {0}")]
    Content(BadIntent),
    /// Solana validators could not parse the transaction.
    #[error(
        "the content is not a transaction or message of at most {TRANSACTION_MAX_BYTES} bytes with its signatures, or \
         {MAX_BYTES} in version 1; it may be truncated or have trailing bytes"
    )]
    Unreadable,
    /// Version 1, under an edition before 5.
    #[error("messages of version 1 (SIMD-0385) need bundle edition 5; build a legacy one, or one of version 0")]
    VersionOne,
    /// A message of version 1 that validators would refuse, or whose cost is not known.
    #[error(
        "the message of version 1 has an unknown or invalid setting, an invalid account index, or more than \
         {SIGNERS_MAX} signers, {ACCOUNTS_MAX} accounts or {INSTRUCTIONS_MAX} instructions"
    )]
    InvalidVersionOne,
    /// One account twice, which validators refuse.
    #[error("the message lists the account {account} twice")]
    DuplicateAccount { account: String },
    #[error("the signature of {signer} does not verify; it may be for an earlier form of the transaction")]
    InvalidSignature { signer: String },
    #[error("`{given}` is not a valid Solana address: it must be 32 bytes in Base58, which is case-sensitive")]
    Address {
        /// The input, truncated.
        given: String,
    },
    /// The key at a requested derivation path is not a required signer of the transaction.
    #[error(
        "the key's address at {path}, {address}, is not among the transaction's signers; name the paths that \
         sign with --signer, and a path that only receives with --to-path"
    )]
    NotASigner { path: DerivationPath, address: String },
    /// A token account that belongs to another wallet than the transaction or the request says.
    #[error(
        "the transaction neither transfers to nor creates the associated token account of the payee {payee}, \
         whom the request names"
    )]
    PayeeMismatch {
        /// The wallet that was named.
        payee: String,
    },
    #[error("an off-chain message must be UTF-8 text of less than 64 KiB")]
    NotText,
}

impl BadSolana {
    pub(crate) fn reason(&self) -> Reason {
        match self {
            Self::Content(_) | Self::Address { .. } | Self::NotText => Reason::Malformed,
            Self::Unreadable
            | Self::InvalidVersionOne
            | Self::DuplicateAccount { .. }
            | Self::InvalidSignature { .. } => Reason::TxUnparseable,
            Self::VersionOne => Reason::TxType,
            Self::NotASigner { .. } => Reason::TxNotOurs,
            Self::PayeeMismatch { .. } => Reason::TxUnsafe,
        }
    }
}

/// Why a transaction has no decoded facts.
pub(super) enum Undecoded {
    Opaque(OpaqueCause),
    Refused(ChainError),
}

/// Why a transaction is opaque.
pub(super) enum OpaqueCause {
    /// The instruction at this index is not understood.
    Instruction(usize),
    /// Another cause, as a sentence.
    Other(String),
}

impl Undecoded {
    pub(super) fn unsupported(index: usize) -> Self {
        Self::Opaque(OpaqueCause::Instruction(index))
    }

    pub(super) fn opaque(why: impl Into<String>) -> Self {
        Self::Opaque(OpaqueCause::Other(why.into()))
    }
}
