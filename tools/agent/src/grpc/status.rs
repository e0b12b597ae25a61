//! Turns a problem into a gRPC status with an `ErrorInfo`.

use super::Response;
use crate::log;
use crate::problem::Problem;
use http::StatusCode;
use std::collections::{BTreeMap, HashMap};
use std::time::Duration;
use tally_domain::reason::ERROR_DOMAIN;
use tonic::body::Body;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

/// Stock clients discard a status whose headers exceed 8 KiB. The message is sent twice, and may triple when escaped.
const MESSAGE_MAX_BYTES: usize = 1024;

/// What those 8 KiB leave for the metadata, which is sent in Base64.
const METADATA_MAX_BYTES: usize = 2048;

/// What the encoding adds to each entry of the metadata.
const ENTRY_OVERHEAD_BYTES: usize = 8;

/// The handlers' messages use the JSON API's terms.
const TERMS: [(&str, &str); 6] = [
    ("Idempotency-Key", "`idempotency_key`"),
    ("either `message` or `message_base64`", "`message`"),
    ("64, 96 or 128 hex digits", "32, 48 or 64 bytes"),
    ("`claims`", "`claims_json`"),
    ("`typed_data`", "`typed_data_json`"),
    ("The Host header", "The authority"),
];

/// Logs the problem, and builds its response.
pub(crate) fn refusal(problem: Problem) -> Response {
    // This caller does not speak gRPC, and would take the HTTP status of a gRPC error, 200, for success.
    if problem.status == StatusCode::UNSUPPORTED_MEDIA_TYPE {
        return problem.into_response().map(Body::new);
    }
    let Problem { status, reason, detail, metadata, request_id, retry_after } = problem;
    log::refusal(status, &reason, request_id);

    let mut message = TERMS.iter().fold(detail, |text, (json, grpc)| text.replace(json, grpc));
    message.truncate(message.floor_char_boundary(MESSAGE_MAX_BYTES));
    let mut metadata = shortest_entries(metadata);
    metadata.extend(request_id.map(|id| ("request_id".into(), id.to_string())));

    let mut details = ErrorDetails::with_error_info(reason, ERROR_DOMAIN, metadata);
    if let Some(seconds) = retry_after {
        details.set_retry_info(Some(Duration::from_secs(seconds)));
    }
    Status::with_error_details(code(status), message, details).into_http()
}

/// Stock retry settings repeat `UNAVAILABLE`, so only a problem that passes by itself gets that code.
fn code(status: StatusCode) -> Code {
    match status {
        StatusCode::BAD_REQUEST | StatusCode::PAYLOAD_TOO_LARGE => Code::InvalidArgument,
        StatusCode::UNAUTHORIZED => Code::Unauthenticated,
        StatusCode::FORBIDDEN | StatusCode::MISDIRECTED_REQUEST => Code::PermissionDenied,
        StatusCode::NOT_FOUND => Code::NotFound,
        StatusCode::REQUEST_TIMEOUT => Code::DeadlineExceeded,
        StatusCode::ACCEPTED | StatusCode::CONFLICT => Code::FailedPrecondition,
        StatusCode::UNPROCESSABLE_ENTITY => Code::AlreadyExists,
        StatusCode::TOO_MANY_REQUESTS => Code::ResourceExhausted,
        StatusCode::INTERNAL_SERVER_ERROR => Code::Internal,
        StatusCode::NOT_IMPLEMENTED => Code::Unimplemented,
        StatusCode::SERVICE_UNAVAILABLE => Code::Unavailable,
        // This includes a forward in doubt.
        _ => Code::Unknown,
    }
}

/// Programs act on short entries, such as flags. Long ones are explanations.
fn shortest_entries(metadata: BTreeMap<String, String>) -> HashMap<String, String> {
    let size = |(name, value): &(String, String)| name.len() + value.len() + ENTRY_OVERHEAD_BYTES;
    let mut entries = Vec::from_iter(metadata);
    entries.sort_by_key(size);
    let mut total = 0;
    let fits = |entry: &(String, String)| {
        total += size(entry);
        total <= METADATA_MAX_BYTES
    };
    entries.into_iter().take_while(fits).collect()
}
