//! Tron's contract types, from `ContractType` in the protocol's `Tron.proto`. In Tron's terms, a *contract* is the
//! operation of a transaction, and a program on the chain is a *smart contract*.

use super::BadTron;
use crate::excerpt::excerpt;

pub const TRANSFER: &str = "TransferContract";
pub(super) const TRANSFER_ASSET: &str = "TransferAssetContract";
pub(super) const CREATE: &str = "CreateSmartContract";
pub const TRIGGER: &str = "TriggerSmartContract";
pub(super) const PERMISSION_UPDATE: &str = "AccountPermissionUpdateContract";
pub const FREEZE: &str = "FreezeBalanceV2Contract";
pub const UNFREEZE: &str = "UnfreezeBalanceV2Contract";
pub const DELEGATE: &str = "DelegateResourceContract";
pub const UNDELEGATE: &str = "UnDelegateResourceContract";

/// Each type URL is this, followed by the type's name.
pub(super) const URL_PREFIX: &str = "type.googleapis.com/protocol.";

/// The longest name of a type that this version does not know. It is twice the longest known name.
const NAME_MAX_BYTES: usize = 64;

const TYPES: [(i32, &str); 41] = [
    (0, "AccountCreateContract"),
    (1, TRANSFER),
    (2, TRANSFER_ASSET),
    (3, "VoteAssetContract"),
    (4, "VoteWitnessContract"),
    (5, "WitnessCreateContract"),
    (6, "AssetIssueContract"),
    (8, "WitnessUpdateContract"),
    (9, "ParticipateAssetIssueContract"),
    (10, "AccountUpdateContract"),
    (11, "FreezeBalanceContract"),
    (12, "UnfreezeBalanceContract"),
    (13, "WithdrawBalanceContract"),
    (14, "UnfreezeAssetContract"),
    (15, "UpdateAssetContract"),
    (16, "ProposalCreateContract"),
    (17, "ProposalApproveContract"),
    (18, "ProposalDeleteContract"),
    (19, "SetAccountIdContract"),
    (20, "CustomContract"),
    (30, CREATE),
    (31, TRIGGER),
    (32, "GetContract"),
    (33, "UpdateSettingContract"),
    (41, "ExchangeCreateContract"),
    (42, "ExchangeInjectContract"),
    (43, "ExchangeWithdrawContract"),
    (44, "ExchangeTransactionContract"),
    (45, "UpdateEnergyLimitContract"),
    (46, PERMISSION_UPDATE),
    (48, "ClearABIContract"),
    (49, "UpdateBrokerageContract"),
    (51, "ShieldedTransferContract"),
    (52, "MarketSellAssetContract"),
    (53, "MarketCancelOrderContract"),
    (54, FREEZE),
    (55, UNFREEZE),
    (56, "WithdrawExpireUnfreezeContract"),
    (57, DELEGATE),
    (58, UNDELEGATE),
    (59, "CancelAllUnfreezeV2Contract"),
];

/// The number of a known type.
pub fn number(name: &str) -> Option<i32> {
    TYPES.iter().find(|(_, known)| *known == name).map(|(number, _)| *number)
}

/// Returns the name in a type URL, if it agrees with the type's number. An unknown number must have an unknown name, so
/// that it cannot pass a rule for a known type.
pub(super) fn name(number_given: i32, url: &str) -> Result<&str, BadTron> {
    let is_plain = |name: &&str| {
        (1..=NAME_MAX_BYTES).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_alphanumeric())
    };
    let agrees = |name: &&str| match number(name) {
        Some(known) => known == number_given,
        None => name.ends_with("Contract") && TYPES.iter().all(|(known, _)| *known != number_given),
    };
    let name = url.strip_prefix(URL_PREFIX).filter(is_plain).filter(agrees);
    name.ok_or_else(|| BadTron::TypeMismatch { number: number_given, url: excerpt(url) })
}

/// Whether the type has its `owner_address` in field 2. All other known types have their sender in field 1.
pub(super) fn has_owner_second(name: &str) -> bool {
    matches!(name, TRANSFER_ASSET | "AccountUpdateContract" | "SetAccountIdContract")
}
