//! `hashStruct` and `encodeData` of EIP-712, which also validate each value against its type. Members that their
//! struct's type does not declare are ignored, as viem, ethers and MetaMask do: they are not signed, and neither rules
//! nor people see them.

use super::fault::BadTypedData;
use super::json::{Json, invalid_value};
use super::types::{Atom, MemberType, Types};
use super::{DISPLAY_MAX_BYTES, Fields, VALUES_MAX};
use crate::address::parse_evm_address;
use alloy_primitives::{Address, B256, I256, U256, hex, keccak256};
use std::collections::BTreeMap;
use tally_domain::{Text, coded, phrase};

/// A scalar value: neither a struct nor an array.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Scalar {
    Bool(bool),
    Address(Address),
    Text(String),
    Bytes(Vec<u8>),
    /// As many bytes as its type has.
    FixedBytes(Vec<u8>),
    Uint(U256),
    Int(I256),
}

/// Formats the value as approvers and rules see it.
impl std::fmt::Display for Scalar {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Bool(b) => write!(f, "{b}"),
            Self::Address(address) => f.write_str(&hex::encode_prefixed(address)),
            Self::Text(text) => f.write_str(text),
            Self::Bytes(bytes) | Self::FixedBytes(bytes) => f.write_str(&hex::encode_prefixed(bytes)),
            Self::Uint(n) => write!(f, "{n}"),
            Self::Int(n) => write!(f, "{n}"),
        }
    }
}

impl Scalar {
    /// Its 32 bytes in `encodeData`: atomic values as in the ABI, `bytes` and `string` by their hash.
    pub(super) fn word(&self) -> [u8; 32] {
        match self {
            Self::Bool(b) => U256::from(u8::from(*b)).to_be_bytes(),
            Self::Address(address) => address.into_word().0,
            Self::Text(text) => keccak256(text).0,
            Self::Bytes(bytes) => keccak256(bytes).0,
            Self::FixedBytes(bytes) => B256::right_padding_from(bytes).0,
            Self::Uint(n) => n.to_be_bytes(),
            Self::Int(n) => n.to_be_bytes(),
        }
    }
}

/// One walk over a message: hashes it and keeps its values.
pub(super) struct StructHasher<'a> {
    types: &'a Types,
    type_hashes: BTreeMap<&'a str, B256>,
    fields: Fields,
    /// The total displayed length of the scalar values collected so far, including their paths.
    display_bytes: usize,
    /// The path of a batch's call data, which has its own limit.
    call_data: Option<&'a str>,
}

impl<'a> StructHasher<'a> {
    pub(super) fn new(types: &'a Types, call_data: Option<&'a str>) -> Self {
        Self { types, type_hashes: BTreeMap::new(), fields: Vec::new(), display_bytes: 0, call_data }
    }

    /// Hashes the message. Errors call it `message`.
    pub(super) fn hash_struct(&mut self, name: &'a str, message: &Json) -> Result<B256, BadTypedData> {
        self.structure(name, message, "")
    }

    pub(super) fn into_fields(self) -> Fields {
        self.fields
    }

    /// "hashStruct(s) = keccak256(typeHash || encodeData(s))".
    fn structure(&mut self, name: &'a str, value: &Json, path: &str) -> Result<B256, BadTypedData> {
        let members = self.types.members(name)?;
        let Json::Map(given) = value else {
            return Err(invalid_value(&full_path(path), value, coded!("typed.struct", "an object of type {name}")));
        };
        let child_path = |member: &str| if path.is_empty() { member.to_owned() } else { format!("{path}.{member}") };
        let mut data = self.type_hash(name)?.to_vec();
        for member in members {
            let path = child_path(&member.name);
            let found = given.iter().find(|(key, _)| *key == member.name);
            let Some((_, value)) = found else { return Err(BadTypedData::Missing { path: full_path(&path) }) };
            data.extend(self.value(&member.kind, value, path)?);
        }
        Ok(keccak256(data))
    }

    fn value(&mut self, kind: &'a MemberType, value: &Json, path: String) -> Result<[u8; 32], BadTypedData> {
        match (kind, value) {
            (MemberType::Atom(atom), _) => {
                let scalar = scalar(*atom, value, &full_path(&path))?;
                let word = scalar.word();
                self.record(path, scalar)?;
                Ok(word)
            }
            (MemberType::Struct(name), _) => Ok(self.structure(name, value, &path)?.0),
            (MemberType::List(element, length), Json::List(items))
                if length.is_none_or(|length| items.len() == length) =>
            {
                let mut data = Vec::new();
                for (at, item) in items.iter().enumerate() {
                    data.extend(self.value(element, item, format!("{path}[{at}]"))?);
                }
                // "The array values are encoded as the keccak256 hash of the concatenated encodeData of their
                // contents".
                Ok(keccak256(data).0)
            }
            (MemberType::List(_, Some(length)), _) => {
                Err(invalid_value(&full_path(&path), value, coded!("typed.sized_list", "a list of {length}")))
            }
            (MemberType::List(_, None), _) => {
                Err(invalid_value(&full_path(&path), value, coded!("typed.list", "a list")))
            }
        }
    }

