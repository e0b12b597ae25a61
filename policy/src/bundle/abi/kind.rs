//! Maps the Solidity types and values of contract function arguments to the Cedar types and values that rules use.

use crate::error::Problem;
use alloy_dyn_abi::{DynSolType, DynSolValue};
use alloy_json_abi::Param;
use alloy_primitives::hex;
use std::collections::BTreeSet;
use tally_domain::facts::Amount;

/// The maximum number of arguments of a function, including tuple members.
const VALUES_MAX: usize = 32;

/// The maximum nesting depth of tuples. Rules must reach the same depth, and the length of an expression chain is
/// limited.
const DEPTH_MAX: usize = 4;

/// The maximum length of a dynamic or fixed-size array, because approvers are shown every element.
const LIST_MAX: usize = 64;

/// The maximum length of a string or bytes argument.
const TEXT_MAX_BYTES: usize = 1024;

/// The maximum length of an argument name or type name. Names in real contracts are much shorter.
const NAME_MAX_BYTES: usize = 64;

/// The widest unsigned integer type that always fits in Cedar's signed `Long`.
const LONG_UINT_BITS: usize = 56;

/// The widest signed integer type that fits in Cedar's `Long`.
const LONG_INT_BITS: usize = 64;

/// The type of an argument in rules.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ArgType {
    Address,
    Bool,
    /// An integer whose Solidity type always fits in Cedar's 64-bit `Long`.
    Long {
        signed: bool,
    },
    /// An integer that may overflow a `Long`. Rules see it as a string of decimal digits.
    Digits {
        signed: bool,
    },
    /// An amount of an asset. Rules see a decimal in whole units, such as 1.5 ETH, rather than wei.
    Units {
        symbol: String,
        decimals: u8,
    },
    /// `0x` and hex digits.
    Bytes,
    Text,
    /// An array. Rules see neither the order nor the number of its values.
    Set(Box<ArgType>),
    /// A tuple.
    Record(Vec<(String, ArgType)>),
}

/// The value of an argument.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Value {
    Address(String),
    Bool(bool),
    Long(i64),
    Units {
        amount: Amount,
        symbol: String,
        decimals: u8,
    },
    /// Digits, bytes or text.
    Text(String),
    Set(Vec<Value>),
    Record(Vec<(String, Value)>),
}

/// Why a function's arguments cannot be decoded.
pub(super) enum UnsupportedArg {
    /// An argument has a type that rules cannot represent.
    Type(String),
    /// An argument has a name that rules cannot refer to.
    Name(Problem),
}

/// The arguments of a function by name. Those without a name are `arg0`, `arg1` and so on.
pub(super) fn parse_args(params: &[Param]) -> Result<Vec<(String, ArgType)>, UnsupportedArg> {
    let mut budget = VALUES_MAX;
    parse_params(params, DEPTH_MAX, &mut budget)
}

fn parse_params(params: &[Param], depth: usize, budget: &mut usize) -> Result<Vec<(String, ArgType)>, UnsupportedArg> {
    let mut names = BTreeSet::new();
    let mut found = Vec::new();
    for (at, param) in params.iter().enumerate() {
        let name = if param.name.is_empty() { format!("arg{at}") } else { param.name.clone() };
        if name.len() > NAME_MAX_BYTES {
            let problem = Problem::TooLarge { what: "the length of an argument's name", limit: NAME_MAX_BYTES };
            return Err(UnsupportedArg::Name(problem));
        }
        if !names.insert(name.clone()) {
            return Err(UnsupportedArg::Name(Problem::Duplicate { what: "argument", value: name }));
        }
        found.push((name, param_type(param, depth, budget)?));
    }
    Ok(found)
}

fn param_type(param: &Param, depth: usize, budget: &mut usize) -> Result<ArgType, UnsupportedArg> {
    let unsupported = |why: &str| UnsupportedArg::Type(format!("its argument of type {} is not read: {why}", param.ty));
    *budget = budget.checked_sub(1).ok_or_else(|| unsupported("there are too many"))?;
    if param.ty == "tuple" {
        let depth = depth.checked_sub(1).ok_or_else(|| unsupported("it is too deep"))?;
        return Ok(ArgType::Record(parse_params(&param.components, depth, budget)?));
    }
    if param.ty.len() > NAME_MAX_BYTES {
        return Err(UnsupportedArg::Type("the name of a type is too long".into()));
    }
    let sol_type = DynSolType::parse(&param.ty).ok();
    let list = |element: &DynSolType| single_word_kind(element).map(|kind| ArgType::Set(Box::new(kind)));
    let kind = sol_type.as_ref().and_then(|sol_type| match sol_type {
        DynSolType::Bytes => Some(ArgType::Bytes),
        DynSolType::String => Some(ArgType::Text),
        DynSolType::Array(element) => list(element),
        DynSolType::FixedArray(element, length) if *length <= LIST_MAX => list(element),
        other => single_word_kind(other),
    });
    kind.ok_or_else(|| unsupported("only numbers, addresses, bytes, text, tuples of them, and lists of words are"))
}

