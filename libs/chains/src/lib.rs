//! Decodes the content of a signing request into [`Facts`] for the policy, and the exact digest to sign, both from the
//! same parsed value.
//!
//! Does: decodes unsigned EVM transactions (legacy with EIP-155, EIP-2930, EIP-1559) and the calls of token contracts
//! in them, typed data (EIP-712), files of bank payments (ISO 20022 pain.001) and messages. Says what they move and
//! which allowances they give. Puts a signature back into a transaction, and writes addresses (EIP-55). Computes what
//! is signed:
//!
//! - for ECDSA a transaction's signing hash, EIP-712's or EIP-191's hash, or SHA-256 of a file;
//! - for Ed25519 the bytes themselves;
//! - for Taproot BIP-340's tagged hash, SHA-256 of a file, or a digest as it is;
//! - for other keys in an HSM SHA-256 of a message, or a digest as it is.
//!
//! Content of Bitcoin, Solana and Tron is read together with the key's addresses ([`Wallet`]), and
//! [`assemble`] puts their signatures in. [`reserves`] has the messages of proofs of reserves, and [`trial`] has the
//! trial message of a key ceremony.
//!
//! Does not: hold keys, sign, or query a chain. Content that cannot be parsed is rejected. A transaction that parses
//! but is not understood becomes [`Facts::Opaque`], which only an explicit rule can permit. Transactions with blobs
//! (EIP-4844) or delegations (EIP-7702), and those not bound to a chain, are rejected. A payment file is either fully
//! understood or rejected.

mod address;
pub mod bitcoin;
pub mod buffer;
mod chain;
mod error;
mod evm;
mod excerpt;
mod hsm;
pub mod internals;
pub mod iso20022;
mod jobs;
mod json;
mod jwt;
mod message;
mod raw;
mod receivers;
pub mod reserves;
mod sender;
pub mod solana;
pub mod trial;
pub mod tron;
mod typed_data;
mod wallet;

pub use self::bitcoin::{BitcoinNetwork, taproot_address};
pub use address::{BadAddress, evm_address, parse_evm_address, parse_evm_address_on};
pub use error::ChainError;
pub use evm::{
    AccessListItem, BadTransactionRequest, EVM_TRANSACTION_MAX_BYTES, Eip1559, EvmFees, EvmFields,
    SignedEvmTransaction, TransactionRequest, UnsupportedType, eip1559_unsigned, erc20_transfer_input,
    evm_transaction_hash, evm_unsigned, signed_transaction,
};
pub use hsm::{decode_hsm, decode_hsm_as};
pub use jobs::{Job, Jobs, ToSign};
pub use json::{NotJson, OtherDocument, read_json};
pub use message::{NotReadable, not_readable};
pub use typed_data::{BadTypedData, DISPLAY_MAX_BYTES, TYPED_DATA_MAX_BYTES, VALUES_MAX};
pub use wallet::{Assembled, INDEX_MAX, ProducedSignature, Wallet, WalletAddress, assemble, expires};

use tally_domain::facts::Facts;
use tally_domain::{Edition, PayloadKind, Scheme};

/// A decoded payload: its policy facts and the signatures to make.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decoded {
    /// The payload's meaning, for the policy and for approvers.
    pub facts: Facts,
    pub jobs: Jobs,
    /// The nonce of an EVM transaction. The chain executes at most one transaction per account and nonce.
    pub account_nonce: Option<u64>,
}

/// Decodes an intent's content into facts and signing input, both from one parsed value. This uses the newest edition,
/// for programs without a bundle, but accepts any gas limit and nested parts of payments, as older editions do. Nodes
/// use [`decode_as`].
///
/// `chain` is the intent's CAIP-2 chain: the chain id of the transaction or of the typed data's domain must be the
/// same, and it is empty for anything else.
///
/// # Errors
/// [`ChainError`] when the content is not of that kind, is for another chain, or cannot be signed with that scheme.
pub fn decode(kind: PayloadKind, scheme: Scheme, chain: &str, content: &[u8]) -> Result<Decoded, ChainError> {
    read(edition_without_bundle(kind), kind, scheme, chain, content).and_then(solana::reject_disguised_transaction)
}