    fn record(&mut self, path: String, scalar: Scalar) -> Result<(), BadTypedData> {
        let value_bytes = if self.call_data == Some(path.as_str()) { 0 } else { scalar.to_string().len() };
        self.display_bytes = self.display_bytes.saturating_add(path.len()).saturating_add(value_bytes);
        if self.fields.len() == VALUES_MAX {
            return Err(BadTypedData::TooLarge { what: phrase!("typed.values", "values"), limit: VALUES_MAX });
        }
        if self.display_bytes > DISPLAY_MAX_BYTES {
            return Err(BadTypedData::TooLarge {
                what: phrase!("typed.value_bytes", "bytes of values with their paths"),
                limit: DISPLAY_MAX_BYTES,
            });
        }
        self.fields.push((path, scalar));
        Ok(())
    }

    fn type_hash(&mut self, name: &'a str) -> Result<B256, BadTypedData> {
        if let Some(cached) = self.type_hashes.get(name) {
            return Ok(*cached);
        }
        let hash = keccak256(self.types.encode_type(name)?);
        self.type_hashes.insert(name, hash);
        Ok(hash)
    }
}

/// Prefixes a path with `message`, for errors. Rules and approvers see paths without that prefix.
fn full_path(path: &str) -> String {
    if path.is_empty() { "message".into() } else { format!("message.{path}") }
}

/// Parses a JSON value as the given scalar type.
pub(super) fn scalar(atom: Atom, value: &Json, path: &str) -> Result<Scalar, BadTypedData> {
    let read = match (atom, value) {
        (Atom::Bool, Json::Bool(b)) => Some(Scalar::Bool(*b)),
        (Atom::Address, Json::Text(text)) => {
            parse_evm_address(text).ok().map(|address| Scalar::Address(address.into()))
        }
        (Atom::Text, Json::Text(text)) => Some(Scalar::Text(text.clone())),
        (Atom::Bytes, value) => bytes(value).map(Scalar::Bytes),
        (Atom::FixedBytes(n), value) => bytes(value).filter(|bytes| bytes.len() == n).map(Scalar::FixedBytes),
        (Atom::Uint(bits), value) => uint(value).filter(|n| n.bit_len() <= bits).map(Scalar::Uint),
        (Atom::Int(bits), value) => int(value).filter(|n| fits(*n, bits)).map(Scalar::Int),
        (Atom::Bool | Atom::Address | Atom::Text, _) => None,
    };
    read.ok_or_else(|| invalid_value(path, value, expected_form(atom)))
}

/// The name of a type, and how one writes a value of it.
fn expected_form(atom: Atom) -> Text {
    match atom {
        Atom::Bool => coded!("typed.bool", "bool: true or false, without quotes"),
        Atom::Address => {
            coded!("typed.address", "address: 0x and 40 hex digits, with the EIP-55 checksum if both cases are used")
        }
        Atom::Text => coded!("typed.string", "string: text in quotes"),
        Atom::Bytes => coded!("typed.bytes", "bytes: 0x and two hex digits for each byte, in quotes"),
        Atom::FixedBytes(n) => {
            coded!("typed.fixed_bytes", "bytes{n}: 0x and {digits} hex digits, in quotes", digits = 2 * n)
        }
        Atom::Uint(bits) => {
            coded!("typed.uint", "uint{bits}: a non-negative whole number, with all of its digits and in quotes")
        }
        Atom::Int(bits) => coded!("typed.int", "int{bits}: a whole number, with all of its digits and in quotes"),
    }
}

fn bytes(value: &Json) -> Option<Vec<u8>> {
    if let Some(Json::List(bytes)) = unwrap_js_object("Buffer", "data", value) {
        let byte = |byte: &Json| if let Json::Number(digits) = byte { digits.parse().ok() } else { None };
        return bytes.iter().map(byte).collect();
    }
    let Json::Text(text) = value else { return None };
    // Check the digits first, because `hex::decode` would accept a second `0x` prefix.
    let digits = text.strip_prefix("0x").filter(|digits| digits.bytes().all(|b| b.is_ascii_hexdigit()))?;
    hex::decode(digits).ok()
}

/// The content of an object as `JSON.stringify` saves it, with its class: a `Buffer` of Node.js, a `BigNumber` of
/// ethers 5.
fn unwrap_js_object<'a>(class: &str, member: &str, value: &'a Json) -> Option<&'a Json> {
    let Json::Map(members) = value else { return None };
    match members.as_slice() {
        [(kind, Json::Text(named)), (name, content)] if kind == "type" && named == class && name == member => {
            Some(content)
        }
        _ => None,
    }
}

/// A number as it is written.
fn number_text(value: &Json) -> Option<&str> {
    match unwrap_js_object("BigNumber", "hex", value).unwrap_or(value) {
        Json::Number(text) | Json::Text(text) => Some(text),
        _ => None,
    }
}

fn uint(value: &Json) -> Option<U256> {
    unsigned(number_text(value)?)
}

fn unsigned(text: &str) -> Option<U256> {
    let (digits, radix) = match text.strip_prefix("0x") {
        Some(digits) => (digits, 16),
        None => (text, 10),
    };
    let plain = !digits.is_empty() && digits.bytes().all(|b| char::from(b).is_digit(radix));
    plain.then(|| U256::from_str_radix(digits, radix.into()).ok()).flatten()
}

fn int(value: &Json) -> Option<I256> {
    let text = number_text(value)?;
    match text.strip_prefix('-') {
        Some(digits) => I256::checked_from_sign_and_abs(alloy_primitives::Sign::Negative, unsigned(digits)?),
        None => I256::try_from(unsigned(text)?).ok(),
    }
}

/// Whether so many bits hold the number, with its sign.
fn fits(n: I256, bits: usize) -> bool {
    let magnitude = if n.is_negative() { (!n).into_raw() } else { n.into_raw() };
    magnitude.bit_len() < bits
}
