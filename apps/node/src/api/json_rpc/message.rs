//! Reads JSON-RPC 2.0: one call, or a batch that is answered in its order.

use super::error::RpcError;
use serde_json::{Map, Value, json};
use tally_chains::read_json;
use tally_domain::text;

/// Maximum calls per body, matching the default batch size of client libraries.
const BATCH_MAX: usize = 100;

/// Maximum length of a string ID. Libraries use a counter or a UUID.
const ID_MAX_BYTES: usize = 128;

#[derive(Debug, PartialEq)]
pub struct RpcCall {
    /// The call's id, which the answer repeats: a number, a string or null.
    pub id: Value,
    pub method: String,
    pub params: Vec<Value>,
}

/// A request body as received.
#[derive(Debug, PartialEq)]
pub enum Body {
    /// One item. The answer is an object, or there is none.
    One(Item),
    /// A batch. The answer is an array with the answers to those items that get one.
    Batch(Vec<Item>),
}

#[derive(Debug, PartialEq)]
pub enum Item {
    /// A call to execute and answer.
    Call(RpcCall),
    /// A call without an ID, which gets no response (JSON-RPC 2.0, 4.1). It is not executed, because these methods only
    /// return a result, and nobody would receive the signature.
    Notification,
    /// An invalid item, which is answered with an error.
    Invalid(InvalidItem),
}

/// An invalid item's id, if it has one, and the error.
#[derive(Debug, PartialEq)]
pub struct InvalidItem {
    id: Value,
    error: Box<RpcError>,
}

impl Body {
    pub fn read(bytes: &[u8]) -> Self {
        let invalid_body = |error| Self::One(Item::invalid(Value::Null, error));
        let text = match text::read(bytes) {
            Ok(text) => text,
            Err(cause) => return invalid_body(RpcError::not_json(cause)),
        };
        // The nesting depth of call IDs, which must stay numbers. A batch adds one level.
        let id_depth = if text.trim_start().starts_with('[') { 2 } else { 1 };
        match read_json(&text, id_depth) {
            Err(cause) => invalid_body(RpcError::not_json(cause)),
            Ok(Value::Array(calls)) if calls.is_empty() || calls.len() > BATCH_MAX => {
                invalid_body(RpcError::invalid_request(&format!(
                    "A batch must have 1 to {BATCH_MAX} calls; split a larger one into several batches."
                )))
            }
            Ok(Value::Array(calls)) => Self::Batch(calls.into_iter().map(Item::read).collect()),
            Ok(call) => Self::One(Item::read(call)),
        }
    }
}

impl Item {
    fn invalid(id: Value, error: RpcError) -> Self {
        Self::Invalid(InvalidItem { id, error: Box::new(error) })
    }

    fn read(call: Value) -> Self {
        let Value::Object(mut call) = call else {
            return Self::invalid(Value::Null, RpcError::invalid_request("A call must be a JSON object."));
        };
        let id = match id(&mut call) {
            Ok(id) => id,
            Err(error) => return Self::invalid(Value::Null, error),
        };
        match (method(&mut call), id) {
            (Err(error), id) => Self::invalid(id.unwrap_or_default(), error),
            (Ok(_), None) => Self::Notification,
            (Ok(method), Some(id)) => match params(&mut call) {
                Ok(params) => Self::Call(RpcCall { id, method, params }),
                Err(error) => Self::invalid(id, error),
            },
        }
    }
}

impl InvalidItem {
    /// The error as an answer.
    pub fn response(self) -> Value {
        response(&self.id, Err(*self.error))
    }
}

/// The answer to the call with this id.
pub fn response(id: &Value, outcome: Result<Value, RpcError>) -> Value {
    match outcome {
        Ok(result) => json!({ "jsonrpc": "2.0", "id": id, "result": result }),
        Err(error) => json!({ "jsonrpc": "2.0", "id": id, "error": error.to_json() }),
    }
}

