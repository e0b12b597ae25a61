//! The JSON-RPC methods of the endpoint, and their parameters.

use super::error::RpcError;
use crate::net::call_metrics::UNKNOWN;
use serde_json::Value;
use tally_chains::{TransactionRequest, declared_chain, parse_evm_address_on};
use tally_domain::{ContentKind, PayloadKind, Purpose};

pub const METHODS: [&str; 7] = [
    "eth_accounts",
    "eth_chainId",
    "eth_sign",
    "eth_signTransaction",
    "eth_signTypedData",
    "eth_signTypedData_v4",
    "personal_sign",
];

/// A method's name for metrics. All unknown methods share one label.
pub fn label(method: &str) -> &'static str {
    METHODS.into_iter().find(|known| *known == method).unwrap_or(UNKNOWN)
}

/// A call with parsed parameters. Every node decodes the content to be signed again.
#[derive(Debug, PartialEq)]
pub enum Call {
    Accounts,
    ChainId,
    /// `eth_signTransaction`
    Transaction {
        /// The account that signs.
        from: [u8; 20],
        request: Box<TransactionRequest>,
    },
    /// `eth_signTypedData`, `eth_signTypedData_v4`, `eth_sign`, `personal_sign`
    Message {
        /// The account that signs.
        signer: [u8; 20],
        message: OffChainMessage,
    },
}

/// An off-chain message to sign.
#[derive(Debug, PartialEq)]
pub enum OffChainMessage {
    /// Typed data as JSON, and the chain of its EIP-712 domain. The chain is empty if the domain has no chain ID.
    Typed {
        /// The EIP-712 typed data.
        json: Vec<u8>,
        /// The CAIP-2 chain ID.
        chain: String,
    },
    /// A message under the prefix of EIP-191.
    Personal(Vec<u8>),
}

impl OffChainMessage {
    /// The message's intent fields: kind, key purpose, chain and content.
    pub fn content(self) -> (ContentKind, Purpose, String, Vec<u8>) {
        match self {
            Self::Typed { json, chain } => (ContentKind::TypedData, Purpose::Transaction, chain, json),
            Self::Personal(message) => (ContentKind::PersonalMessage, Purpose::Message, String::new(), message),
        }
    }
}

impl Call {
    /// Reads a call; `chains` has the ids of the endpoint's chains.
    ///
    /// # Errors
    /// A [`RpcError`] that describes the expected input.
    pub fn read(method: &str, params: Vec<Value>, chains: &[u64]) -> Result<Self, RpcError> {
        match method {
            "eth_accounts" => check_no_params(params).map(|()| Self::Accounts),
            "eth_chainId" => check_no_params(params).map(|()| Self::ChainId),
            "eth_signTransaction" => transaction(params, chains),
            // `eth_signTypedData` is the name in EIP-712, which web3.py and web3signer use.
            "eth_signTypedData" | "eth_signTypedData_v4" => typed(params, chains),
            "personal_sign" => parse_personal_sign(params, chains),
            "eth_sign" => parse_eth_sign(params, chains),
            other => Err(RpcError::method_not_found(other)),
        }
    }
}

fn check_no_params(params: Vec<Value>) -> Result<(), RpcError> {
    if params.is_empty() { Ok(()) } else { Err(RpcError::invalid_params("This method takes no parameters.")) }
}

fn transaction(params: Vec<Value>, chains: &[u64]) -> Result<Call, RpcError> {
    let Ok([tx]) = <[Value; 1]>::try_from(params) else {
        return Err(RpcError::invalid_params("This method takes one parameter: the transaction."));
    };
    let sole_chain = match chains {
        [sole_chain] => Some(*sole_chain),
        _ => None,
    };
    let request = TransactionRequest::from_value(tx, sole_chain)
        .map_err(|e| RpcError::invalid_params(format!("Transaction: {e}.")))?;
    let chain = request.fields.chain_id;
    let from =
        request.from.ok_or_else(|| RpcError::invalid_params("Transaction: `from` is missing: name the account."))?;
    check_chain(&format!("eip155:{chain}"), chains)?;
    Ok(Call::Transaction { from, request: Box::new(request) })
}

