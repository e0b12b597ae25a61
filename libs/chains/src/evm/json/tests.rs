use super::*;
use crate::{OtherDocument, parse_evm_address};
use alloy_primitives::{U256, hex};
use serde_json::json;

const TO: &str = "0x70997970C51812dc3A010C7d01b50e0d17dc79C8";

/// The nine fields of EIP-1559 in RLP, by an encoder of ten lines that shares nothing with ours.
const UNSIGNED: &str =
    "02f00107843b9aca008504a817c8008252089470997970c51812dc3a010c7d01b50e0d17dc79c8880de0b6b3a764000080c0";

fn value() -> Value {
    json!({
        "from": TO, "chainId": "0x1", "nonce": "0x7", "maxPriorityFeePerGas": "0x3b9aca00",
        "maxFeePerGas": "0x4a817c800", "gas": "0x5208", "to": TO, "value": "0xde0b6b3a7640000", "type": "0x2",
    })
}

fn read(value: Value) -> Result<TransactionRequest, Bad> {
    TransactionRequest::from_value(value, None)
}

fn with(name: &str, given: Value) -> Result<TransactionRequest, Bad> {
    let mut value = value();
    value[name] = given;
    read(value)
}

fn error(tx: Value) -> String {
    read(tx).unwrap_err().to_string()
}

fn missing(fields: &[&str]) -> Bad {
    Bad::Missing { fields: fields.iter().map(|field| format!("`{field}`")).collect() }
}

/// Returns the unsigned payload that a node would receive, in hex.
fn payload(text: &str) -> String {
    let request = TransactionRequest::from_json(text, None).unwrap_or_else(|e| panic!("{e}: {text}"));
    hex::encode(evm_unsigned(&request.fields))
}

#[test]
fn library_json_is_parsed_with_its_sender() {
    let request = read(value()).unwrap();
    assert_eq!(request.from, Some(parse_evm_address(TO).unwrap()));
    assert_eq!(hex::encode(evm_unsigned(&request.fields)), UNSIGNED);
    for name in ["gasPrice", "accessList", "input", "data", "sig", "hash", "customData"] {
        assert_eq!(with(name, Value::Null).unwrap(), request, "null counts as absent");
    }
}

