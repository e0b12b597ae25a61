//! Recomputes the digest of a transaction or an EIP-7702 authorization from its fields, and recovers the signer.
//!
//! The stated `hash` and `from` are never used. Anybody can make a signature that verifies under a given key for some
//! digest, so only a digest that was computed from the fields proves that the key was used.

use super::json::{self, Malformed, bytes, has, number};
use super::receipt::Transfer;
use alloy_consensus::transaction::RlpEcdsaEncodableTx;
use alloy_consensus::{SignableTransaction, TxEip1559, TxEip2930, TxEip4844, TxEip7702, TxLegacy};
use alloy_eips::eip2930::{AccessList, AccessListItem};
use alloy_eips::eip7702::{Authorization, SignedAuthorization};
use alloy_primitives::{Address, B256, Bytes, Signature, TxKind, U256};
use alloy_sol_types::SolCall as _;
use k256::ecdsa::{RecoveryId, VerifyingKey};
use serde_json::Value;
use tally_domain::decimal::format_trimmed;

/// A whole native coin is 10^18 wei.
const NATIVE_DECIMALS: usize = 18;

/// Higher transaction types belong to single chains, and have rules of their own.
pub(super) const STANDARD_TYPE_MAX: u64 = 4;

/// The values of `v` for even and odd parity without a chain ID, and the lowest value with one (EIP-155).
const V_EVEN: u128 = 27;
const V_ODD: u128 = 28;
const V_WITH_CHAIN: u128 = 35;

alloy_sol_types::sol! {
    function transfer(address to, uint256 amount);
}

/// A signature that has been verified over a recomputed digest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Signed {
    /// The recovered address.
    pub signer: Address,
    /// The signing hash.
    pub digest: B256,
    /// The first half of the signature. It tells two signatures of one digest apart.
    pub r: B256,
    /// The native coins that it sends, in wei.
    pub value: U256,
    /// The signer's nonce.
    pub nonce: u64,
    /// The chain that it is bound to. `None` if every chain accepts it.
    pub chain_id: Option<U256>,
    /// The recomputed hash of the transaction. For an authorization, the stated hash of the one that carries it.
    pub transaction: B256,
    /// What it does, in words.
    pub description: String,
    /// The payment, if it calls `transfer` of a token.
    pub transfer: Option<Transfer>,
}

/// The reason why no signer can be recovered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Unverifiable {
    #[error("it has the type {0:#x}, whose signature cannot be verified")]
    Type(u64),
    #[error(transparent)]
    Malformed(#[from] Malformed),
    #[error("its signature is invalid")]
    Signature,
}

pub(super) fn transaction(tx: &Value) -> Result<Signed, Unverifiable> {
    let kind = if has(tx, "type") { number(tx, "type")? } else { 0 };
    if kind > STANDARD_TYPE_MAX {
        return Err(Unverifiable::Type(kind));
    }
    let nonce = number(tx, "nonce")?;
    let gas_limit = number(tx, "gas")?;
    let value = number(tx, "value")?;
    let input: Bytes = bytes(tx, "input")?;
    let to = if has(tx, "to") { TxKind::Call(bytes(tx, "to")?) } else { TxKind::Create };
    if kind == 0 {
        let chain_id = legacy_chain_id(tx)?;
        let gas_price = number(tx, "gasPrice")?;
        return recover(tx, &TxLegacy { chain_id, nonce, gas_price, gas_limit, to, value, input });
    }
    let chain_id = number(tx, "chainId")?;
    let access_list = AccessList(json::list(tx, "accessList", access_item)?);
    if kind == 1 {
        let gas_price = number(tx, "gasPrice")?;
        return recover(tx, &TxEip2930 { chain_id, nonce, gas_price, gas_limit, to, value, access_list, input });
    }
    let max_fee_per_gas = number(tx, "maxFeePerGas")?;
    let max_priority_fee_per_gas = number(tx, "maxPriorityFeePerGas")?;
    let fields = TxEip1559 {
        chain_id,
        nonce,
        gas_limit,
        max_fee_per_gas,
        max_priority_fee_per_gas,
        to,
        value,
        access_list,
        input,
    };
    match kind {
        2 => recover(tx, &fields),
        3 => recover(tx, &with_blobs(tx, fields)?),
        _ => recover(tx, &with_authorizations(tx, fields)?),
    }
}

/// Verifies one item of the `authorizationList` of the transaction with this hash.
pub(super) fn authorization(item: &Value, transaction: B256) -> Option<Signed> {
    let signed = signed_authorization(item)?;
    let digest = signed.inner().signature_hash();
    let Authorization { chain_id, address, nonce } = *signed.inner();
    Some(Signed {
        signer: signer(digest, &signed.signature().ok()?.normalized_s())?,
        digest,
        r: signed.r().into(),
        value: U256::ZERO,
        nonce,
        chain_id: Some(chain_id).filter(|id| !id.is_zero()),
        transaction,
        description: format!("an EIP-7702 authorization with nonce {nonce} that delegates the account to {address}"),
        transfer: None,
    })
}

