//! Batches with a part that is not understood. The whole batch is then opaque, and the reason names the part.

use crate::common::batches::*;
use alloy_primitives::{Address, Bytes, U256};
use alloy_sol_types::SolValue;
use tally_domain::Edition;
use tally_domain::facts::BatchKind;

const ZERO: U256 = U256::ZERO;

#[track_caller]
fn assert_opaque(content: &Content, cause: &str) {
    let why = content.batch().calls.unwrap_err();
    // An approval text would replace a semicolon.
    assert!(why.contains(cause) && !why.contains(';'), "{why}");
}

#[test]
fn value_must_equal_what_is_passed_on() {
    let payees = [payee(1), payee(2)];
    let amounts = [U256::from(5), U256::from(7)];
    let native = [coins(payee(1), 5), coins(payee(2), 7)];
    for wei in [0, 11, 13] {
        let cause = format!("its value is {wei} wei, but must be 12");
        assert_opaque(&transaction(wei, disperse_ether(&payees, &amounts)), &cause);
        assert_opaque(&transaction(wei, multi_send(&native)), &cause);
        let nested = (INNER, U256::from(wei), disperse_ether(&payees, &amounts));
        assert_opaque(&Content::typed(&safe_tx(nested, 0)), &cause);
    }
    for content in [
        transaction(1, disperse_token(&payees, &amounts)),
        transaction(1, execute_batch(&native)),
        transaction(1, exec_transaction(coins(payee(1), 1), 0, 0)),
        changed(safe_batch(&native), "message.value", 1),
    ] {
        assert_opaque(&content, "its value is 1 wei, but must be 0");
    }
    // Older Solidity would wrap this sum around to 1.
    assert_opaque(&transaction(1, disperse_ether(&payees, &[U256::MAX, U256::from(2)])), "more than 256 bits");
}

#[test]
fn lists_must_match_and_must_not_be_empty() {
    let one = [U256::ONE];
    let two = [tokens(payee(1), 1), tokens(payee(2), 1)];
    assert_opaque(&transaction(0, disperse_token(&[payee(1), payee(2)], &one)), "2 recipients and 1 amounts");
    assert_opaque(&transaction(0, disperse_token(&[], &one)), "0 recipients and 1 amounts");
    assert_opaque(&transaction(0, disperse_ether(&[], &[])), "0 recipients and 0 amounts");
    assert_opaque(&transaction(0, execute_lists(&two, Some(one.into()))), "differ in length");
    let short = (vec![TOKEN, TOKEN], vec![two[0].2.clone()]).abi_encode_params();
    assert_opaque(&transaction(0, encode("executeBatch(address[],bytes[])", &short)), "differ in length");
    for empty in [transaction(0, execute_batch(&[])), transaction(0, multi_send(&[])), Content::typed(&safe_batch(&[]))]
    {
        assert_opaque(&empty, "it makes no call");
    }
}

#[test]
fn one_call_that_is_not_understood_makes_the_whole_batch_opaque_and_is_named() {
    let good = tokens(payee(1), 5);
    let trailing = Bytes::from([good.2.as_ref(), &[0]].concat());
    for (bad, cause) in [
        ((TOKEN, ZERO, Bytes::from([0xde, 0xad, 0xbe, 0xef])), "contract call with selector 0xdeadbeef"),
        ((TOKEN, ZERO, trailing), "call whose data is not the one encoding of transfer"),
        (coins(Address::ZERO, 1), "a call of the zero address"),
        (coins(OUTER, 0), "a call of the paying contract itself"),
        ((OUTER, ZERO, good.2.clone()), "a call of the paying contract itself"),
        // Safes and accounts do not nest.
        ((payee(3), ZERO, execute_batch(std::slice::from_ref(&good))), "contract call with selector 0x34fcd5be"),
        ((payee(3), ZERO, exec_transaction(good.clone(), 0, 0)), "contract call with selector 0x6a761202"),
    ] {
        let named = format!("call 2, to {}: {cause}", text(bad.0));
        let calls = [good.clone(), bad.clone()];
        assert_opaque(&Content::typed(&safe_batch(&calls)), &named);
        assert_opaque(&Content::typed(&user_operation(&execute_batch(&calls))), &named);
        assert_opaque(&transaction(0, execute_batch(&calls)), &named);
        assert_opaque(&transaction(0, exec_transaction((INNER, ZERO, multi_send(&calls)), 1, 0)), &named);
        assert_opaque(&Content::typed(&safe_tx(bad, 0)), cause);
    }
}

