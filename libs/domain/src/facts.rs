//! Facts: the values that a node itself decodes from an intent's content. They never come from a client, a leader or a
//! database.

pub mod account;
mod allowance;
mod amount;
mod attribution;
mod batch;
mod call;
pub mod currency;
mod jwt;
mod payment;
mod safe;
mod spend;

pub use allowance::{Allowance, AllowanceCap, Authorization, TypedDataFacts};
pub use amount::Amount;
pub use attribution::split_attribution;
pub use batch::{BATCH_PAYMENTS_MAX, Batch, BatchContract, BatchKind};
pub use call::{EvmCall, PERMIT2, STANDARD_SELECTORS, UndecodedCall};
pub use jwt::JwtFacts;
pub use payment::{CreditTransfer, PaymentBlock, PaymentFacts, PaymentTerms};
pub use safe::{SafeCall, SafeRefund, SafeTransaction};
pub use spend::{
    AddressProof, CLOSE_ACCOUNT, CONSOLIDATE, CREATE_ACCOUNT, CREATE_NONCE_ACCOUNT, Delegation, DurableNonce, Expiry,
    Payee, Payout, SPONSOR, SpendFacts, SpendTerms, TRANSFER,
};

use crate::base::path::DerivationPath;

/// The facts decoded from one intent's content. Amounts are in the chain's smallest units.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Facts {
    /// A transaction that was decoded down to its movements of value.
    Transaction(TransactionFacts),
    Message(MessageFacts),
    /// A digest of unknown content. Only a rule for raw digests permits it.
    Raw(RawFacts),
    /// A list of raw digests. Rules and limits evaluate each one as if it were a separate request.
    RawList(Vec<RawFacts>),
    /// Well-formed content with an unknown effect. Only a rule for opaque transactions permits it.
    Opaque(OpaqueFacts),
    /// A file of bank payments, decoded in full.
    Payment(PaymentFacts),
    /// Typed data, decoded down to its allowances or to its values.
    TypedData(TypedDataFacts),
    /// A fully decoded Bitcoin, Solana or Tron transaction.
    Spend(SpendFacts),
    /// A message that proves control of a Bitcoin or Solana address.
    AddressProof(AddressProof),
    /// The statement of a proof of reserves, about the signing key's own address.
    Reserves(ReservesFacts),
    /// The trial message of a key ceremony, with its run ID.
    Trial(crate::base::digest::Digest),
    /// A JSON Web Token.
    Jwt(JwtFacts),
}

impl Facts {
    /// The CAIP-2 chain that the content is for; empty if it is for none, or for all.
    pub fn chain(&self) -> &str {
        match self {
            Self::Transaction(TransactionFacts { chain, .. })
            | Self::Opaque(OpaqueFacts { chain, .. })
            | Self::Reserves(ReservesFacts { chain, .. })
            | Self::TypedData(TypedDataFacts { chain, .. }) => chain,
            Self::Spend(SpendFacts { network, .. }) | Self::AddressProof(AddressProof { network, .. }) => {
                network.chain()
            }
            Self::Message(_) | Self::Raw(_) | Self::RawList(_) | Self::Payment(_) | Self::Trial(_) | Self::Jwt(_) => "",
        }
    }

    /// The batch that the content would be if the bundle lists its contracts.
    pub fn batch(&self) -> Option<&Batch> {
        match self {
            Self::Opaque(OpaqueFacts { batch, .. }) | Self::TypedData(TypedDataFacts { batch, .. }) => batch.as_deref(),
            _ => None,
        }
    }
}

/// A decoded transaction: its movements of value, and its allowances for others. At least one of the two is not empty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionFacts {
    /// CAIP-2 chain, such as `eip155:1`.
    pub chain: String,
    /// `transfer` for native and token transfers, [`CANCEL_NONCE`], else the name of the function that is called.
    pub method: String,
    pub movements: Vec<Movement>,
    pub allowances: Vec<Allowance>,
    /// The most that the transaction can cost in fees, in the chain's native smallest unit.
    pub fee_max: Amount,
    /// The sender's transaction counter.
    pub nonce: u64,
    /// Codes of the programs that the transaction is attributed to (ERC-8021); empty if it names none.
    pub attribution: String,
}

/// Method of an empty transaction from a key to itself: it moves nothing, and replaces any other with its nonce. No
/// function of a contract can have this name.
pub const CANCEL_NONCE: &str = "cancel-nonce";

