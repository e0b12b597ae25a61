//! JSON-RPC as EVM libraries send it.

use crate::evm;
use crate::target::Verdict;
use serde_json::{Value, json};
use tally_node::testing::{ParsedCall, rpc};

pub const DICTIONARY: &[&str] = &[
    "\"jsonrpc\":\"2.0\"",
    "\"id\":1",
    "\"method\":\"eth_signTransaction\"",
    "\"params\":[]",
    "\"0x\"",
    "null",
    "1e5",
    "-1",
    "{}",
    "[",
    "]",
    "\"type\":\"0x2\"",
    "\"gas\":\"0x5208\"",
    "\"value\":\"0x1\"",
    "18446744073709551616",
    "\"input\":\"0x00\"",
    "\\u0000",
    "\"accessList\":[]",
    "\"chainId\":\"0x1\"",
    "\"to\":null",
];

const A: &str = "0x70997970C51812dc3A010C7d01b50e0d17dc79C8";

/// Parses a request body. Every call must get a response, and an accepted transaction must match what the nodes then
/// decode.
pub fn call(bytes: &[u8]) -> Verdict {
    let mut labels = Vec::new();
    for parsed in rpc(bytes, &[1, 5]) {
        match parsed {
            ParsedCall::Transaction(request) => {
                assert!([1, 5].contains(&request.fields.chain_id), "for another chain");
                evm::assert_consistent(&request);
                labels.push("transaction".to_owned());
            }
            ParsedCall::Valid(what) => labels.push(what.to_owned()),
            ParsedCall::Invalid(response) => {
                assert_eq!(response["jsonrpc"], "2.0");
                let error = &response["error"];
                assert!(
                    error["code"].is_i64() && error["message"].as_str().is_some_and(|message| !message.is_empty()),
                    "{response}"
                );
                assert!(response.get("id").is_some() && response.get("result").is_none());
                labels.push(error["code"].to_string());
            }
        }
    }
    assert!(!labels.is_empty(), "nothing is answered");
    labels.truncate(4);
    let understood = labels.iter().any(|label| !label.starts_with('-'));
    let label = labels.join(" ");
    if understood { Verdict::Accepted(label) } else { Verdict::Refused(label) }
}

/// One call of each method, and a batch.
pub fn calls() -> Vec<Vec<u8>> {
    let tx = json!({
        "from": A, "to": A, "gas": "0x5208", "nonce": "0x0", "gasPrice": "0x1", "value": "0x1", "chainId": "0x1",
    });
    let typed = json!({
        "types": { "EIP712Domain": [{ "name": "chainId", "type": "uint256" }], "Mail": [{ "name": "text", "type": "string" }] },
        "primaryType": "Mail", "domain": { "chainId": 1 }, "message": { "text": "hi" },
    });
    let call = |id: u64, method: &str, params: Value| json!({ "jsonrpc": "2.0", "id": id, "method": method, "params": params });
    let all = [
        call(1, "eth_accounts", json!([])),
        call(2, "eth_chainId", json!([])),
        call(3, "eth_signTransaction", json!([tx])),
        call(4, "eth_signTypedData_v4", json!([A, typed])),
        call(5, "personal_sign", json!(["0x6869", A])),
    ];
    let several = Value::Array(all.to_vec());
    all.into_iter().chain([several]).map(|body| body.to_string().into_bytes()).collect()
}
