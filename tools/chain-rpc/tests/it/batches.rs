//! Batches, and the limits that endpoints put on them.

use crate::server::{Request, Server, error, http, result};
use serde_json::{Value, json};
use tally_chain_rpc::{Endpoint, Kind};

fn echo(call: &Value) -> Value {
    result(call["params"][0].clone())
}

fn calls(count: u64) -> Vec<(&'static str, Value)> {
    (0..count).map(|number| ("echo", json!([number]))).collect()
}

#[track_caller]
fn assert_complete(endpoint: &Endpoint, count: u64) {
    assert_eq!(endpoint.batch::<u64>(&calls(count)), Ok((0..count).map(Ok).collect()));
}

#[test]
fn replies_are_matched_by_their_id() {
    let server = Server::start(|request, _| {
        let mut replies = request.replies(echo);
        replies.as_array_mut().unwrap().reverse();
        http(200, "", replies)
    });
    assert_complete(&server.endpoint(), 0);
    assert_complete(&server.endpoint(), 250);
    assert_eq!(server.sizes(), [100, 100, 50]);
}

#[test]
fn every_form_of_batch_limit_is_learned() {
    let forms: [fn(&Request) -> String; 8] = [
        |_| http(200, "", error(-32005, "Number of requests exceeds max batch size")),
        |_| http(200, "", json!([error(-32000, "batch limit 30 exceeded")])),
        |request| http(200, "", json!([request.replies(|_| error(-32600, "batch too large"))[0]])),
        |_| http(200, "", error(-32600, "Invalid Request")),
        |_| http(413, "", "<html></html>"),
        |_| String::new(),
        |request| http(200, "", json!(request.replies(echo).as_array().unwrap()[..30])),
        |request| {
            let mut numbers = 0..;
            request.answer(|call| match numbers.next() {
                Some(..30) => echo(call),
                _ => error(-32003, "response too large"),
            })
        },
    ];
    for refuse in forms {
        let server = Server::start(
            move |request, _| if request.calls().len() > 30 { refuse(request) } else { request.answer(echo) },
        );
        let endpoint = server.endpoint();
        assert_complete(&endpoint, 100);
        server.requests();
        assert_complete(&endpoint, 50);
        assert_eq!(server.requests().len(), 2);
    }
}

#[test]
fn an_endpoint_without_batches_gets_single_calls() {
    let server = Server::start(|request, _| match request.body.is_array() {
        true => http(200, "", error(-32005, "Batched requests are not supported by this server")),
        false => request.answer(echo),
    });
    assert_complete(&server.endpoint(), 6);
    assert_eq!(server.sizes(), [6, 3, 1, 1, 1, 1, 1, 1]);
}

#[test]
fn the_batch_size_recovers() {
    let server = Server::start(|request, number| if number == 0 { http(413, "", "") } else { request.answer(echo) });
    assert_complete(&server.endpoint(), 600);
    assert_eq!(server.sizes(), [100, 50, 50, 50, 50, 50, 50, 50, 50, 100, 100]);
}

#[test]
fn only_the_calls_over_a_rate_limit_are_repeated() {
    let server = Server::start(|request, _| {
        let mut numbers = 0..;
        request.answer(|call| match numbers.next() {
            Some(..25) => echo(call),
            _ => error(-32007, "25/second request limit reached"),
        })
    });
    assert_complete(&server.endpoint(), 100);
    assert_eq!(server.sizes(), [100, 50, 25, 25]);
    assert_eq!(server.clock.waits(), [250, 250]);
}

#[test]
fn a_rate_limit_that_never_ends_fails_the_batch() {
    let server = Server::start(|request, _| request.answer(|_| error(429, "")));
    assert_eq!(server.endpoint().batch::<u64>(&calls(300)).unwrap_err().kind, Kind::RateLimited);
    assert_eq!(server.clock.waits(), [250, 500, 1000, 2000, 4000, 8000]);
}

#[test]
fn each_call_has_its_own_error() {
    let server = Server::start(|request, _| {
        request.answer(|call| match call["params"][0].as_u64().unwrap() {
            1 => error(3, "execution reverted"),
            2 => result(Value::Null),
            3 => result("three"),
            4 => error(-32003, "response too large"),
            _ => echo(call),
        })
    });
    let answers = server.endpoint().batch::<u64>(&calls(6)).unwrap();
    let answers: Vec<_> = answers.into_iter().map(|answer| answer.map_err(|error| error.kind)).collect();
    assert_eq!(answers, [Ok(0), Err(Kind::Refused), Err(Kind::Behind), Err(Kind::Invalid), Err(Kind::TooLarge), Ok(5)]);
}

#[test]
fn a_batch_waits_only_once_for_a_lagging_endpoint() {
    let server = Server::start(|request, _| request.answer(|_| result(Value::Null)));
    let answers = server.endpoint().batch::<u64>(&calls(300)).unwrap();
    assert_eq!(answers.into_iter().map(|answer| answer.unwrap_err().kind).collect::<Vec<_>>(), [Kind::Behind; 300]);
    assert_eq!(server.clock.waits(), [250, 500, 1000]);
}

#[test]
fn the_configured_rate_counts_each_call() {
    let server = Server::start(|request, _| request.answer(echo));
    let endpoint = server.endpoint_with(json!({ "requests_per_second": 10 }));
    assert_complete(&endpoint, 25);
    assert_complete(&endpoint, 1);
    assert_eq!((server.sizes(), server.clock.waits()), (vec![10, 10, 5, 1], vec![1000, 1000, 500]));
}
