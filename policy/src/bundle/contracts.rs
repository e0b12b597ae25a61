//! `contracts.toml`: which contracts have which ABI, and which of their arguments are amounts of which asset. The file
//! also lists the contracts of [batches](super::batches).

use super::abi::{Abi, Abis, ArgType, Function, Value, record_schema};
use super::address;
use super::assets::Assets;
use super::batches::{BatchContracts, BatchToml};
use super::parse::{self, NAME_FORM, Source, valid_name};
use super::warnings::Warnings;
use crate::error::{BundleError, Problem};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use tally_domain::facts::{Amount, AssetRef, OpaqueFacts, PERMIT2};
use toml::Spanned;

/// The maximum number of contracts.
const CONTRACTS_MAX: usize = 64;

/// The maximum number of functions across all contracts. Each is an action, and a rule that covers any action is
/// validated against all of them.
const FUNCTIONS_MAX: usize = 256;

/// The parent action of all contract calls.
pub const CALLS: &str = "sign_call";

/// The contracts that the file lists.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Contracts {
    /// Those with an ABI, by chain and address.
    with_abi: BTreeMap<(String, String), Contract>,
    pub batches: BatchContracts,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Contract {
    name: String,
    abi: Abi,
}

/// A decoded contract call.
pub(crate) struct Call<'a> {
    pub(crate) chain: &'a str,
    /// The contract's address.
    pub(crate) to: &'a str,
    pub(crate) contract: &'a str,
    pub(crate) function: &'a Function,
    pub(crate) args: Vec<(&'a str, Value)>,
    pub(crate) value: Amount,
    pub(crate) fee_max: Amount,
    pub(crate) nonce: u64,
    /// The ERC-8021 suffix of the call data, which credits the application that built the call. Empty if there is none.
    pub(crate) attribution: &'a str,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct ContractsToml {
    #[serde(default)]
    contract: Vec<ContractToml>,
    #[serde(default)]
    batch: Vec<BatchToml>,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct ContractToml {
    name: Spanned<String>,
    chain: Spanned<String>,
    address: Spanned<String>,
    abi: Spanned<String>,
    #[serde(default)]
    amounts: BTreeMap<Spanned<String>, Spanned<String>>,
}

impl Call<'_> {
    /// Returns the name of the call's Cedar action, `CONTRACT.FUNCTION`.
    pub(crate) fn action(&self) -> String {
        action(self.contract, self.function)
    }
}

/// Whether an action is a contract call. No other action has a dot in its name.
pub fn is_call(action: &str) -> bool {
    action.contains('.')
}

fn action(contract: &str, function: &Function) -> String {
    format!("{contract}.{}", function.unique_name)
}

impl Contracts {
    pub(super) fn load(
        file: &str,
        text: &str,
        abis: &Abis,
        assets: &Assets,
        warnings: &Warnings,
    ) -> Result<Self, BundleError> {
        let source = Source { file, text };
        let rows: ContractsToml = parse::toml(file, text)?;
        if let Some(first_excess) = rows.contract.get(CONTRACTS_MAX) {
            let problem = Problem::TooLarge { what: "the number of contracts", limit: CONTRACTS_MAX };
            return Err(source.error(&first_excess.name, problem));
        }
        let mut contracts = BTreeMap::new();
        let mut names = BTreeSet::new();
        let mut functions = 0;
        for row in &rows.contract {
            let (location, contract) = read(&source, row, abis, assets, warnings)?;
            functions += contract.abi.functions().count();
            if functions > FUNCTIONS_MAX {
                let problem = Problem::TooLarge { what: "the number of functions", limit: FUNCTIONS_MAX };
                return Err(source.error(&row.abi, problem));
            }
            if !names.insert(contract.name.clone()) {
                let value = contract.name;
                return Err(source.error(&row.name, Problem::Duplicate { what: "contract", value }));
            }
            if contracts.insert(location, contract).is_some() {
                let value = row.address.get_ref().clone();
                return Err(source.error(&row.address, Problem::Duplicate { what: "address", value }));
            }
        }
        Ok(Self { with_abi: contracts, batches: BatchContracts::load(&source, &rows.batch, assets, warnings)? })
    }

    /// The call that an opaque transaction makes, or why it is not understood. `None` if it calls none of these
    /// contracts.
    pub(crate) fn decode_call<'a>(&'a self, opaque: &'a OpaqueFacts) -> Option<Result<Call<'a>, String>> {
        let call = opaque.call.as_ref()?;
        let contract = self.with_abi.get(&(opaque.chain.clone(), opaque.to.clone()))?;
        let unknown = || Err(format!("{}, which the ABI of contract {} has not", opaque.description, contract.name));
        let function = match call.input.first_chunk().and_then(|selector| contract.abi.0.get(selector)) {
            None => return Some(unknown()),
            Some(Err(reason)) => return Some(Err(format!("call of contract {}, {reason}", contract.name))),
            Some(Ok(function)) => function,
        };
        // Try the whole data first: an argument may end with the same bytes as an attribution.
        let attributed = || {
            let (length, to) = call.attribution.as_ref()?;
            Some((function.decode(call.input.get(..*length)?).ok()?, to.as_str()))
        };
        let read = function.decode(&call.input).map(|args| (args, "")).or_else(|why| attributed().ok_or(why));
        Some(read.map(|(args, attribution)| Call {
            chain: &opaque.chain,
            to: &opaque.to,
            contract: &contract.name,
            function,
            args,
            value: call.value,
            fee_max: call.fee_max,
            nonce: call.nonce,
            attribution,
        }))
    }