fn edition_without_bundle(kind: PayloadKind) -> Edition {
    if kind == PayloadKind::Iso20022 { iso20022::LENIENT_EDITION } else { Edition::NEWEST }
}

/// Like [`decode`], but under the rules of the given edition. Nodes use this function.
///
/// # Errors
/// As [`decode`].
pub fn decode_as(
    edition: Edition,
    kind: PayloadKind,
    scheme: Scheme,
    chain: &str,
    content: &[u8],
) -> Result<Decoded, ChainError> {
    let decoded = read(edition, kind, scheme, chain, content).and_then(solana::reject_disguised_transaction)?;
    evm::limits::check_gas_limit(edition, kind, content).map(|()| decoded)
}

fn read(
    edition: Edition,
    kind: PayloadKind,
    scheme: Scheme,
    chain: &str,
    content: &[u8],
) -> Result<Decoded, ChainError> {
    match (kind, scheme) {
        (PayloadKind::EvmTransaction, Scheme::EcdsaSecp256k1) => evm::decode(edition, chain, content),
        (PayloadKind::TypedData, Scheme::EcdsaSecp256k1) => typed_data::decode(edition, chain, content),
        (
            PayloadKind::EvmTransaction | PayloadKind::TypedData | PayloadKind::PersonalMessage,
            Scheme::Ed25519 | Scheme::Taproot,
        ) => Err(ChainError::KeyScheme { scheme }),
        (PayloadKind::Message | PayloadKind::PersonalMessage, _) if !chain.is_empty() => {
            Err(ChainError::MessageForChain)
        }
        (PayloadKind::Message | PayloadKind::PersonalMessage, _) => message::decode(edition, scheme, content),
        (PayloadKind::Iso20022, _) if !chain.is_empty() => Err(ChainError::PaymentForChain),
        (PayloadKind::Iso20022, _) => iso20022::decode(edition, scheme, content),
        (PayloadKind::RawDigest | PayloadKind::RawDigests, Scheme::Taproot) if !chain.is_empty() => {
            Err(ChainError::MessageForChain)
        }
        (PayloadKind::RawDigest, Scheme::Taproot) => raw::decode_single(content, self::bitcoin::parse_raw_digest),
        (PayloadKind::RawDigests, Scheme::Taproot) => {
            raw::decode_list(edition, content, self::bitcoin::parse_raw_digest)
        }
        (PayloadKind::RawDigest | PayloadKind::RawDigests, _) => Err(ChainError::RawNeedsHsm),
        (PayloadKind::Wallet(_), _) => Err(ChainError::NeedsWallet),
        (PayloadKind::Bip137Message, Scheme::EcdsaSecp256k1) => self::bitcoin::bip137::decode(edition, chain, content),
        (PayloadKind::Bip137Message, _) => Err(ChainError::Bip137Scheme),
        (PayloadKind::Jwt, _) => Err(ChainError::JwtNeedsHsm),
        (PayloadKind::Trial, _) => trial::decode(edition, scheme, chain, content),
    }
}

/// The CAIP-2 chain that a transaction or typed data names by itself; empty for typed data that names none.
///
/// # Errors
/// [`ChainError`] when [`decode`] refuses the content whatever the intent says.
pub fn declared_chain(kind: PayloadKind, content: &[u8]) -> Result<String, ChainError> {
    let scheme = Scheme::EcdsaSecp256k1;
    // With an empty chain, the decoder's error names the chain that the content is for.
    let chain = match decode(kind, scheme, "", content) {
        Err(ChainError::ChainMismatch { chain_id, .. }) => format!("eip155:{chain_id}"),
        other => return other.map(|_| String::new()),
    };
    decode(kind, scheme, &chain, content).map(|_| chain)
}
