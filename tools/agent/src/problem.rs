//! Errors as problem details (RFC 9457), and the HTTP status of each error of the SDK.

use crate::http::{JSON, Response, response, set_header};
use crate::log;
use http::StatusCode;
use http::header::{LOCATION, RETRY_AFTER, WWW_AUTHENTICATE};
use serde_json::json;
use std::collections::BTreeMap;
use tally_client::{ClientError, Exit, Refused};
use tally_domain::reason::Class;
use tally_domain::{Reason, Refusal, RequestId};
use tally_tokenization::scrub::scrub;

/// The delay for a retry if no node has named one. The SDK has already retried for some seconds.
const RETRY_AFTER_SECONDS: u64 = 2;

/// The metadata that says why a request was denied, in the order in which `detail` repeats it.
const EXPLANATION: [&str; 11] = [
    "rule",
    "condition",
    "opaque",
    "missing_1",
    "limit",
    "rule_error",
    "rejected_by",
    "field",
    "silent",
    "detail",
    Refusal::MAY_BE_SIGNED_KEY,
];

/// Why a call has no result. A pending approval is a problem with status 202.
#[derive(Debug, Clone)]
pub(crate) struct Problem {
    pub(crate) status: StatusCode,
    pub(crate) reason: String,
    pub(crate) detail: String,
    pub(crate) metadata: BTreeMap<String, String>,
    pub(crate) request_id: Option<RequestId>,
    /// In seconds.
    pub(crate) retry_after: Option<u64>,
}

impl Problem {
    pub(crate) fn new(status: StatusCode, reason: &str, detail: impl Into<String>) -> Self {
        let retry_after = (status == StatusCode::SERVICE_UNAVAILABLE).then_some(RETRY_AFTER_SECONDS);
        let reason = reason.into();
        let detail = detail.into();
        Self { status, reason, detail, metadata: BTreeMap::new(), request_id: None, retry_after }
    }

    /// The caller's input is wrong. A parser may quote it, so card numbers are masked.
    pub(crate) fn invalid(detail: impl Into<String>) -> Self {
        let detail: String = detail.into();
        let (masked, _) = scrub(detail.as_bytes());
        Self::new(StatusCode::BAD_REQUEST, "INVALID_REQUEST", String::from_utf8_lossy(&masked))
    }

    pub(crate) fn agent_fault(detail: String) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, "AGENT_FAULT", detail)
    }

    /// A node's response has failed verification.
    pub(crate) fn wrong_answer(cause: impl std::fmt::Display) -> Self {
        let detail = format!("The agent has discarded a node's response: {cause}. Tell the cluster's operators.");
        Self::new(StatusCode::BAD_GATEWAY, "WRONG_ANSWER", detail)
    }

    #[must_use]
    pub(crate) fn for_request(self, id: RequestId) -> Self {
        Self { request_id: Some(id), ..self }
    }

    /// Logs the problem, and builds its response.
    pub(crate) fn into_response(self) -> Response {
        let Self { status, reason, detail, metadata, request_id, retry_after } = self;
        log::refusal(status, &reason, request_id);
        let body = json!({
            "type": "about:blank", "title": status.canonical_reason(), "status": status.as_u16(), "detail": detail,
            "reason": reason, "metadata": metadata, "request_id": request_id.map(|id| id.to_string()),
        });
        let is_pending = status == StatusCode::ACCEPTED;
        let media_type = if is_pending { JSON } else { "application/problem+json" };
        let mut response = response(status, media_type, format!("{body}\n"));
        if let Some(id) = request_id.filter(|_| is_pending) {
            set_header(&mut response, LOCATION, &format!("/v1/requests/{id}"));
        }
        if let Some(seconds) = retry_after {
            set_header(&mut response, RETRY_AFTER, &seconds.to_string());
        }
        if status == StatusCode::UNAUTHORIZED {
            set_header(&mut response, WWW_AUTHENTICATE, "Bearer");
        }
        response
    }

    fn of_refusal(refused: &Refused) -> Self {
        let causes = EXPLANATION.iter().filter_map(|name| Some(format!("{name}: {}", refused.metadata.get(*name)?)));
        let causes = causes.collect::<Vec<_>>().join("; ");
        let sentence = refused.sentence();
        let detail = if causes.is_empty() { sentence.into() } else { format!("{sentence} ({causes})") };
        let problem = Self::new(status_of(refused), refused.reason.as_str(), detail);
        let budget_in = refused.metadata.get("room_in_s").and_then(|seconds| seconds.parse().ok());
        let retry_after = budget_in.or(refused.retry_after.map(|delay| delay.as_secs().saturating_add(1)));
        Self { metadata: refused.metadata.clone(), retry_after: retry_after.or(problem.retry_after), ..problem }
    }
}

impl From<ClientError> for Problem {
    fn from(error: ClientError) -> Self {
        if let Some(refused) = error.refused() {
            return Self::of_refusal(refused);
        }
        let (status, reason) = match (&error, error.exit()) {
            (ClientError::Order { field: "profile", .. } | ClientError::Profile(_) | ClientError::Randomness, _) => {
                return Self::agent_fault(error.to_string());
            }
            (ClientError::Order { .. }, _) => return Self::invalid(error.to_string()),
            (ClientError::Answer { .. }, _) => return Self::wrong_answer(&error),
            (_, Exit::Unavailable) => (StatusCode::SERVICE_UNAVAILABLE, "NODES_UNAVAILABLE"),
            (_, Exit::Denied) => (StatusCode::FORBIDDEN, "NODE_ERROR"),
            _ => (StatusCode::BAD_GATEWAY, "NODE_ERROR"),
        };
        Self::new(status, reason, error.to_string())
    }
}

fn status_of(refused: &Refused) -> StatusCode {
    match (Exit::of_refused(refused), refused.reason.class()) {
        (Exit::NeedsApproval, _) => StatusCode::ACCEPTED,
        (Exit::Denied, Class::ResourceExhausted) => StatusCode::TOO_MANY_REQUESTS,
        (Exit::Denied, _) => StatusCode::FORBIDDEN,
        (Exit::Unavailable, _) => StatusCode::SERVICE_UNAVAILABLE,
        _ if refused.reason == Reason::KeyPurpose => StatusCode::BAD_REQUEST,
        (_, Class::InvalidArgument) => StatusCode::BAD_REQUEST,
        (_, Class::NotFound) => StatusCode::NOT_FOUND,
        (_, Class::FailedPrecondition | Class::AlreadyExists) => StatusCode::CONFLICT,
        // This includes a forward without a readable response, which must not look like a refusal.
        _ => StatusCode::BAD_GATEWAY,
    }
}
