//! Transactions of Safe: which calls it makes once its owners have signed.

use crate::common::typed::*;
use serde_json::{Value, json};
use tally_chains::{decode_as, erc20_transfer_input, parse_evm_address};
use tally_domain::facts::{Amount, AssetRef, Facts, Movement, Paths, SafeCall, SafeTransaction};
use tally_domain::{Edition, PayloadKind, Scheme};

const SAFE: &str = "0x00000000000000000000000000000000000005af";
const USDC: &str = "0xa0b86991c6218b36c1d19d4a2e9eb0ce3606eb48";
/// `MultiSendCallOnly` 1.4.1, as `safe-deployments` has it.
const MULTI_SEND: &str = "0x9641d764fc13c8b624c04430c7356c1c7c8102e2";
const ZERO_ADDRESS: &str = "0x0000000000000000000000000000000000000000";

fn safe_tx(to: &str, operation: u8, data: &[u8]) -> Value {
    json!({
        "types": { "SafeTx": members(&[
            ("address", "to"), ("uint256", "value"), ("bytes", "data"), ("uint8", "operation"), ("uint256", "safeTxGas"),
            ("uint256", "baseGas"), ("uint256", "gasPrice"), ("address", "gasToken"), ("address", "refundReceiver"),
            ("uint256", "nonce"),
        ]) },
        "primaryType": "SafeTx",
        "domain": { "chainId": 1, "verifyingContract": SAFE },
        "message": {
            "to": to, "value": "0", "data": format!("0x{}", hex::encode(data)), "operation": operation, "safeTxGas": "0",
            "baseGas": "0", "gasPrice": "0", "gasToken": ZERO_ADDRESS, "refundReceiver": ZERO_ADDRESS, "nonce": 7,
        },
    })
}

fn read_safe(document: &Value) -> SafeTransaction {
    match read("eip155:1", document).unwrap().facts {
        Facts::TypedData(typed) => *typed.safe.unwrap(),
        other => panic!("{other:?}"),
    }
}

fn transfer(units: u128) -> Vec<u8> {
    erc20_transfer_input(parse_evm_address(ALICE).unwrap(), Amount::from(units))
}

fn assert_pays(call: &SafeCall, units: u128) {
    let Facts::Transaction(tx) = &call.effect else { panic!("{call:?}") };
    let asset = AssetRef::Contract(USDC.into());
    let paid =
        Movement { asset, amount: Amount::from(units), from: SAFE.into(), to: ALICE.into(), paths: Paths::default() };
    assert_eq!((call.is_delegatecall, tx.movements.as_slice()), (false, [paid].as_slice()));
}

#[test]
fn safe_call_is_decoded_as_a_transaction_of_the_safe() {
    let pays = read_safe(&safe_tx(USDC, 0, &transfer(5)));
    assert_eq!((pays.multisend_address.as_str(), pays.calls.len()), ("", 1));
    assert_pays(&pays.calls[0], 5);
    // A `delegatecall` to a token contract changes no balance in that contract.
    let delegates = read_safe(&safe_tx(USDC, 1, &transfer(5)));
    assert!(
        delegates.calls[0].is_delegatecall && matches!(delegates.calls[0].effect, Facts::Opaque(_)),
        "{delegates:?}"
    );
    // Edition 1 does not decode Safe transactions.
    let document = safe_tx(USDC, 0, &transfer(5)).to_string();
    let kind = PayloadKind::TypedData;
    let first = decode_as(Edition::One, kind, Scheme::EcdsaSecp256k1, "eip155:1", document.as_bytes()).unwrap();
    let Facts::TypedData(first) = first.facts else { panic!("typed data") };
    assert_eq!(first.safe, None);
}

fn word(n: usize) -> [u8; 32] {
    Amount::from(n as u128).0
}

/// A call as `MultiSend` takes it.
fn packed(operation: u8, to: &str, data: &[u8]) -> Vec<u8> {
    let to = parse_evm_address(to).unwrap();
    [&[operation], to.as_slice(), &word(0), &word(data.len()), data].concat()
}

fn multi_send(calls: &[u8]) -> Vec<u8> {
    let padding = vec![0; calls.len().next_multiple_of(32) - calls.len()];
    [&[0x8d, 0x80, 0xff, 0x0a], word(32).as_slice(), &word(calls.len()), calls, &padding].concat()
}

#[test]
fn batch_through_the_official_safe_contract_is_decoded_call_by_call() {
    let two = [packed(0, USDC, &transfer(5)), packed(1, ALICE, &[1, 2, 3, 4])].concat();
    let batch = read_safe(&safe_tx(MULTI_SEND, 1, &multi_send(&two)));
    assert_eq!((batch.multisend_address.as_str(), batch.calls.len()), (MULTI_SEND, 2));
    assert_pays(&batch.calls[0], 5);
    assert!(batch.calls[1].is_delegatecall);
    let more = [two.as_slice(), &[0]].concat();
    let to_zero = packed(0, ZERO_ADDRESS, &[]);
    for other in [
        // Anybody can write a contract with this function.
        safe_tx(ALICE, 1, &multi_send(&two)),
        safe_tx(MULTI_SEND, 0, &multi_send(&two)),
        safe_tx(MULTI_SEND, 1, &multi_send(&more)),
        safe_tx(MULTI_SEND, 1, &multi_send(&to_zero)),
        safe_tx(MULTI_SEND, 1, &multi_send(&[])),
        safe_tx(MULTI_SEND, 1, &[multi_send(&two), vec![0]].concat()),
    ] {
        let one = read_safe(&other);
        assert_eq!((one.multisend_address.as_str(), one.calls.len()), ("", 1));
        assert!(matches!(one.calls[0].effect, Facts::Opaque(_)), "{one:?}");
    }
}

#[test]
fn zksync_contracts_of_version_1_4_1_are_known_from_edition_four() {
    let data = multi_send(&packed(0, USDC, &transfer(5)));
    for contract in ["0x309d0b190fecca8e1d5d8309a16f7e3cb133e885", "0x0408ef011960d02349d50286d20531229bcef773"] {
        let content = safe_tx(contract, 1, &data).to_string().into_bytes();
        for (edition, expected) in [(Edition::Three, ""), (Edition::Four, contract)] {
            let decoded = decode_as(edition, PayloadKind::TypedData, Scheme::EcdsaSecp256k1, "eip155:1", &content);
            let Facts::TypedData(typed) = decoded.unwrap().facts else { panic!("typed data") };
            assert_eq!(typed.safe.unwrap().multisend_address, expected);
        }
    }
}