    /// The contract of that name, and its functions: (chain, address, functions).
    pub fn by_name(&self, name: &str) -> Option<(&str, &str, impl Iterator<Item = &Function>)> {
        let ((chain, address), contract) = self.with_abi.iter().find(|(_, contract)| contract.name == name)?;
        Some((chain, address, contract.abi.functions()))
    }

    /// The functions that an action covers, each with its contract's chain and address.
    pub fn functions_of<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (&'a str, &'a str, &'a Function)> {
        self.with_abi.iter().flat_map(move |((chain, address), contract)| {
            let covered = contract.abi.functions().filter(move |f| name == CALLS || action(&contract.name, f) == name);
            covered.map(|function| (chain.as_str(), address.as_str(), function))
        })
    }

    /// Whether both list the same contracts with the same ABIs. Batch contracts are not compared.
    pub(crate) fn has_same_abis(&self, other: &Self) -> bool {
        self.with_abi == other.with_abi
    }

    /// Whether a function of any contract has the name.
    pub(crate) fn has_method(&self, name: &str) -> bool {
        self.with_abi.values().flat_map(|contract| contract.abi.functions()).any(|function| function.name == name)
    }

    /// The kind of the argument at that path, for each function that has one.
    pub(crate) fn arguments(&self, path: &[&str]) -> Vec<&ArgType> {
        let functions = self.with_abi.values().flat_map(|contract| contract.abi.functions());
        functions.filter_map(|function| argument_type_at(&function.args, path)).collect()
    }

    /// Each contract, and the number of its functions that can be decoded.
    pub(crate) fn function_counts(&self) -> BTreeMap<String, usize> {
        self.with_abi.values().map(|c| (c.name.clone(), c.abi.functions().count())).collect()
    }

    /// Returns Cedar schema text that declares one action for each decodable contract function.
    pub(crate) fn schema(&self) -> String {
        let mut text = String::new();
        for contract in self.with_abi.values() {
            for function in contract.abi.functions() {
                let action = action(&contract.name, function);
                let args = record_schema(&function.args);
                // Writing to a string does not fail.
                let _ = write!(
                    text,
                    "\naction \"{action}\" in [\"{CALLS}\"] appliesTo {{\n    principal: Client,\n    resource: Key,\n    \
                     context: {{\n        tx: {{\n            chain: String,\n            contract: Address,\n            \
                     method: String,\n            args: {args},\n            value: decimal,\n            fee: decimal,\n        \
                     }},\n        now: Now,\n    }},\n}};\n"
                );
            }
        }
        text
    }
}

fn read(
    source: &Source<'_>,
    row: &ContractToml,
    abis: &Abis,
    assets: &Assets,
    warnings: &Warnings,
) -> Result<((String, String), Contract), BundleError> {
    let name = source.value(&row.name, "contract name", NAME_FORM, valid_name)?;
    let chain = row.chain.get_ref().clone();
    if assets.find(&chain, &AssetRef::Native).is_none() {
        return Err(source.error(&row.chain, Problem::NoNativeCoin { chain }));
    }
    let address = address::read(source, &row.address, "contract", warnings)?;
    if address == PERMIT2 {
        let want = "Permit2 cannot be given an ABI; its supported functions are decoded without one";
        return Err(source.error(&row.address, Problem::Value { what: "contract", given: address, want }));
    }
    let hint = "ABIs are the files abi/*.json of the bundle";
    let unknown = |setting: &Spanned<String>, what, hint| {
        source.error(setting, Problem::UnknownName { what, name: setting.get_ref().clone(), known: hint })
    };
    let mut abi = abis.get(row.abi.get_ref()).cloned().ok_or_else(|| unknown(&row.abi, "ABI", hint))?;
    for (path, symbol) in &row.amounts {
        let found = assets.contract_decimals(&chain, symbol.get_ref());
        let hint = "a chain's assets are defined in assets.toml";
        let decimals = found.ok_or_else(|| unknown(symbol, "asset", hint))?;
        let form =
            "an amount is written FUNCTION.ARGUMENT, with the names from the ABI, and must be an unsigned integer";
        let kind = argument(&mut abi, path.get_ref()).ok_or_else(|| unknown(path, "amount", form))?;
        *kind = ArgType::Units { symbol: symbol.get_ref().clone(), decimals };
    }
    Ok(((chain, address), Contract { name, abi }))
}

fn argument_type_at<'a>(fields: &'a [(String, ArgType)], path: &[&str]) -> Option<&'a ArgType> {
    let (name, rest) = path.split_first()?;
    match fields.iter().find(|(field, _)| field == name)? {
        (_, ArgType::Record(inner)) if !rest.is_empty() => argument_type_at(inner, rest),
        (_, kind) => rest.is_empty().then_some(kind),
    }
}

/// Finds the unsigned integer argument at this path, which may lead into tuples.
fn argument<'a>(abi: &'a mut Abi, path: &str) -> Option<&'a mut ArgType> {
    let (unique_name, path) = path.split_once('.')?;
    let function = abi.0.values_mut().flatten().find(|function| function.unique_name == unique_name)?;
    let mut fields = &mut function.args;
    let mut names = path.split('.').peekable();
    loop {
        let name = names.next()?;
        let (_, kind) = fields.iter_mut().find(|(field, _)| field == name)?;
        match (kind, names.peek()) {
            (ArgType::Record(inner), Some(_)) => fields = inner,
            (kind @ (ArgType::Long { signed: false } | ArgType::Digits { signed: false }), None) => return Some(kind),
            _ => return None,
        }
    }
}
