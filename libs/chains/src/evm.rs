//! EVM transactions: reads them, says what they do, hashes them for signing, and puts signatures into them.
//!
//! A *movement* is one transfer of one asset to one payee. An *attribution* is an ERC-8021 suffix of the call data that
//! credits the application that built the transaction.

pub(crate) mod batch;
mod call;
mod fields;
mod json;
pub(crate) mod limits;
mod signed;
mod unsigned;
mod unsupported;

pub use fields::{AccessListItem, Eip1559, EvmFees, EvmFields, eip1559_unsigned, erc20_transfer_input, evm_unsigned};
pub use json::{BadTransactionRequest, TransactionRequest};
pub use limits::EVM_TRANSACTION_MAX_BYTES;
pub use signed::SignedEvmTransaction;
pub use unsupported::UnsupportedType;

use crate::{ChainError, Decoded, ToSign};
use alloy_primitives::{Address, B256, Signature, U256, address, hex, keccak256};
use call::Effects;
use tally_domain::facts::{
    AllowanceCap, Amount, EvmCall, Facts, OpaqueFacts, TransactionFacts, UndecodedCall, split_attribution,
};
use tally_domain::{Digest, Edition, EditionRule};
use unsigned::{CommonFields, UnsignedTransaction};

/// Uniswap's Permit2. It has this address on every chain with an official deployment. Other addresses are not
/// recognised.
pub(crate) const PERMIT2: Address = address!("0x000000000022D473030F116dDEE9F6B43aC78BA3");

/// Returns the raw signed transaction, ready for broadcast. A legacy transaction is an RLP list with EIP-155's `v`. A
/// typed transaction is the type byte and an RLP list that ends with `y_parity`, `r` and `s`.
///
/// # Errors
/// [`ChainError`] when `content` is not an unsigned transaction, or no chain accepts the signature: r and s
/// must be within the curve's order, s low (EIP-2), and the recovery id 0 or 1 (r was not reduced).
pub fn signed_transaction(content: &[u8], r: [u8; 32], s: [u8; 32], recovery_id: u8) -> Result<Vec<u8>, ChainError> {
    let tx = UnsignedTransaction::parse(content)?;
    let in_range = k256::ecdsa::Signature::from_scalars(r, s).map_err(|_| ChainError::Signature)?;
    if in_range.normalize_s() != in_range || recovery_id > 1 {
        return Err(ChainError::Signature);
    }
    Ok(tx.encode_signed(&Signature::from_scalars_and_parity(B256::from(r), B256::from(s), recovery_id == 1)))
}

pub(crate) fn decode(edition: Edition, chain: &str, content: &[u8]) -> Result<Decoded, ChainError> {
    let tx = UnsignedTransaction::parse(content)?;
    let chain_id = tx.chain_id()?;
    if chain_id == 0 || format!("eip155:{chain_id}") != chain {
        return Err(ChainError::ChainMismatch { chain_id: chain_id.to_string(), intent: chain.into() });
    }
    let to_sign = ToSign::Digest(Digest(tx.signature_hash().0));
    let parts = tx.common_fields();
    let mut facts = facts(edition, chain, &parts);
    if let Facts::Opaque(opaque) = &mut facts
        && edition.has(EditionRule::BatchPayouts)
    {
        opaque.batch = batch::of_transaction(chain, &parts).map(Box::new);
    }
    Ok(Decoded { facts, jobs: to_sign.into(), account_nonce: Some(parts.nonce) })
}

/// Decodes a call made by a contract as if it were a transaction. The contract itself pays no fee.
pub(crate) fn contract_call_facts(edition: Edition, chain: &str, to: Address, value: U256, input: &[u8]) -> Facts {
    facts(edition, chain, &CommonFields::of_call(to, value, input))
}

