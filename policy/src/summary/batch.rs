//! Describes a decoded batch for approvers. Totals come first, because the audit log stores only the start of a long
//! summary.

use super::{allowance, amount_text, attribution_suffix, movement_text, sanitize};
use crate::bundle::{Bundle, Payer};
use crate::transfers::Transfers;
use std::collections::BTreeMap;
use tally_domain::facts::{Amount, AssetRef, Batch, BatchContract, Facts, TransactionFacts};

pub(super) fn batch(
    bundle: &Bundle,
    payer: Payer<'_>,
    facts: &Facts,
    batch: &Batch,
    calls: &[TransactionFacts],
) -> String {
    let transfers = Transfers::of_calls(bundle, payer.key.as_str(), calls);
    let chain = transfers.chain;
    let count = transfers.list.len();
    let allowances: Vec<_> = calls.iter().flat_map(|call| &call.allowances).collect();
    let counted = |count: usize, noun: &str| format!("{count} {noun}{}", if count == 1 { "" } else { "s" });
    let granted = (!allowances.is_empty()).then(|| format!(" and {}", counted(allowances.len(), "allowance")));
    let headline = format!("batch of {}{}", counted(count, "payment"), granted.unwrap_or_default());
    let mut parts = vec![format!("{headline} on {}", sanitize(chain))];
    let total = |(asset, amount): (&AssetRef, Amount)| format!("total {}", amount_text(bundle, chain, asset, amount));
    parts.extend(totals(bundle, &transfers).into_iter().map(total));
    let attribution = calls.iter().map(|call| call.attribution.as_str()).find(|codes| !codes.is_empty());
    let fee = amount_text(bundle, chain, &AssetRef::Native, batch.fee_max);
    parts.push(format!("fee at most {fee}{}", attribution_suffix(attribution.unwrap_or_default())));
    let through = |BatchContract { kind, address }: &_| format!("through the {} contract {address}", kind.as_str());
    parts.extend(batch.contracts.iter().map(through));
    if let Facts::TypedData(typed) = facts {
        let nonce = typed.fields.iter().find(|(path, _)| path == "nonce");
        parts.extend(
            nonce.map(|(_, nonce)| format!("{} with nonce {}", sanitize(&typed.primary_type), sanitize(nonce))),
        );
    }
    parts.extend(transfers.list.iter().map(|one| movement_text(bundle, payer, chain, one)));
    parts.extend(allowances.into_iter().map(|one| allowance::allowance(bundle, payer, chain, one)));
    parts.join("; ")
}

/// The total of each asset. NFTs have none, because their amounts may be token IDs.
fn totals<'a>(bundle: &Bundle, transfers: &Transfers<'a>) -> BTreeMap<&'a AssetRef, Amount> {
    let is_nft =
        |asset| bundle.assets.resolve(transfers.chain, asset, Amount::default()).is_some_and(|r| r.asset.is_nft);
    let mut totals = BTreeMap::<_, Amount>::new();
    for one in transfers.list.iter().filter(|one| !is_nft(one.asset)) {
        let total = totals.entry(one.asset).or_default();
        *total = total.saturating_add(one.amount);
    }
    totals
}