/// One movement of one asset to one destination.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Movement {
    pub asset: AssetRef,
    /// The amount, in the asset's smallest unit.
    pub amount: Amount,
    /// The account that pays, if the content names one; empty if it is the signing key's own.
    pub from: String,
    /// Destination as the chain writes it; EVM: `0x` and 40 lower-case hex digits.
    pub to: String,
    /// The key's own addresses among `from` and `to`.
    pub paths: Paths,
}

/// The derivation paths at the two ends of a movement, as far as they are addresses of the signing key.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Paths {
    /// The paying address. It is `None` on Bitcoin, where all inputs pay together, and before edition 3.
    pub from: Option<DerivationPath>,
    /// The receiving address, if the node has derived it.
    pub to: Option<DerivationPath>,
}

/// An asset as the chain names it; the bundle's `assets.toml` gives it a symbol and decimals.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum AssetRef {
    /// The chain's own coin.
    Native,
    /// A token contract. On EVM chains this is `0x` and 40 lower-case hex digits. ERC-20 and ERC-721 share functions,
    /// so for an NFT contract (ERC-721) the movement's amount is the token ID.
    Contract(String),
    /// One NFT (ERC-721) or one token type (ERC-1155) of a contract.
    Item {
        contract: String,
        /// The token ID within the contract.
        id: Amount,
    },
    /// All of the owner's current and future NFTs in a contract.
    Collection(String),
}

impl AssetRef {
    /// The contract, unless it is the chain's own coin.
    pub fn contract(&self) -> Option<&str> {
        match self {
            Self::Native => None,
            Self::Contract(contract) | Self::Item { contract, .. } | Self::Collection(contract) => Some(contract),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MessageFacts {
    pub bytes: u64,
    /// Whether the message is readable text: UTF-8 without control characters except tabs and line ends. This excludes
    /// 32-byte messages, which may be digests, and transactions that chains sign as text.
    pub text: bool,
    /// The account that a login names (EIP-4361), if it is not the signing key's own.
    pub on_behalf: Option<Box<OnBehalf>>,
}

/// An account on whose behalf a key with a different address signs. The signature is valid only if the account is a
/// contract that accepts this key's signatures (EIP-1271). Both addresses are `0x` and 40 lower-case hex digits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OnBehalf {
    /// The account that the content names.
    pub account: String,
    /// The address of the key that signs.
    pub signer: String,
}

/// The statement with which a key answers an auditor's challenge for one address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReservesFacts {
    /// CAIP-2 chain.
    pub chain: String,
    /// The address, as the chain's wallets write it.
    pub address: String,
    pub challenge: String,
    /// The hash of a block, which shows that the statement is newer than that block. Empty if there is none.
    pub block: String,
}

/// A digest that the client gave without its content.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RawFacts {
    pub bytes: u64,
}

/// A transaction whose effect could not be decoded.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct OpaqueFacts {
    /// CAIP-2 chain, if known.
    pub chain: String,
    /// Destination contract, if there is one; empty otherwise.
    pub to: String,
    /// A readable description of the undecoded part, such as `contract call with selector 0xdeadbeef`.
    pub description: String,
    /// The call, if its selector is not a standard one. A bundle with the contract's ABI may decode it.
    pub call: Option<UndecodedCall>,
    /// From edition 3: the payments of the call, if the bundle lists its contracts for batches.
    pub batch: Option<Box<Batch>>,
    /// The name of each Solana instruction in order, such as `Stake.Deactivate`, or the Tron contract type. Empty on
    /// other chains. Rules and approvers see them from edition 3.
    pub instructions: Vec<String>,
    /// The most that the key pays in fees, in the chain's native smallest unit. It is used from edition 3.
    pub fee_max: Amount,
    /// When the chain stops accepting the transaction. Only edition 3 uses it.
    pub expiry: Expiry,
    /// The native coin that the transaction itself sends, if the decoder knows it.
    pub value: Option<Amount>,
    /// What identifies the call, on EVM chains.
    pub evm: Option<Box<EvmCall>>,
    /// The memo of a Tron transaction. Before edition 4, the description ends with it too.
    pub memo: Option<String>,
}

impl OpaqueFacts {
    /// The facts of a transaction about which nothing else is known.
    pub fn new(chain: impl Into<String>, to: impl Into<String>, description: impl Into<String>) -> Self {
        Self { chain: chain.into(), to: to.into(), description: description.into(), ..Self::default() }
    }
}