/// Returns opaque facts for a `delegatecall`, which runs the callee's code as the calling contract. Standard function
/// semantics do not apply there: for example, `transfer` changes no balance in the called token contract.
pub(crate) fn delegated_call(chain: &str, to: Address, input: &[u8]) -> Facts {
    let why = match input.first_chunk::<4>() {
        Some(selector) => format!("delegatecall with selector {}", hex::encode_prefixed(selector)),
        None => "delegatecall without a selector".into(),
    };
    // The callee's code decides what the caller sends.
    Facts::Opaque(OpaqueFacts {
        value: None,
        ..opaque(chain, &CommonFields::of_call(to, U256::ZERO, input), None, why)
    })
}

/// Derives the policy facts from the same parsed value that the digest is computed from.
fn facts(edition: Edition, chain: &str, parts: &CommonFields<'_>) -> Facts {
    match attributed_effects(edition, parts) {
        Ok((Effects { method, movements, allowances }, attribution)) => Facts::Transaction(TransactionFacts {
            chain: chain.into(),
            method: method.into(),
            movements,
            allowances,
            fee_max: fee_max(parts),
            nonce: parts.nonce,
            attribution,
        }),
        Err(why) => Facts::Opaque(opaque(chain, parts, attribution(edition, parts.input), why)),
    }
}

/// The effects of a call and the codes of its attribution, which may be empty, or why the call is opaque.
fn attributed_effects(edition: Edition, parts: &CommonFields<'_>) -> Result<(Effects, String), String> {
    match (call::effects(parts), attribution(edition, parts.input)) {
        (Ok(effects), _) => Ok((effects, String::new())),
        // Without a preceding call, a contract would read the first bytes of the attribution as a function selector.
        (Err(_), Some(([], _))) => Err("attribution (ERC-8021) that no call comes before".into()),
        (Err(why), Some((input, codes))) => {
            call::effects(&CommonFields { input, ..*parts }).map(|effects| (effects, codes)).map_err(|_| why)
        }
        (Err(why), None) => Err(why),
    }
}

fn attribution(edition: Edition, input: &[u8]) -> Option<(&[u8], String)> {
    if edition.has(EditionRule::AttributionSuffixes) { split_attribution(input) } else { None }
}

fn opaque(chain: &str, parts: &CommonFields<'_>, attributed: Option<(&[u8], String)>, why: String) -> OpaqueFacts {
    let to = parts.to.map(lower_hex).unwrap_or_default();
    let call = call::is_nonstandard(parts).then(|| UndecodedCall {
        value: amount(parts.value),
        input: parts.input.to_vec(),
        fee_max: fee_max(parts),
        nonce: parts.nonce,
        attribution: attributed.map(|(call, to)| (call.len(), to)),
    });
    let evm = EvmCall { nonce: parts.nonce, data_bytes: parts.input.len(), data_hash: keccak256(parts.input).0 };
    OpaqueFacts {
        call,
        fee_max: fee_max(parts),
        value: Some(amount(parts.value)),
        evm: Some(Box::new(evm)),
        ..OpaqueFacts::new(chain, to, why)
    }
}

fn fee_max(parts: &CommonFields<'_>) -> Amount {
    amount(U256::from(parts.gas_limit).saturating_mul(U256::from(parts.fee_per_gas)))
}

pub(crate) fn amount(n: U256) -> Amount {
    Amount(n.to_be_bytes())
}

/// Bit widths in which contracts store allowances: 256 for most ERC-20 tokens, 96 for those modelled on Compound's, and
/// 160 for Permit2.
const ALLOWANCE_BITS: [usize; 4] = [96, 128, 160, 256];

/// Returns the cap of an allowance. By convention the maximum value of a type means unlimited, and is never
/// decremented. The contract's type is unknown here, so the maximum of each width counts as unlimited.
pub(crate) fn allowance_cap(n: U256) -> AllowanceCap {
    let is_type_maximum = ALLOWANCE_BITS.iter().any(|bits| n == U256::MAX >> (U256::BITS - bits));
    if is_type_maximum { AllowanceCap::Unlimited } else { AllowanceCap::UpTo(amount(n)) }
}

pub(crate) fn lower_hex(address: Address) -> String {
    hex::encode_prefixed(address)
}

/// Returns the transaction hash of a signed transaction: `0x` and hex digits.
pub fn evm_transaction_hash(signed: &[u8]) -> String {
    keccak256(signed).to_string()
}
