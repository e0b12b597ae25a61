//! Unsigned EVM transactions from a file: hex of the payload, or JSON as wallets and libraries write it.

use crate::output::UsageError;
use tally_chains::{ChainError, TransactionRequest, declared_chain, evm_unsigned, parse_evm_address, read_json};
use tally_client::Client;
use tally_domain::{DerivationPath, KeyName, PayloadKind, text};

/// A payload to sign, and the chain that it is for (CAIP-2).
#[derive(Debug, PartialEq, Eq)]
pub struct Payload {
    /// `eip155:<chain id>`.
    pub chain: String,
    /// The unsigned transaction as nodes read it.
    pub bytes: Vec<u8>,
    /// The sender, if the file specifies one.
    pub from: Option<[u8; 20]>,
}

/// Parses JSON or hex, depending on the first character.
pub fn parse(file: &[u8]) -> Result<Payload, UsageError> {
    let text = text::read(file).map_err(|e| UsageError(format!("the transaction is neither JSON nor hex: {e}")))?;
    let text = text.trim();
    let (bytes, from) = match text.chars().next() {
        None => return Err(UsageError("the file is empty; a transaction is JSON or hex".into())),
        Some('{') => {
            let request = TransactionRequest::from_json(text, None).map_err(|e| UsageError(e.to_string()))?;
            (evm_unsigned(&request.fields), request.from)
        }
        Some('[') => {
            return Err(UsageError(
                "the file holds a JSON list; give one transaction, a JSON object, in each file".into(),
            ));
        }
        // Hex inside a JSON string.
        Some('"') => (from_hex(&read_json::<String>(text, 0).map_err(|e| UsageError(e.to_string()))?)?, None),
        Some(_) => (from_hex(text)?, None),
    };
    let chain = declared_chain(PayloadKind::EvmTransaction, &bytes).map_err(|e| match e {
        ChainError::ChainMismatch { .. } => UsageError("the transaction names no chain (chainId 0)".into()),
        other => UsageError(other.to_string()),
    })?;
    Ok(Payload { chain, bytes, from })
}

/// Decodes hex, which may be wrapped over several lines.
fn from_hex(text: &str) -> Result<Vec<u8>, UsageError> {
    let digits: String = text.strip_prefix("0x").unwrap_or(text).split_ascii_whitespace().collect();
    if let Some(c) = digits.chars().find(|c| !c.is_ascii_hexdigit()) {
        let message = "the transaction is neither JSON, which begins with {, nor hex";
        return Err(UsageError(format!("{message}: {c:?} (U+{:04X}) is not a hex digit", u32::from(c))));
    }
    hex::decode(&digits)
        .map_err(|_| UsageError(format!("the transaction is truncated: it has {} hex digits", digits.len())))
}

