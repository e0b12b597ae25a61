//! Why content is refused. All but those that give [`Reason::Bug`] are the caller's fault.

use crate::address::BadAddress;
use crate::bitcoin::BadPsbt;
use crate::iso20022::BadPayment;
use crate::solana::BadSolana;
use crate::typed_data::BadTypedData;
use tally_domain::intent::BadIntent;
use tally_domain::signatures::SIGNATURES_MAX;
use tally_domain::{DerivationPath, HsmScheme, Network, Reason, Scheme};

/// Why content cannot be signed, or a signature not be put into it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ChainError {
    /// No bytes at all.
    #[error("the content is empty")]
    Empty,
    /// A type of transaction that is not known.
    #[error(
        "the content starts with 0x{first_byte:02x}, which is no transaction of a known type; build one of EIP-1559 (0x02), \
         EIP-2930 (0x01) or a legacy one with EIP-155"
    )]
    TxType {
        /// First byte of the content, where EIP-2718 has the type.
        first_byte: u8,
    },
    /// A transaction with blobs.
    #[error("transactions with blobs (EIP-4844, type 0x03) are not signed; build one of EIP-1559 (type 0x02)")]
    Blob,
    /// A transaction that delegates accounts.
    #[error(
        "transactions that delegate accounts (EIP-7702, type 0x04) are not signed: the code that an account is given can \
         move all of it; build one of EIP-1559 (type 0x02)"
    )]
    SetCode,
    /// A legacy transaction without a chain id.
    #[error(
        "a legacy transaction without EIP-155 holds on every chain and is not signed; add the chain id, or build one of \
         EIP-1559 (type 0x02)"
    )]
    NoReplayProtection,
    /// Not the fields of an unsigned transaction of its type.
    #[error(
        "the content is not the RLP fields of an unsigned transaction of its type: nine of EIP-1559, eight of EIP-2930, or \
         six, the chain id and two zeros of a legacy one; a signed one has three more"
    )]
    TxFields,
    /// Readable, but encoding what was read gives other bytes.
    #[error("the transaction is not in its one canonical RLP encoding, or bytes follow it")]
    TxNotCanonical,
    /// The transaction or typed data is for another chain than the intent says, or for none.
    #[error("the content is for chain id {chain_id}, but the intent names chain `{intent}`")]
    ChainMismatch {
        /// Chain id in the content; 0 and `none` are none.
        chain_id: String,
        /// Chain in the intent.
        intent: String,
    },
    /// The key's scheme does not sign this kind of content.
    #[error("a key of scheme `{scheme}` cannot sign for an EVM chain; use one of scheme `ecdsa-secp256k1`")]
    KeyScheme {
        /// The key's scheme.
        scheme: Scheme,
    },
    /// The HSM key's scheme does not sign this kind of content.
    #[error("an HSM key of scheme `{scheme}` cannot sign for an EVM chain; use one of scheme `ecdsa-secp256k1`")]
    HsmKeyScheme {
        /// The key's scheme.
        scheme: HsmScheme,
    },
    /// A large file for an Ed25519 key.
    #[error("an Ed25519 key signs files of up to 64 KiB; use an ECDSA or RSA key, which signs their hash")]
    TooLargeForEd25519,
    /// A child of a key in an HSM.
    #[error("derivation is not available for keys in an HSM; use path m")]
    HsmPath,
    /// A raw digest for a threshold key: no node could tell what it would sign.
    #[error(
        "a raw digest is signed only with a key that has the purpose `raw` and lives in an HSM or is of scheme \
         `schnorr-secp256k1-taproot`"
    )]
    RawNeedsHsm,
    /// Neither a digest nor a digest and a Merkle root.
    #[error(
        "for a Taproot key a raw digest is 32 bytes, not all zero, and for an output with scripts their Merkle root, \
         another 32"
    )]
    RawOutput,
    /// Not 32 bytes, or all of them zero.
    #[error("a raw digest is 32 bytes, not all zero")]
    RawDigest,
    /// Not a list of raw digests in its one encoding.
    #[error("the content is no RawDigestList: {0}")]
    RawList(BadIntent),
    /// A list under a bundle of the first edition, where nodes may run that do not read lists.
    #[error("several digests in one request need a policy bundle with `edition = 2`; until then send one a request")]
    ListNeedsEdition,
    /// One entry of a list is refused.
    #[error("digest {number}: {why}")]
    Entry {
        /// Which, from 1.
        number: usize,
        /// What is wrong with it.
        why: Box<ChainError>,
    },
    /// More signatures than one request makes.
    #[error("the request asks for {count} signatures, and {SIGNATURES_MAX} fit into one; send several requests")]
    TooManySignatures {
        /// How many it asks for.
        count: usize,
    },
    /// The payload names a child that does not descend from the intent's.
    #[error("path {path} does not begin with the request's path {account}")]
    OutsideAccount {
        /// The path in the payload.
        path: DerivationPath,
        /// The path of the intent.
        account: DerivationPath,
    },
    /// A message whose intent names a chain: a message is for none.
    #[error("the intent names a chain, but its content is a message; leave the chain empty")]
    MessageForChain,
    /// Ed25519 would sign a transaction that nobody has decoded.
    #[error(
        "the content is a transaction of Solana, which the signature would send: what the key's address holds would move; \
         sign it as a transaction, with a key for transactions"
    )]
    SolanaTransaction,
    /// A payment file whose intent names a chain: a payment is for none.
    #[error("the intent names a chain, but its content is a payment file; leave the chain empty")]
    PaymentForChain,
    /// Not a payment file that is understood in full.
    #[error("payment file: {0}")]
    Payment(#[from] BadPayment),
    /// Not typed data that every wallet reads alike.
    #[error("typed data: {0}")]
    TypedData(#[from] BadTypedData),
    /// A PSBT that is not signed.
    #[error("PSBT: {0}")]
    Psbt(#[from] BadPsbt),
    /// A transaction or message of Solana that is not signed.
    #[error("Solana: {0}")]
    Solana(#[from] BadSolana),
    /// Bitcoin or Solana under a bundle of the first edition, where nodes may run that read neither.
    #[error("Bitcoin and Solana need a policy bundle with `edition = 2`")]
    WalletNeedsEdition,
    /// The intent names no network of the content's family.
    #[error("the intent's chain `{given}` is no network of {main}; that of the main network is `{}`", main.chain())]
    Network {
        /// The intent's chain, cut to a sane length.
        given: String,
        /// The main network of the content's family.
        main: Network,
    },
    /// The key's scheme is not that of the chain.
    #[error("{main} takes keys of scheme {}", if *main == Network::Solana { "`ed25519`" } else { "`ecdsa-secp256k1` or `schnorr-secp256k1-taproot`" })]
    WalletScheme {
        /// The main network of the content's family.
        main: Network,
    },
    /// Content of Bitcoin or Solana was given to a decoder that does not know the key.
    #[error("the content can only be read together with its key")]
    NeedsWallet,
    /// A signature is for no part of the content, or by another key than that part needs.
    #[error("a signature does not belong to the content")]
    StraySignature,
    /// Text that is no EVM address.
    #[error("`{given}` is not an EVM address: {why}")]
    Address {
        /// What was given, cut to a sane length.
        given: String,
        /// What is wrong with it.
        why: BadAddress,
    },
    /// Bytes that are no secp256k1 public key.
    #[error("the public key is not a SEC1 point of secp256k1")]
    PublicKey,
    /// Numbers that no chain accepts as a signature.
    #[error("r, s or the recovery id is out of range, or s is high (EIP-2)")]
    Signature,
}

impl ChainError {
    /// The reason that goes to the caller.
    pub fn reason(&self) -> Reason {
        match self {
            Self::Blob | Self::SetCode | Self::NoReplayProtection | Self::SolanaTransaction => Reason::TxType,
            Self::TypedData(_) => Reason::TypedDataInvalid,
            Self::TxType { .. } | Self::TxFields | Self::TxNotCanonical => Reason::TxUnparseable,
            Self::ChainMismatch { .. } | Self::Network { .. } => Reason::ChainMismatch,
            Self::Psbt(bad) => bad.reason(),
            Self::Solana(bad) => bad.reason(),
            Self::WalletScheme { .. } => Reason::KeyScheme,
            Self::KeyScheme { .. } | Self::HsmKeyScheme { .. } | Self::TooLargeForEd25519 => Reason::KeyScheme,
            Self::RawNeedsHsm => Reason::KeyPurpose,
            Self::RawDigest
            | Self::RawOutput
            | Self::HsmPath
            | Self::ListNeedsEdition
            | Self::WalletNeedsEdition
            | Self::TooManySignatures { .. }
            | Self::OutsideAccount { .. } => Reason::ParameterRange,
            Self::Entry { why, .. } => why.reason(),
            Self::Payment(_) => Reason::PaymentInvalid,
            Self::Empty | Self::RawList(_) | Self::MessageForChain | Self::PaymentForChain | Self::Address { .. } => {
                Reason::Malformed
            }
            Self::PublicKey | Self::Signature | Self::NeedsWallet | Self::StraySignature => Reason::Bug,
        }
    }
}
