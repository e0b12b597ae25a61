//! Parses policy test cases for EVM chains: transfers, allowances, typed data, and calls of contracts.

use super::opaque::{BatchToml, batch};
use super::{Reader, TIME_FORM, parse_utc};
use tally_domain::EditionRule;
use tally_domain::facts::{
    Allowance, AllowanceCap, Amount, AssetRef, BATCH_PAYMENTS_MAX, BatchKind, CANCEL_NONCE, Facts, Movement,
    OpaqueFacts, Paths, TransactionFacts, TypedDataFacts, UndecodedCall,
};
use tally_policy::internals::network_in;
use tally_policy::{BundleError, Problem};
use toml::Spanned;
use toml::value::Datetime;

/// The maximum repeat count of one movement outside a batch, which equals the maximum number of outputs in a transaction.
const TIMES_MAX: usize = 256;

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct TransferToml {
    chain: Spanned<String>,
    method: Option<String>,
    asset: Spanned<String>,
    item: Option<Spanned<String>>,
    amount: Spanned<String>,
    from: Option<Spanned<String>>,
    from_path: Option<Spanned<String>>,
    to: Option<Spanned<String>>,
    to_path: Option<Spanned<String>>,
    fee: Spanned<String>,
    /// The contracts that make the payments, the outermost first.
    #[serde(default)]
    batch: Vec<BatchToml>,
    /// Further movements of the same transaction.
    #[serde(default)]
    also: Vec<MovementToml>,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct MovementToml {
    asset: Spanned<String>,
    amount: Spanned<String>,
    to: Option<Spanned<String>>,
    to_path: Option<Spanned<String>>,
    times: Option<Spanned<usize>>,
}

/// An allowance granted by a transaction or, if `domain` is set, by typed data.
#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct AllowanceToml {
    chain: Spanned<String>,
    method: String,
    domain: Option<String>,
    contract: Option<Spanned<String>>,
    asset: Spanned<String>,
    item: Option<Spanned<String>>,
    amount: Option<Spanned<String>>,
    #[serde(default)]
    unlimited: bool,
    owner: Option<Spanned<String>>,
    spender: Spanned<String>,
    deadline: Option<Spanned<Datetime>>,
    expires: Option<Spanned<Datetime>>,
    fee: Option<Spanned<String>>,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct TypedDataToml {
    chain: String,
    domain: String,
    #[serde(default)]
    version: String,
    contract: Option<Spanned<String>>,
    #[serde(default)]
    salt: String,
    primary: String,
    #[serde(default)]
    fields: Vec<Spanned<String>>,
}

/// A call of a contract in `contracts.toml`. Arguments are given as text: numbers in the contract's own units, tuples
/// in `()` and lists in `[]`.
#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct CallToml {
    contract: Spanned<String>,
    function: Spanned<String>,
    #[serde(default)]
    args: Vec<String>,
    value: Option<Spanned<String>>,
    fee: Spanned<String>,
}

