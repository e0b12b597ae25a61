//! `abi/*.json`: the names and parameters of a contract's functions.
//!
//! Three formats are accepted: the Solidity compiler's output, the `abi` member of a Hardhat or Foundry artifact, and a
//! list of signatures (the human-readable ABI of ethers).
//!
//! Read-only functions are skipped. So are standard token functions such as ERC-20's `transfer`, because the nodes
//! decode them without an ABI.

mod kind;
mod signatures;

pub(crate) use kind::{ArgType, Value, record_schema};

use super::parse::{self, valid_name};
use crate::error::{BundleError, Problem, SourceLocation};
use alloy_dyn_abi::JsonAbiExt as _;
use alloy_json_abi::{JsonAbi, StateMutability};
use kind::UnsupportedArg;
use std::collections::BTreeMap;
use tally_domain::facts::STANDARD_SELECTORS;

/// The maximum file size. The ABIs of the largest contracts are about 100 KiB.
const ABI_MAX_BYTES: usize = 256 * 1024;

/// The maximum size of call data that is decoded, because approvers are shown all of it.
const CALL_MAX_BYTES: usize = 16 * 1024;

pub(super) type Abis = BTreeMap<String, Abi>;

/// The functions of a contract by selector. A function that cannot be decoded maps to the reason.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Abi(pub(super) BTreeMap<[u8; 4], Result<Function, String>>);

/// A function whose arguments can be decoded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Function {
    pub name: String,
    /// The name that is unique within the contract. It includes the parameter types if the function is overloaded.
    pub unique_name: String,
    pub args: Vec<(String, ArgType)>,
    /// The function definition that alloy uses for encoding and decoding.
    codec: alloy_json_abi::Function,
}

/// The relevant part of a Hardhat or Foundry artifact.
#[derive(serde::Deserialize)]
struct Artifact {
    abi: JsonAbi,
}

/// Returns `NAME` if the path has the form `abi/NAME.json`.
pub(crate) fn name_from_path(path: &str) -> Option<String> {
    valid_name(path.strip_prefix("abi/")?.strip_suffix(".json")?)
}

pub(super) fn load_all(files: &BTreeMap<String, Vec<u8>>) -> Result<Abis, BundleError> {
    let named = files.keys().filter_map(|path| Some((path, name_from_path(path)?)));
    named.map(|(path, name)| Ok((name, Abi::load(path, parse::text(files, path)?)?))).collect()
}

impl Abi {
    fn load(file: &str, text: &str) -> Result<Self, BundleError> {
        if text.len() > ABI_MAX_BYTES {
            let problem = Problem::TooLarge { what: "the size in bytes", limit: ABI_MAX_BYTES };
            return Err(BundleError::in_file(file, problem));
        }
        let mut functions = BTreeMap::new();
        for (name, overloads) in parse(file, text)?.functions {
            let is_unique = overloads.len() == 1;
            for codec in overloads {
                let selector = codec.selector().0;
                let is_read_only = matches!(codec.state_mutability, StateMutability::Pure | StateMutability::View);
                if is_read_only || STANDARD_SELECTORS.contains(&selector) {
                    continue;
                }
                let value = codec.signature();
                let unique_name = if is_unique { name.clone() } else { value.clone() };
                let function = match kind::parse_args(&codec.inputs) {
                    Ok(args) => Ok(Function { name: name.clone(), unique_name, args, codec }),
                    Err(UnsupportedArg::Type(why)) => Err(format!("{value}: {why}")),
                    Err(UnsupportedArg::Name(problem)) => return Err(BundleError::in_file(file, problem)),
                };
                if functions.insert(selector, function).is_some() {
                    let problem = Problem::Duplicate { what: "function or selector of", value };
                    return Err(BundleError::in_file(file, problem));
                }
            }
        }
        Ok(Self(functions))
    }

    /// The functions that can be decoded.
    pub(super) fn functions(&self) -> impl Iterator<Item = &Function> {
        self.0.values().flatten()
    }
}

impl Function {
    /// Decodes the arguments. Fails unless re-encoding them reproduces the call data exactly.
    pub(super) fn decode(&self, input: &[u8]) -> Result<Vec<(&str, Value)>, String> {
        if input.len() > CALL_MAX_BYTES {
            return Err(format!("call data of {} bytes; up to {CALL_MAX_BYTES} are looked into", input.len()));
        }
        let non_canonical = || format!("call whose data is not the one encoding of {}", self.codec.signature());
        let given = input.get(4..).and_then(|args| self.codec.abi_decode_input(args).ok()).ok_or_else(non_canonical)?;
        if self.codec.abi_encode_input(&given).ok().as_deref() != Some(input) {
            return Err(non_canonical());
        }
        let args = self.args.iter().zip(&given).map(|((name, kind), value)| {
            let read = kind
                .read(value)
                .map_err(|why| why.map_or_else(non_canonical, |why| format!("argument {name}: {why}")))?;
            Ok((name.as_str(), read))
        });
        args.collect()
    }

    /// The call data for these arguments, which are given as text.
    pub fn encode(&self, given: &[String]) -> Option<Vec<u8>> {
        let types =
            self.codec.inputs.iter().map(|p| alloy_dyn_abi::Specifier::resolve(p).ok()).collect::<Option<Vec<_>>>()?;
        if types.len() != given.len() {
            return None;
        }
        let values = types
            .iter()
            .zip(given)
            .map(|(sol_type, text)| sol_type.coerce_str(text).ok())
            .collect::<Option<Vec<_>>>()?;
        self.codec.abi_encode_input(&values).ok()
    }
}

/// Parses an ABI in any of the three accepted formats.
fn parse(file: &str, text: &str) -> Result<JsonAbi, BundleError> {
    let json_error = |e: serde_json::Error| json_error(file, &e);
    if signatures::is_human_readable(text) {
        let texts: Vec<String> = serde_json::from_str(text).map_err(json_error)?;
        return signatures::read(&texts).map_err(|message| BundleError::in_file(file, Problem::Abi { message }));
    }
    let abi = match text.trim_start().starts_with('{') {
        true => serde_json::from_str(text).map(|Artifact { abi }| abi),
        false => serde_json::from_str(text),
    };
    abi.map_err(json_error)
}

/// The message of the JSON reader without its position, because the error has a position of its own.
fn json_error(file: &str, e: &serde_json::Error) -> BundleError {
    let message = e.to_string();
    let message = message.split(" at line ").next().unwrap_or_default().to_owned();
    let location = Some(SourceLocation { line: e.line().max(1), column: e.column().max(1) });
    BundleError { file: file.into(), location, problem: Problem::Abi { message } }
}
