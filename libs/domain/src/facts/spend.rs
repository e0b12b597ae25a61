//! Facts of Bitcoin, Solana and Tron transactions: payments to others, and value that returns to the key. Amounts are
//! in the asset's smallest unit.

use super::{AssetRef, MessageFacts, Paths};
use crate::base::chain::ExactNetwork;
use crate::base::path::DerivationPath;
use crate::base::time::UnixMillis;

/// Method of a payment.
pub const TRANSFER: &str = "transfer";
/// Method of a transaction that pays nobody: all but the fee stays with the key.
pub const CONSOLIDATE: &str = "consolidate";
/// Method of the SOL payment that funds a new account.
pub const CREATE_ACCOUNT: &str = "create-account";
/// Method of the SOL payment that funds a new nonce account under the key's authority.
pub const CREATE_NONCE_ACCOUNT: &str = "create-nonce-account";
/// Method of closing a Solana token account. All of its SOL moves, and the transaction does not say how much that is.
pub const CLOSE_ACCOUNT: &str = "close-account";
/// Method of paying the fee for another party's Solana instructions.
pub const SPONSOR: &str = "sponsor";

/// A fully decoded Bitcoin, Solana or Tron transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SpendFacts {
    /// The network that the intent names. The policy checks it against the key's network.
    pub network: ExactNetwork,
    /// All payments that are not in `retained`, in transaction order.
    pub payouts: Vec<Payout>,
    /// Payments to those of the key's own addresses that an ordinary wallet treats as change. Each has `paths.to`. From
    /// edition 3, the bundle may classify one as a consolidation, or as funding a deposit address.
    pub retained: Vec<Payout>,
    /// The key's maximum additional cost: the fee, and on Solana before edition 3 the rent of token accounts.
    pub fee: u64,
    /// Satoshis per virtual byte, rounded up, or micro-lamports per compute unit.
    pub fee_rate: u64,
    /// Memos and `OP_RETURN` data: text as it is, other bytes as `0x` and hex digits.
    pub memos: Vec<String>,
    /// Advice for the client and the approvers, such as why an output was not recognised as change.
    pub hints: Vec<String>,
    /// Chain-specific details.
    pub terms: SpendTerms,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Payout {
    /// [`TRANSFER`], [`CREATE_ACCOUNT`], [`CREATE_NONCE_ACCOUNT`] or [`CLOSE_ACCOUNT`].
    pub method: &'static str,
    /// The native coin, an SPL token's mint, or a TRC-20 contract.
    pub asset: AssetRef,
    /// The amount, in the asset's smallest unit. It is 0 for [`CLOSE_ACCOUNT`].
    pub amount: u128,
    /// From edition 3: the size of a new Solana account, including its overhead. Its rent at the bundle's price is paid
    /// in addition to `amount`.
    pub rent_bytes: u64,
    /// The payee's address. For an SPL token, this is the owner of the token account if ownership is proven.
    pub to: String,
    /// The kind of address in `to`.
    pub payee: Payee,
    /// The SPL token's decimals, if the instruction states them. The chain rejects a value that differs from the
    /// mint's.
    pub decimals: Option<u8>,
    /// The key's own addresses among the payer and the payee.
    pub paths: Paths,
}

impl Payout {
    /// A transfer to an ordinary address that is not known to be the key's own.
    pub fn transfer(asset: AssetRef, amount: u128, to: String) -> Self {
        let payee = Payee::Wallet;
        let paths = Paths::default();
        Self { method: TRANSFER, asset, amount, rent_bytes: 0, to, payee, decimals: None, paths }
    }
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
    /// From edition 3: the key's own Bitcoin address at a path that ordinary wallets do not scan. The coins would go
    /// unnoticed unless the bundle declares the path.
    Unscanned,
}

