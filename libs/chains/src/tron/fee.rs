//! The most that a transaction can cost, in sun. An account with staked resources pays less.
//!
//! The prices are those of the main network. Each names its parameter in `/wallet/getchainparameters`, which Tron's
//! block producers can change by vote.

use super::types;
use super::wire::Parsed;

const SUN_PER_TRX: u64 = 1_000_000;

/// `getTransactionFee`: the price of one byte of bandwidth.
const BYTE_PRICE: u64 = 1_000;

/// The bytes that are charged in addition to `raw_data`: 4 for its tag and length, 67 for the signature's field, and 64
/// for the result (`MAX_RESULT_SIZE_IN_TX` in java-tron).
const OVERHEAD_BYTES: u64 = 4 + 67 + 64;

/// `getCreateNewAccountFeeInSystemContract` and `getCreateAccountFee`: the cost of paying an address that has no
/// account yet. Nodes cannot tell whether it has one.
const ACTIVATION_FEE: u64 = SUN_PER_TRX + 100_000;

/// `getMemoFee`.
const MEMO_FEE: u64 = SUN_PER_TRX;

/// `getMultiSignFee`: the cost of more than one signature.
const MULTI_SIGNATURE_FEE: u64 = SUN_PER_TRX;

/// `getUpdateAccountPermissionFee`.
const PERMISSION_UPDATE_FEE: u64 = 100 * SUN_PER_TRX;

/// `getAssetIssueFee` and `getExchangeCreateFee`.
const ISSUE_FEE: u64 = 1_024 * SUN_PER_TRX;

/// `getAccountUpgradeCost`: the cost of becoming a candidate for block production. No type has a higher fixed fee, so it
/// also stands for the types whose fee is unknown.
const HIGHEST_FIXED_FEE: u64 = 9_999 * SUN_PER_TRX;

/// The most that the transaction may burn for energy. The chain ignores `fee_limit` unless a smart contract runs.
pub(super) fn energy_limit(tx: &Parsed) -> u64 {
    if matches!(tx.name.as_str(), types::TRIGGER | types::CREATE) { tx.fee_limit } else { 0 }
}

/// The bound for a transaction whose `raw_data` has this many bytes. The sum cannot overflow, because `fee_limit` has
/// 63 bits.
pub(super) fn upper_bound(tx: &Parsed, raw_data_bytes: usize) -> u64 {
    let fixed = match tx.name.as_str() {
        types::TRANSFER | types::TRANSFER_ASSET | "AccountCreateContract" => ACTIVATION_FEE,
        types::PERMISSION_UPDATE => PERMISSION_UPDATE_FEE,
        "AssetIssueContract" | "ExchangeCreateContract" => ISSUE_FEE,
        "WitnessCreateContract" | "ShieldedTransferContract" => HIGHEST_FIXED_FEE,
        name if types::number(name).is_none() => HIGHEST_FIXED_FEE,
        _ => 0,
    };
    let memo = if tx.raw.data.is_empty() { 0 } else { MEMO_FEE };
    let cosigners = if tx.permission_id == 0 { 0 } else { MULTI_SIGNATURE_FEE };
    energy_limit(tx) + (raw_data_bytes as u64 + OVERHEAD_BYTES) * BYTE_PRICE + fixed + memo + cosigners
}