fn typed(params: Vec<Value>, chains: &[u64]) -> Result<Call, RpcError> {
    let Ok([signer, data]) = <[Value; 2]>::try_from(params) else {
        return Err(RpcError::invalid_params("This method takes two parameters: the account and the typed data."));
    };
    if signer.is_array() {
        // MetaMask's `eth_signTypedData` of 2017 reverses the parameters and has no domain.
        let advice = "The legacy form of typed data (a list before the account) is not supported, because its \
             signature is valid for every contract. Pass the account, and typed data with a domain (EIP-712).";
        return Err(RpcError::invalid_params(advice));
    }
    let signer = account(&signer, chains)?;
    let json = match data {
        Value::String(text) => text.into_bytes(),
        Value::Object(_) if has_only_integers(&data) => data.to_string().into_bytes(),
        Value::Object(_) => {
            let advice = "Typed data: no type has numbers with a fraction or an exponent; write whole numbers.";
            return Err(RpcError::invalid_params(advice));
        }
        _ => return Err(RpcError::invalid_params("Typed data must be a JSON object, or a string that contains one.")),
    };
    let chain = declared_chain(PayloadKind::TypedData, &json)
        .map_err(|e| RpcError::invalid_params(format!("Typed data: {e}.")))?;
    if !chain.is_empty() {
        check_chain(&chain, chains)?;
    }
    Ok(Call::Message { signer, message: OffChainMessage::Typed { json, chain } })
}

fn parse_personal_sign(params: Vec<Value>, chains: &[u64]) -> Result<Call, RpcError> {
    let usage = "This method takes the message in hex and the account. A password has no meaning here: leave it out.";
    let mut params = params.into_iter();
    let (Some(Value::String(message)), Some(signer)) = (params.next(), params.next()) else {
        return Err(RpcError::invalid_params(usage));
    };
    if params.any(|more| !matches!(more, Value::Null) && more != "") {
        return Err(RpcError::invalid_params(usage));
    }
    if account(&signer, chains).is_err() && parse_evm_address_on(chains, &message).is_ok() {
        return Err(RpcError::invalid_params(
            "This method takes the message first, and then the account; `eth_sign` the other way round.",
        ));
    }
    personal_message(&signer, &message, chains)
}

/// Parses `eth_sign` as execution-apis and EIP-1474 define it, with the EIP-191 prefix. The older form is not
/// supported, because it signed any digest, including that of a transaction.
fn parse_eth_sign(params: Vec<Value>, chains: &[u64]) -> Result<Call, RpcError> {
    match params.as_slice() {
        [signer, Value::String(message)] => personal_message(signer, message, chains),
        _ => Err(RpcError::invalid_params("This method takes the account and the message in hex.")),
    }
}

fn personal_message(signer: &Value, message: &str, chains: &[u64]) -> Result<Call, RpcError> {
    let signer = account(signer, chains)?;
    let message = message.strip_prefix("0x").and_then(|digits| hex::decode(digits).ok());
    let message = message.ok_or_else(|| {
        RpcError::invalid_params("The message must be `0x` followed by hex digits, two for each byte.")
    })?;
    Ok(Call::Message { signer, message: OffChainMessage::Personal(message) })
}

fn account(value: &Value, chains: &[u64]) -> Result<[u8; 20], RpcError> {
    let text =
        value.as_str().ok_or_else(|| RpcError::invalid_params("The account must be an address, given as a string."))?;
    parse_evm_address_on(chains, text).map_err(|e| RpcError::invalid_params(format!("The account: {e}.")))
}

fn check_chain(chain: &str, chains: &[u64]) -> Result<(), RpcError> {
    if chains.iter().any(|id| format!("eip155:{id}") == *chain) {
        return Ok(());
    }
    let ids: Vec<_> = chains.iter().map(u64::to_string).collect();
    let advice =
        format!("The request is for chain {chain}, but this endpoint signs only for chain ids {}.", ids.join(", "));
    Err(RpcError::invalid_params(advice))
}