/// The chain-specific details of a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SpendTerms {
    /// Details of a Bitcoin transaction.
    Bitcoin {
        /// The derivation path of each input.
        inputs: Vec<DerivationPath>,
        /// The lock time, or 0 if none applies. A value below 500,000,000 is a block height, and any other is in Unix
        /// seconds.
        lock_time: u32,
        /// The serialized outpoint of one input. The chain accepts only one transaction that spends it.
        exclusion_outpoint: [u8; 36],
    },
    /// Details of a Solana transaction.
    Solana {
        /// The account that pays the fee, unless it is the key's own.
        fee_payer: Option<String>,
        /// Before edition 3: the part of the fee that is rent for token accounts.
        rent: u64,
        /// From edition 3: the total size of those accounts, including their overhead. Their rent at the bundle's price
        /// is added to the fee.
        rent_bytes: u64,
        /// From edition 3: the other parties whose instructions the key pays the fee for.
        sponsored: Vec<String>,
        /// The durable nonce that replaces the recent blockhash. A transaction with one does not expire.
        nonce: Option<DurableNonce>,
    },
    /// Details of a Tron transaction.
    Tron {
        /// The time from which the chain refuses the transaction.
        expires_at: UnixMillis,
        /// The most TRX that a contract call may burn for energy, in sun. It is part of the fee.
        fee_limit: u64,
        /// The delegation, if the transaction is one. It then has no payments.
        delegation: Option<Delegation>,
    },
}

/// Lends the energy or bandwidth of staked TRX to one of the key's own addresses, or takes it back. No TRX moves.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Delegation {
    /// `delegate` or `undelegate`.
    pub method: &'static str,
    /// `energy` or `bandwidth`.
    pub resource: &'static str,
    /// The staked TRX whose resource is lent, in sun.
    pub amount: u64,
    /// The address that borrows the resource.
    pub to: String,
    /// The paths of the lender and the borrower.
    pub paths: Paths,
    /// The number of blocks for which the resource cannot be taken back.
    pub lock_blocks: u64,
}

/// When a chain stops accepting a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Expiry {
    /// It stays valid until it or a conflicting transaction is executed.
    #[default]
    Never,
    /// It expires 150 Solana blocks after its blockhash, which is too soon for approvers.
    Blockhash,
    /// It states its own expiry time.
    At(UnixMillis),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DurableNonce {
    /// The account that holds it.
    pub account: String,
    /// The nonce authority, which alone can advance the nonce and so cancel the transaction. `None` if it is the
    /// signing key.
    pub authority: Option<String>,
}

impl SpendFacts {
    pub fn nonce(&self) -> Option<&DurableNonce> {
        match &self.terms {
            SpendTerms::Solana { nonce, .. } => nonce.as_ref(),
            SpendTerms::Bitcoin { .. } | SpendTerms::Tron { .. } => None,
        }
    }

    /// When the chain stops accepting the transaction.
    pub fn expiry(&self) -> Expiry {
        match self.terms {
            SpendTerms::Solana { nonce: None, .. } => Expiry::Blockhash,
            SpendTerms::Tron { expires_at, .. } => Expiry::At(expires_at),
            SpendTerms::Solana { .. } | SpendTerms::Bitcoin { .. } => Expiry::Never,
        }
    }

    /// The other parties whose instructions the key pays the fee for.
    pub fn sponsored(&self) -> &[String] {
        if let SpendTerms::Solana { sponsored, .. } = &self.terms { sponsored } else { &[] }
    }

    /// The delegation of a Tron resource, if the transaction is one.
    pub fn delegation(&self) -> Option<&Delegation> {
        if let SpendTerms::Tron { delegation, .. } = &self.terms { delegation.as_ref() } else { None }
    }

    /// The method of the transaction if it pays nobody, or sponsors another party.
    pub fn method_without_payee(&self) -> &'static str {
        if !self.sponsored().is_empty() {
            return SPONSOR;
        }
        if self.retained.is_empty() && self.nonce().is_some() { super::CANCEL_NONCE } else { CONSOLIDATE }
    }
}

/// A message with which a transaction key proves control of an address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddressProof {
    /// The network that the intent names.
    pub network: ExactNetwork,
    /// The address. A BIP-137 signature is valid for all three addresses of its key, and they are all listed.
    pub address: String,
    pub message: MessageFacts,
    /// Whether it is signed as BIP-137. Many services accept that form as a login, so it needs a rule of its own.
    pub is_bip137: bool,
}
