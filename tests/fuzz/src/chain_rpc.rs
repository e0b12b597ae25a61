//! The responses of RPC endpoints to a batch of two calls. The first byte selects the HTTP status.

use crate::Verdict;
use serde_json::Value;
use tally_chain_rpc::evm::Quantity;

const API_KEY: &str = "k3y0123456789";
const STATUSES: [u16; 6] = [200, 307, 401, 413, 429, 500];

pub const DICTIONARY: &[&str] = &[
    API_KEY,
    "\"error\":",
    "\"result\":",
    "\"data\":",
    "\"code\":",
    "\"backoff_seconds\":",
    "null",
    "\\u001b",
    "1e300",
];

/// A result must be one that a second decoder finds under the call's ID. An error must be safe to display.
pub fn response(input: &[u8]) -> Verdict {
    let Some((selector, body)) = input.split_first() else { return Verdict::Refused("empty".into()) };
    let url = format!("https://rpc.example/{API_KEY}");
    let status = STATUSES[usize::from(*selector) % STATUSES.len()];
    let answers = tally_chain_rpc::read_response::<Quantity>(&url, status, body, 2);
    for (answer, id) in answers.iter().zip(1..) {
        match answer {
            Ok(result) => {
                assert_eq!(status, 200);
                check_result(body, id, *result);
            }
            Err(message) => {
                assert!(message.len() < 500 && message.bytes().all(|byte| (b' '..=b'~').contains(&byte)));
                assert!(!message.to_lowercase().contains(API_KEY));
            }
        }
    }
    match answers.iter().filter(|answer| answer.is_ok()).count() {
        0 => Verdict::Refused(format!("status {status}, {} errors", answers.len())),
        results => Verdict::Accepted(format!("{results} results")),
    }
}

fn check_result(body: &[u8], id: u32, result: Quantity) {
    // The second decoder is stricter about members that the first skips.
    let Ok(tree) = serde_json::from_slice::<Value>(body) else { return };
    let replies = tree.as_array().map_or(std::slice::from_ref(&tree), Vec::as_slice);
    // serde also reads a list as the values of a reply's members.
    if replies.iter().any(Value::is_array) {
        return;
    }
    let has_id = |id_member: &Value| id_member.as_f64().or_else(|| id_member.as_str()?.parse().ok()) == Some(id.into());
    let reply = replies.iter().find(|reply| has_id(&reply["id"])).unwrap();
    assert!(reply["error"].is_null());
    assert_eq!(u64::from_str_radix(reply["result"].as_str().unwrap().strip_prefix("0x").unwrap(), 16), Ok(result.0));
}

/// Each example has at least one result.
pub fn responses() -> Vec<Vec<u8>> {
    let error = format!(r#"{{"code":-32005,"message":"rate limit of {API_KEY}","data":{{"backoff_seconds":30.0}}}}"#);
    [
        r#"[{"jsonrpc":"2.0","id":2,"result":"0x1b4"},{"jsonrpc":"2.0","id":1,"result":"0x0"}]"#.to_owned(),
        r#"{"result":"0x1","error":null,"id":"1"}"#.to_owned(),
        format!(r#"[{{"id":1,"result":"0x7"}},{{"id":2,"error":{error}}}]"#),
    ]
    .map(|body| [&[0], body.as_bytes()].concat())
    .to_vec()
}
