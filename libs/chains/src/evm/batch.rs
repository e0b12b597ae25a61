//! Batches: calls that make a contract pay others. See [`tally_domain::facts::Batch`] for how the policy uses them.
//!
//! The *payer* of a call is the account whose assets it moves: the key itself, a Safe or an ERC-4337 account. Nesting
//! has a fixed depth. A Safe or an account may call Disperse or MultiSend, and those two only make payments. The error
//! strings say why a batch is opaque. They have no semicolon, which separates the parts of an approval text.

mod account;
mod disperse;
mod safe;

pub(crate) use account::UserOperation;
pub(crate) use safe::{SafeTx, multi_send_calls};

use super::call::{Effects, decode_canonical, new_movement};
use super::unsigned::CommonFields;
use super::{amount, attributed_effects, fee_max, lower_hex};
use alloy_primitives::{Address, U256};
use alloy_sol_types::SolCall;
use alloy_sol_types::abi::{Token as _, decode_sequence};
use tally_domain::EditionRule;
use tally_domain::facts::{
    Amount, AssetRef, BATCH_PAYMENTS_MAX, Batch, BatchContract, BatchKind, TRANSFER, TransactionFacts,
    split_attribution,
};

const SELECTOR_BYTES: usize = 4;
const WORD_BYTES: usize = 32;

#[derive(Clone, Copy)]
pub(crate) struct Call<'a> {
    /// Whether this is a `delegatecall`, which runs the callee's code as the caller.
    pub(crate) delegated: bool,
    pub(crate) to: Address,
    pub(crate) value: U256,
    pub(crate) input: &'a [u8],
}

/// Reads a transaction as a batch. Returns `None` unless it has the selector of a batch function.
pub(super) fn of_transaction(chain: &str, tx: &CommonFields<'_>) -> Option<Batch> {
    let call = Call { delegated: false, to: tx.to?, value: tx.value, input: tx.input };
    let mut reader = Reader::new(chain, tx.nonce, fee_max(tx));
    let result = reader.pay_list(call).or_else(|| reader.exec_transaction(call)).or_else(|| reader.owner_call(call))?;
    Some(reader.finish(result))
}

/// Collects the effects of one batch, and the contracts that they depend on.
struct Reader<'a> {
    chain: &'a str,
    nonce: u64,
    fee_max: Amount,
    /// The Safe or account that pays. `None` is the key itself.
    payer: Option<Address>,
    /// The outermost attribution (ERC-8021), or empty.
    attribution: String,
    contracts: Vec<BatchContract>,
    calls: Vec<Effects>,
}

impl<'a> Reader<'a> {
    fn new(chain: &'a str, nonce: u64, fee_max: Amount) -> Self {
        Self {
            chain,
            nonce,
            fee_max,
            payer: None,
            attribution: String::new(),
            contracts: Vec::new(),
            calls: Vec::new(),
        }
    }

    /// Records that the bundle must list a contract.
    fn require(&mut self, kind: BatchKind, address: Address) {
        let contract = BatchContract { kind, address: lower_hex(address) };
        if !self.contracts.contains(&contract) {
            self.contracts.push(contract);
        }
    }

    /// Decodes a call in its canonical encoding, which only an attribution may follow.
    fn decode<C: SolCall>(&mut self, input: &[u8]) -> Result<C, String> {
        let invalid = || format!("the call data is not the canonical encoding of {}", C::SIGNATURE);
        // Tokens borrow their bytes. Overlapping offsets therefore show as a length beyond the input, before any copy.
        let tokens = decode_sequence::<C::Token<'_>>(input.get(SELECTOR_BYTES..).unwrap_or_default());
        let length = SELECTOR_BYTES + WORD_BYTES * tokens.map_err(|_| invalid())?.tail_words();
        let (call, suffix) = input.split_at_checked(length).ok_or_else(invalid)?;
        if !suffix.is_empty() {
            let Some(([], codes)) = split_attribution(suffix) else { return Err(invalid()) };
            self.attribute(codes);
        }
        decode_canonical(call).ok_or_else(invalid)
    }

    fn attribute(&mut self, codes: String) {
        if self.attribution.is_empty() {
            self.attribution = codes;
        }
    }

    /// Reads a call of a contract that pays a list for its caller. Returns `None` for any other call.
    fn pay_list(&mut self, call: Call<'_>) -> Option<Result<(), String>> {
        self.disperse(call).or_else(|| self.direct_multi_send(call))
    }

