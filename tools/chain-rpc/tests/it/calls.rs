//! Errors, retries and pauses of single calls.

use crate::server::{Server, error, http, result};
use serde_json::{Value, json};
use tally_chain_rpc::{Endpoint, Kind, RpcError, evm};

fn call(endpoint: &Endpoint) -> Result<u64, RpcError> {
    endpoint.call("getblockcount", json!([]))
}

/// A server that sends `response` a number of times, and then the result 7.
fn recovering(times: usize, response: String) -> Server {
    Server::start(move |request, number| if number < times { response.clone() } else { request.answer(|_| result(7)) })
}

#[test]
fn errors_are_told_apart() {
    let errors = [
        (429, -32005, "daily request count exceeded, request rate limited", Kind::RateLimited),
        (200, -32005, "project ID request rate exceeded", Kind::RateLimited),
        (200, -32005, "limit exceeded", Kind::RateLimited),
        (200, 429, "Your app has exceeded its compute units per second capacity", Kind::RateLimited),
        (200, -32007, "100/second request limit reached", Kind::RateLimited),
        (200, -32012, "credits limited to 6000/sec", Kind::RateLimited),
        (200, -32016, "over rate limit for eth_estimateGas", Kind::RateLimited),
        (200, -32005, "query returned more than 10000 results", Kind::TooLarge),
        (200, -32005, "Requested range exceeds maximum RPC range limit", Kind::TooLarge),
        (200, -32602, "query exceeds max results 20000, retry with the range 1-5", Kind::TooLarge),
        (200, -32008, "Response is too big", Kind::TooLarge),
        (200, -32005, "Transaction gas limit exceeds block gas limit", Kind::Refused),
        (200, -32007, "Sender account not authorized to send transactions", Kind::Refused),
        (200, -32000, "nonce too low", Kind::Refused),
        (200, -32000, "execution reverted: rate limit exceeded", Kind::Refused),
        (500, -5, "No such mempool or blockchain transaction", Kind::Refused),
        (200, -32602, "block range extends beyond current head block", Kind::Behind),
        (200, -32000, "header not found", Kind::Behind),
        (500, -8, "Block height out of range", Kind::Behind),
        (200, -32000, "missing trie node 1a2b (path )", Kind::Pruned),
        (200, 4444, "pruned history unavailable", Kind::Pruned),
        (500, -1, "Block not available (pruned data)", Kind::Pruned),
        (200, -32000, "old data not available due to pruning", Kind::Pruned),
        (200, -32000, "World state unavailable", Kind::Pruned),
        (200, -32603, "method handler crashed", Kind::Unavailable),
        (200, -32603, "execution reverted", Kind::Refused),
        (404, -32601, "Method not found", Kind::Unsupported),
        (200, -32604, "Method not enabled", Kind::Unsupported),
        (500, -28, "Loading block index…", Kind::Unavailable),
        (200, -32002, "request timed out", Kind::Unavailable),
        (401, -32600, "Must be authenticated!", Kind::Unauthorized),
    ];
    let server = Server::start(move |request, number| {
        let (status, code, message, _) = errors[number];
        let mut reply = request.replies(|_| error(code, message));
        reply["result"] = Value::Null;
        http(status, "", reply)
    });
    for (_, code, message, kind) in errors {
        let error = server.endpoint().call_once::<Option<u64>>("m", json!([])).unwrap_err();
        assert_eq!((error.kind, error.code), (kind, Some(code)), "{message}");
    }
}

#[test]
fn temporary_faults_are_retried_with_backoff() {
    for fault in [
        http(502, "", "<html>Bad Gateway</html>"),
        http(200, "", "<html>Maintenance</html>"),
        http(503, "", "Work queue depth exceeded"),
        http(200, "", error(-28, "Verifying blocks")),
        http(429, "", ""),
        http(200, "", json!({ "error": "too many requests" })),
        "HTTP/1.1 200 OK\r\ncontent-length: 100\r\n\r\n{\"result\":".to_owned(),
        String::new(),
    ] {
        let server = recovering(3, fault.clone());
        assert_eq!(call(&server.endpoint()), Ok(7), "{fault}");
        assert_eq!(server.clock.waits(), [250, 500, 1000], "{fault}");
    }
}

#[test]
fn a_refusal_is_not_retried_and_does_not_pause_the_endpoint() {
    let server = recovering(1, http(200, "", error(-32000, "nonce too low")));
    let endpoint = server.endpoint();
    let message = call(&endpoint).unwrap_err().to_string();
    assert_eq!(message, "RPC endpoint `own` refused getblockcount: nonce too low (code -32000)");
    assert_eq!(call(&endpoint), Ok(7));
}

#[test]
fn a_fault_in_one_call_does_not_pause_the_endpoint() {
    let endpoint = recovering(4, http(200, "", error(-32603, "method handler crashed"))).endpoint();
    assert_eq!(call(&endpoint).unwrap_err().kind, Kind::Unavailable);
    assert_eq!(call(&endpoint), Ok(7));
}

#[test]
fn an_old_count_of_zero_needs_a_balance() {
    for (count, balance, expected) in
        [("0x0", None, Err(Kind::Pruned)), ("0x0", Some("0x0"), Ok(0)), ("0x5", None, Ok(5))]
    {
        let server = Server::start(move |request, _| {
            request.answer(|call| if call["method"] == "eth_getBalance" { result(balance) } else { result(count) })
        });
        assert_eq!(evm::count_at(&server.endpoint(), [1; 20].into(), 9).map_err(|error| error.kind), expected);
    }
}

