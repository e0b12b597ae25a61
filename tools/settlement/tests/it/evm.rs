//! Signatures in EVM blocks, addresses, and the outcome of transactions.

use alloy_primitives::{Address, B256, U256, address, b256, hex, uint};
use serde_json::{Value, json};
use tally_chains::{Eip1559, Wallet, eip1559_unsigned, erc20_transfer_input, evm_address};
use tally_domain::{DerivationPath, Digest, PayloadKind, Scheme};
use tally_settlement::evm::{
    Block, Execution, Outcome, Parent, Receipt, Request, RequestKind, Shown, TRANSFER_TOPIC, Transfer,
};

/// The account that has signed the three authorizations of the last sample.
const AUTHORITY: Address = address!("0xb595B18c88b1f651cA387489067f855b5C8E6720");
const CURVE_ORDER: U256 = uint!(0xfffffffffffffffffffffffffffffffebaaedce6af48a03bbfd25e8cd0364141_U256);

/// Each transaction with its chain: the example of EIP-155, three from public chains, and three from anvil.
fn samples() -> Vec<(u64, Value)> {
    let all: Vec<Value> = serde_json::from_str(include_str!("../samples/evm-transactions.json")).unwrap();
    all.iter().map(|one| (one["chain"].as_u64().unwrap(), one["transaction"].clone())).collect()
}

fn block(transactions: &[&Value]) -> Result<Block, serde_json::Error> {
    let hash = B256::ZERO.to_string();
    let block =
        json!({ "number": "0x1", "timestamp": "0x1", "hash": hash, "parentHash": hash, "transactions": transactions });
    serde_json::from_value(block)
}

fn sender(tx: &Value) -> Address {
    tx["from"].as_str().unwrap().parse().unwrap()
}

/// What a block with this transaction shows about its stated sender.
fn shown(chain: u64, tx: &Value) -> Shown {
    let [shown] = block(&[tx]).unwrap().examine(chain, |address| *address == sender(tx)).try_into().unwrap();
    shown
}

fn changed(tx: &Value, name: &str, value: impl Into<Value>) -> Value {
    let mut tx = tx.clone();
    tx[name] = value.into();
    tx
}

fn number(tx: &Value, name: &str) -> U256 {
    tx[name].as_str().unwrap().parse().unwrap()
}

#[test]
fn every_type_yields_its_sender_and_its_hash() {
    for (chain, tx) in samples() {
        let Shown::Transaction(signed) = shown(chain, &changed(&tx, "hash", "0x")) else { panic!("{tx}") };
        assert_eq!((signed.signer, json!(signed.transaction.to_string())), (sender(&tx), tx["hash"].clone()));
    }
    let Shown::Transaction(example) = shown(1, &samples()[0].1) else { panic!() };
    assert_eq!(example.digest, b256!("daf5a779ae972f972197303d7b574746c7ef83eadac0f2791ad23db92e4c8e53"));
}

#[test]
fn a_high_s_is_the_same_signature() {
    for (chain, tx) in samples() {
        let v = number(&tx, "v");
        let one = U256::from(1);
        let other_v = if v <= one { v ^ one } else { ((v - one) ^ one) + one };
        let twin = changed(&tx, "s", format!("{:#x}", CURVE_ORDER - number(&tx, "s")));
        assert_eq!(shown(chain, &changed(&twin, "v", format!("{other_v:#x}"))), shown(chain, &tx));
    }
}

#[test]
fn a_changed_field_or_sender_is_not_verified() {
    for (chain, tx) in samples() {
        let other = Address::repeat_byte(7).to_string();
        let changes = [("nonce", "0x77"), ("value", "0x77"), ("input", "0x77"), ("to", &other), ("from", &other)];
        for (name, value) in changes.into_iter().chain([("r", "0x0"), ("gas", "many"), ("type", "0x7e")]) {
            assert!(matches!(shown(chain, &changed(&tx, name, value)), Shown::Unverified { .. }), "{name} of {tx}");
        }
    }
}

#[test]
fn only_a_transaction_without_a_chain_is_verified_on_another_chain() {
    let verified = samples().into_iter().filter_map(|(_, tx)| match shown(10, &tx) {
        Shown::Transaction(signed) => Some(signed.chain_id),
        _ => None,
    });
    assert_eq!(verified.collect::<Vec<_>>(), [None]);
}

