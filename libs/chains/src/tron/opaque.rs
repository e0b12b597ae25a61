//! Names and describes the contracts that are not decoded into payments. Approvers sign these descriptions, so their
//! wording can change only with a new bundle edition.

use super::address::{self, Account, format_address};
use super::contract::{Effect, Loan, TRANSFER_SELECTOR, address_and_amount, resource_name};
use super::wire::{Parsed, Stake, TransferAsset, Trigger, not_negative};
use super::{BadTron, types};
use crate::excerpt::excerpt;
use alloy_primitives::{U256, hex};
use tally_domain::{Edition, EditionRule};

const APPROVE_SELECTOR: [u8; 4] = [0x09, 0x5e, 0xa7, 0xb3];

/// The token functions that have a name in rules. Every other function is named by its selector.
const FUNCTIONS: [([u8; 4], &str); 3] =
    [(TRANSFER_SELECTOR, "transfer"), (APPROVE_SELECTOR, "approve"), ([0x23, 0xb8, 0x72, 0xdd], "transferFrom")];

/// The facts about an opaque contract that rules and approvers see.
pub(super) struct Opaque {
    /// The type or function, followed by one name for each field that adds to its effect.
    pub(super) names: Vec<String>,
    /// The smart contract or the receiver.
    pub(super) to: Option<Account>,
    pub(super) description: String,
}

/// Describes a call of a smart contract.
pub(super) fn call(contract: Account, call: &Trigger) -> Result<Opaque, BadTron> {
    let (function, detail) = match call.data.split_first_chunk::<4>() {
        Some((selector, arguments)) => {
            let known = FUNCTIONS.iter().find(|(known, _)| known == selector);
            let name = known.map_or_else(|| hex::encode_prefixed(selector), |(_, name)| (*name).to_owned());
            (name, arguments_text(*selector, arguments))
        }
        None => ("fallback".to_owned(), String::new()),
    };
    let mut names = vec![format!("{}.{function}", types::TRIGGER)];
    let mut description = format!("{} calls {function} of {}{detail}", types::TRIGGER, format_address(&contract));
    let sun = not_negative("call_value", call.call_value)?;
    if sun > 0 {
        names.push("CallValue".into());
        description += &format!(", and sends it {sun} sun (`call_value`)");
    }
    let units = not_negative("call_token_value", call.call_token_value)?;
    let token = call.token_id;
    if (units, token) != (0, 0) {
        names.push("CallTokenValue".into());
        description += &format!(", and sends it {units} units of the TRC-10 token {token} (`call_token_value`)");
    }
    Ok(Opaque { names, to: Some(contract), description })
}

fn arguments_text(selector: [u8; 4], arguments: &[u8]) -> String {
    let read = address_and_amount(arguments).map(|(to, amount)| (format_address(&to), U256::from_be_bytes(*amount)));
    match (selector, read) {
        (APPROVE_SELECTOR, Some((spender, amount))) => format!(", which lets {spender} spend {amount} units"),
        (TRANSFER_SELECTOR, Some((to, amount))) if amount.bit_len() > 128 => {
            format!(", which pays {to} an amount of more than 128 bits")
        }
        (TRANSFER_SELECTOR, Some((to, amount))) => format!(", which pays {amount} units to {to}"),
        (APPROVE_SELECTOR | TRANSFER_SELECTOR, None) => {
            " with arguments that are not exactly an address and an amount of 32 bytes each".into()
        }
        _ => String::new(),
    }
}

/// Describes a contract that is neither a TRX transfer, a call nor a delegation.
pub(super) fn other(edition: Edition, tx: &Parsed) -> Result<Opaque, BadTron> {
    let (to, detail) = match tx.name.as_str() {
        types::TRANSFER_ASSET => {
            let TransferAsset { asset_name, to_address, amount, .. } = tx.parameter()?;
            let to = address::read("to_address", &to_address)?;
            let payee = format_address(&to);
            // A token's ID is a number. Other text is the client's, and could pass for the rest of the description.
            let token = if edition.has(EditionRule::CompleteApprovalText) && !asset_name.iter().all(u8::is_ascii_digit)
            {
                excerpt(&hex::encode_prefixed(&asset_name))
            } else {
                excerpt(&String::from_utf8_lossy(&asset_name))
            };
            (Some(to), format!(" pays {payee} {amount} units of the TRC-10 token {token}"))
        }
        types::FREEZE | types::UNFREEZE => {
            let Stake { balance, resource, .. } = tx.parameter()?;
            let verb = if tx.name == types::FREEZE { "stakes" } else { "unstakes" };
            (None, format!(" {verb} {balance} sun for {}", resource_name(resource).unwrap_or("another resource")))
        }
        types::PERMISSION_UPDATE => (None, " CHANGES WHO CONTROLS THE ACCOUNT, and can lock this key out".into()),
        name if types::number(name).is_none() => (None, " is a contract type that this version does not know".into()),
        _ => (None, " is not decoded".into()),
    };
    Ok(Opaque { names: vec![tx.name.clone()], to, description: format!("{}{detail}", tx.name) })
}

/// Describes a delegation whose receiver is not known to be the key's own address.
pub(super) fn foreign_loan(tx: &Parsed, loan: &Loan) -> Opaque {
    let mut opaque = from_loan(tx, loan);
    opaque.description += ", which is not a receiving path (name an own address with --to-path)";
    opaque
}

fn from_loan(tx: &Parsed, loan: &Loan) -> Opaque {
    let Loan { method, resource, amount, to, lock_blocks } = loan;
    let lock = if *lock_blocks == 0 { String::new() } else { format!(", locked for {lock_blocks} blocks,") };
    let name = &tx.name;
    let receiver = format_address(to);
    let description = format!("{name} {method}s the {resource} of {amount} staked sun{lock} for {receiver}");
    Opaque { names: vec![name.clone()], to: Some(*to), description }
}

/// Describes a contract that is signed under an *active permission*. Those belong to multi-signature accounts, whose
/// other signers the nodes cannot see.
pub(super) fn under_permission(tx: &Parsed, effect: Effect) -> Opaque {
    let mut opaque = match effect {
        Effect::Opaque(opaque) => opaque,
        Effect::Loan(loan) => from_loan(tx, &loan),
        Effect::Payment { token: None, to, amount } => {
            let description = format!("{} pays {amount} sun to {}", tx.name, format_address(&to));
            Opaque { names: vec![tx.name.clone()], to: Some(to), description }
        }
        Effect::Payment { token: Some(token), to, amount } => {
            let name = &tx.name;
            let contract = format_address(&token);
            let payee = format_address(&to);
            let description = format!("{name} calls transfer of {contract}, which pays {amount} units to {payee}");
            Opaque { names: vec![format!("{name}.transfer")], to: Some(token), description }
        }
    };
    opaque.names.push("Permission_id".into());
    opaque.description += &format!(
        ", under the account's permission {} (only `Permission_id` 0, the owner's, is decoded)",
        tx.permission_id
    );
    opaque
}