#[test]
fn a_requested_delay_is_obeyed() {
    let hint = |data: Value| json!({ "error": { "code": -32005, "message": "request rate exceeded", "data": data } });
    let dates = "date: Sun, 06 Nov 1994 08:49:37 GMT\r\nretry-after: Sun, 06 Nov 1994 08:49:49 GMT\r\n";
    for (response, wait) in [
        (http(429, "retry-after: 3\r\n", ""), 3000),
        (http(429, dates, ""), 12_000),
        (http(429, "retry-after: soon\r\n", ""), 250),
        (http(503, "retry-after: 2\r\n", ""), 2000),
        (http(429, "", hint(json!({ "backoff_seconds": 30.0 }))), 30_000),
        (http(200, "", hint(json!({ "rate": { "backoff_seconds": 4 } }))), 4000),
        (http(200, "", hint(json!({ "backoff_seconds": -1 }))), 250),
    ] {
        let server = recovering(1, response);
        assert_eq!(call(&server.endpoint()), Ok(7));
        assert_eq!(server.clock.waits(), [wait]);
    }
}

#[test]
fn a_long_requested_delay_pauses_the_endpoint_instead_of_the_caller() {
    for (requested, pause) in [(120, 120), (u64::MAX, 600)] {
        let server = recovering(1, http(429, &format!("retry-after: {requested}\r\n"), ""));
        let endpoint = server.endpoint();
        assert_eq!(call(&endpoint).unwrap_err().kind, Kind::RateLimited);
        server.clock.advance(pause - 1);
        assert_eq!(call(&endpoint).unwrap_err().kind, Kind::RateLimited);
        assert_eq!((server.sizes(), server.clock.waits()), (vec![1], vec![]));
        server.clock.advance(1);
        assert_eq!(call(&endpoint), Ok(7));
    }
}

#[test]
fn a_dead_endpoint_costs_one_attempt_for_each_pause() {
    let server = recovering(5, http(503, "", "Work queue depth exceeded"));
    let endpoint = server.endpoint();
    let error = call(&endpoint).unwrap_err();
    assert_eq!((error.kind, error.message.as_str()), (Kind::Unavailable, "HTTP status 503: Work queue depth exceeded"));
    assert_eq!(server.requests().len(), 4);
    // The first pause lasts one second, and the second lasts two.
    for (seconds, requests) in [(0, 0), (1, 1), (1, 0)] {
        server.clock.advance(seconds);
        assert_eq!(call(&endpoint), Err(error.clone()));
        assert_eq!(server.requests().len(), requests);
    }
    server.clock.advance(1);
    assert_eq!(call(&endpoint), Ok(7));
}

#[test]
fn a_caller_can_end_a_pause_unless_the_endpoint_has_asked_for_it() {
    for (header, expected) in [("", Some(7)), ("retry-after: 120\r\n", None)] {
        let endpoint = recovering(1, http(429, header, "")).endpoint();
        endpoint.call_once::<u64>("m", json!([])).unwrap_err();
        endpoint.end_pause();
        assert_eq!(call(&endpoint).ok(), expected);
    }
}

#[test]
fn some_calls_are_never_repeated() {
    let server = recovering(2, String::new());
    assert!(server.endpoint().call_once::<u64>("m", json!([])).unwrap_err().is_unavailable());
    assert!(server.endpoint().call_slow::<u64>("m", json!([])).unwrap_err().is_unavailable());
    assert_eq!(server.sizes(), [1, 1]);
}

#[test]
fn null_is_an_answer_only_where_the_caller_expects_it() {
    let server = Server::start(|request, number| request.answer(|_| result((number == 6).then_some(7))));
    let endpoint = server.endpoint();
    assert_eq!(endpoint.call::<Option<u64>>("m", json!([])), Ok(None));
    assert_eq!(call(&endpoint).unwrap_err().kind, Kind::Behind);
    assert_eq!(server.requests().len(), 5);
    assert_eq!(call(&endpoint), Ok(7));
}

#[test]
fn a_malformed_reply_is_never_a_result() {
    for body in [
        r#"{"id":1}"#,
        r#"{"id":2,"result":7}"#,
        r#"{"result":7}"#,
        r#"{"id":1,"result":"seven"}"#,
        r#"{"id":1,"result":7,"result":8}"#,
        r#"[{"id":1,"result":7},{"id":1,"result":8}]"#,
        "[]",
    ] {
        let error = recovering(1, http(200, "", body)).endpoint().call::<Option<u64>>("m", json!([])).unwrap_err();
        assert_eq!(error.kind, Kind::Invalid, "{body}");
    }
}

#[test]
fn a_response_over_the_limit_is_refused() {
    let head = "HTTP/1.1 200 OK\r\nconnection: close\r\n";
    for response in [format!("{head}content-length: 67108865\r\n\r\n"), format!("{head}\r\n{}", " ".repeat(65 << 20))] {
        let error = call(&recovering(1, response).endpoint()).unwrap_err();
        assert_eq!((error.kind, error.message.as_str()), (Kind::TooLarge, "the response is larger than 64 MiB"));
    }
}

#[test]
fn a_redirect_is_not_followed() {
    let other = recovering(0, String::new());
    let server = recovering(usize::MAX, http(307, &format!("location: {}\r\n", other.url()), ""));
    assert_eq!(call(&server.endpoint()).unwrap_err().message, "HTTP status 307: redirects are not followed");
    assert!(other.requests().is_empty());
}