#[test]
fn only_the_outer_delegatecall_to_multi_send_is_understood() {
    let pay = tokens(payee(1), 5);
    let inner_batch = (INNER, ZERO, multi_send(&[tokens(payee(1), 5)]));
    for (operation, call) in [(1, &pay), (2, &pay), (1, &inner_batch)] {
        let data = multi_send_bytes([packed(0, &coins(payee(1), 0)), packed(operation, call)].concat());
        let cause = format!("call 2, to {}: a delegatecall", text(call.0));
        assert_opaque(&Content::typed(&safe_tx((INNER, ZERO, data.clone()), 1)), &cause);
        assert_opaque(&transaction(0, data), &cause);
    }
    let single = Content::typed(&safe_tx(pay.clone(), 1));
    assert_opaque(&single, "a delegatecall");
    assert_eq!(single.batch().contracts[0].kind, BatchKind::Safe);
    assert_opaque(&transaction(0, exec_transaction(pay, 1, 0)), "a delegatecall");
    // Without a delegatecall, the token would see MultiSend as the sender.
    assert_opaque(&Content::typed(&safe_tx(inner_batch.clone(), 0)), "can only pass on coins");
    assert_opaque(&sent(inner_batch), "can only pass on coins");
}

#[test]
fn gas_refund_of_a_safe_is_opaque() {
    let pay = tokens(payee(1), 5);
    let refunding = changed(safe_batch(std::slice::from_ref(&pay)), "message.gasPrice", 1);
    assert_opaque(&refunding, "gasPrice");
    assert_eq!(refunding.batch().contracts[0].kind, BatchKind::MultiSend);
    assert_opaque(&changed(safe_tx(pay.clone(), 0), "message.gasPrice", 1), "gasPrice");
    assert_opaque(&transaction(0, exec_transaction(pay, 0, 1)), "gasPrice");
}

#[test]
fn user_operation_needs_a_known_entry_point_and_a_deployed_account() {
    let operation = user_operation(&execute_batch(&[tokens(payee(1), 5)]));
    for (path, value, cause) in [
        ("domain.verifyingContract", "0x0000000071727de22e5e9d8baf0edac6f37da032", "not EntryPoint 0.8 or 0.9"),
        ("domain.name", "Other", "its domain"),
        ("domain.version", "2", "its domain"),
        ("message.initCode", "0x7702", "initCode"),
        ("message.paymasterAndData", &text(INNER), "paymasterAndData is truncated"),
        ("message.callData", "0x", "(0x) is neither execute nor executeBatch"),
        ("message.callData", "0xe9ae5c5300", "(0xe9ae5c53) is neither"),
    ] {
        assert_opaque(&changed(operation.clone(), path, value), cause);
    }
}

#[test]
fn safe_transaction_needs_the_domain_of_a_safe_on_one_chain() {
    let mut document = safe_batch(&[tokens(payee(1), 5)]);
    assert_opaque(&changed(document.clone(), "domain.name", "Other"), "its domain");
    // Safes before version 1.3 have no chain ID, so their signatures are valid on every chain.
    document["domain"].as_object_mut().unwrap().remove("chainId");
    assert_eq!(crate::common::typed::read("", &document).unwrap().facts.batch(), None);
}

#[test]
fn every_other_encoding_is_opaque() {
    let calls = [tokens(payee(1), 5), tokens(payee(2), 7)];
    let with_word = |data: &Bytes, index: usize, word: U256| {
        let mut bytes = data.to_vec();
        bytes[4 + 32 * index..][..32].copy_from_slice(&word.abi_encode());
        Bytes::from(bytes)
    };
    let disperse = disperse_token(&[payee(1)], &[U256::ONE]);
    let batch = execute_batch(&calls);
    let marker = [0x80, 0x21].repeat(8);
    for data in [
        [disperse.as_ref(), &[0]].concat().into(),
        disperse.slice(..disperse.len() - 1),
        disperse.slice(..4),
        // An address with bits above its 160, both lists at one offset, and an offset beyond the data.
        with_word(&disperse, 4, U256::MAX),
        with_word(&disperse, 2, U256::from(96)),
        with_word(&disperse, 1, U256::MAX),
        // Both calls at one offset.
        with_word(&batch, 3, U256::from(64)),
        // Bytes between the call and its attribution.
        [disperse.as_ref(), &[0], b"a\x01\0", &marker].concat().into(),
        exec_transaction(calls[0].clone(), 256, 0),
    ] {
        assert_opaque(&transaction(0, data), "not the canonical encoding");
    }
    let truncated = multi_send_bytes([packed(0, &calls[0]), vec![0]].concat());
    assert_opaque(&Content::typed(&safe_tx((INNER, ZERO, truncated), 1)), "call 2 is truncated");
    assert_opaque(&transaction(0, with_word(&batch, 1, U256::from(u32::MAX))), "4294967295 calls, but at most 500");
}

#[test]
fn calls_that_share_their_bytes_are_opaque() {
    // 500 offsets to one call with 100 KB of data would be 50 MB if they were copied.
    let call = (TOKEN, ZERO, Bytes::from(vec![1; 100_000])).abi_encode_params();
    let offsets = U256::from(500 * 32).abi_encode().repeat(500);
    let arguments = [(32, 500).abi_encode_params(), offsets, call].concat();
    let data = encode("executeBatch((address,uint256,bytes)[])", &arguments);
    assert_opaque(&transaction(0, data), "not the canonical encoding");
}

#[test]
fn other_calls_are_no_batches() {
    for content in [sent(tokens(payee(1), 5)), transaction(0, encode("approveHash(bytes32)", &[1; 32]))] {
        assert_eq!(content.decode(Edition::Three).unwrap().facts.batch(), None);
    }
}
