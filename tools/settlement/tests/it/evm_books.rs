//! Fees, and the comparison of balances with flows.

use alloy_primitives::{B256, U256};
use serde_json::{Value, json};
use tally_settlement::evm::{Comparison, Flow, Receipt, percent};

/// Returns what is missing, and the surplus.
fn compare(opening: u64, flows: &[(u64, u64)], closing: u64) -> (u64, u64) {
    let flow = |&(gained, lost): &(u64, u64)| {
        let mut flow = Flow::default();
        flow.gain(U256::from(gained));
        flow.lose(U256::from(lost));
        flow
    };
    let comparison = Comparison::new(U256::from(opening), flows.iter().map(flow), U256::from(closing));
    (comparison.missing.to(), comparison.surplus.to())
}

#[test]
fn an_increase_does_not_hide_a_decrease() {
    assert_eq!(compare(10, &[(5, 0), (0, 3)], 12), (0, 0));
    assert_eq!(compare(10, &[(50, 0)], 50), (10, 0), "a deposit follows the loss");
    assert_eq!(compare(0, &[(0, 7), (5, 0)], 0), (5, 7), "unseen funds were spent before the loss");
    assert_eq!(compare(10, &[], 11), (0, 1));
}

#[test]
fn a_share_is_rounded_up() {
    assert_eq!(percent(U256::from(2), U256::from(200)), 1.0);
    assert_eq!(percent(U256::from(1), U256::MAX), 0.0001);
    assert_eq!(percent(U256::MAX, U256::MAX), 100.0);
}

#[test]
fn a_fee_includes_blobs_and_the_charges_of_rollups() {
    let fee = |more: Value| {
        let mut receipt = json!({ "blockNumber": "0x1", "blockHash": B256::ZERO.to_string(), "status": "0x0", "logs": [],
            "gasUsed": "0xa", "effectiveGasPrice": "0x2" });
        receipt.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        serde_json::from_value::<Receipt>(receipt).unwrap().fee.to::<u64>()
    };
    assert_eq!(fee(json!({ "blobGasUsed": "0x3", "blobGasPrice": "0x3" })), 29);
    assert_eq!(fee(json!({ "l1Fee": "0x7", "operatorFeeScalar": "0xf4240", "operatorFeeConstant": "0x1" })), 38);
    assert_eq!(fee(json!({ "operatorFeeScalar": "0x1", "daFootprintGasScalar": "0x9", "blobGasUsed": "0x9" })), 1_020);
}