/// Whether every number is still what the caller wrote: the JSON reader rounds those with a fraction.
fn has_only_integers(value: &Value) -> bool {
    match value {
        Value::Number(number) => number.is_u64() || number.is_i64(),
        Value::Array(values) => values.iter().all(has_only_integers),
        Value::Object(members) => members.values().all(has_only_integers),
        Value::Null | Value::Bool(_) | Value::String(_) => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use tally_chains::parse_evm_address;

    const A: &str = "0x70997970C51812dc3A010C7d01b50e0d17dc79C8";

    fn tx(change: &str, to: Value) -> Value {
        let mut tx = json!({
            "from": A, "to": A, "gas": "0x5208", "nonce": "0x0", "gasPrice": "0x1", "value": "0x1", "chainId": "0x1",
        });
        tx[change] = to;
        tx
    }

    fn error_message(method: &str, params: Value) -> String {
        let Value::Array(params) = params else { panic!() };
        let fault = Call::read(method, params, &[1, 5]).expect_err(method).to_json();
        assert!([-32602, -32601].contains(&fault["code"].as_i64().unwrap()));
        fault["message"].as_str().unwrap().to_owned()
    }

    #[test]
    fn only_supported_methods_are_recognised_and_counted_by_name() {
        for method in METHODS {
            assert_eq!(label(method), method);
            let known = Call::read(method, vec![], &[1]).err().is_none_or(|fault| fault.to_json()["code"] == -32602);
            assert!(known, "{method}");
        }
        assert_eq!((label(""), label("eth_sendTransaction"), label("ETH_ACCOUNTS")), (UNKNOWN, UNKNOWN, UNKNOWN));
    }

    #[test]
    fn bad_parameters_are_named() {
        let sign = "eth_signTransaction";
        let typed_data = json!({ "types": {}, "primaryType": "A", "domain": { "chainId": 1.5 }, "message": {} });
        for (method, params, part) in [
            (sign, json!([]), "one parameter"),
            (sign, json!([tx("from", Value::Null)]), "`from`"),
            (sign, json!([tx("chainId", "0x2".into())]), "chain ids 1, 5"),
            (sign, json!([tx("chainId", Value::Null)]), "`chainId`"),
            (sign, json!([tx("gasPrice", Value::Null)]), "fees"),
            (sign, json!([tx("gasPrices", "0x1".into())]), "gasPrices"),
            ("eth_signTypedData_v4", json!([A]), "two parameters"),
            ("eth_signTypedData_v4", json!([A, 1]), "JSON object"),
            ("eth_signTypedData_v4", json!([A, typed_data]), "fraction"),
            ("eth_signTypedData", json!([[{ "type": "string", "name": "a", "value": "b" }], A]), "legacy form"),
            ("eth_signTypedData_v4", json!([A, "{"]), "Typed data: "),
            ("eth_signTypedData_v4", json!(["0x1", {}]), "account"),
            ("personal_sign", json!(["hello", A]), "hex"),
            ("personal_sign", json!(["0x68", A, "secret"]), "password"),
            ("personal_sign", json!(["0x68"]), "account"),
            ("personal_sign", json!([A, "0x6869"]), "the message first"),
            ("eth_sign", json!(["0x6869", A]), "The account"),
            ("eth_sign", json!([A]), "the account and the message"),
            ("eth_accounts", json!([1]), "no parameters"),
            ("eth_sendTransaction", json!([tx("value", "0x2".into())]), "only signs"),
        ] {
            let error_message = error_message(method, params);
            assert!(error_message.contains(part), "{method}: {error_message}");
        }
    }

    #[test]
    fn calls_from_client_libraries_are_parsed() {
        let read = |method: &str, params: Value| Call::read(method, params.as_array().unwrap().clone(), &[1]);
        let signer = parse_evm_address(A).unwrap();
        let Ok(Call::Transaction { from, request }) = read("eth_signTransaction", json!([tx("chainId", Value::Null)]))
        else {
            panic!()
        };
        assert_eq!((from, request.fields.chain_id), (signer, 1), "an endpoint for one chain means that one");
        for password in [json!(["0x6869", A]), json!(["0x6869", A.to_lowercase(), ""]), json!(["0x6869", A, null])] {
            let personal_message = OffChainMessage::Personal(b"hi".to_vec());
            assert_eq!(read("personal_sign", password).unwrap(), Call::Message { signer, message: personal_message });
        }
        let personal_message = OffChainMessage::Personal(b"hi".to_vec());
        assert_eq!(
            read("eth_sign", json!([A, "0x6869"])).unwrap(),
            Call::Message { signer, message: personal_message }
        );
        let data = json!({
            "types": { "EIP712Domain": [{ "name": "name", "type": "string" }], "Berth": [{ "name": "number", "type": "uint8" }] },
            "primaryType": "Berth", "domain": { "name": "Kade" }, "message": { "number": 4 },
        });
        let typed = read("eth_signTypedData_v4", json!([A, data])).unwrap();
        assert_eq!(read("eth_signTypedData", json!([A, data])).unwrap(), typed);
        assert_eq!(read("eth_signTypedData", json!([A, data.to_string()])).unwrap(), typed, "web3.py sends text");
    }
}
