//! The HTTP layer of JSON-RPC: one POST with one body, limited in size and time.

use super::Endpoint;
use super::call::label;
use super::error::RpcError;
use super::execute::{CallContext, TransactionFormat, execute};
use super::message::{Body, Item, response as answer_to};
use crate::features::bundle::newcomers::unknown_client;
use crate::net::caller::Caller;
use crate::telemetry::metrics::names;
use axum::Router;
use axum::extract::{Request, State};
use axum::response::{IntoResponse as _, Response};
use axum::routing::post;
use http::StatusCode;
use http::header::CONTENT_TYPE;
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::roster::RosterClient;
use tally_domain::{Reason, Refusal};
use tokio::time::{Instant, timeout};

/// Maximum body size. It holds the call data of 500 token transfers in hex, in any form of batch.
const BODY_MAX_BYTES: usize = 256 * 1024;

/// Timeout for reading a whole request body.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// Longest wait for the rest of a body that is thrown away.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(1);

/// Timeout for all calls of one body. Calls that have not started by then never do. A running session continues, and
/// the caller gets its request ID.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

/// The routes for one caller's connection.
pub fn router(endpoint: Arc<Endpoint>, caller: Caller) -> Router {
    let route = |tx_format: TransactionFormat| {
        let handler = move |State((endpoint, caller)): State<(Arc<Endpoint>, Caller)>, request: Request| async move {
            handle(&endpoint, &caller, tx_format, request).await
        };
        // axum adds `Allow: POST` to the fallback's response.
        post(handler)
            .fallback(|| async { text_response(StatusCode::METHOD_NOT_ALLOWED, "JSON-RPC requests must use POST") })
    };
    Router::new()
        .route("/", route(TransactionFormat::Raw))
        .route("/geth", route(TransactionFormat::Geth))
        .fallback(|| async {
            text_response(StatusCode::NOT_FOUND, "JSON-RPC is at `/`, and in geth's form at `/geth`")
        })
        .with_state((endpoint, caller))
}

async fn handle(endpoint: &Arc<Endpoint>, caller: &Caller, tx_format: TransactionFormat, request: Request) -> Response {
    // A cross-origin JSON request needs a CORS preflight, which fails here. Requiring JSON therefore stops other
    // websites from using a browser's TLS client certificate.
    let kind = request.headers().get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    if kind.split(';').next().map(str::trim) != Some("application/json") {
        return text_response(StatusCode::UNSUPPORTED_MEDIA_TYPE, "the body must be of type application/json");
    }
    // Authorise before taking a slot, so that unauthorised callers cannot exhaust the slots.
    let client = match client(endpoint, caller) {
        Ok(client) => client,
        Err(refusal) => {
            discard(request.into_body()).await;
            return json(&refusal_response(endpoint, &refusal));
        }
    };
    let Ok(_slot) = endpoint.bodies.try_acquire() else {
        discard(request.into_body()).await;
        return overloaded_response(endpoint);
    };
    let body = match timeout(BODY_TIMEOUT, Limited::new(request.into_body(), BODY_MAX_BYTES).collect()).await {
        Ok(Ok(body)) => body.to_bytes(),
        Ok(Err(error)) if error.is::<LengthLimitError>() => {
            return text_response(StatusCode::PAYLOAD_TOO_LARGE, "the body must be at most 256 KiB");
        }
        Ok(Err(_)) => return text_response(StatusCode::BAD_REQUEST, "the body could not be read"),
        Err(_) => return text_response(StatusCode::REQUEST_TIMEOUT, "the body did not arrive in time"),
    };
    let context = CallContext { caller, client: &client, until: Instant::now() + RESPONSE_TIMEOUT };
    match responses(endpoint, context, tx_format, &body).await {
        Some(responses) => json(&responses),
        // The body had only notifications.
        None => StatusCode::NO_CONTENT.into_response(),
    }
}

/// Reads a body to its end and drops it: if the connection were closed earlier, the answer could be lost on its way.
async fn discard(mut body: axum::body::Body) {
    let end = async { while let Some(Ok(_)) = body.frame().await {} };
    let _ = timeout(DISCARD_TIMEOUT, end).await;
}

/// Looks up the caller in the current roster. Only the endpoint's own client is accepted.
fn client(endpoint: &Endpoint, caller: &Caller) -> Result<RosterClient, Refusal> {
    let bundle = endpoint.node.bundle();
    let client = caller.client(bundle.roster()).ok_or_else(|| unknown_client(&endpoint.node.bundles, caller))?;
    if client.id == endpoint.config.client { Ok(client.clone()) } else { Err(Reason::Acl.into()) }
}

async fn responses(
    endpoint: &Arc<Endpoint>,
    context: CallContext<'_>,
    tx_format: TransactionFormat,
    body: &[u8],
) -> Option<Value> {
    match Body::read(body) {
        Body::One(item) => handle_item(endpoint, context, tx_format, item).await,
        Body::Batch(items) => {
            let mut responses = Vec::with_capacity(items.len());
            for item in items {
                responses.extend(handle_item(endpoint, context, tx_format, item).await);
            }
            (!responses.is_empty()).then(|| responses.into())
        }
    }
}

async fn handle_item(
    endpoint: &Arc<Endpoint>,
    context: CallContext<'_>,
    tx_format: TransactionFormat,
    item: Item,
) -> Option<Value> {
    let begin = Instant::now();
    let (method, outcome_label, response) = match item {
        Item::Notification => return None,
        Item::Invalid(invalid) => (label(""), Reason::Malformed.as_str(), invalid.response()),
        Item::Call(mut call) => {
            let outcome = execute(endpoint, context, tx_format, &mut call).await;
            let reason = outcome.as_ref().err().map_or("ok", RpcError::reason);
            (label(&call.method), reason, answer_to(&call.id, outcome))
        }
    };
    let metrics = &endpoint.node.metrics;
    metrics.count(&names::CALLS, &[method, outcome_label]);
    metrics.observe(&names::CALL_SECONDS, &[method], begin.elapsed());
    Some(response)
}

/// The answer to a body that is refused before any call is read.
fn refusal_response(endpoint: &Endpoint, refusal: &Refusal) -> Value {
    endpoint.node.metrics.count(&names::CALLS, &[label(""), refusal.reason.as_str()]);
    answer_to(&Value::Null, Err(RpcError::refusal(refusal, None)))
}

/// The response when no slot is free. It uses an HTTP error status, because the call IDs are unknown without reading
/// the body. It omits `Retry-After`, because ethers 6 (up to 6.17) reads its seconds as milliseconds and exhausts its
/// retries immediately. Without the header, libraries back off.
fn overloaded_response(endpoint: &Endpoint) -> Response {
    endpoint.node.metrics.count(&names::SHED, &["client"]);
    (StatusCode::TOO_MANY_REQUESTS, json(&refusal_response(endpoint, &Reason::Overloaded.into()))).into_response()
}

fn json(value: &Value) -> Response {
    ([(CONTENT_TYPE, "application/json")], value.to_string()).into_response()
}

fn text_response(status: StatusCode, text: &'static str) -> Response {
    (status, [(CONTENT_TYPE, "text/plain")], text).into_response()
}
