//! Parses the `opaque` table of a policy test case, and the batch contracts of its `transfer` table.

use super::Reader;
use tally_domain::facts::{
    Amount, BATCH_PAYMENTS_MAX, Batch, BatchContract, BatchKind, Expiry, OpaqueFacts, TransactionFacts,
};
use tally_domain::{ChainFamily, EditionRule, ExactNetwork};
use tally_policy::internals::KIND_FORM;
use tally_policy::{BundleError, Problem};
use toml::Spanned;

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct OpaqueToml {
    chain: Spanned<String>,
    to: Spanned<String>,
    instructions: Option<Spanned<Vec<String>>>,
    fee: Option<Spanned<String>>,
    /// The native coin that the transaction sends. Without it, rules see no value.
    value: Option<Spanned<String>>,
    /// Whether a Solana transaction with `instructions` has a durable nonce.
    #[serde(default)]
    durable: bool,
}

/// A contract that a batch goes through.
#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct BatchToml {
    kind: Spanned<String>,
    address: Spanned<String>,
}

impl Reader<'_> {
    pub(super) fn opaque(&self, row: &OpaqueToml) -> Result<OpaqueFacts, BundleError> {
        let chain = row.chain.get_ref();
        let instructions = row
            .instructions
            .as_ref()
            .map(|all| self.if_supported(EditionRule::OpaqueInstructions, "instructions", all))
            .transpose()?;
        let is_solana = ExactNetwork::of_chain(chain).is_some_and(|network| network.family() == ChainFamily::Solana);
        let expires = instructions.is_some() && is_solana && !row.durable;
        if let Some(value) = row.value.as_ref().filter(|_| self.bundle.edition().lacks(EditionRule::OpaqueOutlay)) {
            return Err(self.source.error(value, Problem::NeedsEditionFour { what: "value" }));
        }
        Ok(OpaqueFacts {
            value: row.value.as_ref().map(|value| self.fee(&row.chain, value)).transpose()?,
            instructions: instructions.map(|all| all.get_ref().clone()).unwrap_or_default(),
            fee_max: row.fee.as_ref().map_or(Ok(Amount::default()), |fee| self.fee(&row.chain, fee))?,
            expiry: if expires { Expiry::Blockhash } else { Expiry::Never },
            ..OpaqueFacts::new(chain, self.address(&row.to)?, "a case says so")
        })
    }

    pub(super) fn batch_contract(&self, row: &BatchToml) -> Result<BatchContract, BundleError> {
        let parse = |name: &str| BatchKind::ALL.into_iter().find(|kind| kind.as_str() == name);
        let kind = self.source.value(
            self.if_supported(EditionRule::BatchPayouts, "batch", &row.kind)?,
            "kind of batch contract",
            KIND_FORM,
            parse,
        )?;
        Ok(BatchContract { kind, address: self.address(&row.address)? })
    }
}

/// A transaction that calls the first of the contracts, which makes the payments of `inner`.
pub(super) fn batch(contracts: Vec<BatchContract>, inner: TransactionFacts) -> OpaqueFacts {
    let to = contracts.first().map(|outermost| outermost.address.clone()).unwrap_or_default();
    let call = OpaqueFacts::new(&inner.chain, to, "a batch that the case makes up");
    let fee_max = inner.fee_max;
    let fits = inner.movements.len() <= BATCH_PAYMENTS_MAX;
    let calls = fits.then(|| vec![inner]).ok_or_else(|| format!("it has more than {BATCH_PAYMENTS_MAX} payments"));
    OpaqueFacts { batch: Some(Box::new(Batch { contracts, calls, fee_max })), fee_max, ..call }
}
