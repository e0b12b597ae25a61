//! Errors for rejected content. All are the caller's fault, except those that map to [`Reason::Bug`].

use crate::address::BadAddress;
use crate::bitcoin::BadPsbt;
use crate::evm::limits::{GAS_LIMIT_MAX, SIGNED_MAX_BYTES};
use crate::evm::{EVM_TRANSACTION_MAX_BYTES, UnsupportedType};
use crate::iso20022::BadPayment;
use crate::solana::BadSolana;
use crate::tron::BadTron;
use crate::typed_data::{BadTypedData, DISPLAY_MAX_BYTES};
use tally_domain::facts::BATCH_PAYMENTS_MAX;
use tally_domain::intent::BadIntent;
use tally_domain::{Coded, DerivationPath, ExactHsmScheme, ExactNetwork, Reason, Scheme, Text, coded};

/// The reason that content cannot be signed, or that a signature cannot be inserted into it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum ChainError {
    /// No bytes at all.
    #[error("the content is empty")]
    Empty,
    /// A type of transaction that is not known.
    #[error(
        "the content starts with 0x{first_byte:02x}, which is not a known transaction type; build an EIP-1559 \
         (0x02), EIP-2930 (0x01) or legacy EIP-155 transaction"
    )]
    TxType {
        /// First byte of the content, where EIP-2718 has the type.
        first_byte: u8,
    },
    #[error("{kind}", kind = UnsupportedType::Blob)]
    Blob,
    /// A transaction that delegates accounts.
    #[error("{kind}", kind = UnsupportedType::SetCode)]
    SetCode,
    /// Another known type, which is not parsed.
    #[error("{0}")]
    OtherTxType(UnsupportedType),
    /// An EVM transaction that no chain relays.
    #[error(
        "the transaction has {bytes} bytes, but chains relay at most {EVM_TRANSACTION_MAX_BYTES} before signing; split \
         a batch: up to {BATCH_PAYMENTS_MAX} transfers of coins or ERC-20 tokens fit"
    )]
    TxTooLarge {
        /// Its size.
        bytes: usize,
    },
    /// Typed data that exceeds the size limit.
    #[error(
        "the typed data has {bytes} bytes, but the maximum is {DISPLAY_MAX_BYTES}, plus {SIGNED_MAX_BYTES} bytes of \
         call data in a Safe transaction or a user operation; split a batch: up to {BATCH_PAYMENTS_MAX} transfers of \
         coins or ERC-20 tokens fit"
    )]
    TypedDataTooLarge {
        /// Its size.
        bytes: usize,
    },
    /// A gas limit above the cap of EIP-7825.
    #[error(
        "the gas limit is {gas_limit}, but chain id {chain_id} accepts at most {GAS_LIMIT_MAX} (EIP-7825); use the \
         chain's gas estimate, and split a batch that needs more"
    )]
    GasLimit { gas_limit: u64, chain_id: u64 },
    /// A legacy transaction without a chain id.
    #[error(
        "a legacy transaction without EIP-155 can be replayed on every chain and is not signed; add the chain id, or \
         build an EIP-1559 transaction (type 0x02)"
    )]
    NoReplayProtection,
    /// Not the fields of an unsigned transaction of its type.
    #[error(
        "the content does not have the RLP fields of an unsigned transaction of its type: nine for EIP-1559, eight \
         for EIP-2930, or six plus the chain id and two zeros for legacy; check that it is not already signed"
    )]
    TxFields,
    /// The transaction parses, but re-encoding it produces different bytes.
    #[error("the transaction is not in canonical RLP encoding, or has trailing bytes")]
    TxNotCanonical,
    /// The transaction or typed data is for another chain than the intent says, or for none.
    #[error("the content is for chain id {chain_id}, but the intent names chain `{intent}`")]
    ChainMismatch {
        /// The chain id in the content. `0` and `none` mean that it has none.
        chain_id: String,
        /// Chain in the intent.
        intent: String,
    },
    /// The key's scheme does not sign this kind of content.
    #[error("a key of scheme `{scheme}` cannot sign for an EVM chain; use one of scheme `ecdsa-secp256k1`")]
    KeyScheme { scheme: Scheme },
    /// The HSM key's scheme does not sign this kind of content.
    #[error("an HSM key of scheme `{scheme}` cannot sign for an EVM chain; use one of scheme `ecdsa-secp256k1`")]
    HsmKeyScheme { scheme: ExactHsmScheme },
    #[error("an Ed25519 key signs files of up to 64 KiB; use an ECDSA or RSA key, which signs their hash")]
    TooLargeForEd25519,
    /// The request names a derivation path, but HSM keys have no child keys.
    #[error("derivation is not available for keys in an HSM; use path m")]
    HsmPath,
    /// A raw digest for a threshold key: no node could tell what it would sign.
    #[error(
        "a raw digest is signed only with a key that has the purpose `raw` and either is in an HSM or has the scheme \
         `schnorr-secp256k1-taproot`"
    )]
    RawNeedsHsm,
    /// Neither a digest nor a digest and a Merkle root.
    #[error(
        "a raw digest for a Taproot key must be 32 bytes long and not all zeros, followed by the 32-byte Merkle root \
         if the output has scripts"
    )]
    RawOutput,
    /// Not 32 bytes, or all of them zero.
    #[error("a raw digest must be 32 bytes long and not all zeros")]
    RawDigest,
    /// Not the length of SHA-256, SHA-384 or SHA-512, or all bytes zero.
    #[error("a raw digest for a PKCS#1 v1.5 key must be 32, 48 or 64 bytes long and not all zeros")]
    Pkcs1Digest,
    /// Not the length of SHA-256 or SHA-384, or all bytes zero.
    #[error("a raw digest for an `ecdsa-p384` key must be 32 or 48 bytes long and not all zeros")]
    P384Digest,
    /// The content is not a canonically encoded list of raw digests.
    #[error("the content is not a valid RawDigestList: {0}")]
    RawList(BadIntent),
    /// A digest list under an edition 1 bundle, where some nodes may not support lists.
    #[error(
        "several digests in one request need a policy bundle with `edition = 2`; until then send one digest per request"
    )]
    ListNeedsEdition,
    /// One entry of a list is refused.
    #[error("digest {number}: {why}")]
    Entry {
        /// The entry's position, counted from 1.
        number: usize,
        why: Box<ChainError>,
    },
    /// The request exceeds the maximum number of signatures.
    #[error("the request asks for {count} signatures, but the maximum is {max}; send several requests")]
    TooManySignatures {
        /// The maximum for this kind of payload.
        max: usize,
        /// How many it asks for.
        count: usize,
    },
    /// The payload names a derivation path that is not at or below the intent's path.
    #[error("derivation path {path} does not begin with the request's path {account}")]
    OutsideAccount {
        /// The path in the payload.
        path: DerivationPath,
        /// The path of the intent.
        account: DerivationPath,
    },
    /// The request names a receiving path whose address the transaction does not pay.
    #[error(
        "the transaction pays nothing to {address}, the address of the receiving path {path}; correct the path \
         (--to-path) or the transaction"
    )]
    UnpaidReceiver { path: DerivationPath, address: String },
    /// The intent names a chain, but messages are not tied to one.
    #[error("the intent names a chain, but its content is a message; leave the chain empty")]
    MessageForChain,
    /// A Solana transaction was submitted as other content, so signing it would bypass the rules for transactions.
    #[error(
        "the content is a Solana transaction, so the signature could move the key's funds; \
         sign it as a transaction, with a key for transactions"
    )]
    SolanaTransaction,
    /// The intent names a chain, but payment files are not tied to one.
    #[error("the intent names a chain, but its content is a payment file; leave the chain empty")]
    PaymentForChain,
    /// Not a payment file that is understood in full.
    #[error("payment file: {0}")]
    Payment(#[from] BadPayment),
    /// The typed data is invalid, or wallets would interpret it differently.
    #[error("typed data: {0}")]
    TypedData(#[from] BadTypedData),
    #[error("PSBT: {0}")]
    Psbt(#[from] BadPsbt),
    /// A Solana transaction or message was rejected.
    #[error("Solana: {0}")]
    Solana(#[from] BadSolana),
    /// A Tron transaction was rejected.
    #[error("Tron: {0}")]
    Tron(#[from] BadTron),
    /// Bitcoin or Solana content under an edition 1 bundle, where some nodes may support neither.
    #[error("Bitcoin and Solana need a policy bundle with `edition = 2`")]
    WalletNeedsEdition,
    /// Content that nodes of release 0.2.0 cannot read, under a bundle that they may be running.
    #[error("Tron, receiving paths, BIP-137 messages, trial messages and JWTs need a policy bundle with `edition = 3`")]
    NeedsEditionThree,
    /// A BIP-137 message for a key that has no ECDSA address.
    #[error(
        "BIP-137 needs a key of scheme `ecdsa-secp256k1`, and has no form for Taproot addresses; prove a Taproot \
         address with a BIP-322 message"
    )]
    Bip137Scheme,
    /// A trial message for a key in an HSM.
    #[error("only a threshold key signs a trial message")]
    TrialNeedsThreshold,
    /// A trial message with more or less than a run ID.
    #[error("a trial message takes a run ID of 32 bytes, and no chain or derivation path")]
    Trial,
    /// The description of a JWT is not valid.
    #[error("{0}")]
    Jwt(tally_domain::jwt::BadJwt),
    /// A JWT names an algorithm that the key does not sign with.
    #[error("the token's `alg` is {given}, but the key signs with {key}")]
    JwtAlgorithm {
        /// The token's algorithm.
        given: &'static str,
        /// The key's algorithm.
        key: &'static str,
    },
    #[error("only an HSM key with the purpose `jwt` signs JWTs")]
    JwtNeedsHsm,
    /// The intent names no network of the content's family.
    #[error("the intent's chain `{given}` is not a {main} network; the main network is `{id}`", id = main.chain())]
    Network {
        /// The intent's chain, cut to a sane length.
        given: String,
        /// The main network of the content's family.
        main: ExactNetwork,
    },
    /// The key's scheme is not that of the chain.
    #[error("{main} requires a key of scheme {schemes}", schemes = scheme_names(*main))]
    WalletScheme {
        /// The main network of the content's family.
        main: ExactNetwork,
    },
    /// Content of Bitcoin or Solana was given to a decoder that does not know the key.
    #[error(
        "the content can only be read together with its key, because Bitcoin and Solana decoding needs the key's \
         addresses; this is a bug"
    )]
    NeedsWallet,
    /// A signature matches no part of the content, or was made by the wrong key.
    #[error("a signature does not belong to the content: it was made for other bytes or by another key; this is a bug")]
    StraySignature,
    /// The text is not a valid EVM address.
    #[error("`{given}` is not an EVM address: {why}")]
    Address {
        /// The input, truncated.
        given: String,
        why: BadAddress,
    },
    /// The bytes are not a valid secp256k1 public key.
    #[error("the public key is not a SEC1 point of secp256k1")]
    PublicKey,
    /// The signature is malformed or out of range.
    #[error("r, s or the recovery id is out of range, or s is high (EIP-2)")]
    Signature,
}