    /// Reads the calls that a Safe or an account makes, in order.
    fn inner_calls(&mut self, calls: &[Call<'_>]) -> Result<(), String> {
        check_count(calls.len(), "calls")?;
        calls.iter().zip(1..).try_for_each(|(call, number)| self.inner_call(*call).map_err(in_call(number, call)))
    }

    fn inner_call(&mut self, call: Call<'_>) -> Result<(), String> {
        check_target(call, self.payer)?;
        if let Some(result) = self.pay_list(call) {
            return result;
        }
        let Call { to, value, input, .. } = call;
        let (effects, codes) =
            attributed_effects(EditionRule::BatchPayouts.since(), &CommonFields::of_call(to, value, input))?;
        self.attribute(codes);
        self.calls.push(effects);
        Ok(())
    }

    /// Records payments of one asset.
    fn pay(&mut self, asset: &AssetRef, payments: impl Iterator<Item = (Address, U256)>) {
        let movements = payments.map(|(to, units)| new_movement(asset.clone(), amount(units), None, to)).collect();
        self.calls.push(Effects { method: TRANSFER, movements, allowances: Vec::new() });
    }

    fn finish(self, result: Result<(), String>) -> Batch {
        let Self { chain, nonce, fee_max, payer, attribution, contracts, calls } = self;
        let facts = |Effects { method, movements, allowances }| {
            let chain = chain.into();
            let method = method.into();
            let attribution = attribution.clone();
            let mut call = TransactionFacts { chain, method, movements, allowances, fee_max, nonce, attribution };
            payer.into_iter().for_each(|payer| set_payer(&mut call, payer));
            call
        };
        let result = result.and_then(|()| check_totals(&calls));
        Batch { contracts, calls: result.map(|()| calls.into_iter().map(facts).collect()), fee_max }
    }
}

/// Names the contract that makes a call as its payer. An empty account would mean the signing key's own.
pub(crate) fn set_payer(call: &mut TransactionFacts, payer: Address) {
    let payers = call.movements.iter_mut().map(|movement| &mut movement.from);
    let owners = call.allowances.iter_mut().map(|allowance| &mut allowance.owner);
    payers.chain(owners).filter(|account| account.is_empty()).for_each(|account| *account = lower_hex(payer));
}

/// Refuses the calls through which a contract could change its own owners or code, whatever their data.
fn check_target(call: Call<'_>, caller: Option<Address>) -> Result<(), String> {
    if call.delegated {
        Err("a delegatecall, which can do anything with the calling contract".into())
    } else if call.to == Address::ZERO {
        Err("a call of the zero address, which some contracts replace with their own".into())
    } else if Some(call.to) == caller {
        Err("a call of the paying contract itself, which can change its owners or its code".into())
    } else {
        Ok(())
    }
}

/// Adds a call's position and target to the reason why it is opaque.
fn in_call(number: usize, call: &Call<'_>) -> impl FnOnce(String) -> String + use<> {
    let to = call.to;
    move |why| format!("call {number}, to {}: {why}", lower_hex(to))
}

fn check_totals(calls: &[Effects]) -> Result<(), String> {
    if calls.is_empty() {
        return Err("it makes no call".into());
    }
    check_count(calls.iter().map(|call| call.movements.len()).sum(), "payments")?;
    check_count(calls.iter().map(|call| call.allowances.len()).sum(), "allowances")
}

fn check_count(count: usize, noun: &str) -> Result<(), String> {
    if count > BATCH_PAYMENTS_MAX {
        return Err(format!("it has {count} {noun}, but at most {BATCH_PAYMENTS_MAX} fit in a batch, so split it"));
    }
    Ok(())
}

/// Checks the length that the list in an argument declares, before the list is decoded. A length that cannot be read is
/// left to the decoder.
fn check_list(input: &[u8], argument: usize, noun: &str) -> Result<(), String> {
    let word = |offset: usize| {
        let bytes = input.get(SELECTOR_BYTES..)?.get(offset..)?.first_chunk::<WORD_BYTES>()?;
        Some(U256::from_be_bytes(*bytes).saturating_to::<usize>())
    };
    check_count(word(argument * WORD_BYTES).and_then(word).unwrap_or_default(), noun)
}

/// Checks that a call sends exactly the coins that it pays out. A contract may keep a surplus, or give it to anyone.
fn check_value(sent: U256, paid: U256) -> Result<(), String> {
    if sent != paid {
        return Err(format!("its value is {sent} wei, but must be {paid}, which is what it passes on to payees"));
    }
    Ok(())
}

fn sum(mut amounts: impl Iterator<Item = U256>) -> Result<U256, String> {
    amounts.try_fold(U256::ZERO, U256::checked_add).ok_or_else(|| "its amounts add up to more than 256 bits".into())
}