fn with_blobs(tx: &Value, fields: TxEip1559) -> Result<TxEip4844, Malformed> {
    Ok(TxEip4844 {
        chain_id: fields.chain_id,
        nonce: fields.nonce,
        gas_limit: fields.gas_limit,
        max_fee_per_gas: fields.max_fee_per_gas,
        max_priority_fee_per_gas: fields.max_priority_fee_per_gas,
        to: bytes(tx, "to")?,
        value: fields.value,
        access_list: fields.access_list,
        blob_versioned_hashes: json::list(tx, "blobVersionedHashes", json::parse)?,
        max_fee_per_blob_gas: number(tx, "maxFeePerBlobGas")?,
        input: fields.input,
    })
}

fn with_authorizations(tx: &Value, fields: TxEip1559) -> Result<TxEip7702, Malformed> {
    Ok(TxEip7702 {
        chain_id: fields.chain_id,
        nonce: fields.nonce,
        gas_limit: fields.gas_limit,
        max_fee_per_gas: fields.max_fee_per_gas,
        max_priority_fee_per_gas: fields.max_priority_fee_per_gas,
        to: bytes(tx, "to")?,
        value: fields.value,
        access_list: fields.access_list,
        authorization_list: json::list(tx, "authorizationList", signed_authorization)?,
        input: fields.input,
    })
}

fn access_item(item: &Value) -> Option<AccessListItem> {
    let storage_keys = json::list(item, "storageKeys", json::parse).ok()?;
    Some(AccessListItem { address: bytes(item, "address").ok()?, storage_keys })
}

/// The signature is not checked here. A chain skips an invalid authorization, but executes its transaction.
fn signed_authorization(item: &Value) -> Option<SignedAuthorization> {
    let inner = Authorization {
        chain_id: number(item, "chainId").ok()?,
        address: bytes(item, "address").ok()?,
        nonce: number(item, "nonce").ok()?,
    };
    let parity = number(item, "yParity").or_else(|_| number(item, "v")).ok()?;
    Some(SignedAuthorization::new_unchecked(inner, parity, number(item, "r").ok()?, number(item, "s").ok()?))
}

fn legacy_chain_id(tx: &Value) -> Result<Option<u64>, Malformed> {
    match number::<u128>(tx, "v")? {
        V_EVEN | V_ODD => Ok(None),
        v @ V_WITH_CHAIN.. => u64::try_from((v - V_WITH_CHAIN) / 2).map(Some).map_err(|_| Malformed("v")),
        // The endpoint states only the parity in `v`.
        _ => has(tx, "chainId").then(|| number(tx, "chainId")).transpose(),
    }
}

fn recover<T: SignableTransaction<Signature> + RlpEcdsaEncodableTx>(
    tx: &Value,
    fields: &T,
) -> Result<Signed, Unverifiable> {
    let is_odd = match number::<u128>(tx, "v").or_else(|_| number(tx, "yParity"))? {
        v @ V_EVEN.. => v.is_multiple_of(2),
        v => v == 1,
    };
    // Anybody can turn a signature into its twin with a high s. The transaction is known by the hash of the low form.
    let signature = Signature::new(number(tx, "r")?, number(tx, "s")?, is_odd).normalized_s();
    let digest = fields.signature_hash();
    let nonce = fields.nonce();
    let target = fields.to().map_or_else(|| "a new contract".into(), |to| to.to_string());
    let call = transferCall::abi_decode(fields.input()).ok().filter(|_| fields.value().is_zero());
    let transfer = call.zip(fields.to()).map(|(transferCall { to, amount }, token)| Transfer { token, to, amount });
    let effect = match transfer {
        Some(Transfer { token, to, amount }) => format!("{amount} units of the token {token} to {to}"),
        None => {
            let coins = format_trimmed(fields.value(), NATIVE_DECIMALS);
            let bytes = fields.input().len();
            let data = if bytes == 0 { String::new() } else { format!(" and {bytes} bytes of data") };
            format!("{coins} of the native coin{data} to {target}")
        }
    };
    Ok(Signed {
        signer: signer(digest, &signature).ok_or(Unverifiable::Signature)?,
        digest,
        r: signature.r().into(),
        value: fields.value(),
        nonce,
        chain_id: fields.chain_id().map(U256::from),
        transaction: fields.tx_hash(&signature),
        description: format!("a transaction with nonce {nonce} that sends {effect}"),
        transfer,
    })
}

pub(super) fn signer(digest: B256, signature: &Signature) -> Option<Address> {
    let r = signature.r().to_be_bytes::<32>();
    let s = signature.s().to_be_bytes::<32>();
    let scalars = k256::ecdsa::Signature::from_scalars(r, s).ok()?;
    let key = VerifyingKey::recover_from_prehash(&digest.0, &scalars, RecoveryId::new(signature.v(), false)).ok()?;
    Some(Address::from_raw_public_key(key.to_sec1_point(false).as_bytes().get(1..)?))
}