#[test]
fn each_library_s_json_gives_the_same_transaction() {
    let big = |n: &str| format!(r#"{{"type":"BigNumber","hex":"{n}"}}"#);
    let [fee, tip, gas, ether] = ["0x04a817c800", "0x3b9aca00", "0x5208", "0x0de0b6b3a7640000"].map(big);
    let key = format!("0x{}", "00".repeat(32));
    for text in [
        // ethers 6: `JSON.stringify(Transaction.from(...))`.
        format!(
            r#"{{"type":2,"to":"{TO}","data":"0x","nonce":7,"gasLimit":"21000","gasPrice":null,
            "maxPriorityFeePerGas":"1000000000","maxFeePerGas":"20000000000","value":"1000000000000000000","chainId":"1",
            "sig":null,"accessList":[]}}"#
        ),
        // ethers 5: `populateTransaction`, and `parseTransaction` of an unsigned one.
        format!(
            r#"{{"type":2,"to":"{TO}","from":"{TO}","nonce":7,"gasLimit":{gas},"maxPriorityFeePerGas":{tip},
            "maxFeePerGas":{fee},"value":{ether},"chainId":1,"v":0,"r":"{key}","s":"{key}","hash":null}}"#
        ),
        // viem: `prepareTransactionRequest` with its own `stringify`, and with ox's.
        format!(
            r#"{{"account":{{"address":"{TO}","type":"json-rpc"}},"chain":{{"id":1,"name":"Ethereum"}},"from":"{TO}",
            "to":"{TO}","type":"eip1559","nonce":7,"gas":"21000","maxFeePerGas":"20000000000#__bigint",
            "maxPriorityFeePerGas":"1000000000","value":"1000000000000000000n","chainId":1,"nonceManager":{{}}}}"#
        ),
        // web3.py: `json.dumps`, which writes numbers of any size as numbers.
        format!(
            r#"{{"value":1000000000000000000,"chainId":1,"nonce":7,"gas":21000,"maxFeePerGas":20000000000,
            "maxPriorityFeePerGas":1000000000,"from":"{TO}","to":"{TO}","data":"0x"}}"#
        ),
        // web3.js: the format that it uses for local signing, with its extra fields.
        format!(
            r#"{{"from":"{TO}","to":"{TO}","value":"0xde0b6b3a7640000","data":"0x","chain":"mainnet","hardfork":"merge",
            "chainId":"0x1","networkId":"0x1","gas":"0x5208","gasLimit":"0x5208","nonce":"0x7","type":"0x2","accessList":[],
            "maxPriorityFeePerGas":"0x3b9aca00","maxFeePerGas":"0x4a817c800"}}"#
        ),
        // alloy.
        format!(
            r#"{{"type":"0x2","chainId":"0x1","nonce":"0x7","gas":"0x5208","maxFeePerGas":"0x4a817c800",
            "maxPriorityFeePerGas":"0x3b9aca00","to":"{TO}","value":"0xde0b6b3a7640000","accessList":[],"input":"0x"}}"#
        ),
        // Custom BigInt replacers for `JSON.stringify`, and snake_case names.
        format!(
            r#"{{"chain_id":{{"$bigint":"1"}},"nonce":{{"__type":"bigint","value":"7"}},"gas_limit":21000,
            "max_fee_per_gas":20000000000,"max_priority_fee_per_gas":{{"_hex":"0x3b9aca00","_isBigNumber":true}},
            "to":"{TO}","value":"1000000000000000000"}}"#
        ),
    ] {
        assert_eq!(payload(&text), UNSIGNED, "{text}");
    }
}

#[test]
fn large_unquoted_numbers_are_parsed_exactly() {
    let text = |value: &str| value_text("value", value);
    assert_eq!(payload(&text("20000000000000000001")), payload(&text("\"0x1158e460913d00001\"")));
}

#[test]
fn integer_in_float_notation_is_accepted_only_if_exact() {
    assert_eq!(with("gas", 21_000.0.into()), read(value()));
    for given in [21_000.5, 1e-7, -1.0, -1e20] {
        assert!(matches!(with("gas", given.into()), Err(Bad::Number { .. })), "{given}");
    }
    for (given, digits) in [
        ("1e+16", "10000000000000000"),
        ("1.5E19", "15000000000000000000"),
        ("9007199254740994.0", "9007199254740994"),
        ("12345678901234567168.0", "12345678901234567168"),
        ("1e22", "10000000000000000000000"),
        ("0e5", "0"),
        ("0.0", "0"),
    ] {
        assert_eq!(payload(&value_text("value", given)), payload(&value_text("value", digits)), "{given}");
    }
    // The last digits of a rounded number are unknown.
    for given in ["1.2345678901234567e+19", "1e+23", "10000000000000000001.0", "\"1e3\""] {
        let error = TransactionRequest::from_json(&value_text("value", given), None).unwrap_err();
        let message = error.to_string();
        assert!(
            matches!(error, Bad::Rounded { .. }) && message.contains(given) && !message.contains("bigint"),
            "{message}"
        );
    }
    let message = TransactionRequest::from_json(&value_text("value", "1e23"), None).unwrap_err().to_string();
    let why =
        "a number that JSON parsers may round; it must be a whole number of wei with all of its digits, in quotes";
    assert_eq!(message, format!("`value` is 1e+23, {why}"));
}

fn value_text(name: &str, given: &str) -> String {
    let mut tx = value();
    tx[name] = Value::Null;
    let text = tx.to_string();
    format!("{},\"{name}\":{given}}}", text.trim_end_matches('}').replace(&format!("\"{name}\":null"), "\"x\":null"))
}

