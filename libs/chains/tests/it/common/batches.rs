//! Builds batches, for more than one test. Selectors are computed from the contracts' signatures.

use alloy_primitives::{Address, Bytes, U256, keccak256};
use alloy_sol_types::SolValue;
use serde_json::{Value, json};
use tally_chains::{ChainError, Decoded, Eip1559, TransactionRequest, decode_as, eip1559_unsigned, evm_unsigned};
use tally_domain::facts::{Amount, Batch};
use tally_domain::{Edition, PayloadKind, Scheme};

/// Written by `clients/test/batches/vectors.mjs` with viem. `clients/test/batches.py` executes each on a chain.
const VECTORS: &str = include_str!("../../vectors/batches.json");

pub const TOKEN: Address = Address::repeat_byte(0x70);
/// The contract that transactions go to, and the Safe or account of typed data.
pub const OUTER: Address = Address::repeat_byte(0x01);
pub const INNER: Address = Address::repeat_byte(0x02);

/// A call's target, value and data.
pub type Call = (Address, U256, Bytes);

pub struct Content(pub PayloadKind, pub Vec<u8>);

impl Content {
    pub fn typed(document: &Value) -> Self {
        Self(PayloadKind::TypedData, format!("{document:#}").into_bytes())
    }

    pub fn of_vector(vector: &Value) -> Self {
        let Some(json) = vector.get("transaction") else { return Self::typed(&vector["typed"]) };
        let request = TransactionRequest::from_value(json.clone(), None).unwrap();
        Self(PayloadKind::EvmTransaction, evm_unsigned(&request.fields))
    }

    pub fn decode(&self, edition: Edition) -> Result<Decoded, ChainError> {
        decode_as(edition, self.0, Scheme::EcdsaSecp256k1, "eip155:1", &self.1)
    }

    pub fn batch(&self) -> Batch {
        self.decode(Edition::Three).unwrap().facts.batch().unwrap().clone()
    }
}

pub fn vectors() -> serde_json::Map<String, Value> {
    serde_json::from_str(VECTORS).unwrap()
}

pub fn text(address: Address) -> String {
    format!("{address:#x}")
}

pub fn payee(number: usize) -> Address {
    Address::left_padding_from(&(number + 0x1000).to_be_bytes())
}

pub fn encode(signature: &str, arguments: &[u8]) -> Bytes {
    [&keccak256(signature)[..4], arguments].concat().into()
}

pub fn coins(to: Address, wei: u64) -> Call {
    (to, U256::from(wei), Bytes::new())
}

pub fn tokens(to: Address, units: u64) -> Call {
    (TOKEN, U256::ZERO, encode("transfer(address,uint256)", &(to, units).abi_encode_params()))
}

pub fn disperse_ether(payees: &[Address], amounts: &[U256]) -> Bytes {
    encode("disperseEther(address[],uint256[])", &(payees.to_vec(), amounts.to_vec()).abi_encode_params())
}

pub fn disperse_token(payees: &[Address], amounts: &[U256]) -> Bytes {
    let arguments = (TOKEN, payees.to_vec(), amounts.to_vec()).abi_encode_params();
    encode("disperseToken(address,address[],uint256[])", &arguments)
}

pub fn packed(operation: u8, (to, value, data): &Call) -> Vec<u8> {
    [&[operation], to.as_slice(), &value.abi_encode(), &U256::from(data.len()).abi_encode(), data].concat()
}

pub fn multi_send_bytes(calls: Vec<u8>) -> Bytes {
    encode("multiSend(bytes)", &(Bytes::from(calls),).abi_encode_params())
}

pub fn multi_send(calls: &[Call]) -> Bytes {
    multi_send_bytes(calls.iter().flat_map(|call| packed(0, call)).collect())
}

pub fn exec_transaction((to, value, data): Call, operation: u16, gas_price: u64) -> Bytes {
    let signature = "execTransaction(address,uint256,bytes,uint8,uint256,uint256,uint256,address,address,bytes)";
    let zero = Address::ZERO;
    let signatures = Bytes::from([1; 65]);
    encode(signature, &(to, value, data, operation, 0, 0, gas_price, zero, zero, signatures).abi_encode_params())
}

pub fn execute_batch(calls: &[Call]) -> Bytes {
    encode("executeBatch((address,uint256,bytes)[])", &(calls.to_vec(),).abi_encode_params())
}

/// `executeBatch` of version 0.7, or without `values` of version 0.6.
pub fn execute_lists(calls: &[Call], values: Option<Vec<U256>>) -> Bytes {
    let (targets, data): (Vec<_>, Vec<_>) = calls.iter().map(|(to, _, data)| (*to, data.clone())).unzip();
    match values {
        Some(values) => {
            encode("executeBatch(address[],uint256[],bytes[])", &(targets, values, data).abi_encode_params())
        }
        None => encode("executeBatch(address[],bytes[])", &(targets, data).abi_encode_params()),
    }
}

pub fn unsigned((to, value, data): Call) -> Eip1559 {
    Eip1559 {
        chain_id: 1,
        nonce: 0,
        max_priority_fee_per_gas: 1,
        max_fee_per_gas: 2,
        gas_limit: 1_000_000,
        to: Some(to.into()),
        value: Amount(value.to_be_bytes()),
        input: data.into(),
    }
}

pub fn sent(call: Call) -> Content {
    Content(PayloadKind::EvmTransaction, eip1559_unsigned(&unsigned(call)))
}

/// A transaction to [`OUTER`].
pub fn transaction(wei: u64, data: Bytes) -> Content {
    sent((OUTER, U256::from(wei), data))
}

/// A transaction of the Safe [`OUTER`].
pub fn safe_tx((to, value, data): Call, operation: u8) -> Value {
    let mut document = vectors()["SafeTx, one call"]["typed"].clone();
    document["domain"]["verifyingContract"] = text(OUTER).into();
    let given = json!({ "to": text(to), "value": value.to_string(), "data": data.to_string(), "operation": operation });
    document["message"].as_object_mut().unwrap().extend(given.as_object().unwrap().clone());
    document
}

/// A delegatecall of the Safe [`OUTER`] to the MultiSend [`INNER`].
pub fn safe_batch(calls: &[Call]) -> Value {
    safe_tx((INNER, U256::ZERO, multi_send(calls)), 1)
}

/// An operation of the account [`OUTER`].
pub fn user_operation(call_data: &Bytes) -> Value {
    let mut document = vectors()["user operation 0.8, execute"]["typed"].clone();
    document["message"]["sender"] = text(OUTER).into();
    document["message"]["callData"] = call_data.to_string().into();
    document
}

/// Typed data with one member replaced, such as `message.gasPrice`.
pub fn changed(mut document: Value, path: &str, value: impl Into<Value>) -> Content {
    let (part, member) = path.split_once('.').unwrap();
    document[part][member] = value.into();
    Content::typed(&document)
}
