//! Converts denials and other errors to JSON-RPC errors, with the codes of JSON-RPC 2.0, EIP-1193 and EIP-1474. Their
//! `data` holds the details that a gRPC client gets.

use super::call::METHODS;
use crate::net::wire::reply;
use serde_json::{Value, json};
use std::fmt::Display;
use tally_domain::reason::ERROR_DOMAIN;
use tally_domain::{Reason, Refusal, RequestId};
use tonic::Code;
use tonic_types::StatusExt as _;

/// Codes of JSON-RPC 2.0.
const PARSE_ERROR: i32 = -32700;
const INVALID_REQUEST: i32 = -32600;
const METHOD_NOT_FOUND: i32 = -32601;
const INVALID_PARAMS: i32 = -32602;
const INTERNAL_ERROR: i32 = -32603;

/// Codes of EIP-1474.
const SERVER_ERROR: i32 = -32000;
const NOT_FOUND: i32 = -32001;
const UNAVAILABLE: i32 = -32002;
const REJECTED: i32 = -32003;
const LIMIT_EXCEEDED: i32 = -32005;

/// Code of EIP-1193.
const UNAUTHORIZED: i32 = 4100;

/// The reasons' messages advise a retry with the same request ID, which a JSON-RPC caller cannot choose.
const REPEAT_WARNING: &str = "The request may still be signed, and repeating this JSON-RPC call makes a second \
     request. Keep the same nonce, unless `tally request cancel` has succeeded for `data.requestId`.";

/// The reason a call failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RpcError {
    reason: Reason,
    code: i32,
    message: String,
    data: Value,
}

impl RpcError {
    /// The body is not JSON, for this reason.
    pub fn not_json(cause: impl Display) -> Self {
        Self::malformed(PARSE_ERROR, &format!("The body is not JSON: {cause}."))
    }

    /// The JSON is not a valid call.
    pub fn invalid_request(message: &str) -> Self {
        Self::malformed(INVALID_REQUEST, message)
    }

    /// There is no method of that name.
    pub fn method_not_found(method: &str) -> Self {
        let name: String = method.chars().filter(|c| !c.is_control()).take(64).collect();
        Self::malformed(
            METHOD_NOT_FOUND,
            &format!(
                "There is no method `{name}`: this endpoint only signs. It supports {}; use a blockchain node for \
                 anything else.",
                METHODS.join(", ")
            ),
        )
    }

    /// The parameters are not what the method takes.
    pub fn invalid_params(message: impl Into<String>) -> Self {
        Self::malformed(INVALID_PARAMS, &message.into())
    }

    fn malformed(code: i32, message: &str) -> Self {
        let reason = Reason::Malformed;
        let data = json!({ "domain": ERROR_DOMAIN, "reason": reason.as_str(), "code": "INVALID_ARGUMENT" });
        Self { reason, code, message: message.into(), data }
    }

    /// Converts a `Refusal`. Includes the details that a gRPC client would get, and the request ID if one was
    /// generated.
    pub fn refusal(refusal: &Refusal, request: Option<RequestId>) -> Self {
        let status = reply::status(refusal);
        let info = status.get_details_error_info();
        let (code, grpc_code) = map_code(status.code());
        // Libraries repeat a call after -32005, each time as a new request: only a short overload gets this code.
        let code = if code == LIMIT_EXCEEDED && refusal.reason != Reason::Overloaded { REJECTED } else { code };
        let data = json!({
            "domain": ERROR_DOMAIN,
            "reason": refusal.reason.as_str(),
            "code": grpc_code,
            "requestId": request.map(|id| id.to_string()),
            "metadata": info.map(|info| info.metadata).unwrap_or_default(),
            "retryAfterMs": reply::retry_after_ms(&status),
        });

        // Libraries often show only the message.
        let may_be_signed = matches!(code, UNAVAILABLE | INTERNAL_ERROR)
            || refusal.reason == Reason::ApprovalsRequired
            || refusal.metadata.contains_key(Refusal::MAY_BE_SIGNED_KEY);
        let message = match request {
            Some(_) if may_be_signed => format!("{} {REPEAT_WARNING}", status.message()),
            _ => status.message().to_owned(),
        };
        Self { reason: refusal.reason, code, message, data }
    }