/// Maps the types that occupy one word of call data. Only arrays of these are decoded. Elements of other types could
/// overlap, so a small input could expand into a very large value.
fn single_word_kind(sol_type: &DynSolType) -> Option<ArgType> {
    match sol_type {
        DynSolType::Address => Some(ArgType::Address),
        DynSolType::Bool => Some(ArgType::Bool),
        DynSolType::FixedBytes(_) => Some(ArgType::Bytes),
        DynSolType::Uint(bits) if *bits <= LONG_UINT_BITS => Some(ArgType::Long { signed: false }),
        DynSolType::Uint(_) => Some(ArgType::Digits { signed: false }),
        DynSolType::Int(bits) if *bits <= LONG_INT_BITS => Some(ArgType::Long { signed: true }),
        DynSolType::Int(_) => Some(ArgType::Digits { signed: true }),
        _ => None,
    }
}

impl ArgType {
    /// Whether the argument is an array, which rules see as a set.
    pub fn is_set(&self) -> bool {
        matches!(self, Self::Set(_))
    }

    /// The type in Cedar schema syntax.
    pub(crate) fn schema(&self) -> String {
        match self {
            Self::Address => "Address".into(),
            Self::Bool => "Bool".into(),
            Self::Long { .. } => "Long".into(),
            Self::Units { .. } => "decimal".into(),
            Self::Digits { .. } | Self::Bytes | Self::Text => "String".into(),
            Self::Set(element) => format!("Set<{}>", element.schema()),
            Self::Record(fields) => record_schema(fields),
        }
    }

    /// Returns an argument's value, or the reason that it cannot be decoded. `Err(None)` means a type mismatch.
    pub(super) fn read(&self, given: &DynSolValue) -> Result<Value, Option<String>> {
        match (self, given) {
            (Self::Address, DynSolValue::Address(a)) => Ok(Value::Address(hex::encode_prefixed(a))),
            (Self::Bool, DynSolValue::Bool(b)) => Ok(Value::Bool(*b)),
            (Self::Long { .. }, number) => Ok(Value::Long(digits(number)?.parse().map_err(|_| None)?)),
            (Self::Digits { .. }, number) => Ok(Value::Text(digits(number)?)),
            (Self::Units { symbol, decimals }, DynSolValue::Uint(n, bits)) if n.bit_len() <= *bits => {
                let amount = Amount(n.to_be_bytes());
                Ok(Value::Units { amount, symbol: symbol.clone(), decimals: *decimals })
            }
            (Self::Bytes, DynSolValue::FixedBytes(word, size)) => {
                let (bytes, rest) = word.split_at_checked(*size).ok_or(None)?;
                let padded = rest.iter().all(|b| *b == 0);
                padded.then(|| Value::Text(hex::encode_prefixed(bytes))).ok_or(None)
            }
            (Self::Bytes, DynSolValue::Bytes(bytes)) => Ok(Value::Text(hex::encode_prefixed(check_length(bytes)?))),
            (Self::Text, DynSolValue::String(text)) => {
                check_length(text.as_bytes())?;
                Ok(Value::Text(text.clone()))
            }
            (Self::Set(element), DynSolValue::Array(all) | DynSolValue::FixedArray(all)) => {
                if all.len() > LIST_MAX {
                    return Err(Some(format!("a list of {}; up to {LIST_MAX} are looked into", all.len())));
                }
                Ok(Value::Set(all.iter().map(|one| element.read(one)).collect::<Result<_, _>>()?))
            }
            (Self::Record(fields), tuple) => {
                let values = tuple.as_fixed_seq().filter(|values| values.len() == fields.len()).ok_or(None)?;
                let read = |((name, kind), value): (&(String, Self), _)| Ok((name.clone(), kind.read(value)?));
                Ok(Value::Record(fields.iter().zip(values).map(read).collect::<Result<_, Option<String>>>()?))
            }
            _ => Err(None),
        }
    }
}

/// `{ "name": Type, ... }`. Names are quoted: Solidity's may be Cedar's keywords.
pub(crate) fn record_schema(fields: &[(String, ArgType)]) -> String {
    let fields: Vec<_> = fields.iter().map(|(name, kind)| format!("\"{name}\": {}", kind.schema())).collect();
    format!("{{ {} }}", fields.join(", "))
}

/// Returns the number in decimal if it is in range for its type. alloy returns the whole word without checking that.
fn digits(number: &DynSolValue) -> Result<String, Option<String>> {
    match number {
        DynSolValue::Uint(n, bits) if n.bit_len() <= *bits => Ok(n.to_string()),
        DynSolValue::Int(n, bits) if usize::try_from(n.bits()).is_ok_and(|used| used <= *bits) => Ok(n.to_string()),
        _ => Err(None),
    }
}

fn check_length(bytes: &[u8]) -> Result<&[u8], Option<String>> {
    let length = bytes.len();
    if length > TEXT_MAX_BYTES {
        return Err(Some(format!("{length} bytes; up to {TEXT_MAX_BYTES} are looked into")));
    }
    Ok(bytes)
}