#[test]
fn field_aliases_must_have_the_same_value() {
    let mut tx = value();
    tx["data"] = "0xA9".into();
    assert_eq!(read(tx.clone()).unwrap().fields.input, [0xa9]);
    tx["input"] = "0xa9".into();
    assert_eq!(read(tx.clone()).unwrap().fields.input, [0xa9]);
    tx["input"] = "0xaa".into();
    assert_eq!(read(tx), Err(Bad::AliasConflict { first: "data".into(), second: "input".into() }));
    assert_eq!(with("gasLimit", 21_000.into()).unwrap(), read(value()).unwrap());
    assert_eq!(
        with("gasLimit", 21_001.into()),
        Err(Bad::AliasConflict { first: "gas".into(), second: "gasLimit".into() })
    );
    let twice = r#"{"value":"1","value":"2"}"#;
    let error = TransactionRequest::from_json(twice, None).unwrap_err().to_string();
    assert!(error.contains("`value` appears twice with different values; remove the wrong one"), "{error}");
}

#[test]
fn node_js_buffer_is_accepted_as_bytes() {
    let buffer = |data: Value| with("data", json!({ "type": "Buffer", "data": data }));
    assert_eq!(buffer(json!([169, 5, 0])).unwrap().fields.input, [0xa9, 5, 0]);
    for data in [json!([256]), json!([-1]), json!(["1"]), json!("0x01")] {
        assert!(matches!(buffer(data), Err(Bad::Hex { .. })));
    }
}

#[test]
fn chain_name_is_parsed_if_known_and_never_ignored() {
    let named = |name: &str, id: Value| {
        let mut tx = value();
        tx["chain"] = name.into();
        tx["chainId"] = id;
        read(tx)
    };
    for (name, id) in [("mainnet", 1), ("sepolia", 11_155_111), ("goerli", 5), ("137", 137), ("eip155:10", 10)] {
        assert_eq!(named(name, id.into()).unwrap().fields.chain_id, id);
        assert_eq!(named(name, Value::Null).unwrap().fields.chain_id, id);
        assert!(matches!(named(name, 56.into()), Err(Bad::AliasConflict { .. })), "{name}");
    }
    let message = named("polygon", 1.into()).unwrap_err().to_string();
    assert_eq!(message, "`chain` is \"polygon\"; name the chain by its id, as `chainId`, and leave its name out");
    // The fields that web3.js sends for Polygon.
    let mut tx = value();
    tx["chain"] = "mainnet".into();
    tx["hardfork"] = "merge".into();
    tx["chainId"] = "0x89".into();
    tx["networkId"] = "0x89".into();
    assert_eq!(read(tx.clone()).unwrap().fields.chain_id, 137);
    tx["chain"] = "sepolia".into();
    assert!(matches!(read(tx), Err(Bad::AliasConflict { .. })));
}

#[test]
fn error_for_another_document_kind_names_it_and_how_to_sign_it() {
    let safe = json!({
        "to": TO, "value": "0", "data": "0x", "operation": 0, "safeTxGas": "0", "baseGas": "0", "gasPrice": "0", "gasToken": TO,
        "refundReceiver": TO, "nonce": 3,
    });
    let of_sdk = json!({ "signatures": {}, "data": safe });
    for (document, kind, part) in [
        (safe, OtherDocument::SafeTransaction, "`SafeTx`"),
        (of_sdk, OtherDocument::SafeTransaction, "--typed-data"),
        (
            json!({ "types": {}, "primaryType": "Mail", "domain": {}, "message": {} }),
            OtherDocument::TypedData,
            "--typed-data",
        ),
        (json!({ "types": {}, "domain": {}, "value": {} }), OtherDocument::TypedData, "eth_signTypedData_v4"),
        (
            json!({ "jsonrpc": "2.0", "id": 1, "method": "eth_signTransaction", "params": [value()] }),
            OtherDocument::Call,
            "inside its `params`",
        ),
        (json!({ "x402Version": 1, "accepts": [] }), OtherDocument::X402, "EIP-3009"),
    ] {
        let error = read(document).unwrap_err();
        assert_eq!(error, Bad::Other(kind));
        assert!(error.to_string().contains(part), "{error}");
    }
}

