//! Fuzzes typed data (EIP-712). A document is either refused or decoded as alloy decodes it.

use crate::evm::{decode_checked, digest};
use crate::target::Verdict;
use alloy_dyn_abi::TypedData;
use serde_json::{Value, json};
use tally_domain::PayloadKind;
use tally_domain::facts::Facts;

const CASES: &str = include_str!("../../../libs/chains/tests/vectors/ethers/eip712.json");

pub const DICTIONARY: &[&str] = &[
    "\"types\":",
    "\"EIP712Domain\"",
    "\"primaryType\":",
    "\"domain\":",
    "\"message\":",
    "\"chainId\":1",
    "\"uint256\"",
    "\"bytes32\"",
    "\"int8\"",
    "\"address\"",
    "[]",
    "[2]",
    "[0]",
    "null",
    "\"\\u0000\"",
    "{",
    "}",
    "1e3",
    "-0",
    "\"0x\"",
    "\"permit\"",
    "\"value\":",
    "\"spender\"",
    "\"Permit:A\"",
];

pub fn document(content: &[u8]) -> Verdict {
    let read = decode_checked(PayloadKind::TypedData, content);
    let Ok(decoded) = read else { return Verdict::refused(&read) };
    let digest = digest(&decoded);
    let Facts::TypedData(facts) = decoded.facts else { panic!("typed data") };
    let document = as_alloy(content, &facts.primary_type);
    let standard = has_standard_domain(&document);
    let alloy_data: TypedData = match serde_json::from_value(document) {
        Ok(alloy_data) => alloy_data,
        // Alloy does not accept a colon in a type name.
        Err(_) if content.windows(2).any(|two| two[0].is_ascii_alphanumeric() && two[1] == b':') => {
            return Verdict::Accepted("a colon".into());
        }
        Err(e) => panic!("{e}"),
    };
    match alloy_data.eip712_signing_hash() {
        Ok(hash) => assert!(!standard || digest == hash.0),
        // Alloy rejects recursive types, although a message of such a type is still finite.
        Err(alloy_dyn_abi::Error::TypeParser(_) | alloy_dyn_abi::Error::CircularDependency(_)) => {}
        Err(e) => panic!("{e}"),
    }
    let contract = alloy_data.domain.verifying_contract.map(|c| format!("0x{}", hex::encode(c))).unwrap_or_default();
    assert_eq!(facts.contract, contract);
    Verdict::Accepted(format!("{} {}", facts.chain.is_empty(), contract.is_empty()))
}

/// Converts the document for alloy. Ethers calls the message `value`, and leaves the primary type implicit.
fn as_alloy(content: &[u8], primary_type: &str) -> Value {
    // Alloy takes large numbers as text only.
    let read = |text: &str| -> Value { tally_chains::read_json(text, 0).unwrap() };
    let mut document = read(str::from_utf8(tally_domain::text::strip_bom(content)).unwrap());
    if let Value::String(inner) = &document {
        document = read(inner);
    }
    let members = document.as_object_mut().unwrap();
    members.insert("primaryType".into(), primary_type.into());
    if let Some(value) = members.remove("value") {
        members.insert("message".into(), value);
    }
    unpack(&mut document);
    document
}

/// Converts the `BigNumber` and `Buffer` objects that `JSON.stringify` produces to strings.
fn unpack(value: &mut Value) {
    let text = match (value["type"].as_str(), &value["hex"], &value["data"]) {
        (Some("BigNumber"), Value::String(hex), _) => Some(hex.clone()),
        (Some("Buffer"), _, Value::Array(data)) => {
            let bytes: Option<Vec<_>> = data.iter().map(|byte| u8::try_from(byte.as_u64()?).ok()).collect();
            bytes.map(|bytes| format!("0x{}", hex::encode(bytes)))
        }
        _ => None,
    };
    match (text, value) {
        (Some(text), value) => *value = text.into(),
        (None, Value::Array(items)) => items.iter_mut().for_each(unpack),
        (None, Value::Object(members)) => members.values_mut().for_each(unpack),
        _ => {}
    }
}

/// Returns whether the domain has the standard declaration, which alloy uses regardless of the document.
fn has_standard_domain(document: &Value) -> bool {
    let standard = ["string name", "string version", "uint256 chainId", "address verifyingContract", "bytes32 salt"];
    let Some(declared) = document["types"].get("EIP712Domain").and_then(Value::as_array) else { return true };
    let member = |m: &Value| format!("{} {}", m["type"].as_str().unwrap(), m["name"].as_str().unwrap());
    let positions: Vec<_> = declared.iter().map(|m| standard.iter().position(|s| *s == member(m))).collect();
    positions.iter().all(Option::is_some) && positions.is_sorted()
}

/// Ethers' published cases.
pub fn documents() -> Vec<Vec<u8>> {
    let cases: Vec<Value> = serde_json::from_str(CASES).unwrap();
    let document = |case: &Value| {
        let document = json!({
            "types": case["types"], "primaryType": case["primaryType"], "domain": case["domain"], "message": case["data"],
        });
        document.to_string().into_bytes()
    };
    cases.iter().map(document).collect()
}
