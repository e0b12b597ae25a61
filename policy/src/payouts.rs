//! Lists a request's payments in one format for all chains and for banks. Ledgers and notifications use this; rules do
//! not.

use crate::bundle::{BatchReading, Bundle, Payer};
use crate::summary::sanitize;
use crate::transfers::{Flow, Transfer, Transfers};
use tally_domain::facts::{
    Allowance, AllowanceCap, Amount, AssetRef, Authorization, Facts, PaymentFacts, SpendTerms, TransactionFacts,
    TypedDataFacts,
};
use tally_domain::{DerivationPath, Digest};

#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Payout {
    /// The symbol that `assets.toml` gives the asset, or a currency's code.
    pub asset: Option<String>,
    /// The exact decimal amount, such as `1.5` for 1.5 ETH. `None` if the bundle does not list the asset.
    pub amount: Option<String>,
    /// The asset's EVM contract or Solana mint; `None` for a native coin or a currency.
    pub contract: Option<String>,
    /// The token ID, if the asset is an NFT.
    pub item: Option<String>,
    /// The amount in the asset's smallest units.
    pub units: Amount,
    /// The address or account.
    pub to: String,
    /// The payee's name, if one of the bundle's lists gives one.
    pub payee: Option<String>,
    /// Whether it goes to one of the key's own deposit addresses, so that it has not left the key yet.
    pub is_funding: bool,
}

/// What a request does apart from its payments.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct SideEffects {
    /// Movements between the key's own addresses: consolidations, or the outputs of a transaction that has only change.
    pub consolidations: Vec<Payout>,
    /// The allowances that it grants, each to its spender. An unlimited one has [`Amount::MAX`] units.
    pub allowances: Vec<Payout>,
    /// What approvers are shown of content that rules cannot count: the payments, allowances and refund of a Safe that
    /// the bundle does not list, and the coins that are sent with an opaque call.
    pub uncounted: Vec<Payout>,
    /// The maximum fee, if the key pays one. It has no payee.
    pub fee: Option<Payout>,
    /// The nonce or coin that the transaction uses up. A chain executes at most one of a key's transactions with the
    /// same value. `None` if the facts name no such thing.
    pub exclusion: Option<String>,
}

/// Returns all outgoing payments of a request, excluding change, consolidations, fees and allowances. Funding a deposit
/// address is a payment, because its customer may be credited with it.
pub fn payouts<'a>(bundle: &Bundle, payer: impl Into<Payer<'a>>, facts: &Facts) -> Vec<Payout> {
    let payer = payer.into();
    if let Facts::Payment(file) = facts {
        return bank_payouts(bundle, payer, file);
    }
    let list = transfers(bundle, payer, facts).map(|transfers| transfers.list).unwrap_or_default();
    let outgoing = list.iter().filter(|one| matches!(one.flow, Flow::Payout | Flow::Funding));
    let payout = |one: &Transfer<'_>| Payout {
        is_funding: one.flow == Flow::Funding,
        ..on_chain(bundle, payer, facts, one.asset, one.amount, one.to)
    };
    outgoing.map(payout).collect()
}

/// Returns what [`payouts`] leaves out. `path` is the derivation path of the signing account.
pub fn side_effects<'a>(
    bundle: &Bundle,
    payer: impl Into<Payer<'a>>,
    path: &DerivationPath,
    facts: &Facts,
) -> SideEffects {
    let payer = payer.into();
    let transfers = transfers(bundle, payer, facts);
    let list = transfers.as_ref().map(|transfers| transfers.list.as_slice()).unwrap_or_default();
    let has_only_change = list.iter().all(|one| one.flow == Flow::Change);
    let internal = list.iter().filter(|one| has_only_change || one.flow == Flow::Consolidation);
    let fee = match (facts, facts.batch()) {
        (_, Some(batch)) => batch.fee_max,
        (Facts::Opaque(opaque), None) => opaque.call.as_ref().map_or(opaque.fee_max, |call| call.fee_max),
        _ => transfers.as_ref().map(|transfers| transfers.fee).unwrap_or_default(),
    };
    let allowances: Vec<&Allowance> = match (calls(bundle, facts), facts) {
        (Some(calls), _) => calls.iter().flat_map(|call| &call.allowances).collect(),
        (None, Facts::TypedData(typed)) => typed.allowances.iter().collect(),
        (None, _) => Vec::new(),
    };
    SideEffects {
        consolidations: internal.map(|one| on_chain(bundle, payer, facts, one.asset, one.amount, one.to)).collect(),
        allowances: allowances.into_iter().map(|one| granted(bundle, payer, facts, one)).collect(),
        uncounted: if calls(bundle, facts).is_some() { Vec::new() } else { uncounted(bundle, payer, facts) },
        fee: (fee != Amount::default()).then(|| on_chain(bundle, payer, facts, &AssetRef::Native, fee, "")),
        exclusion: exclusion(bundle, path, facts),
    }
}

fn granted(bundle: &Bundle, payer: Payer<'_>, facts: &Facts, allowance: &Allowance) -> Payout {
    let cap = if let AllowanceCap::UpTo(cap) = allowance.cap { cap } else { Amount::MAX };
    on_chain(bundle, payer, facts, &allowance.asset, cap, &allowance.spender)
}