#[test]
fn authorizations_are_found_in_the_transaction_of_a_stranger() {
    let (chain, tx) = samples().pop().unwrap();
    let shown = block(&[&tx]).unwrap().examine(chain, |address| *address == AUTHORITY);
    let found = shown.iter().map(|one| match one {
        Shown::Authorization(signed) => (signed.nonce, signed.chain_id),
        other => panic!("{other:?}"),
    });
    assert_eq!(found.collect::<Vec<_>>(), [(0, Some(U256::from(1))), (1, None)]);
}

#[test]
fn unknown_transactions_of_strangers_do_not_hide_the_next_one() {
    let (chain, tx) = samples().remove(0);
    let deposit = json!({ "type": "0x7e", "from": Address::ZERO.to_string(), "mint": null, "authorizationList": [1] });
    let found = block(&[&deposit, &json!({}), &tx]).unwrap().examine(chain, |address| *address == sender(&tx));
    assert_eq!(found, [shown(chain, &tx)]);
    assert!(block(&[&tx["hash"]]).is_err(), "a list of hashes is not a whole block");
}

#[test]
fn children_have_the_addresses_that_nodes_derive() {
    let public_key = hex!("024bc2a31265153f07e70e0bab08724e6b85e217f8cd628ceb62974247bb493382").to_vec();
    let account = DerivationPath::default();
    let wallet = Wallet { scheme: Scheme::EcdsaSecp256k1, public_key, chain_code: Some(Digest([1; 32])), account };
    let path = |text| DerivationPath::parse(text).unwrap();
    let expected = |text| evm_address(&wallet.key_at(&path(text)).unwrap()).unwrap();
    let parent = Parent::at(&wallet, &path("m/4/1")).unwrap();
    assert_eq!(parent.address().to_string(), expected("m/4/1"));
    assert_eq!(parent.child(99_999).unwrap().to_string(), expected("m/4/1/99999"));

    let in_hsm = Wallet { chain_code: None, ..wallet.clone() };
    assert_eq!(Parent::at(&in_hsm, &path("m")).unwrap().child(0), None);
    assert!(Parent::at(&in_hsm, &path("m/0")).is_none());
}

#[test]
fn a_token_payment_has_failed_only_if_nothing_has_moved() {
    let token = Address::repeat_byte(1);
    let to = Address::repeat_byte(2);
    let payload = eip1559_unsigned(&Eip1559 {
        chain_id: 1,
        nonce: 4,
        max_priority_fee_per_gas: 1,
        max_fee_per_gas: 1,
        gas_limit: 60_000,
        to: Some(token.into_array()),
        value: 0.into(),
        input: erc20_transfer_input(to.into_array(), 100.into()),
    });
    let request = Request::read(PayloadKind::EvmTransaction, "eip155:1", &payload, Address::ZERO).unwrap();
    let RequestKind::Transaction { nonce: 4, expected } = request.kind else { panic!("{request:?}") };
    let moved = |amounts: &[u64]| {
        Execution::Succeeded(amounts.iter().map(|amount| Transfer { token, to, amount: U256::from(*amount) }).collect())
    };
    assert_eq!(expected.outcome(&moved(&[100]), |_| true), Outcome::Paid);
    assert_eq!(expected.outcome(&moved(&[]), |_| false), Outcome::Paid, "an unlisted token is not examined");
    let with_logs_of = |contracts: &[Address]| {
        let hash = B256::ZERO.to_string();
        // The token logs a `Transfer` whose arguments are not indexed.
        let log = |contract: &Address| {
            let topic = if *contract == token { TRANSFER_TOPIC } else { B256::ZERO };
            json!({ "address": contract.to_string(), "blockHash": hash, "transactionHash": hash, "logIndex": "0x0",
                "topics": [topic.to_string()], "data": hex::encode_prefixed([1; 96]) })
        };
        let logs: Vec<_> = contracts.iter().map(log).collect();
        let receipt =
            json!({ "blockNumber": "0x1", "blockHash": hash, "status": "0x1", "to": token.to_string(), "logs": logs });
        expected.outcome(&serde_json::from_value::<Receipt>(receipt).unwrap().execution, |_| true)
    };
    assert!(matches!(with_logs_of(&[]), Outcome::Failed(_)));
    assert!(matches!(with_logs_of(&[Address::repeat_byte(3)]), Outcome::Failed(_)), "the chain logged its fee");
    assert!(matches!(with_logs_of(&[token]), Outcome::Unclear(_)), "the token has a log of its own form");
    assert!(matches!(expected.outcome(&Execution::Reverted, |_| true), Outcome::Failed(_)));
    assert!(matches!(expected.outcome(&moved(&[99]), |_| true), Outcome::Unclear(_)), "the token took a fee");
}
