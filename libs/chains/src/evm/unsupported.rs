//! Transaction types that are never signed, and how to recognise them in bytes and in JSON.
//!
//! No message suggests removing a field, because the remaining transaction would do something else.

use crate::json::same_name;
use tally_domain::Coded;

/// A known type of transaction that is never signed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Coded)]
pub enum UnsupportedType {
    #[error("transactions with blobs (EIP-4844, type 0x03) are not signed; post blobs from another wallet")]
    Blob,
    /// EIP-7702.
    #[error(
        "transactions that delegate accounts (EIP-7702, type 0x04) are not signed: the delegated code could move all \
         of the account's assets; to make several payments at once, use Disperse, a Safe or an ERC-4337 account"
    )]
    SetCode,
    /// The message that an account signs to be delegated.
    #[error(
        "authorizations that delegate an account (EIP-7702, prefix 0x05) are not signed: the delegated code could \
         move all of the account's assets; to make several payments at once, use Disperse, a Safe or an ERC-4337 \
         account"
    )]
    Authorization,
    /// The types that Arbitrum's own software creates.
    #[error(
        "Arbitrum's deposit, retryable and internal transactions (types 0x64 to 0x6a) are not signed: the chain \
         creates them; sign the call of Arbitrum's Inbox contract on the parent chain"
    )]
    Arbitrum,
    /// ZKsync's native type.
    #[error(
        "ZKsync's EIP-712 transactions (type 0x71) are not signed, so paymasters and factory dependencies are not \
         available; the key can sign ordinary transactions there, whose fee its own account pays"
    )]
    ZkSync,
    /// Tempo's native type.
    #[error(
        "Tempo transactions (type 0x76) are not signed, so their call lists, fee tokens and fee payers are not \
         available; the key can sign ordinary transactions there, with one call each"
    )]
    Tempo,
    /// Celo's types that pay the fee in a token.
    #[error(
        "Celo's fee currency transactions (CIP-64, type 0x7b, and CIP-42, type 0x7c) are not signed; the key can sign \
         only transactions whose fee is paid in CELO, which its account must then hold"
    )]
    Celo,
    /// The OP Stack's deposits.
    #[error(
        "OP Stack deposit transactions (type 0x7e) are not signed: the chain creates them; sign the call of the \
         bridge contract on the parent chain"
    )]
    Deposit,
}

use UnsupportedType::{Arbitrum, Authorization, Blob, Celo, Deposit, SetCode, Tempo, ZkSync};

/// The JSON members that only one of these types has, as viem, ethers and the chains' own SDKs call them.
pub(super) const FIELDS: [(UnsupportedType, &[&str]); 6] = [
    (SetCode, &["authorizationList"]),
    (Blob, &["blobVersionedHashes", "maxFeePerBlobGas", "blobs", "commitments", "proofs", "sidecars", "sidecar"]),
    (Celo, &["feeCurrency", "maxFeeInFeeCurrency", "gatewayFee", "gatewayFeeRecipient"]),
    (
        ZkSync,
        &["paymaster", "paymasterInput", "factoryDeps", "gasPerPubdata", "customSignature", "customData", "eip712Meta"],
    ),
    (Tempo, &["feeToken", "feePayer", "feePayerSignature", "nonceKey"]),
    (Deposit, &["sourceHash", "mint", "isSystemTx"]),
];

/// viem's names for the types.
const NAMES: [(&str, UnsupportedType); 7] = [
    ("eip4844", Blob),
    ("eip7702", SetCode),
    ("eip712", ZkSync),
    ("tempo", Tempo),
    ("cip64", Celo),
    ("cip42", Celo),
    ("deposit", Deposit),
];

impl UnsupportedType {
    /// Looks up a type by its number (EIP-2718).
    pub(super) fn from_number(number: u64) -> Option<Self> {
        Some(match number {
            0x03 => Blob,
            0x04 => SetCode,
            0x05 => Authorization,
            0x64..=0x66 | 0x68..=0x6a => Arbitrum,
            0x71 => ZkSync,
            0x76 => Tempo,
            0x7b | 0x7c => Celo,
            0x7e => Deposit,
            _ => return None,
        })
    }

    pub(super) fn from_name(name: &str) -> Option<Self> {
        NAMES.into_iter().find(|(known, _)| same_name(known, name)).map(|(_, kind)| kind)
    }
}
