//! `eth_getLogs` on a chain where each address has one log in each block.

use crate::server::{Server, error, http, result};
use serde_json::{Value, json};
use std::ops::RangeInclusive;
use tally_chain_rpc::evm::{self, Quantity};
use tally_chain_rpc::{Endpoint, Kind, RpcError};

const HEAD: u64 = 5000;

type Log = (u64, String);

fn blocks(call: &Value) -> RangeInclusive<u64> {
    let number = |name: &str| serde_json::from_value::<Quantity>(call["params"][0][name].clone()).unwrap().0;
    number("fromBlock")..=number("toBlock")
}

fn addresses(call: &Value) -> Vec<String> {
    serde_json::from_value(call["params"][0]["address"].clone()).unwrap()
}

fn all(blocks: RangeInclusive<u64>, addresses: &[String]) -> Vec<Log> {
    blocks.flat_map(|block| addresses.iter().map(move |address| (block, address.clone()))).collect()
}

/// Like many nodes, it omits the blocks beyond its head without an error.
fn node(call: &Value, head: u64, limit: impl FnOnce(&Value, Vec<Log>) -> Value) -> Value {
    match call["method"].as_str() {
        Some("eth_blockNumber") => result(json!(Quantity(head))),
        _ => limit(call, all(*blocks(call).start()..=head.min(*blocks(call).end()), &addresses(call))),
    }
}

fn unlimited(_: &Value, logs: Vec<Log>) -> Value {
    result(json!(logs))
}

fn limited(limit: fn(&Value, Vec<Log>) -> Value) -> Server {
    Server::start(move |request, _| request.answer(|call| node(call, HEAD, limit)))
}

fn fetch(endpoint: &Endpoint, blocks: RangeInclusive<u64>, addresses: &[String]) -> Result<Vec<Log>, RpcError> {
    let mut logs: Vec<Log> = evm::logs(endpoint, &json!({ "address": addresses }), blocks)?;
    logs.sort();
    Ok(logs)
}

fn names(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("a{number:04}")).collect()
}

#[track_caller]
fn assert_complete(endpoint: &Endpoint, blocks: RangeInclusive<u64>, addresses: usize) {
    assert_eq!(fetch(endpoint, blocks.clone(), &names(addresses)), Ok(all(blocks, &names(addresses))));
}

/// The number of blocks in each query since the last call.
fn ranges(server: &Server) -> Vec<usize> {
    let calls = server.requests().into_iter().flat_map(|request| request.calls());
    calls.filter(|call| call["method"] == "eth_getLogs").map(|call| blocks(&call).count()).collect()
}

#[test]
fn a_range_limit_is_learned_whatever_its_wording() {
    for message in ["range 64 exceeds limit of 20", "query returned more than 20 results", "invalid params"] {
        let limit = move |_: &Value, logs: Vec<Log>| match logs.len() {
            ..=20 => result(json!(logs)),
            _ => error(-32602, message),
        };
        let server = Server::start(move |request, _| request.answer(|call| node(call, HEAD, limit)));
        let endpoint = server.endpoint();
        assert_complete(&endpoint, 1..=64, 1);
        assert_eq!(ranges(&server), [64, 32, 16, 16, 16, 16]);
        assert_complete(&endpoint, 65..=100, 1);
        assert_eq!((ranges(&server), server.clock.waits()), (vec![16, 16, 4], vec![]));
    }
}

#[test]
fn a_suggested_range_is_used_and_later_exceeded_on_trial() {
    let server = limited(|call, logs| match (*blocks(call).start(), logs.len()) {
        (_, ..=10) => result(json!(logs)),
        (first, _) => error(-32005, &format!("Try with this block range [{first:#x}, {:#x}].", first + 9)),
    });
    assert_complete(&server.endpoint(), 1..=100, 1);
    assert_eq!(ranges(&server), [100, 10, 10, 10, 10, 10, 10, 10, 10, 20, 10, 10]);
}

#[test]
fn a_limit_in_the_http_status_does_not_disable_batches() {
    let server = Server::start(|request, _| match request.calls().last().unwrap() {
        call if call["method"] == "eth_getLogs" && blocks(call).count() > 5 => http(413, "", ""),
        _ => request.answer(|call| node(call, HEAD, unlimited)),
    });
    assert_complete(&server.endpoint(), 1..=10, 1);
    assert_eq!(server.sizes(), [2, 1, 1, 2, 2]);
}