    /// The reason's code, for metrics.
    pub fn reason(&self) -> &'static str {
        self.reason.as_str()
    }

    /// The error object of a JSON-RPC answer.
    pub fn to_json(&self) -> Value {
        json!({ "code": self.code, "message": self.message, "data": self.data })
    }
}

/// The JSON-RPC code for a gRPC status, and gRPC's name of that status.
fn map_code(code: Code) -> (i32, &'static str) {
    match code {
        Code::InvalidArgument => (INVALID_PARAMS, "INVALID_ARGUMENT"),
        Code::Unauthenticated => (UNAUTHORIZED, "UNAUTHENTICATED"),
        Code::PermissionDenied => (REJECTED, "PERMISSION_DENIED"),
        Code::FailedPrecondition => (SERVER_ERROR, "FAILED_PRECONDITION"),
        Code::NotFound => (NOT_FOUND, "NOT_FOUND"),
        Code::AlreadyExists => (SERVER_ERROR, "ALREADY_EXISTS"),
        Code::ResourceExhausted => (LIMIT_EXCEEDED, "RESOURCE_EXHAUSTED"),
        Code::Aborted => (UNAVAILABLE, "ABORTED"),
        Code::Unavailable => (UNAVAILABLE, "UNAVAILABLE"),
        Code::DeadlineExceeded => (UNAVAILABLE, "DEADLINE_EXCEEDED"),
        Code::DataLoss => (INTERNAL_ERROR, "DATA_LOSS"),
        _ => (INTERNAL_ERROR, "INTERNAL"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_warns_of_repeating_a_call_whose_request_may_be_signed() {
        let id = Some(RequestId([7; 16]));
        let warns = |refusal: Refusal, id| RpcError::refusal(&refusal, id).message.ends_with(REPEAT_WARNING);
        for reason in [Reason::ApprovalsRequired, Reason::Deadline, Reason::InDoubt] {
            assert!(warns(reason.into(), id), "{reason:?}");
        }
        assert!(warns(Refusal::new(Reason::Frozen).with(Refusal::MAY_BE_SIGNED_KEY, "yes"), id));
        assert!(!warns(Reason::PolicyDenied.into(), id));
        assert!(!warns(Reason::Deadline.into(), None));
    }

    #[test]
    fn s_7_1_every_reason_maps_to_a_json_rpc_error_that_names_it() {
        for reason in Reason::ALL {
            let id = RequestId([7; 16]);
            let error = RpcError::refusal(&Refusal::new(*reason).with("rule", "night"), Some(id)).to_json();
            let message = error["message"].as_str().unwrap();
            assert_eq!(message.trim_end_matches(REPEAT_WARNING).trim_end(), reason.sentence());
            assert_eq!(error["data"]["reason"], reason.as_str());
            assert_eq!(error["data"]["requestId"], "07".repeat(16));
            assert_eq!(error["data"]["metadata"]["rule"], "night");
            assert_eq!(error["data"]["code"] == "INTERNAL", *reason == Reason::Bug, "{reason:?}");
        }
        let shed = RpcError::refusal(&Reason::Overloaded.into(), None).to_json();
        assert_eq!((shed["code"].as_i64(), shed["data"]["retryAfterMs"].as_u64()), (Some(-32005), Some(1_000)));
        let spent = RpcError::refusal(&Reason::VelocityLimit.into(), None).to_json();
        assert_eq!((&spent["code"], &spent["data"]["code"]), (&json!(-32003), &json!("RESOURCE_EXHAUSTED")));
        let denied = RpcError::refusal(&Reason::PolicyDenied.into(), None).to_json();
        assert_eq!((denied["code"].as_i64(), denied["data"]["requestId"].is_null()), (Some(-32003), true));
        assert!(denied["data"]["retryAfterMs"].is_null());
    }
}
