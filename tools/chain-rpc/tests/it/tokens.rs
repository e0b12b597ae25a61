//! What an empty answer or an error says about a token.

use crate::server::{Server, error, result};
use alloy_primitives::{Address, U256};
use serde_json::Value;
use tally_chain_rpc::evm::{BalanceReader, decimals};

const TOKEN: Address = Address::repeat_byte(1);

fn node(token_code: &'static str, multicall_code: &'static str, answer: Value) -> Server {
    let token = Value::from(TOKEN.to_string());
    Server::start(move |request, _| {
        request.answer(|call| match call["method"].as_str() {
            Some("eth_getCode") if call["params"][0] == token => result(token_code),
            Some("eth_getCode") => result(multicall_code),
            _ => answer.clone(),
        })
    })
}

#[test]
fn an_empty_balance_is_zero_only_without_code() {
    let one_empty_result = [1, 64, 1, 32, 0].map(|word: u8| format!("{word:064x}")).concat();
    for (multicall, answer) in [("0x", ""), ("0x01", one_empty_result.as_str())] {
        for (code, expected) in [("0x", Some(vec![U256::ZERO])), ("0x01", None)] {
            let server = node(code, multicall, result(format!("0x{answer}")));
            let endpoint = server.endpoint();
            assert_eq!(BalanceReader::new(&endpoint, Some(TOKEN), Some(1)).unwrap().read(&[TOKEN]).ok(), expected);
        }
    }
}

#[test]
fn a_fault_of_the_node_does_not_pass_for_missing_decimals() {
    let read = |answer| decimals(&node("0x01", "0x", answer).endpoint(), TOKEN);
    assert_eq!(read(result(format!("0x{:064x}", 18))), Ok(Some(U256::from(18))));
    assert_eq!(read(error(3, "execution reverted")), Ok(None));
    assert!(read(error(-32000, "not in your plan")).is_err());
    assert!(read(result("0x")).is_err());
}
