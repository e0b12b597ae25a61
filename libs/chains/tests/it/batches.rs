//! Batches that are understood: what they pay, which contracts that depends on, and how many payments fit.

mod opaque;

use crate::common::batches::*;
use alloy_primitives::{Bytes, U256};
use alloy_sol_types::SolValue;
use serde_json::{Value, json};
use tally_chains::{ChainError, DISPLAY_MAX_BYTES, EVM_TRANSACTION_MAX_BYTES, signed_transaction};
use tally_domain::facts::{AllowanceCap, Amount, BATCH_PAYMENTS_MAX, Batch, BatchKind, Facts, Movement};
use tally_domain::{Edition, Reason};

fn movements(batch: &Batch) -> Vec<&Movement> {
    batch.calls.as_ref().unwrap().iter().flat_map(|call| &call.movements).collect()
}

fn contracts(batch: &Batch) -> Value {
    batch.contracts.iter().map(|contract| json!([contract.kind.as_str(), contract.address])).collect()
}

#[test]
fn every_form_that_viem_builds_is_decoded_into_its_payments() {
    for (name, vector) in vectors() {
        let batch = Content::of_vector(&vector).batch();
        let payment = |one: &&Movement| {
            json!([one.asset.contract().unwrap_or_default(), one.to, u64::try_from(one.amount.to_u128().unwrap()).ok()])
        };
        assert_eq!(movements(&batch).iter().map(payment).collect::<Value>(), vector["payments"], "{name}");
        assert!(movements(&batch).iter().all(|one| one.from == vector["payer"]), "{name}");
        assert_eq!(contracts(&batch), vector["contracts"], "{name}");
        assert_eq!(batch.fee_max.to_string(), vector["fee"].to_string(), "{name}");
        let codes = if name.contains("attributed") { "shop" } else { "" };
        for call in batch.calls.unwrap() {
            let method = if call.allowances.is_empty() { "transfer" } else { "approve" };
            assert_eq!((&*call.method, &*call.attribution, call.fee_max), (method, codes, batch.fee_max), "{name}");
        }
    }
}

#[test]
fn older_editions_see_no_batch_and_sign_the_same_digest() {
    for (name, vector) in vectors() {
        let content = Content::of_vector(&vector);
        for edition in [Edition::One, Edition::Two] {
            let older = content.decode(edition).unwrap();
            assert_eq!(
                (older.facts.batch(), older.jobs),
                (None, content.decode(Edition::Three).unwrap().jobs),
                "{name}"
            );
        }
    }
}

#[test]
fn inner_approval_is_an_allowance_of_the_paying_contract() {
    for name in ["SafeTx, MultiSend with an allowance", "user operation 0.8, with an allowance"] {
        let vector = &vectors()[name];
        let allowance = Content::of_vector(vector).batch().calls.unwrap().remove(0).allowances.remove(0);
        assert_eq!(json!([allowance.owner, allowance.spender]), json!([vector["payer"], vector["contracts"][1][1]]));
        assert_eq!(allowance.cap, AllowanceCap::UpTo(Amount::from(12)));
    }
}

#[test]
fn inner_transfer_from_keeps_its_payer_and_coins_sent_with_a_call_count() {
    let data = encode("transferFrom(address,address,uint256)", &(payee(1), payee(2), 5).abi_encode_params());
    let batch = Content::typed(&safe_batch(&[(TOKEN, U256::from(3), data)])).batch();
    let ends: Vec<_> =
        movements(&batch).into_iter().map(|one| (one.from.clone(), one.to.clone(), one.amount)).collect();
    assert_eq!(ends, [(text(OUTER), text(TOKEN), 3.into()), (text(payee(1)), text(payee(2)), 5.into())]);
}

#[test]
fn paymaster_must_be_listed_and_its_gas_counts_in_the_fee() {
    let operation = user_operation(&execute_batch(&[coins(payee(1), 5)]));
    let data = format!("{}{:032x}{:032x}abcd", text(INNER), 30_000, 20_000);
    let batch = changed(operation.clone(), "message.paymasterAndData", data).batch();
    assert_eq!(contracts(&batch), json!([["erc4337-account", text(OUTER)], ["erc4337-paymaster", text(INNER)]]));
    assert_eq!((movements(&batch).len(), batch.fee_max), (1, Amount::from(700_000 * 2_000_000_000)));
    let huge = changed(operation, "message.preVerificationGas", U256::MAX.to_string()).batch();
    assert_eq!(huge.fee_max, Amount::MAX);
}

#[test]
fn each_nested_contract_is_required_once() {
    let nested = (payee(9), U256::ZERO, disperse_token(&[payee(1)], &[U256::ONE]));
    let data = exec_transaction((INNER, U256::ZERO, multi_send(&[nested.clone(), nested])), 1, 0);
    let kinds: Vec<_> = transaction(0, data).batch().contracts.iter().map(|contract| contract.kind).collect();
    assert_eq!(kinds, [BatchKind::Safe, BatchKind::MultiSend, BatchKind::Disperse]);
}

