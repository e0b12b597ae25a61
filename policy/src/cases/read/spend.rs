//! Parses the `spend` table of a policy test case, which describes a Bitcoin or Solana transaction.

use super::Reader;
use crate::error::{BundleError, Problem};
use tally_domain::facts::{AssetRef, DurableNonce, Paths, Payout, SpendFacts, SpendTerms};
use tally_domain::{ChainFamily, DerivationPath, ExactNetwork, Network};
use toml::Spanned;

/// A transaction. Amounts are decimal strings in whole units: BTC or SOL, not satoshis or lamports.
#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SpendToml {
    network: Spanned<String>,
    #[serde(default)]
    pay: Vec<PayToml>,
    fee: Spanned<String>,
    #[serde(default)]
    fee_rate: u64,
    change: Option<Spanned<String>>,
    inputs: Option<usize>,
    #[serde(default)]
    lock_time: u32,
    memo: Option<String>,
    #[serde(default)]
    durable: bool,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct PayToml {
    asset: Spanned<String>,
    amount: Spanned<String>,
    to: Spanned<String>,
}

impl Reader<'_> {
    pub(super) fn spend(&self, row: &SpendToml) -> Result<SpendFacts, BundleError> {
        let network = self.source.value(&row.network, "network", Network::NAMES, ExactNetwork::parse)?;
        let units = |given: &Spanned<String>, decimals| {
            let too_large =
                Problem::Value { what: "amount", given: given.get_ref().clone(), want: "it must fit in 64 bits" };
            u64::try_from(self.units(given, decimals)?).map_err(|_| self.source.error(given, too_large))
        };
        let payout = |pay: &PayToml| {
            let (asset, decimals) = self.lookup_asset(network.chain(), &pay.asset)?;
            let (amount, to) = (units(&pay.amount, decimals)?, self.address(&pay.to)?);
            Ok(Payout::transfer(asset, amount.into(), to))
        };
        let change = row.change.as_ref().map(|change| units(change, network.decimals())).transpose()?;
        let change_output = change.map(|amount| Payout {
            paths: Paths { from: None, to: Some(DerivationPath::default()) },
            ..Payout::transfer(AssetRef::Native, amount.into(), String::new())
        });
        let terms = match network.family() {
            ChainFamily::Bitcoin => SpendTerms::Bitcoin {
                inputs: vec![DerivationPath::default(); row.inputs.unwrap_or(1).min(10_000)],
                lock_time: row.lock_time,
                exclusion_outpoint: [0; 36],
            },
            ChainFamily::Solana => {
                let nonce = row.durable.then(|| DurableNonce { account: String::new(), authority: None });
                SpendTerms::Solana { fee_payer: None, rent: 0, rent_bytes: 0, sponsored: Vec::new(), nonce }
            }
            ChainFamily::Tron => {
                SpendTerms::Tron { expires_at: tally_domain::UnixMillis(0), fee_limit: 0, delegation: None }
            }
        };
        Ok(SpendFacts {
            network,
            payouts: row.pay.iter().map(payout).collect::<Result<_, _>>()?,
            retained: change_output.into_iter().collect(),
            fee: units(&row.fee, network.decimals())?,
            fee_rate: row.fee_rate,
            memos: row.memo.iter().cloned().collect(),
            hints: Vec::new(),
            terms,
        })
    }
}