fn scheme_names(network: ExactNetwork) -> Text {
    let names =
        network.family().spec().schemes.iter().map(|one| coded!("scheme.name", "`{name}`", name = one.as_str()));
    names.reduce(|first, second| coded!("scheme.either", "{first} or {second}")).unwrap_or_default()
}

impl ChainError {
    /// The reason that goes to the caller.
    pub fn reason(&self) -> Reason {
        match self {
            Self::Blob | Self::SetCode | Self::NoReplayProtection | Self::SolanaTransaction => Reason::TxType,
            Self::TypedData(_) => Reason::TypedDataInvalid,
            Self::TxType { .. } | Self::OtherTxType(_) | Self::TxFields | Self::TxNotCanonical => Reason::TxUnparseable,
            Self::TxTooLarge { .. } | Self::TypedDataTooLarge { .. } => Reason::Oversized,
            Self::GasLimit { .. } => Reason::ParameterRange,
            Self::ChainMismatch { .. } | Self::Network { .. } => Reason::ChainMismatch,
            Self::UnpaidReceiver { .. } => Reason::TxUnsafe,
            Self::Psbt(bad) => bad.reason(),
            Self::Solana(bad) => bad.reason(),
            Self::Tron(bad) => bad.reason(),
            Self::WalletScheme { .. } | Self::Bip137Scheme | Self::TrialNeedsThreshold => Reason::KeyScheme,
            Self::NeedsEditionThree => Reason::BundleEdition,
            Self::Trial | Self::Jwt(_) => Reason::Malformed,
            Self::JwtAlgorithm { .. } => Reason::KeyScheme,
            Self::KeyScheme { .. } | Self::HsmKeyScheme { .. } | Self::TooLargeForEd25519 => Reason::KeyScheme,
            Self::RawNeedsHsm | Self::JwtNeedsHsm => Reason::KeyPurpose,
            Self::RawDigest
            | Self::Pkcs1Digest
            | Self::P384Digest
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