/// Every form of batch, each paying `n` units to payee `n`.
fn forms(count: usize) -> Vec<(&'static str, Content)> {
    let (payees, amounts): (Vec<_>, Vec<_>) = (0..count).map(|n| (payee(n), U256::from(n))).unzip();
    let total = (0..count as u64).sum();
    let transfers: Vec<_> = (0..count).map(|n| tokens(payee(n), n as u64)).collect();
    let native: Vec<_> = (0..count).map(|n| coins(payee(n), n as u64)).collect();
    let approve = (TOKEN, U256::ZERO, encode("approve(address,uint256)", &(payee(0), total).abi_encode_params()));
    let part =
        |range: std::ops::Range<usize>| (payee(0), U256::ZERO, disperse_token(&payees[range.clone()], &amounts[range]));
    vec![
        ("disperseEther", transaction(total, disperse_ether(&payees, &amounts))),
        ("disperseToken", transaction(0, disperse_token(&payees, &amounts))),
        ("multiSend", transaction(total, multi_send(&native))),
        ("SafeTx", Content::typed(&safe_batch(&transfers))),
        ("SafeTx with Disperse", Content::typed(&safe_batch(&[approve, part(0..250), part(250..count)]))),
        ("execTransaction", transaction(0, exec_transaction((INNER, U256::ZERO, multi_send(&transfers)), 1, 0))),
        ("executeBatch", transaction(0, execute_batch(&transfers))),
        ("executeBatch 0.7", transaction(0, execute_lists(&transfers, Some(vec![U256::ZERO; count])))),
        ("executeBatch 0.6", transaction(0, execute_lists(&transfers, None))),
        ("user operation", Content::typed(&user_operation(&execute_batch(&transfers)))),
    ]
}

#[test]
fn every_form_holds_500_payments() {
    let expected: Vec<_> = (0..500).map(|n| (text(payee(n)), Amount::from(n as u128))).collect();
    for (name, content) in forms(BATCH_PAYMENTS_MAX) {
        let paid: Vec<_> = movements(&content.batch()).into_iter().map(|one| (one.to.clone(), one.amount)).collect();
        assert!(paid == expected, "{name}");
    }
}

#[test]
fn larger_batch_is_told_how_many_payments_fit() {
    for (name, content) in forms(BATCH_PAYMENTS_MAX + 1) {
        let why = content.batch().calls.unwrap_err();
        assert!(why.contains("it has 501") && why.contains("at most 500 fit"), "{name}: {why}");
    }
    let transfers = vec![tokens(payee(0), 1); 1_200];
    for content in [
        transaction(0, execute_batch(&transfers[..520])),
        Content::typed(&user_operation(&execute_batch(&transfers[..520]))),
        Content::typed(&safe_batch(&transfers)),
    ] {
        let error = content.decode(Edition::Three).unwrap_err();
        assert!(error.reason() == Reason::Oversized && error.to_string().contains("up to 500 transfers"), "{error}");
    }
}

#[test]
fn largest_transaction_has_128_kib_once_it_is_signed() {
    let of_length = |bytes: usize| transaction(0, Bytes::from(vec![1; bytes]));
    let overhead = of_length(100_000).1.len() - 100_000;
    let largest = of_length(EVM_TRANSACTION_MAX_BYTES - overhead);
    assert_eq!(signed_transaction(&largest.1, [0x7f; 32], [0x7f; 32], 1).unwrap().len(), 128 * 1024);
    let error = of_length(EVM_TRANSACTION_MAX_BYTES - overhead + 1).decode(Edition::Three).unwrap_err();
    assert_eq!(error, ChainError::TxTooLarge { bytes: EVM_TRANSACTION_MAX_BYTES + 1 });
}

#[test]
fn only_call_data_may_take_typed_data_beyond_64_kib() {
    let large = safe_batch(&vec![tokens(payee(0), 1); 220]);
    let mut renamed = large.clone();
    renamed["types"]["SafeTx"][9]["type"] = "uint64".into();
    for (content, edition) in [
        (Content::typed(&large), Edition::Two),
        (Content::typed(&renamed), Edition::Three),
        (changed(large, "message.unsigned", "x".repeat(DISPLAY_MAX_BYTES)), Edition::Three),
    ] {
        assert_eq!(content.decode(edition), Err(ChainError::TypedDataTooLarge { bytes: content.1.len() }));
    }
}

#[test]
fn approvers_of_an_unlisted_safe_see_500_calls_from_edition_3_and_256_before() {
    let official = "0x9641d764fc13c8b624c04430c7356c1c7c8102e2";
    for (edition, count, shown) in [(Edition::Two, 256, 256), (Edition::Two, 257, 1), (Edition::Three, 500, 500)] {
        let content = changed(safe_batch(&vec![coins(payee(0), 1); count]), "message.to", official);
        let Facts::TypedData(typed) = content.decode(edition).unwrap().facts else { panic!("typed data") };
        assert_eq!(typed.safe.unwrap().calls.len(), shown);
    }
}