/// Checks that the transaction's `from` address, if it has one, is the address of the signing key at `path`.
pub async fn check_sender(
    client: &Client,
    key: &KeyName,
    path: &DerivationPath,
    from: Option<[u8; 20]>,
) -> anyhow::Result<()> {
    let Some(from) = from else { return Ok(()) };
    let Some(address) = client.derive(key, path).await?.evm_address else { return Ok(()) };
    if parse_evm_address(&address)? == from {
        return Ok(());
    }
    let child = if path.is_root() { String::new() } else { format!(" at {path}") };
    let message = format!("`from` is 0x{}, but the address of key `{key}`{child} is {address}", hex::encode(from));
    Err(UsageError(format!("{message}; give the key and the --path that have that address")).into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;

    const TO: &str = "0x70997970C51812dc3A010C7d01b50e0d17dc79C8";

    fn json(change: impl Fn(&mut serde_json::Map<String, Value>)) -> Vec<u8> {
        let mut tx = serde_json::json!({
            "chainId": 1, "nonce": "0x7", "maxPriorityFeePerGas": "1000000000", "maxFeePerGas": 20_000_000_000_u64,
            "gasLimit": 21_000, "to": TO, "value": "0xde0b6b3a7640000", "input": "0x"
        });
        change(tx.as_object_mut().unwrap());
        tx.to_string().into_bytes()
    }

    /// The nine EIP-1559 fields in RLP, produced by an independent ten-line encoder.
    const UNSIGNED: &str =
        "02f00107843b9aca008504a817c8008252089470997970c51812dc3a010c7d01b50e0d17dc79c8880de0b6b3a764000080c0";

    #[test]
    fn json_variants_and_hex_produce_the_same_payload() {
        let expected = Payload { chain: "eip155:1".into(), bytes: hex::decode(UNSIGNED).unwrap(), from: None };
        assert_eq!(parse(&json(|_| ())).unwrap(), expected);
        assert_eq!(parse(format!("0x{UNSIGNED}\n").as_bytes()).unwrap(), expected);
        assert_eq!(parse(UNSIGNED.as_bytes()).unwrap(), expected);
        assert_eq!(parse(format!("\"0x{UNSIGNED}\"").as_bytes()).unwrap(), expected);
        let lines: Vec<_> = UNSIGNED.as_bytes().chunks(40).map(String::from_utf8_lossy).collect();
        assert_eq!(parse(lines.join("\r\n").as_bytes()).unwrap(), expected);
        for file in [json(|_| ()), UNSIGNED.as_bytes().to_vec()] {
            let text = String::from_utf8(file).unwrap();
            let utf16 =
                "\u{feff}".encode_utf16().chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect::<Vec<_>>();
            assert_eq!(parse(&utf16).unwrap(), expected, "as PowerShell writes it");
            assert_eq!(parse(format!("\u{feff}{text}\r\n").as_bytes()).unwrap(), expected, "with a byte-order mark");
        }
        let spelled = json(|tx| {
            tx.insert("type".into(), "0x2".into());
            let gas = tx.remove("gasLimit").unwrap();
            tx.insert("gas".into(), gas);
            let data = tx.remove("input").unwrap();
            tx.insert("data".into(), data);
            tx.insert("value".into(), "1000000000000000000".into());
        });
        assert_eq!(parse(&spelled).unwrap(), expected);
    }

    /// Uses the example from EIP-155, and an access list transaction produced by the same independent encoder.
    #[test]
    fn fee_fields_determine_the_transaction_type() {
        let priced = |list: Option<Value>, kind: Option<u64>| {
            let mut tx = serde_json::json!({
                "chainId": 1, "nonce": 9, "gasPrice": "20000000000", "gas": 21_000,
                "to": "0x3535353535353535353535353535353535353535", "value": "1000000000000000000",
            });
            let fields = tx.as_object_mut().unwrap();
            fields.extend(list.map(|list| ("accessList".into(), list)));
            fields.extend(kind.map(|kind| ("type".into(), kind.into())));
            hex::encode(parse(tx.to_string().as_bytes()).unwrap().bytes)
        };
        let eip155 = "ec098504a817c800825208943535353535353535353535353535353535353535880de0b6b3a764000080018080";
        assert_eq!(priced(None, None), eip155);
        assert_eq!(priced(None, Some(0)), eip155);
        let empty = "01eb01098504a817c800825208943535353535353535353535353535353535353535880de0b6b3a764000080c0";
        assert_eq!(priced(None, Some(1)), empty);
        assert_eq!(priced(Some(serde_json::json!([])), None), empty);
        let key = format!("0x{}", "09".repeat(32));
        let list = serde_json::json!([{ "address": format!("0x{}", "07".repeat(20)), "storageKeys": [key] }]);
        let listed = priced(Some(list), Some(1));
        assert!(listed.ends_with(&format!("f838f794{}e1a0{}", "07".repeat(20), "09".repeat(32))), "{listed}");
    }

    #[test]
    fn transaction_invalid_for_its_type_is_rejected_with_the_field_name() {
        let change = |name: &'static str, value: Value| parse(&json(|tx| drop(tx.insert(name.into(), value.clone()))));
        for (name, value) in [
            ("chainId", Value::from(0)),
            ("nonce", "18446744073709551616".into()),
            ("nonce", (-1).into()),
            ("nonce", "".into()),
            ("nonce", "0x".into()),
            ("nonce", "1e3".into()),
            ("nonce", "0b11".into()),
            ("value", 1.5.into()),
            ("value", format!("0x1{}", "0".repeat(64)).into()),
            ("type", 0.into()),
            ("to", "0x70997970c51812dc3A010C7d01b50e0d17dc79C8".into()),
            ("input", "0xabc".into()),
            ("gas", 1.into()),
            ("gasLimit", 0.into()),
            ("maxFeePerGas", 999_999_999.into()),
            ("maxPriorityFeePerGas", 20_000_000_001_u64.into()),
            ("accessList", serde_json::json!([{ "address": "0x1", "storageKeys": [] }])),
            ("accessList", serde_json::json!([{ "address": TO, "storageKeys": ["0x01"] }])),
            ("accessList", serde_json::json!([{ "address": TO, "storageKeys": [], "more": 1 }])),
            ("gasPrice", 1.into()),
            ("type", 1.into()),
            ("type", 3.into()),
            ("type", 4.into()),
        ] {
            let error = change(name, value.clone()).unwrap_err().to_string();
            assert!(error.contains(&format!("`{name}`")) || error.contains("chainId 0"), "{name} {value}: {error}");
        }
        assert!(parse(b" [{}]").unwrap_err().to_string().contains("a JSON list"));
        for bad in ["", "{", "0xzz", "f86c", "02c0", "\u{ff}"] {
            assert!(parse(bad.as_bytes()).is_err(), "{bad:?}");
        }
        assert!(parse(&[0xff, 0xfe]).is_err());
    }
}
