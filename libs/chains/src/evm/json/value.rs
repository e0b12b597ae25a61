//! Parses the values of a JSON transaction in the formats that Ethereum libraries produce: numbers, bytes, addresses
//! and access lists.

use super::error::BadTransactionRequest as Bad;
use crate::UnsupportedType;
use crate::evm::AccessListItem;
use crate::excerpt::excerpt;
use crate::json::{BIGINT, decimal, is_exact};
use crate::parse_evm_address_on;
use alloy_primitives::{U256, hex};
use serde_json::{Map, Value};
use std::borrow::Cow;

/// `BigInt` suffixes: the one that ox writes in JSON, and JavaScript's own.
const BIGINT_SUFFIXES: [&str; 2] = ["#__bigint", "n"];

/// Members that hold the number in big-integer wrapper objects. ethers 5 writes `{"type":"BigNumber","hex":"0x1"}`,
/// ethers 4 `{"_hex":"0x1"}`, and `JSON.stringify` replacers such as wagmi's `{"__type":"bigint","value":"1"}`.
const BIGINT_MEMBERS: [&str; 6] = ["hex", "_hex", "value", "__value", BIGINT, "bigint"];

/// Type markers that such an object may also contain.
const BIGINT_MARKS: [&str; 4] = ["type", "__type", "_type", "_isBigNumber"];

pub(super) fn number(field: &str, value: &Value) -> Result<U256, Bad> {
    let as_written = value.get(BIGINT).and_then(Value::as_str);
    let given = || excerpt(&as_written.map_or_else(|| value.to_string(), str::to_owned));
    let bad = || Bad::Number { field: field.into(), given: given() };
    let rounded = || Bad::Rounded { field: field.into(), given: given() };
    // The digits are already validated, so parsing can fail only by overflow.
    let parse_u256 =
        |digits: &str, radix| U256::from_str_radix(digits, radix).map_err(|_| Bad::TooLarge { field: field.into() });
    let text = match value {
        Value::Number(n) => Cow::Owned(n.to_string()),
        Value::String(text) => Cow::Borrowed(text.as_str()),
        Value::Object(object) => Cow::Borrowed(unwrap_bigint(object).ok_or_else(bad)?),
        _ => return Err(bad()),
    };
    let (digits, radix) = match text.strip_prefix("0x").or_else(|| text.strip_prefix("0X")) {
        Some(hex) => (hex, 16),
        None => (BIGINT_SUFFIXES.iter().find_map(|end| text.strip_suffix(end)).unwrap_or(&text), 10),
    };
    if !digits.is_empty() && digits.bytes().all(|b| char::from(b).is_digit(radix)) {
        return parse_u256(digits, radix.into());
    }
    match integer_digits(digits).filter(|_| radix == 10) {
        // A point or exponent is allowed only in a JSON number, not in a string.
        Some(integer_digits) if !value.is_string() && is_exact(&integer_digits) => parse_u256(&integer_digits, 10),
        Some(_) => Err(rounded()),
        None => Err(bad()),
    }
}

/// Parses the transaction's value in wei. web3.js writes zero as `0x`.
pub(super) fn wei(field: &str, value: &Value) -> Result<U256, Bad> {
    if value == "0x" { Ok(U256::ZERO) } else { number(field, value) }
}

/// The digits of a whole number that is written with a point or an exponent: programs that have computed with fractions
/// write `21000.0`, and Python's `json.dumps(0.01 * 10**18)` gives `1e+16`.
fn integer_digits(number: &str) -> Option<String> {
    let (digits, zeros) = decimal(number)?;
    let zeros = usize::try_from(zeros).ok().filter(|zeros| *zeros <= f64::MAX_10_EXP as usize)?;
    Some(if digits.is_empty() { "0".to_owned() } else { digits + &"0".repeat(zeros) })
}

fn unwrap_bigint(object: &Map<String, Value>) -> Option<&str> {
    let known = |name: &String| BIGINT_MARKS.contains(&name.as_str()) || BIGINT_MEMBERS.contains(&name.as_str());
    let mut numbers = BIGINT_MEMBERS.iter().filter_map(|name| object.get(*name));
    match (object.keys().all(known), numbers.next(), numbers.next()) {
        (true, Some(Value::String(text)), None) => Some(text),
        _ => None,
    }
}

pub(super) fn uint<T: TryFrom<U256>>(field: &str, value: &Value) -> Result<T, Bad> {
    T::try_from(number(field, value)?).map_err(|_| Bad::TooLarge { field: field.into() })
}

/// The type: its number (EIP-2718), or the name that viem and alloy have for it.
pub(super) fn kind(field: &str, value: &Value) -> Result<u64, Bad> {
    let type_name = value.as_str().map(|name| name.to_ascii_lowercase().replace('-', ""));
    let refusal = |kind: Option<_>| kind.map_or(Bad::Type, |kind| Bad::Unsupported { field: field.into(), kind });
    match type_name.as_deref() {
        Some("legacy") => Ok(0),
        Some("eip2930") => Ok(1),
        Some("eip1559") => Ok(2),
        Some(name) if name.starts_with(|c: char| c.is_ascii_alphabetic()) => {
            Err(refusal(UnsupportedType::from_name(name)))
        }
        _ => match uint(field, value)? {
            kind @ 0..=2 => Ok(kind),
            other => Err(refusal(UnsupportedType::from_number(other))),
        },
    }
}

