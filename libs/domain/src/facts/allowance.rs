//! Facts about allowances (on-chain approvals, permits and operators), and about typed data that grants them or moves
//! value directly.
//!
//! In this file, a "permit" is a signed off-chain allowance such as ERC-2612, not a policy rule. A "domain" is an
//! EIP-712 domain, and a "Safe" is the multi-owner wallet contract of that name.

use super::{Amount, AssetRef, Batch, Movement, OnBehalf, SafeTransaction};

/// An allowance for someone to move an asset, now or later. The allowance itself moves nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Allowance {
    /// The asset that may be moved.
    pub asset: AssetRef,
    /// The maximum total that may be moved.
    pub cap: AllowanceCap,
    /// The account that owns the asset, if the content names one; empty if it is the signing key's own.
    pub owner: String,
    /// The contract that records the allowance: the asset's own, or a shared one such as Permit2.
    pub registry: String,
    /// The account that may move the asset, to anywhere.
    pub spender: String,
    /// Last moment at which the allowance can be submitted, in seconds since 1970; none if there is no end.
    pub submit_by: Option<u64>,
    /// Moment at which the submitted allowance ends, in seconds since 1970; none if it never does.
    pub expires_at: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AllowanceCap {
    /// This amount. Zero revokes the allowance.
    UpTo(Amount),
    /// Everything that the owner has or will have.
    Unlimited,
}

/// An authorization of EIP-3009. Anyone can submit it to the token contract, which then moves value, once.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "facts hold it in a box")]
pub enum Authorization {
    /// The authorization transfers ERC-20 tokens.
    Transfer {
        movement: Movement,
        /// The time after which it can be submitted, in Unix seconds. `None` means immediately.
        after: Option<u64>,
        /// It can be submitted before this moment, in seconds since 1970; none if there is no end.
        before: Option<u64>,
        /// The nonce that the payer chose. The ERC-20 contract accepts only one authorization per nonce.
        nonce: [u8; 32],
    },
    /// It moves nothing, and revokes another authorization.
    Cancelled,
}

/// Typed data (EIP-712): a structured message that a contract accepts on the strength of the key's signature.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TypedDataFacts {
    /// CAIP-2 chain of the domain, from its chain id or its salt; empty if it names none, and every chain accepts it.
    pub chain: String,
    /// The domain's name; empty where it has none.
    pub name: String,
    /// The domain's version; empty where it has none.
    pub version: String,
    /// The domain's contract, `0x` and 40 lower-case hex digits; empty if it names none, and every contract accepts it.
    pub contract: String,
    /// The domain's salt, `0x` and 64 hex digits; empty where it has none.
    pub salt: String,
    pub primary_type: String,
    /// The allowances that it grants, if its type is known to grant any.
    pub allowances: Vec<Allowance>,
    /// The value that it moves by itself, if that is known. With neither this nor an allowance, its effect on value is
    /// unknown.
    pub authorization: Option<Box<Authorization>>,
    /// The calls that a Safe would execute, if this is a Safe transaction. They are shown to approvers, but rules and
    /// limits treat the effect as unknown, unless `batch` applies.
    pub safe: Option<Box<SafeTransaction>>,
    /// From edition 3: the payments of a Safe transaction or an ERC-4337 user operation, if the bundle lists its
    /// contracts for batches.
    pub batch: Option<Box<Batch>>,
    /// The account that has to sign a permit or an authorization, if it is not the signing key's own.
    pub on_behalf: Option<Box<OnBehalf>>,
    /// Every value of the message, by its path: `details.amount`, `to[0]`.
    pub fields: Vec<(String, String)>,
}