impl Reader<'_> {
    pub(super) fn call(&self, row: &CallToml) -> Result<OpaqueFacts, BundleError> {
        let contract = self.bundle.contracts().by_name(row.contract.get_ref());
        let (chain, to, mut functions) = contract
            .ok_or_else(|| self.unknown(&row.contract, "contract", "contracts are defined in contracts.toml"))?;
        let function = functions.find(|function| function.unique_name == *row.function.get_ref()).ok_or_else(|| {
            let hint = "the function must be in the contract's ABI, and be neither read-only nor part of a token \
                 standard such as ERC-20";
            self.unknown(&row.function, "function", hint)
        })?;
        let input = function.encode(&row.args).ok_or_else(|| {
            let given = row.args.join(", ");
            let want = "one string per function argument, matching its type";
            self.source.error(&row.function, Problem::Value { what: "list of arguments", given, want })
        })?;
        let chain = Spanned::new(row.contract.span(), chain.to_owned());
        let fee_max = self.fee(&chain, &row.fee)?;
        let value = row.value.as_ref().map_or(Ok(Amount::from(0)), |value| self.fee(&chain, value))?;
        let call = Some(UndecodedCall { value, input, fee_max, nonce: 0, attribution: None });
        Ok(OpaqueFacts {
            call,
            fee_max,
            value: Some(value),
            ..OpaqueFacts::new(chain.into_inner(), to, "a call that the case makes up")
        })
    }

    pub(super) fn transfer(&self, row: &TransferToml) -> Result<Facts, BundleError> {
        let chain = row.chain.get_ref();
        if network_in(self.bundle.edition(), chain).is_some()
            && self.bundle.edition().has(EditionRule::BitcoinAndSolana)
        {
            let given = chain.clone();
            let want = "an EVM chain; a case for Bitcoin, Solana or Tron uses `spend`";
            return Err(self.source.error(&row.chain, Problem::Value { what: "chain for a transfer", given, want }));
        }
        let contracts = row.batch.iter().map(|one| self.batch_contract(one)).collect::<Result<Vec<_>, _>>()?;
        // A Safe or an account pays from its own address, which has no path.
        let account = contracts.iter().find(|one| matches!(one.kind, BatchKind::Safe | BatchKind::Account));
        // The decoder gives a cancellation no paths.
        let is_cancellation = row.method.as_deref() == Some(CANCEL_NONCE);
        let payer = self.paying_path(row.from_path.as_ref())?.filter(|_| account.is_none() && !is_cancellation);
        let account = account.map(|one| one.address.clone()).unwrap_or_default();
        let (asset, amount) = self.asset(chain, &row.asset, row.item.as_ref(), &row.amount)?;
        let from = row.from.as_ref().map_or(Ok(account.clone()), |from| self.address(from))?;
        let (to, to_path) = self.payee(&row.asset, row.to.as_ref(), row.to_path.as_ref())?;
        let paths = Paths { from: payer.clone().filter(|_| from.is_empty() || row.from_path.is_some()), to: to_path };
        let mut movements = vec![Movement { asset, amount, from, to, paths }];
        let times_max = if contracts.is_empty() { TIMES_MAX } else { BATCH_PAYMENTS_MAX };
        for also in &row.also {
            let times = also.times.as_ref().map_or(1, |times| *times.get_ref());
            let (asset, amount) = self.asset(chain, &also.asset, None, &also.amount)?;
            let (to, to_path) = self.payee(&also.asset, also.to.as_ref(), also.to_path.as_ref())?;
            let paths = Paths { from: payer.clone(), to: to_path };
            let movement = Movement { asset, amount, from: account.clone(), to, paths };
            movements.extend(std::iter::repeat_n(movement, times.min(times_max)));
        }
        let transaction = TransactionFacts {
            chain: chain.clone(),
            method: row.method.clone().unwrap_or_else(|| "transfer".into()),
            movements,
            allowances: Vec::new(),
            fee_max: self.fee(&row.chain, &row.fee)?,
            nonce: 0,
            attribution: String::new(),
        };
        Ok(if contracts.is_empty() {
            Facts::Transaction(transaction)
        } else {
            Facts::Opaque(batch(contracts, transaction))
        })
    }

    pub(super) fn allowance(&self, row: &AllowanceToml) -> Result<Facts, BundleError> {
        let chain = row.chain.get_ref();
        let (asset, cap) = match (&row.amount, row.unlimited) {
            (Some(amount), false) => {
                let (asset, amount) = self.asset(chain, &row.asset, row.item.as_ref(), amount)?;
                (asset, AllowanceCap::UpTo(amount))
            }
            (None, true) => (self.lookup_asset(chain, &row.asset)?.0, AllowanceCap::Unlimited),
            (Some(_), true) | (None, false) => {
                let given = row.asset.get_ref().clone();
                let want = "either an `amount` or `unlimited = true`";
                return Err(self.source.error(&row.asset, Problem::Value { what: "allowance", given, want }));
            }
        };
        let contract = self.optional_address(row.contract.as_ref())?;
        let registry_contract =
            if contract.is_empty() { asset.contract().unwrap_or_default().to_owned() } else { contract };
        let allowance = Allowance {
            asset,
            cap,
            owner: self.optional_address(row.owner.as_ref())?,
            registry: registry_contract.clone(),
            spender: self.address(&row.spender)?,
            submit_by: row.deadline.as_ref().map(|at| self.seconds(at)).transpose()?,
            expires_at: row.expires.as_ref().map(|at| self.seconds(at)).transpose()?,
        };
        let chain = chain.clone();
        let allowances = vec![allowance];
        Ok(match &row.domain {
            Some(name) => Facts::TypedData(TypedDataFacts {
                chain,
                name: name.clone(),
                version: String::new(),
                contract: registry_contract,
                salt: String::new(),
                primary_type: row.method.clone(),
                allowances,
                authorization: None,
                safe: None,
                batch: None,
                on_behalf: None,
                fields: Vec::new(),
            }),
            None => Facts::Transaction(TransactionFacts {
                chain,
                method: row.method.clone(),
                movements: Vec::new(),
                allowances,
                fee_max: row.fee.as_ref().map_or(Ok(Amount::from(0)), |fee| self.fee(&row.chain, fee))?,
                nonce: 0,
                attribution: String::new(),
            }),
        })
    }

    pub(super) fn typed_data(&self, row: &TypedDataToml) -> Result<TypedDataFacts, BundleError> {
        let field = |given: &Spanned<String>| {
            let split = |s: &str| s.split_once('=').map(|(path, value)| (path.to_owned(), value.to_owned()));
            self.source.value(given, "typed data value", "`path=value`", split)
        };
        Ok(TypedDataFacts {
            chain: row.chain.clone(),
            name: row.domain.clone(),
            version: row.version.clone(),
            contract: self.optional_address(row.contract.as_ref())?,
            salt: row.salt.clone(),
            primary_type: row.primary.clone(),
            allowances: Vec::new(),
            authorization: None,
            safe: None,
            batch: None,
            on_behalf: None,
            fields: row.fields.iter().map(field).collect::<Result<_, _>>()?,
        })
    }

    fn asset(
        &self,
        chain: &str,
        symbol: &Spanned<String>,
        item: Option<&Spanned<String>>,
        amount: &Spanned<String>,
    ) -> Result<(AssetRef, Amount), BundleError> {
        let (asset, decimals) = self.lookup_asset(chain, symbol)?;
        let amount = Amount::from(self.units(amount, decimals)?);
        let Some(item) = item else { return Ok((asset, amount)) };
        let number = |s: &str| s.parse().ok().map(u128::into);
        let id = self.source.value(item, "NFT ID", "decimal digits in quotes", number)?;
        Ok((AssetRef::Item { contract: asset.contract().unwrap_or_default().to_owned(), id }, amount))
    }

    pub(super) fn lookup_asset(&self, chain: &str, symbol: &Spanned<String>) -> Result<(AssetRef, u8), BundleError> {
        let found = self.bundle.assets.by_symbol(chain, symbol.get_ref());
        found.ok_or_else(|| self.unknown(symbol, "asset", "a chain's assets are defined in assets.toml"))
    }

    pub(super) fn fee(&self, chain: &Spanned<String>, fee: &Spanned<String>) -> Result<Amount, BundleError> {
        let native = self.bundle.assets.find(chain.get_ref(), &AssetRef::Native);
        let native = native.ok_or_else(|| self.unknown(chain, "chain", "chains are defined in assets.toml"))?;
        Ok(Amount::from(self.units(fee, native.decimals)?))
    }

    pub(super) fn optional_address(&self, address: Option<&Spanned<String>>) -> Result<String, BundleError> {
        address.map_or(Ok(String::new()), |address| self.address(address))
    }

    fn seconds(&self, at: &Spanned<Datetime>) -> Result<u64, BundleError> {
        let given = || at.get_ref().to_string();
        let problem = || Problem::Value { what: "time", given: given(), want: TIME_FORM };
        parse_utc(at.get_ref()).map(|at| at.0 / 1_000).ok_or_else(|| self.source.error(at, problem()))
    }
}
