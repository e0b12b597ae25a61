//! Lists a request's payments in one format for all chains and for banks. Ledgers and notifications use this; rules do
//! not.

use crate::bundle::{BatchReading, Bundle};
use crate::summary::sanitize;
use crate::transfers::{Flow, Transfers};
use tally_domain::KeyName;
use tally_domain::facts::{Amount, AssetRef, Authorization, Facts};

/// One payment.
#[derive(Debug, Clone, PartialEq, Eq)]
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
}

/// Returns all outgoing payments of a request, excluding change, consolidations, fees and allowances. Funding a deposit
/// address is a payment, because its customer may be credited with it.
pub fn payouts(bundle: &Bundle, key: &KeyName, facts: &Facts) -> Vec<Payout> {
    let payee = |to: &str| bundle.payee_name(to).map(sanitize);
    let on_chain = |asset: &AssetRef, amount: Amount, to: &str| {
        let resolved = bundle.assets.resolve(facts.chain(), asset, amount);
        Payout {
            asset: resolved.as_ref().map(|resolved| resolved.asset.symbol.clone()),
            amount: resolved.as_ref().map(|resolved| resolved.amount.format(resolved.asset.decimals)),
            contract: asset.contract().map(str::to_owned),
            item: resolved.as_ref().map(|resolved| resolved.item.clone()).filter(|item| !item.is_empty()),
            units: resolved.map_or(amount, |resolved| resolved.amount),
            to: to.into(),
            payee: payee(to),
        }
    };
    let paid = |transfers: Transfers<'_>| {
        let outgoing = transfers.list.iter().filter(|one| matches!(one.flow, Flow::Payout | Flow::Funding));
        outgoing.map(|one| on_chain(one.asset, one.amount, one.to)).collect()
    };
    let key = key.as_str();
    if let Some(BatchReading::Decoded { calls, .. }) = bundle.contracts.batches.read(facts) {
        return paid(Transfers::of_calls(bundle, key, calls));
    }
    match facts {
        Facts::Transaction(tx) => paid(Transfers::of_calls(bundle, key, std::slice::from_ref(tx))),
        Facts::Spend(spend) => paid(Transfers::of_spend(bundle, key, spend)),
        Facts::TypedData(typed) => match typed.authorization.as_deref() {
            Some(Authorization::Transfer { movement, .. }) => {
                paid(Transfers::of_authorization(bundle, key, &typed.chain, movement))
            }
            _ => Vec::new(),
        },
        Facts::Payment(file) => {
            let transfers = file.blocks.iter().flat_map(|block| &block.transfers);
            let each = transfers.map(|one| Payout {
                asset: Some(file.currency.code().into()),
                amount: Some(file.currency.format_amount(&one.amount)),
                contract: None,
                item: None,
                units: one.amount,
                to: one.creditor.to_string(),
                payee: payee(one.creditor.as_str()),
            });
            each.collect()
        }
        Facts::Message(_) | Facts::AddressProof(_) | Facts::Raw(_) | Facts::RawList(_) | Facts::Opaque(_) => Vec::new(),
        Facts::Reserves(_) | Facts::Trial(_) | Facts::Jwt(_) => Vec::new(),
    }
}