fn uncounted(bundle: &Bundle, payer: Payer<'_>, facts: &Facts) -> Vec<Payout> {
    let paid = |asset: &AssetRef, amount: Amount, to: &str| on_chain(bundle, payer, facts, asset, amount, to);
    let of_call = |call: &Facts| match call {
        Facts::Transaction(tx) => {
            let payments = tx.movements.iter().map(|one| paid(&one.asset, one.amount, &one.to));
            payments.chain(tx.allowances.iter().map(|one| granted(bundle, payer, facts, one))).collect()
        }
        Facts::Opaque(opaque) if opaque.evm.is_some() && !opaque.to.is_empty() => {
            let value = opaque.value.filter(|value| *value != Amount::default());
            Vec::from_iter(value.map(|value| paid(&AssetRef::Native, value, &opaque.to)))
        }
        _ => Vec::new(),
    };

    let Facts::TypedData(typed) = facts else { return of_call(facts) };
    let Some(safe) = typed.safe.as_deref() else { return Vec::new() };
    // A refund is never zero, even if its known part is.
    let refund = safe
        .refund
        .iter()
        .filter_map(|refund| Some(paid(&refund.asset, refund.least.max(Amount::from(1)), refund.receiver.as_ref()?)));
    safe.calls.iter().flat_map(|call| of_call(&call.effect)).chain(refund).collect()
}

fn exclusion(bundle: &Bundle, path: &DerivationPath, facts: &Facts) -> Option<String> {
    let nonce = match facts {
        Facts::Spend(spend) => {
            let SpendTerms::Bitcoin { exclusion_outpoint, .. } = &spend.terms else { return None };
            return Some(Digest::of(exclusion_outpoint).to_string());
        }
        Facts::TypedData(typed) => return contract_nonce(typed).map(|nonce| format!("{path} {nonce}")),
        Facts::Opaque(opaque) => opaque.call.as_ref().map(|call| call.nonce),
        _ => None,
    };
    let nonce = nonce.or_else(|| Some(calls(bundle, facts)?.first()?.nonce))?;
    Some(format!("{path} {nonce}"))
}

/// The nonce that a contract keeps for a payment authorization, a Safe transaction or a user operation.
fn contract_nonce(typed: &TypedDataFacts) -> Option<String> {
    let field = |name: &str| typed.fields.iter().find(|(path, _)| path == name).map(|(_, value)| value.as_str());
    let nonce = match typed.authorization.as_deref() {
        Some(Authorization::Transfer { nonce, .. }) => Digest(*nonce).to_string(),
        _ => field("nonce").filter(|_| typed.batch.is_some())?.to_owned(),
    };
    Some(format!("{} {} {nonce}", typed.contract, field("sender").unwrap_or_default()))
}

/// An EVM transaction, or the calls of a batch that the bundle lets the node decode.
fn calls<'a>(bundle: &'a Bundle, facts: &'a Facts) -> Option<&'a [TransactionFacts]> {
    match (bundle.contracts.batches.read(facts), facts) {
        (Some(BatchReading::Decoded { calls, .. }), _) => Some(calls),
        (_, Facts::Transaction(tx)) => Some(std::slice::from_ref(tx)),
        _ => None,
    }
}

fn transfers<'a>(bundle: &'a Bundle, payer: Payer<'_>, facts: &'a Facts) -> Option<Transfers<'a>> {
    let key = payer.key.as_str();
    match (calls(bundle, facts), facts) {
        (Some(calls), _) => Some(Transfers::of_calls(bundle, key, calls)),
        (None, Facts::Spend(spend)) => Some(Transfers::of_spend(bundle, key, spend)),
        (None, Facts::TypedData(typed)) => {
            let Authorization::Transfer { movement, .. } = typed.authorization.as_deref()? else { return None };
            Some(Transfers::of_authorization(bundle, key, &typed.chain, movement))
        }
        (None, _) => None,
    }
}

fn on_chain(bundle: &Bundle, payer: Payer<'_>, facts: &Facts, asset: &AssetRef, amount: Amount, to: &str) -> Payout {
    let resolved = bundle.assets.resolve(facts.chain(), asset, amount);
    Payout {
        asset: resolved.as_ref().map(|resolved| resolved.asset.symbol.clone()),
        amount: resolved.as_ref().map(|resolved| resolved.amount.format(resolved.asset.decimals)),
        contract: asset.contract().map(str::to_owned),
        item: resolved.as_ref().map(|resolved| resolved.item.clone()).filter(|item| !item.is_empty()),
        units: resolved.map_or(amount, |resolved| resolved.amount),
        to: to.into(),
        payee: bundle.payee_name(payer, to).map(sanitize),
        is_funding: false,
    }
}

fn bank_payouts(bundle: &Bundle, payer: Payer<'_>, file: &PaymentFacts) -> Vec<Payout> {
    let transfers = file.blocks.iter().flat_map(|block| &block.transfers);
    let each = transfers.map(|one| Payout {
        asset: Some(file.currency.code().into()),
        amount: Some(file.currency.format_amount(&one.amount)),
        contract: None,
        item: None,
        units: one.amount,
        to: one.creditor.to_string(),
        payee: bundle.payee_name(payer, one.creditor.as_str()).map(sanitize),
        is_funding: false,
    });
    each.collect()
}