#[test]
fn a_query_that_times_out_is_divided() {
    let server =
        limited(|_, logs| if logs.len() > 5 { error(-32002, "request timed out") } else { result(json!(logs)) });
    assert_complete(&server.endpoint(), 1..=10, 1);
    assert_eq!(ranges(&server), [10, 5, 5]);
}

#[test]
fn long_lists_are_divided() {
    let by_list = limited(|call, logs| match addresses(call).len() {
        ..=300 => result(json!(logs)),
        _ => error(-32005, "Filter address count exceeds limit"),
    });
    assert_complete(&by_list.endpoint(), 1..=3, 1101);
    assert!(ranges(&by_list).iter().all(|blocks| *blocks == 3));

    let by_results = limited(|_, logs| match logs.len() {
        ..=2 => result(json!(logs)),
        _ => error(-32005, "query returned more than 2 results"),
    });
    assert_complete(&by_results.endpoint(), 1..=3, 7);
    let repeated = [names(7), names(7)].concat();
    assert_eq!(fetch(&by_results.endpoint(), 1..=1, &repeated), Ok(all(1..=1, &names(7))));
}

#[test]
fn a_result_that_is_cut_without_an_error_is_read_in_parts() {
    let server = limited(|_, logs| result(json!(logs[..logs.len().min(100)])));
    assert_complete(&server.endpoint(), 1..=70, 3);
}

#[test]
fn a_limit_that_cannot_be_met_is_an_error() {
    let server = limited(|_, _| error(-32005, "query returned more than 0 results"));
    assert_eq!(fetch(&server.endpoint(), 1..=4000, &names(4)).unwrap_err().kind, Kind::TooLarge);
    let server = limited(|_, _| error(4444, "pruned history unavailable"));
    assert_eq!(fetch(&server.endpoint(), 1..=4000, &names(1)).unwrap_err().kind, Kind::Pruned);
    assert_eq!(ranges(&server), [1000]);
}

#[test]
fn a_lagging_backend_cannot_shorten_the_result() {
    let server = Server::start(|request, number| request.answer(|call| node(call, 8 + number as u64, unlimited)));
    assert_complete(&server.endpoint(), 1..=10, 1);
    assert_eq!(server.sizes(), [2, 2, 2]);
    assert_eq!(fetch(&server.endpoint(), 1..=99, &names(1)).unwrap_err().kind, Kind::Behind);
}

#[test]
fn the_head_is_also_checked_without_batches() {
    let server = Server::start(|request, _| match request.body.is_array() {
        true => http(200, "", error(-32600, "Invalid Request")),
        false => request.answer(|call| node(call, 10, unlimited)),
    });
    let endpoint = server.endpoint();
    assert_complete(&endpoint, 1..=10, 1);
    assert_complete(&endpoint, 1..=10, 1);
    assert_eq!(server.sizes(), [2, 1, 1, 1, 1]);
    assert_eq!(fetch(&endpoint, 1..=11, &names(1)).unwrap_err().kind, Kind::Behind);
}

#[test]
fn a_rate_limit_of_one_call_does_not_starve_the_query() {
    let server = Server::start(|request, _| {
        let mut numbers = 0..;
        request.answer(|call| if numbers.next() == Some(0) { node(call, HEAD, unlimited) } else { error(429, "") })
    });
    assert_complete(&server.endpoint(), 1..=10, 1);
    assert_eq!(server.sizes(), [2, 1]);
}

#[test]
fn a_stream_that_ends_early_is_divided_or_an_error() {
    for status in ["truncated", "timeout", "failed", "cancelled"] {
        let limit = move |call: &Value, logs: Vec<Log>| match logs.len() {
            ..=20 if !blocks(call).contains(&99) => json!({ "result": logs, "_streamStatus": "complete" }),
            _ => json!({ "result": [], "_streamStatus": status }),
        };
        let server = Server::start(move |request, _| request.answer(|call| node(call, HEAD, limit)));
        assert_complete(&server.endpoint(), 1..=64, 1);
        assert_eq!(fetch(&server.endpoint(), 98..=99, &names(1)).unwrap_err().kind, Kind::TooLarge);
    }
}

#[test]
fn a_disabled_method_is_not_taken_for_a_rate_limit() {
    let server = limited(|_, _| error(-32005, "limit exceeded"));
    let endpoint = server.endpoint();
    let message = fetch(&endpoint, 1..=64, &names(1)).unwrap_err().to_string();
    assert!(message.ends_with("enable the method, or use another endpoint"), "{message}");
    assert_eq!(endpoint.call("eth_blockNumber", json!([])), Ok(Quantity(HEAD)));
    assert!(server.clock.waits().is_empty());
}