#[test]
fn expected_chain_is_used_only_when_the_json_names_none() {
    assert_eq!(with("chainId", Value::Null), Err(missing(&["chainId"])));
    let mut tx = value();
    tx.as_object_mut().unwrap().remove("chainId");
    assert_eq!(TransactionRequest::from_value(tx, Some(5)).unwrap().fields.chain_id, 5);
    assert_eq!(TransactionRequest::from_value(value(), Some(5)).unwrap().fields.chain_id, 1);
    assert_eq!(with("chainId", "eip155:137".into()).unwrap().fields.chain_id, 137);
}

#[test]
fn all_missing_and_invalid_fields_are_reported_together() {
    for (name, field) in [("nonce", "nonce"), ("gas", "gasLimit"), ("maxPriorityFeePerGas", "maxPriorityFeePerGas")] {
        assert_eq!(with(name, Value::Null), Err(missing(&[field])));
    }
    let message = error(json!({ "to": TO, "value": "5" }));
    let all = "`chainId`, `nonce`, `gasLimit` and the fees (`maxFeePerGas` and `maxPriorityFeePerGas`, or \
         `gasPrice`) are missing; supply them, because nothing is fetched from the chain";
    assert_eq!(message, all);
    let message = error(json!({ "chainId": 1, "nonce": 0, "gas": 21_000, "to": TO }));
    let fees = "the fees (`maxFeePerGas` and `maxPriorityFeePerGas`, or `gasPrice`)";
    assert_eq!(message, format!("{fees} are missing; supply them, because nothing is fetched from the chain"));
    let mut tx = value();
    tx["nonce"] = "0x1 ".into();
    tx["data"] = "0xabc".into();
    tx["petrol"] = 1.into();
    tx["gas"] = Value::Null;
    let message = error(tx);
    for part in [
        "`nonce` is \"0x1 \";",
        "`data` is not hex: it has 3 digits, an odd",
        "`petrol` is not valid in",
        "`gasLimit` is missing",
    ] {
        assert!(message.contains(part), "{part}: {message}");
    }
    let message = error(json!({ "method": "eth_sendTransaction", "txParams": value() }));
    assert!(message.contains("inside `txParams`"), "{message}");
}

#[test]
fn oversized_number_is_reported_as_too_large_rather_than_malformed() {
    let hex = format!("0x1{}", "0".repeat(64));
    let decimal = U256::MAX.to_string() + "0";
    for given in [hex, decimal] {
        assert_eq!(with("value", given.into()), Err(Bad::TooLarge { field: "value".into() }));
    }
    assert_eq!(with("value", "0x".into()).unwrap().fields.value, Amount::from(0), "web3.js");
    for given in [json!(""), json!(1e30), json!("0.5"), json!("5 ether"), json!(-1), json!([1]), json!({ "hex": 1 })] {
        let message = error(json!({ "value": given }));
        assert!(message.contains("`value` is ") && message.contains("a whole number of wei"), "{message}");
    }
}

#[test]
fn contract_creation_requires_code() {
    let mut tx = value();
    tx["data"] = "0x6080".into();
    for to in [Value::Null, "".into(), "0x".into()] {
        tx["to"] = to.clone();
        assert_eq!(read(tx.clone()).unwrap().fields.to, None);
        assert_eq!(with("to", to), Err(missing(&["to"])), "a value without a recipient or code");
    }
}

