//! The `[[batch]]` entries of `contracts.toml`: the contracts that are trusted to pay exactly what their callers say.

use super::address;
use super::assets::Assets;
use super::parse::Source;
use super::warnings::Warnings;
use crate::error::{BundleError, Problem};
use std::collections::BTreeMap;
use tally_domain::facts::{AssetRef, Batch, BatchContract, BatchKind, Facts, OpaqueFacts, TransactionFacts};
use tally_domain::{EditionRule, ExactNetwork, Text, coded};
use toml::Spanned;

/// The maximum number of entries: a few dozen accounts on each of many chains, and still a list that admins can review.
const BATCH_CONTRACTS_MAX: usize = 1_000;

/// The kinds of batch contract, for error messages.
pub const KIND_FORM: &str = "disperse, multisend, safe, erc4337-account or erc4337-paymaster";

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct BatchToml {
    kind: Spanned<String>,
    chain: Spanned<String>,
    address: Spanned<String>,
}

/// The kind of each listed contract, by chain and address.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct BatchContracts(BTreeMap<(String, String), BatchKind>);

/// How a bundle reads content whose outermost contract it lists.
pub(crate) enum BatchReading<'a> {
    /// Every part is understood.
    Decoded { batch: &'a Batch, calls: &'a [TransactionFacts] },
    /// Some part is not. The facts carry no call, so that an ABI cannot decode it in another way.
    Opaque(Box<OpaqueFacts>),
}

impl BatchContracts {
    pub(super) fn load(
        source: &Source<'_>,
        rows: &[BatchToml],
        assets: &Assets,
        warnings: &Warnings,
    ) -> Result<Self, BundleError> {
        if let Some(row) = rows.first().filter(|_| warnings.edition().lacks(EditionRule::BatchPayouts)) {
            return Err(source.error(&row.kind, Problem::NeedsEditionThree { what: "`[[batch]]`" }));
        }
        if let Some(first_excess) = rows.get(BATCH_CONTRACTS_MAX) {
            let problem = Problem::TooLarge { what: "the number of batch contracts", limit: BATCH_CONTRACTS_MAX };
            return Err(source.error(&first_excess.kind, problem));
        }
        let mut contracts = BTreeMap::new();
        for row in rows {
            let parse = |name: &str| BatchKind::ALL.into_iter().find(|kind| kind.as_str() == name);
            let kind = source.value(&row.kind, "kind of batch contract", KIND_FORM, parse)?;
            let evm = |chain: &str| ExactNetwork::parse(chain).is_none().then(|| chain.to_owned());
            let chain = source.value(&row.chain, "chain for batches", "an EVM chain such as `eip155:1`", evm)?;
            if assets.find(&chain, &AssetRef::Native).is_none() {
                let known = "write a chain ID such as `eip155:1`, and list that chain's coin in assets.toml";
                return Err(source.error(&row.chain, Problem::UnknownName { what: "chain", name: chain, known }));
            }
            let address = address::read(source, &row.address, "contract", warnings)?;
            if contracts.insert((chain, address), kind).is_some() {
                let value = row.address.get_ref().clone();
                return Err(source.error(&row.address, Problem::Duplicate { what: "address", value }));
            }
        }
        Ok(Self(contracts))
    }

    /// The purpose for which a contract is listed.
    pub fn kind(&self, chain: &str, address: &str) -> Option<BatchKind> {
        self.0.get(&(chain.to_owned(), address.to_owned())).copied()
    }

    /// The address and the purpose of each listed contract.
    pub fn addresses(&self) -> impl Iterator<Item = (&str, BatchKind)> {
        self.0.iter().map(|((_, address), kind)| (address.as_str(), *kind))
    }

    /// One line of text for each entry.
    pub(crate) fn descriptions(&self) -> BTreeMap<String, Text> {
        let texts = self.0.iter().map(|((chain, address), kind)| {
            coded!("change.batch_contract", "{kind} contract {address} on {chain}", kind = kind.as_str())
        });
        texts.map(|text| (text.to_string(), text)).collect()
    }

    /// Reads content as a batch. Returns `None` if it is none, or if the bundle lists neither its outermost contract
    /// nor the Safe that it is for.
    pub(crate) fn read<'a>(&self, facts: &'a Facts) -> Option<BatchReading<'a>> {
        let batch = facts.batch()?;
        let chain = facts.chain();
        let (to, is_listed_safe) = match facts {
            Facts::TypedData(typed) => (&typed.contract, self.kind(chain, &typed.contract) == Some(BatchKind::Safe)),
            Facts::Opaque(opaque) => (&opaque.to, false),
            _ => return None,
        };
        if !is_listed_safe && !self.has(chain, batch.contracts.first()?) {
            return None;
        }
        let why = match (&batch.calls, self.unlisted(facts)) {
            (Ok(calls), None) => return Some(BatchReading::Decoded { batch, calls }),
            (Ok(_), Some(unlisted)) => unlisted,
            (Err(why), _) => why.clone(),
        };
        let why = format!("a batch that is not understood in full: {why}");
        Some(BatchReading::Opaque(Box::new(OpaqueFacts { fee_max: batch.fee_max, ..OpaqueFacts::new(chain, to, why) })))
    }

    /// Names the first contract that the bundle would have to list, for content that is otherwise a valid batch.
    pub(crate) fn unlisted(&self, facts: &Facts) -> Option<String> {
        let batch = facts.batch().filter(|batch| batch.calls.is_ok())?;
        let chain = facts.chain();
        let BatchContract { kind, address } = batch.contracts.iter().find(|contract| !self.has(chain, contract))?;
        Some(format!(
            "its payments are decoded only if contracts.toml has a [[batch]] entry of kind `{}` for {address} on {chain}",
            kind.as_str()
        ))
    }

    fn has(&self, chain: &str, contract: &BatchContract) -> bool {
        self.kind(chain, &contract.address) == Some(contract.kind)
    }
}