/// Reads a call's id. Numbers must be whole: the JSON reader rounds others, and could not repeat them as sent.
fn id(call: &mut Map<String, Value>) -> Result<Option<Value>, RpcError> {
    match call.remove("id") {
        None => Ok(None),
        Some(Value::Number(id)) if id.is_i64() || id.is_u64() => Ok(Some(Value::Number(id))),
        Some(Value::String(id)) if id.len() <= ID_MAX_BYTES => Ok(Some(Value::String(id))),
        // Null is discouraged (JSON-RPC 2.0, 4), but does not make the call a notification.
        Some(Value::Null) => Ok(Some(Value::Null)),
        Some(_) => Err(RpcError::invalid_request(&format!(
            "The `id` of a call must be a whole number below 2^64, or a string of at most {ID_MAX_BYTES} bytes."
        ))),
    }
}

fn method(call: &mut Map<String, Value>) -> Result<String, RpcError> {
    if call.remove("jsonrpc") != Some("2.0".into()) {
        return Err(RpcError::invalid_request("A call needs \"jsonrpc\": \"2.0\"."));
    }
    match call.remove("method") {
        Some(Value::String(method)) => Ok(method),
        _ => Err(RpcError::invalid_request("A call needs a `method`, which is a string.")),
    }
}

fn params(call: &mut Map<String, Value>) -> Result<Vec<Value>, RpcError> {
    match call.remove("params") {
        None => Ok(Vec::new()),
        Some(Value::Array(params)) => Ok(params),
        Some(Value::Object(_)) => {
            Err(RpcError::invalid_params("`params` must be an array: these methods take their parameters by position."))
        }
        Some(_) => Err(RpcError::invalid_request("`params` must be an array, or be omitted.")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one(body: &str) -> Item {
        let Body::One(item) = Body::read(body.as_bytes()) else { panic!("{body}") };
        item
    }

    fn id_and_code(item: Item) -> (Value, i64) {
        let Item::Invalid(invalid) = item else { panic!("{item:?}") };
        let response = invalid.response();
        assert_eq!((&response["jsonrpc"], response.get("result")), (&json!("2.0"), None));
        (response["id"].clone(), response["error"]["code"].as_i64().unwrap())
    }

    fn code(body: &str) -> (Value, i64) {
        id_and_code(one(body))
    }

    /// Bodies and codes of the examples of JSON-RPC 2.0, section 7.
    #[test]
    fn the_examples_of_the_specification_are_answered_as_it_says() {
        assert_eq!(code(r#"{"jsonrpc": "2.0", "method": "foobar, "params": "bar", "baz]"#), (Value::Null, -32700));
        assert_eq!(code(r#"{"jsonrpc": "2.0", "method": 1, "params": "bar"}"#), (Value::Null, -32600));
        let broken =
            r#"[{"jsonrpc": "2.0", "method": "sum", "params": [1,2,4], "id": "1"}, {"jsonrpc": "2.0", "method"]"#;
        assert_eq!(code(broken), (Value::Null, -32700));
        assert_eq!(code("[]"), (Value::Null, -32600));
        for (body, several) in [("[1]", 1), ("[1,2,3]", 3)] {
            let Body::Batch(items) = Body::read(body.as_bytes()) else { panic!() };
            let codes: Vec<_> = items.into_iter().map(id_and_code).collect();
            assert_eq!(codes, vec![(Value::Null, -32600); several]);
        }
        for notification in [
            r#"{"jsonrpc": "2.0", "method": "update", "params": [1,2,3,4,5]}"#,
            r#"{"jsonrpc": "2.0", "method": "foobar"}"#,
        ] {
            assert_eq!(one(notification), Item::Notification);
        }
        let batch = r#"[
            {"jsonrpc": "2.0", "method": "sum", "params": [1,2,4], "id": "1"},
            {"jsonrpc": "2.0", "method": "notify_hello", "params": [7]},
            {"jsonrpc": "2.0", "method": "subtract", "params": [42,23], "id": "2"},
            {"foo": "boo"},
            {"jsonrpc": "2.0", "method": "foo.get", "params": {"name": "myself"}, "id": "5"},
            {"jsonrpc": "2.0", "method": "get_data", "id": "9"} ]"#;
        let Body::Batch(items) = Body::read(batch.as_bytes()) else { panic!() };
        let kinds: Vec<_> = items
            .into_iter()
            .map(|item| match item {
                Item::Call(call) => json!(call.id),
                Item::Notification => json!("-"),
                invalid => json!(id_and_code(invalid)),
            })
            .collect();
        // Here no method takes its parameters by name.
        let by_name = json!(["5", -32602]);
        assert_eq!(json!(kinds), json!(["1", "-", "2", [null, -32600], by_name, "9"]));
    }

    #[test]
    fn invalid_call_gets_an_error_with_its_id_if_present() {
        assert_eq!(code(r#"{"id":1,"method":"m"}"#), (1.into(), -32600));
        assert_eq!(code(r#"{"jsonrpc":"1.0","id":1,"method":"m"}"#), (1.into(), -32600));
        assert_eq!(code(r#"{"jsonrpc":"2.0","id":"a","method":"m","params":{"a":1}}"#), ("a".into(), -32602));
        assert_eq!(code(r#"{"jsonrpc":"2.0","id":"a","method":"m","params":"bar"}"#), ("a".into(), -32600));
        assert_eq!(code(r#"{"jsonrpc":"2.0","id":-3}"#), ((-3).into(), -32600));
        for id in ["1.5", "18446744073709551616", "1e400", "true", "[1]", "{}", &format!("{:?}", "i".repeat(129))] {
            let (echoed_id, number) = code(&format!(r#"{{"jsonrpc":"2.0","id":{id},"method":"m"}}"#));
            assert!(echoed_id.is_null() && [-32600, -32700].contains(&number), "{id}: {number}");
        }
        assert_eq!(code(&format!("[{}]", vec!["1"; 101].join(","))).1, -32600);
        assert_eq!(code(&format!("{}{}", "[".repeat(10_000), "]".repeat(10_000))).1, -32700);
    }

    #[test]
    fn body_is_read_in_common_formats_and_parse_errors_name_the_cause() {
        let body = r#"{"jsonrpc":"2.0","id":1,"method":"m","params":[20000000000000000000]}"#;
        let Item::Call(call) = one(body) else { panic!() };
        assert_eq!(call.params, [json!("20000000000000000000")], "amounts are exact");
        for marked in [format!("\u{feff}{body}"), format!("\u{feff}[{body}]")] {
            assert!(!format!("{:?}", Body::read(marked.as_bytes())).contains("Invalid("), "{marked}");
        }
        let curly = "{\"jsonrpc\": \"2.0\", \"id\": 7, \"method\": \u{201c}eth_accounts\", \"params\": []}";
        let Item::Invalid(invalid) = one(curly) else { panic!() };
        let message = invalid.response()["error"]["message"].as_str().unwrap().to_owned();
        assert!(message.starts_with("The body is not JSON: line 1, column 39: \u{201c} is a curly quote"), "{message}");
    }

    #[test]
    fn a_call_is_read_with_or_without_parameters_and_keeps_its_id() {
        let called = |id: Value| Item::Call(RpcCall { id, method: "eth_accounts".into(), params: vec![] });
        for id in [json!(7), json!(-1), json!(u64::MAX), json!(""), json!("a-b"), Value::Null] {
            let body = json!({ "jsonrpc": "2.0", "id": id, "method": "eth_accounts" });
            assert_eq!(one(&body.to_string()), called(id));
        }
        let Body::Batch(items) = Body::read(br#"[{"jsonrpc":"2.0","id":1,"method":"m","params":[1]},2]"#) else {
            panic!()
        };
        assert!(matches!(items.as_slice(), [Item::Call(_), Item::Invalid(_)]));
    }
}