/// The chains that web3.js has names for (`ValidChains`).
const CHAIN_NAMES: [(&str, u64); 6] =
    [("mainnet", 1), ("ropsten", 3), ("rinkeby", 4), ("goerli", 5), ("kovan", 42), ("sepolia", 11_155_111)];

/// Parses a chain ID from a number, a CAIP-2 ID, an object with an `id` member (viem) or a chain name (web3.js).
pub(super) fn chain_id(field: &str, value: &Value) -> Result<u64, Bad> {
    let id_for_name =
        |text: &str| CHAIN_NAMES.iter().find(|(name, _)| name.eq_ignore_ascii_case(text)).map(|(_, id)| *id);
    match value {
        Value::Object(chain) if chain.contains_key("id") => uint(field, chain.get("id").unwrap_or(&Value::Null)),
        // CAIP-2, as it is written everywhere else here.
        Value::String(text) if text.starts_with("eip155:") => uint(field, &text.replacen("eip155:", "", 1).into()),
        Value::String(text) if text.starts_with(char::is_alphabetic) => {
            id_for_name(text).ok_or_else(|| Bad::ChainName { field: field.into(), given: excerpt(&value.to_string()) })
        }
        _ => uint(field, value),
    }
}

/// Reads the `JSON.stringify` form of a Node.js `Buffer`: `{"type":"Buffer","data":[1,2]}`.
fn buffer(value: &Value) -> Option<Vec<u8>> {
    let object = value.as_object().filter(|object| object.len() == 2)?;
    let bytes = object.get("data").filter(|_| object.get("type").is_some_and(|class| class == "Buffer"))?;
    bytes.as_array()?.iter().map(|byte| byte.as_u64()?.try_into().ok()).collect()
}

pub(super) fn bytes(field: &str, value: &Value) -> Result<Vec<u8>, Bad> {
    let bad = |what| Bad::Hex { field: field.into(), what };
    if let Some(bytes) = buffer(value) {
        return Ok(bytes);
    }
    let text = value.as_str().ok_or_else(|| bad(format!("{} is not a string", excerpt(&value.to_string()))))?;
    let digits = text.strip_prefix("0x").unwrap_or(text);
    if let Some((at, c)) = digits.char_indices().find(|(_, c)| !c.is_ascii_hexdigit()) {
        let position = text.len() - digits.len() + at + 1;
        return Err(bad(format!("its character {position} is {c:?} (U+{:04X})", u32::from(c))));
    }
    hex::decode(digits)
        .map_err(|_| bad(format!("it has {} digits, an odd number, and each byte has two", digits.len())))
}

/// Parses an address from a string, or from the `address` member of an object such as viem's `account`.
pub(super) fn address(field: &str, value: &Value, chain_id: Option<u64>) -> Result<[u8; 20], Bad> {
    let text = value.as_str().or_else(|| value.get("address")?.as_str()).map_or_else(|| value.to_string(), Into::into);
    parse_evm_address_on(chain_id.as_slice(), &text).map_err(|source| Bad::Address { field: field.into(), source })
}

/// Parses an EIP-2930 access list in the forms that ethers accepts: a list of objects, a list of `[address, keys]`
/// pairs, or a map from addresses to storage keys.
pub(super) fn access_list(field: &str, value: &Value, chain_id: Option<u64>) -> Result<Vec<AccessListItem>, Bad> {
    let bad = || Bad::AccessList { field: field.into() };
    let item = |account: &Value, keys: &Value| {
        let keys = match keys {
            Value::Null => &[],
            Value::Array(keys) => keys.as_slice(),
            _ => return Err(bad()),
        };
        let key = |key: &Value| <[u8; 32]>::try_from(bytes(field, key)?.as_slice()).map_err(|_| bad());
        let storage_keys = keys.iter().map(key).collect::<Result<_, _>>()?;
        Ok(AccessListItem { address: address(field, account, chain_id)?, storage_keys })
    };
    match value {
        Value::Array(items) => items
            .iter()
            .map(|one| match one {
                Value::Array(pair) if pair.len() == 2 => {
                    item(pair.first().ok_or_else(bad)?, pair.last().ok_or_else(bad)?)
                }
                Value::Object(members) if members.keys().all(|name| name == "address" || name == "storageKeys") => {
                    let member = |name: &str| members.get(name).unwrap_or(&Value::Null);
                    item(member("address"), member("storageKeys"))
                }
                _ => Err(bad()),
            })
            .collect(),
        Value::Object(all) => all.iter().map(|(account, keys)| item(&Value::from(account.as_str()), keys)).collect(),
        _ => Err(bad()),
    }
}

/// Whether the value is a placeholder for a signature component in an unsigned transaction.
pub(super) fn is_placeholder(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Number(n) => n.as_u64() == Some(0),
        Value::String(text) => text.strip_prefix("0x").unwrap_or(text).bytes().all(|b| b == b'0'),
        Value::Object(object) => unwrap_bigint(object).is_some_and(|text| is_placeholder(&text.into())),
        _ => false,
    }
}
