//! Fuzzes what an EVM endpoint returns. No change may make a sample's signer sign another digest.

use crate::target::Verdict;
use alloy_primitives::{Address, B256, U256};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::LazyLock;
use tally_settlement::evm::{BalanceCall, Block, BlockTrace, Log, Receipt, Shown, TRANSFER_TOPIC};

pub const DICTIONARY: &[&str] =
    &["\"0x0\"", "\"0x1b\"", "\"0x7e\"", "null", "\"yParity\"", "\"authorizationList\"", "ffffffffffffffff"];

/// The signers and digests of the samples.
static GENUINE: LazyLock<BTreeSet<(Address, B256)>> = LazyLock::new(|| {
    let all =
        sample_blocks().into_iter().flat_map(|(chain, block)| signatures(&Block::try_from(block).unwrap(), chain));
    all.collect()
});

fn sample_blocks() -> Vec<(u64, Value)> {
    let samples = include_str!("../../../tools/settlement/tests/samples/evm-transactions.json");
    let hash = B256::ZERO.to_string();
    let block =
        |tx| json!({ "number": "0x1", "timestamp": "0x1", "hash": hash, "parentHash": hash, "transactions": [tx] });
    let samples: Vec<Value> = serde_json::from_str(samples).unwrap();
    samples.iter().map(|one| (one["chain"].as_u64().unwrap(), block(&one["transaction"]))).collect()
}

fn signatures(block: &Block, chain: u64) -> Vec<(Address, B256)> {
    let verified = block.examine(chain, |_| true).into_iter().filter_map(|shown| match shown {
        Shown::Transaction(signed) | Shown::Authorization(signed) => Some((signed.signer, signed.digest)),
        Shown::Unverified { .. } => None,
    });
    verified.collect()
}

pub fn answers() -> Vec<Vec<u8>> {
    let hash = B256::repeat_byte(1).to_string();
    let address = Address::repeat_byte(2).to_string();
    let topics = [TRANSFER_TOPIC.to_string(), hash.clone(), hash.clone()];
    let log = json!({
        "address": address, "blockHash": hash, "transactionHash": hash, "logIndex": "0x0", "topics": topics, "data": hash
    });
    let receipt = json!({ "blockNumber": "0x1", "blockHash": hash, "status": "0x1", "to": address, "logs": [log] });
    // The result of Multicall3 for one owner: a block number, and a list with one word.
    let balances = [1_u64, 64, 1, 32, 32, 500].iter().flat_map(|word| U256::from(*word).to_be_bytes::<32>()).collect();
    let call = json!({ "type": "CALL", "from": address, "to": address, "value": "0x1" });
    let trace = json!([{ "txHash": hash, "result": { "type": "CALL", "from": address, "calls": [call] } }]);
    let documents = sample_blocks().into_iter().map(|(_, block)| block).chain([log, receipt, trace]);
    documents.map(|document| document.to_string().into_bytes()).chain([balances]).collect()
}

pub fn answer(input: &[u8]) -> Verdict {
    if BalanceCall::read_aggregate(input, 1).is_some() {
        return Verdict::Accepted("balances".into());
    }
    if let Ok(log) = serde_json::from_slice::<Log>(input) {
        return Verdict::Accepted(format!("log, of a token: {}", log.token_event().is_some()));
    }
    if serde_json::from_slice::<Receipt>(input).is_ok() {
        return Verdict::Accepted("receipt".into());
    }
    if let Ok(trace) = serde_json::from_slice::<BlockTrace>(input) {
        return Verdict::Accepted(format!("trace, complete: {}", trace.transfers().is_some()));
    }
    let block = match serde_json::from_slice::<Block>(input) {
        Ok(block) => block,
        Err(error) => return Verdict::from_message(&error.to_string()),
    };
    let found = signatures(&block, 1);
    for (signer, digest) in &found {
        let is_sample_signer = GENUINE.iter().any(|(genuine, _)| genuine == signer);
        assert!(!is_sample_signer || GENUINE.contains(&(*signer, *digest)), "{signer} never signed {digest}");
    }
    Verdict::Accepted(format!("block, with a signature: {}", !found.is_empty()))
}
