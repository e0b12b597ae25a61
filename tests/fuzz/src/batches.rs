//! Fuzzes batches. The input is a byte that selects the envelope, 8 bytes of value, and the call data.

use crate::evm::decode_checked;
use crate::target::Verdict;
use alloy_dyn_abi::{DynSolType, DynSolValue};
use alloy_primitives::{Address, U256, keccak256};
use serde_json::{Map, Value};
use std::sync::LazyLock;
use tally_chains::{Eip1559, eip1559_unsigned};
use tally_domain::PayloadKind;
use tally_domain::facts::{Amount, AssetRef, BATCH_PAYMENTS_MAX, BatchKind, Movement, split_attribution};

static VECTORS: LazyLock<Map<String, Value>> =
    LazyLock::new(|| serde_json::from_str(include_str!("../../../libs/chains/tests/vectors/batches.json")).unwrap());

const TRANSACTION: u8 = 0;
const SAFE_DELEGATECALL: u8 = 1;
const USER_OPERATION: u8 = 2;

/// The functions that a batch can start with.
const SIGNATURES: [&str; 9] = [
    "disperseEther(address[],uint256[])",
    "disperseToken(address,address[],uint256[])",
    "disperseTokenSimple(address,address[],uint256[])",
    "multiSend(bytes)",
    "execTransaction(address,uint256,bytes,uint8,uint256,uint256,uint256,address,address,bytes)",
    "execute(address,uint256,bytes)",
    "executeBatch((address,uint256,bytes)[])",
    "executeBatch(address[],uint256[],bytes[])",
    "executeBatch(address[],bytes[])",
];

fn content(envelope: u8, wei: u64, data: &[u8]) -> (PayloadKind, Vec<u8>) {
    let (vector, member) = match envelope {
        SAFE_DELEGATECALL => ("SafeTx, MultiSendCallOnly", "data"),
        USER_OPERATION => ("user operation 0.8, execute", "callData"),
        _ => {
            let tx = Eip1559 {
                chain_id: 1,
                nonce: 0,
                max_priority_fee_per_gas: 1,
                max_fee_per_gas: 2,
                gas_limit: 3,
                to: Some([0x11; 20]),
                value: u128::from(wei).into(),
                input: data.into(),
            };
            return (PayloadKind::EvmTransaction, eip1559_unsigned(&tx));
        }
    };
    let mut document = VECTORS[vector]["typed"].clone();
    document["message"][member] = format!("0x{}", hex::encode(data)).into();
    (PayloadKind::TypedData, document.to_string().into_bytes())
}

/// Decodes a batch. One that is understood must be canonical for another ABI decoder, name only payees and amounts that
/// are in its data, and account for all coins that the key sends.
pub fn batch(input: &[u8]) -> Verdict {
    let Some(([envelope, wei @ ..], data)) = input.split_first_chunk::<9>() else {
        return Verdict::from_message("too short");
    };
    let wei = u64::from_be_bytes(*wei);
    let (kind, content) = content(*envelope, wei, data);
    let read = decode_checked(kind, &content);
    let Ok(decoded) = &read else { return Verdict::refused(&read) };
    let Some(batch) = decoded.facts.batch() else { return Verdict::from_message("no batch") };
    let outermost = batch.contracts[0].kind;
    let calls = match &batch.calls {
        Ok(calls) => calls,
        Err(why) => return Verdict::from_message(why.rsplit(": ").next().unwrap().split("0x").next().unwrap()),
    };
    let movements: Vec<_> = calls.iter().flat_map(|call| &call.movements).collect();
    assert!(!calls.is_empty() && movements.len() <= BATCH_PAYMENTS_MAX);
    assert!(calls.iter().all(|call| call.fee_max == batch.fee_max));
    let arguments = canonical_arguments(data);
    let is_in_data = |bytes: &[u8]| data.windows(bytes.len()).any(|window| window == bytes);
    for one in &movements {
        assert!(is_in_data(one.to.parse::<Address>().unwrap().as_slice()));
        assert!(
            matches!(one.asset, AssetRef::Item { .. }) || one.amount == Amount::default() || is_in_data(&one.amount.0)
        );
    }
    let key_pays =
        kind == PayloadKind::EvmTransaction && matches!(outermost, BatchKind::Disperse | BatchKind::MultiSend);
    assert!(movements.iter().all(|one| one.from.is_empty() == key_pays));
    if kind == PayloadKind::EvmTransaction {
        let passed_on = movements.iter().filter(|one| key_pays && one.asset == AssetRef::Native);
        assert_eq!(passed_on.map(|one| U256::from_be_bytes(one.amount.0)).sum::<U256>(), U256::from(wei));
    }
    if outermost == BatchKind::Disperse {
        assert_disperse(&arguments, &movements);
    }
    Verdict::Accepted(format!("{:?} {}", batch.contracts.iter().map(|one| one.kind).collect::<Vec<_>>(), calls.len()))
}

fn canonical_arguments(data: &[u8]) -> Vec<DynSolValue> {
    let signature = SIGNATURES.iter().find(|signature| data.starts_with(&keccak256(signature)[..4])).unwrap();
    let types = DynSolType::parse(signature.trim_start_matches(char::is_alphabetic)).unwrap();
    let arguments = types.abi_decode_params(&data[4..]).unwrap();
    let suffix = data[4..].strip_prefix(arguments.abi_encode_params().as_slice()).unwrap();
    assert!(suffix.is_empty() || matches!(split_attribution(suffix), Some(([], _))));
    arguments.as_tuple().unwrap().to_vec()
}

fn assert_disperse(arguments: &[DynSolValue], movements: &[&Movement]) {
    let [.., payees, amounts] = arguments else { panic!("two lists") };
    let paid = |one: &&Movement| {
        (DynSolValue::Address(one.to.parse().unwrap()), DynSolValue::Uint(U256::from_be_bytes(one.amount.0), 256))
    };
    let (to, units): (Vec<_>, Vec<_>) = movements.iter().map(paid).unzip();
    assert_eq!((payees.as_array().unwrap(), amounts.as_array().unwrap()), (to.as_slice(), units.as_slice()));
}

/// The batches that viem has built, except for a Safe's single calls.
pub fn examples() -> Vec<Vec<u8>> {
    let example = |vector: &Value| {
        let tx = &vector["transaction"];
        let message = &vector["typed"]["message"];
        let (envelope, data) = match (tx.get("data"), message.get("callData")) {
            (Some(data), _) => (TRANSACTION, data),
            (_, Some(data)) => (USER_OPERATION, data),
            _ => (SAFE_DELEGATECALL, (message["operation"] == 1).then_some(&message["data"])?),
        };
        let data = hex::decode(data.as_str()?.strip_prefix("0x")?).ok()?;
        Some([&[envelope][..], &tx["value"].as_u64().unwrap_or_default().to_be_bytes(), &data].concat())
    };
    VECTORS.values().filter_map(example).collect()
}
