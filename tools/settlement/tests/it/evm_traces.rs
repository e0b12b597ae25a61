//! Which frames of a trace move coins.

use alloy_primitives::{Address, B256};
use serde_json::{Value, json};
use tally_settlement::evm::BlockTrace;

fn frame(kind: &str, value: u64, calls: &[Value]) -> Value {
    let [from, to] = [1, 2].map(|byte| Address::repeat_byte(byte).to_string());
    json!({ "type": kind, "from": from, "to": to, "value": format!("{value:#x}"), "calls": calls })
}

/// Lists the transaction twice.
fn amounts(top: &Value) -> Option<Vec<u64>> {
    let one = json!({ "txHash": B256::ZERO.to_string(), "result": top });
    let trace: BlockTrace = serde_json::from_value(json!([one, one])).unwrap();
    Some(trace.transfers()?.iter().map(|transfer| transfer.value.to::<u64>()).collect())
}

#[test]
fn only_inner_frames_that_pay_and_last_count() {
    let mut failed = frame("CALL", 90, &[frame("CALL", 91, &[])]);
    failed["error"] = json!("execution reverted");
    assert_eq!(amounts(&failed), Some(Vec::new()));
    assert_eq!(amounts(&Value::Null), None);

    let calls = [
        failed,
        frame("DELEGATECALL", 92, &[frame("CALL", 1, &[])]),
        frame("CALLCODE", 93, &[frame("CALL", 0, &[])]),
        frame("CREATE", 2, &[frame("SELFDESTRUCT", 3, &[])]),
        frame("CREATE2", 4, &[]),
    ];
    assert_eq!(amounts(&frame("CALL", 94, &calls)), Some(vec![1, 2, 3, 4]));
}
