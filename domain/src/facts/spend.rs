//! Facts of transactions of Bitcoin and Solana: what leaves the key, and what stays. Amounts are in the asset's smallest
//! unit, which both chains count in 64 bits.

use super::{AssetRef, MessageFacts};
use crate::network::Network;
use crate::path::DerivationPath;

/// Method of a payment.
pub const TRANSFER: &str = "transfer";
/// Method of a transaction that pays nobody: all but the fee stays with the key.
pub const CONSOLIDATE: &str = "consolidate";
/// Method of the SOL with which an account is opened.
pub const CREATE_ACCOUNT: &str = "create-account";
/// The same, for a nonce account that the key commands.
pub const CREATE_NONCE_ACCOUNT: &str = "create-nonce-account";

/// A transaction that is understood in full.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SpendFacts {
    /// The network that the intent names. Policy holds it against the key's.
    pub network: Network,
    /// What goes to others, in the transaction's order.
    pub payouts: Vec<Payout>,
    /// What goes to the key's own addresses.
    pub kept: Vec<Kept>,
    /// The most that the key pays besides: the fee, and on Solana the rent of its payees' token accounts.
    pub fee: u64,
    /// Satoshis for a virtual byte, rounded up; or millionths of a lamport for a compute unit.
    pub fee_rate: u64,
    /// Memos and `OP_RETURN` data: text as it is, other bytes as `0x` and hex digits.
    pub memos: Vec<String>,
    /// What only one of the chains has.
    pub terms: SpendTerms,
}

/// One payment to somebody else.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Payout {
    /// [`TRANSFER`], [`CREATE_ACCOUNT`] or [`CREATE_NONCE_ACCOUNT`].
    pub method: &'static str,
    /// The coin, or a token's mint.
    pub asset: AssetRef,
    /// How much.
    pub amount: u64,
    /// The payee's address: for a token the owner of the token account, if that is proven.
    pub to: String,
    /// What kind of address that is.
    pub payee: Payee,
    /// The token's decimals, if the instruction states them. The chain refuses any but the mint's.
    pub decimals: Option<u8>,
}

/// The kind of a payee's address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Payee {
    /// An ordinary address.
    Wallet,
    /// The owner of a token account, for which no private key exists: a program's address, or a mistake.
    ProgramAddress,
    /// A token account whose owner is not known.
    TokenAccount,
}

/// Value that goes to an address of the key itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Kept {
    /// The coin, or a token's mint.
    pub asset: AssetRef,
    /// How much.
    pub amount: u64,
    /// The child that has the address.
    pub path: DerivationPath,
}

/// What only one of the chains has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SpendTerms {
    /// Of Bitcoin.
    Bitcoin {
        /// How many coins are spent.
        inputs: usize,
        /// 0 if none holds; below 500,000,000 a block's height, else seconds since 1970.
        lock_time: u32,
        /// One of the coins, as transactions write an outpoint. Of all transactions that spend it, the chain takes one.
        anchor: [u8; 36],
    },
    /// Of Solana.
    Solana {
        /// The account that pays the fee, unless it is the key's own.
        fee_payer: Option<String>,
        /// The part of the fee that is rent for token accounts.
        rent: u64,
        /// The nonce that stands in the blockhash's place. With one the transaction does not expire.
        nonce: Option<DurableNonce>,
    },
}

/// A durable nonce of Solana.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DurableNonce {
    /// The account that holds it.
    pub account: String,
    /// Who alone can advance it, and so cancel the transaction; `None` if that is the key.
    pub authority: Option<String>,
}

impl SpendFacts {
    /// What goes to others of one asset, in all.
    pub fn paid(&self, asset: &AssetRef) -> u128 {
        self.payouts.iter().filter(|payout| payout.asset == *asset).map(|payout| u128::from(payout.amount)).sum()
    }

    /// What goes to the key's own addresses of one asset, in all.
    pub fn kept(&self, asset: &AssetRef) -> u128 {
        self.kept.iter().filter(|kept| kept.asset == *asset).map(|kept| u128::from(kept.amount)).sum()
    }

    /// The durable nonce, if the transaction has one.
    pub fn nonce(&self) -> Option<&DurableNonce> {
        match &self.terms {
            SpendTerms::Solana { nonce, .. } => nonce.as_ref(),
            SpendTerms::Bitcoin { .. } => None,
        }
    }

    /// Whether the chain refuses it a minute or two after it was built: 150 blocks after its blockhash.
    pub fn expires(&self) -> bool {
        matches!(self.terms, SpendTerms::Solana { nonce: None, .. })
    }

    /// The method of the transaction if it pays nobody.
    pub fn method_without_payee(&self) -> &'static str {
        if self.kept.is_empty() && self.nonce().is_some() { super::CANCEL_NONCE } else { CONSOLIDATE }
    }
}

/// A message by which a key for transactions proves that an address is its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddressProof {
    /// The network that the intent names.
    pub network: Network,
    /// The address.
    pub address: String,
    /// The message.
    pub message: MessageFacts,
}
