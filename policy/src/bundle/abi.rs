//! `abi/*.json`: the names and parameters of a contract's functions.
//!
//! Three formats are accepted: the Solidity compiler's output, the `abi` member of a Hardhat or Foundry artifact, and a
//! list of signatures (the human-readable ABI of ethers).
//!
//! Read-only functions are skipped. So are standard functions, because their meaning is fixed.

mod kind;
mod signatures;

pub(crate) use kind::{Kind, Value, record_schema};

use super::reading::{self, plain_name};
use crate::error::{BundleError, Problem, SourceLocation};
use alloy_dyn_abi::JsonAbiExt as _;
use alloy_json_abi::{JsonAbi, StateMutability};
use kind::Unread;
use std::collections::BTreeMap;
use tally_domain::facts::STANDARD_SELECTORS;

/// The maximum file size. The ABIs of the largest contracts are about 100 KiB.
const ABI_MAX_BYTES: usize = 256 * 1024;

/// The maximum size of call data that is decoded, because approvers are shown all of it.
const CALL_MAX_BYTES: usize = 16 * 1024;

/// ABIs by name.
pub(super) type Abis = BTreeMap<String, Abi>;

/// The functions of a contract by selector. A function that cannot be decoded maps to the reason.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Abi(pub(super) BTreeMap<[u8; 4], Result<Function, String>>);

/// A function whose arguments can be decoded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Function {
    /// Its name.
    pub(crate) name: String,
    /// The name that is unique within the contract. It includes the parameter types if the function is overloaded.
    pub(crate) word: String,
    pub(crate) args: Vec<(String, Kind)>,
    /// The function definition that alloy uses for encoding and decoding.
    codec: alloy_json_abi::Function,
}

/// The relevant part of a Hardhat or Foundry artifact.
#[derive(serde::Deserialize)]
struct Artifact {
    abi: JsonAbi,
}

/// The name of the ABI in the file of this path.
pub(crate) fn name_of(path: &str) -> Option<String> {
    plain_name(path.strip_prefix("abi/")?.strip_suffix(".json")?)
}

/// All ABIs of a bundle.
pub(super) fn load_all(files: &BTreeMap<String, Vec<u8>>) -> Result<Abis, BundleError> {
    let named = files.keys().filter_map(|path| Some((path, name_of(path)?)));
    named.map(|(path, name)| Ok((name, Abi::load(path, reading::text(files, path)?)?))).collect()
}

impl Abi {
    fn load(file: &str, text: &str) -> Result<Self, BundleError> {
        if text.len() > ABI_MAX_BYTES {
            let problem = Problem::TooLarge { what: "the size in bytes", limit: ABI_MAX_BYTES };
            return Err(BundleError::whole(file, problem));
        }
        let mut functions = BTreeMap::new();
        for (name, overloads) in parse(file, text)?.functions {
            let alone = overloads.len() == 1;
            for codec in overloads {
                let selector = codec.selector().0;
                let reads = matches!(codec.state_mutability, StateMutability::Pure | StateMutability::View);
                if reads || STANDARD_SELECTORS.contains(&selector) {
                    continue;
                }
                let value = codec.signature();
                let word = if alone { name.clone() } else { value.clone() };
                let function = match kind::of_args(&codec.inputs) {
                    Ok(args) => Ok(Function { name: name.clone(), word, args, codec }),
                    Err(Unread::Type(why)) => Err(format!("{value}: {why}")),
                    Err(Unread::Name(problem)) => return Err(BundleError::whole(file, problem)),
                };
                if functions.insert(selector, function).is_some() {
                    let problem = Problem::Duplicate { what: "function or selector of", value };
                    return Err(BundleError::whole(file, problem));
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
    pub(super) fn read(&self, input: &[u8]) -> Result<Vec<(&str, Value)>, String> {
        if input.len() > CALL_MAX_BYTES {
            return Err(format!("call data of {} bytes; up to {CALL_MAX_BYTES} are looked into", input.len()));
        }
        let unlike = || format!("call whose data is not the one encoding of {}", self.codec.signature());
        let given = input.get(4..).and_then(|args| self.codec.abi_decode_input(args).ok()).ok_or_else(unlike)?;
        if self.codec.abi_encode_input(&given).ok().as_deref() != Some(input) {
            return Err(unlike());
        }
        let args = self.args.iter().zip(&given).map(|((name, kind), value)| {
            let read =
                kind.read(value).map_err(|why| why.map_or_else(unlike, |why| format!("argument {name}: {why}")))?;
            Ok((name.as_str(), read))
        });
        args.collect()
    }

    /// The call data for these arguments, which are given as text.
    pub(crate) fn write(&self, given: &[String]) -> Option<Vec<u8>> {
        let types =
            self.codec.inputs.iter().map(|p| alloy_dyn_abi::Specifier::resolve(p).ok()).collect::<Option<Vec<_>>>()?;
        if types.len() != given.len() {
            return None;
        }
        let values = types.iter().zip(given).map(|(of, text)| of.coerce_str(text).ok()).collect::<Option<Vec<_>>>()?;
        self.codec.abi_encode_input(&values).ok()
    }
}

/// Reads an ABI in any of its forms.
fn parse(file: &str, text: &str) -> Result<JsonAbi, BundleError> {
    let not_json = |e: serde_json::Error| not_json(file, &e);
    if signatures::are_in(text) {
        let texts: Vec<String> = serde_json::from_str(text).map_err(not_json)?;
        return signatures::read(&texts).map_err(|message| BundleError::whole(file, Problem::Abi { message }));
    }
    let abi = match text.trim_start().starts_with('{') {
        true => serde_json::from_str(text).map(|Artifact { abi }| abi),
        false => serde_json::from_str(text),
    };
    abi.map_err(not_json)
}

/// The message of the JSON reader without its position, because the error has a position of its own.
fn not_json(file: &str, e: &serde_json::Error) -> BundleError {
    let message = e.to_string();
    let message = message.split(" at line ").next().unwrap_or_default().to_owned();
    let place = Some(SourceLocation { line: e.line().max(1), column: e.column().max(1) });
    BundleError { file: file.into(), place, problem: Problem::Abi { message } }
}