#[test]
fn mixed_fee_types_are_rejected_and_an_empty_list_is_ignored() {
    assert_eq!(with("gasPrice", 1.into()), Err(Bad::Fees { field: "gasPrice".into() }));
    assert_eq!(with("type", 0.into()), Err(Bad::Fees { field: "maxPriorityFeePerGas".into() }));
    let legacy = |list: Value| {
        let mut tx = json!({ "type": "legacy", "gasPrice": 1, "gas": 1, "nonce": 0, "chainId": 1, "to": TO });
        tx["accessList"] = list;
        read(tx).map(|request| request.fields.fees)
    };
    assert_eq!(legacy(json!([])), Ok(EvmFees::Legacy { gas_price: 1 }));
    assert_eq!(legacy(json!([[TO, []]])), Err(Bad::Fees { field: "accessList".into() }));
    let slot = format!("0x{}", "01".repeat(32));
    let listed = |list: Value| with("accessList", list).unwrap().fields.fees;
    let pairs = listed(json!([[TO, [slot]]]));
    assert_eq!(pairs, listed(json!([{ "address": TO, "storageKeys": [slot] }])));
    assert_eq!(pairs, listed(json!({ TO: [slot] })));
}

#[test]
fn already_signed_transaction_is_rejected() {
    let signature = json!({ "r": "0x01", "s": "0x02", "yParity": "0x0", "networkV": null });
    assert_eq!(with("signature", signature), Err(Bad::Signed { field: "signature".into() }));
    assert_eq!(with("r", "0x01".into()), Err(Bad::Signed { field: "r".into() }));
    let hash = keccak256(hex::decode(UNSIGNED).unwrap()).to_string();
    assert!(with("hash", hash.into()).is_ok());
    assert_eq!(with("hash", "0x01".into()), Err(Bad::Hash { field: "hash".into() }));
}

/// The checksums of EIP-1191's own test cases.
#[test]
fn chain_specific_eip_1191_checksum_is_accepted() {
    let rootstock = "0x5aaEB6053f3e94c9b9a09f33669435E7ef1bEAeD";
    let ethereum = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";
    let on = |chain: u64, to: &str| {
        let mut tx = value();
        tx["chainId"] = chain.into();
        tx["to"] = to.into();
        read(tx).map(|request| request.fields.to)
    };
    assert_eq!(on(30, rootstock), on(30, ethereum));
    assert!(on(30, rootstock).is_ok());
    for (chain, to) in [(1, rootstock), (31, rootstock), (30, "0x5aaEB6053f3e94c9b9a09f33669435E7ef1beAeD")] {
        let message = on(chain, to).unwrap_err().to_string();
        assert!(message.starts_with("`to`: `0x5aaEB6") && message.contains("write it in lower case"), "{message}");
    }
}

#[test]
fn other_transaction_types_are_refused_by_name() {
    for (field, value, name) in [
        ("type", json!("0x3"), "EIP-4844"),
        ("type", json!(4), "EIP-7702"),
        ("type", json!("eip7702"), "EIP-7702"),
        ("type", json!("cip64"), "CIP-64"),
        ("type", json!("0x7e"), "OP Stack deposit"),
        ("type", json!(113), "ZKsync"),
        ("type", json!("0x69"), "Arbitrum"),
        ("authorizationList", json!([{ "chainId": 1, "nonce": 0 }]), "EIP-7702"),
        ("authorization_list", json!([]), "EIP-7702"),
        ("maxFeePerBlobGas", json!(1), "EIP-4844"),
        ("feeCurrency", json!("0x01"), "Celo"),
        ("paymaster", json!("0x01"), "ZKsync"),
        ("feeToken", json!("0x01"), "Tempo"),
        ("sourceHash", json!("0x01"), "OP Stack deposit"),
    ] {
        let message = with(field, value).unwrap_err().to_string();
        assert!(message.starts_with(&format!("`{field}`: ")) && message.contains(name), "{message}");
        assert!(["without", "remove", "leave"].iter().all(|advice| !message.contains(advice)), "{message}");
        assert!(with(field, Value::Null).is_ok(), "null counts as absent");
    }
    assert_eq!(with("type", json!(9)), Err(Bad::Type));
    assert_eq!(with("callGasLimit", json!(1)), Err(Bad::Other(OtherDocument::UserOperation)));
}
