//! Interprets the one contract of a transaction.

use super::address::{self, Account, PREFIX};
use super::opaque::{self, Opaque};
use super::wire::{Delegate, Parsed, Transfer, Trigger, not_negative, positive};
use super::{BadTron, types};
use tally_domain::{Edition, EditionRule, phrase};

/// The selector of the TRC-20 function `transfer(address,uint256)`.
pub(super) const TRANSFER_SELECTOR: [u8; 4] = [0xa9, 0x05, 0x9c, 0xbb];

/// The blocks for which `lock` locks a delegation that states no period: three days.
const LOCK_DEFAULT_BLOCKS: u64 = 86_400;

/// The smallest delegation that Tron executes: 1 TRX.
const DELEGATION_MIN_SUN: i64 = 1_000_000;

/// What a contract does.
pub(super) enum Effect {
    /// Pays TRX, or the TRC-20 token with this address.
    Payment {
        token: Option<Account>,
        to: Account,
        amount: u128,
    },
    /// Lends a resource, or takes it back.
    Loan(Loan),
    Opaque(Opaque),
}

/// The terms of a delegation. `amount` is the staked TRX, in sun.
pub(super) struct Loan {
    pub(super) method: &'static str,
    pub(super) resource: &'static str,
    pub(super) amount: u64,
    pub(super) to: Account,
    pub(super) lock_blocks: u64,
}

pub(super) fn effect(edition: Edition, tx: &Parsed) -> Result<Effect, BadTron> {
    match tx.name.as_str() {
        types::TRANSFER => {
            let Transfer { owner_address, to_address, amount } = tx.parameter()?;
            let to = other_account("to_address", &to_address, &owner_address)?;
            Ok(Effect::Payment { token: None, to, amount: positive("amount", amount)?.into() })
        }
        types::TRIGGER => call(&tx.parameter()?),
        types::DELEGATE | types::UNDELEGATE => loan(edition, tx).map(Effect::Loan),
        _ => opaque::other(edition, tx).map(Effect::Opaque),
    }
}

fn call(call: &Trigger) -> Result<Effect, BadTron> {
    let contract = address::read("contract_address", &call.contract_address)?;
    let sends_nothing = (call.call_value, call.call_token_value, call.token_id) == (0, 0, 0);
    let arguments = call.data.strip_prefix(&TRANSFER_SELECTOR).filter(|_| sends_nothing).and_then(address_and_amount);
    match arguments.and_then(|(to, amount)| Some((to, amount.strip_prefix(&[0; 16])?.try_into().ok()?))) {
        Some((to, amount)) => Ok(Effect::Payment { token: Some(contract), to, amount: u128::from_be_bytes(amount) }),
        None => opaque::call(contract, call).map(Effect::Opaque),
    }
}

/// Reads the ABI arguments `(address,uint256)`.
///
/// Some libraries leave the prefix 0x41 before the address's 20 bytes. Tron's contracts ignore that byte, so both forms
/// name the same account.
pub(super) fn address_and_amount(arguments: &[u8]) -> Option<(Account, &[u8; 32])> {
    let (address, amount) = arguments.split_first_chunk::<32>()?;
    let [0 | PREFIX, account @ ..] = address.strip_prefix(&[0; 11])? else { return None };
    Some((account.try_into().ok()?, amount.try_into().ok()?))
}

fn loan(edition: Edition, tx: &Parsed) -> Result<Loan, BadTron> {
    let Delegate { owner_address, resource, balance, receiver_address, lock, lock_period } = tx.parameter()?;
    let is_delegation = tx.name == types::DELEGATE;
    if !is_delegation && (lock || lock_period != 0) {
        return Err(BadTron::NotCanonical { message: tx.name.clone() });
    }
    if edition.has(EditionRule::TronDelegationMinimum) && is_delegation && balance < DELEGATION_MIN_SUN {
        return Err(BadTron::Field { field: "balance", want: phrase!("tron.one_trx", "at least 1000000 (1 TRX)") });
    }
    Ok(Loan {
        method: if is_delegation { "delegate" } else { "undelegate" },
        resource: resource_name(resource)
            .ok_or(BadTron::Field { field: "resource", want: phrase!("tron.resource", "BANDWIDTH or ENERGY") })?,
        amount: positive("balance", balance)?,
        to: other_account("receiver_address", &receiver_address, &owner_address)?,
        lock_blocks: match (lock, not_negative("lock_period", lock_period)?) {
            (false, _) => 0,
            (true, 0) => LOCK_DEFAULT_BLOCKS,
            (true, blocks) => blocks,
        },
    })
}

pub(super) fn resource_name(resource: i32) -> Option<&'static str> {
    match resource {
        0 => Some("bandwidth"),
        1 => Some("energy"),
        _ => None,
    }
}

/// Reads the address of a receiver. Tron refuses a transfer or delegation from an account to itself.
fn other_account(field: &'static str, bytes: &[u8], owner: &[u8]) -> Result<Account, BadTron> {
    if bytes == owner {
        return Err(BadTron::Field {
            field,
            want: phrase!("tron.other_account", "another account than `owner_address`"),
        });
    }
    address::read(field, bytes)
}
