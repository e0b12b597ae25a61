//! The coins that contracts send, as `debug_traceBlockByHash` shows them with `callTracer`.

use super::json::text;
use alloy_primitives::{Address, B256, U256};
use serde::{Deserialize, Serialize};
use std::collections::HashSet;

/// `DELEGATECALL` and `CALLCODE` state a value too, but it does not reach their target.
const PAYING_KINDS: [&str; 4] = ["CALL", "CREATE", "CREATE2", "SELFDESTRUCT"];

/// The calls of a block. The JSON parser refuses those that are nested over about 60 deep, which bounds the stack.
#[derive(Debug, Deserialize)]
pub struct BlockTrace(Vec<TransactionTrace>);

#[derive(Debug, Deserialize)]
struct TransactionTrace {
    #[serde(rename = "txHash", with = "text")]
    transaction: B256,
    result: Option<Frame>,
}

#[derive(Debug, Deserialize)]
struct Frame {
    #[serde(rename = "type")]
    kind: String,
    #[serde(with = "text")]
    from: Address,
    to: Option<String>,
    value: Option<String>,
    error: Option<String>,
    calls: Option<Vec<Frame>>,
}

/// An amount that has moved within a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct InnerTransfer {
    /// The stated hash.
    #[serde(with = "text")]
    pub transaction: B256,
    /// The payer.
    #[serde(with = "text")]
    pub from: Address,
    /// The payee.
    #[serde(with = "text")]
    pub to: Address,
    /// The amount, in the asset's smallest unit.
    #[serde(with = "text")]
    pub value: U256,
}

impl BlockTrace {
    /// The transfers in their order, without each transaction's own value.
    /// Returns `None` if the trace is empty, or the tracer has failed in a transaction.
    pub fn transfers(&self) -> Option<Vec<InnerTransfer>> {
        let mut seen = HashSet::new();
        let mut transfers = Vec::new();
        for trace in self.0.iter().filter(|trace| seen.insert(trace.transaction)) {
            let top = trace.result.as_ref()?;
            if top.error.is_none() {
                top.collect_below(trace.transaction, &mut transfers)?;
            }
        }
        (!self.0.is_empty()).then_some(transfers)
    }
}

impl Frame {
    /// A failure undoes all calls below it, although their own frames show no error.
    fn collect_below(&self, transaction: B256, transfers: &mut Vec<InnerTransfer>) -> Option<()> {
        for call in self.calls.iter().flatten().filter(|call| call.error.is_none()) {
            let value: U256 = call.value.as_deref().unwrap_or("0").parse().ok()?;
            if !value.is_zero() && PAYING_KINDS.contains(&call.kind.as_str()) {
                let to = call.to.as_deref()?.parse().ok()?;
                transfers.push(InnerTransfer { transaction, from: call.from, to, value });
            }
            call.collect_below(transaction, transfers)?;
        }
        Some(())
    }
}
