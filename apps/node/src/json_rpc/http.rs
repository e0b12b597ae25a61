//! The HTTP layer of JSON-RPC: one POST with one body, limited in size and time.

use super::ask::{Form, Who, outcome};
use super::call::label;
use super::fault::Fault;
use super::message::{Body, Item, answer as answer_to};
use super::{Caller, Endpoint};
use crate::watch::metrics::names;
use http_body_util::{BodyExt as _, Full, LengthLimitError, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::roster::RosterClient;
use tally_domain::{Reason, Refusal};
use tokio::time::{Instant, timeout};

/// Maximum body size: an intent's largest content, doubled for hex encoding, and doubled again for a batch.
const BODY_MAX_BYTES: usize = 256 * 1024;

/// Longest wait for a body, which comes in one piece.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// Longest wait for the rest of a body that is thrown away.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(1);

/// Timeout for all calls of one body. Calls that have not started by then never do. A running session continues, and
/// the caller gets its request ID.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);

/// Answers one request.
pub async fn answer(endpoint: &Arc<Endpoint>, caller: &Caller, request: Request<Incoming>) -> Response<Full<Bytes>> {
    let form = match request.uri().path() {
        "/" => Form::Raw,
        "/geth" => Form::Geth,
        _ => return plain(StatusCode::NOT_FOUND, "JSON-RPC is at `/`, and in geth's form at `/geth`"),
    };
    if request.method() != Method::POST {
        let mut response = plain(StatusCode::METHOD_NOT_ALLOWED, "JSON-RPC requests must use POST");
        response.headers_mut().insert(ALLOW, HeaderValue::from_static("POST"));
        return response;
    }
    // Browsers send JSON for the page of another site only after a preflight, which fails here. So no such page can use
    // the client certificate of a browser.
    let kind = request.headers().get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    if kind.split(';').next().map(str::trim) != Some("application/json") {
        return plain(StatusCode::UNSUPPORTED_MEDIA_TYPE, "the body must be of type application/json");
    }
    // Authorise before taking a slot, so that unauthorised callers cannot exhaust the slots.
    let client = match client(endpoint, caller) {
        Ok(client) => client,
        Err(refusal) => {
            discard(request.into_body()).await;
            return json(&refused(endpoint, &refusal));
        }
    };
    let Ok(_place) = endpoint.bodies.try_acquire() else {
        discard(request.into_body()).await;
        return shed(endpoint);
    };
    let body = match timeout(BODY_TIMEOUT, Limited::new(request.into_body(), BODY_MAX_BYTES).collect()).await {
        Ok(Ok(body)) => body.to_bytes(),
        Ok(Err(error)) if error.is::<LengthLimitError>() => {
            return plain(StatusCode::PAYLOAD_TOO_LARGE, "the body must be at most 256 KiB");
        }
        Ok(Err(_)) => return plain(StatusCode::BAD_REQUEST, "the body could not be read"),
        Err(_) => return plain(StatusCode::REQUEST_TIMEOUT, "the body did not arrive in time"),
    };
    let who = Who { caller, client: &client, until: Instant::now() + ANSWER_TIMEOUT };
    match answers(endpoint, who, form, &body).await {
        Some(answers) => json(&answers),
        // The body had only notifications.
        None => bare(StatusCode::NO_CONTENT),
    }
}

/// Reads a body to its end and drops it: if the connection were closed earlier, the answer could be lost on its way.
async fn discard(mut body: Incoming) {
    let end = async { while let Some(Ok(_)) = body.frame().await {} };
    let _ = timeout(DISCARD_TIMEOUT, end).await;
}

/// Looks up the caller in the current roster. Only the endpoint's own client is accepted.
fn client(endpoint: &Endpoint, caller: &Caller) -> Result<RosterClient, Refusal> {
    let bundle = endpoint.node.bundle();
    let client = caller.client(bundle.roster()).ok_or_else(|| caller.stranger(Reason::UnknownClient))?;
    if client.id == endpoint.config.client { Ok(client.clone()) } else { Err(Reason::Acl.into()) }
}

async fn answers(endpoint: &Arc<Endpoint>, who: Who<'_>, form: Form, body: &[u8]) -> Option<Value> {
    match Body::read(body) {
        Body::One(item) => one(endpoint, who, form, item).await,
        Body::Several(items) => {
            let mut answers = Vec::with_capacity(items.len());
            for item in items {
                answers.extend(one(endpoint, who, form, item).await);
            }
            (!answers.is_empty()).then(|| answers.into())
        }
    }
}

async fn one(endpoint: &Arc<Endpoint>, who: Who<'_>, form: Form, item: Item) -> Option<Value> {
    let begin = Instant::now();
    let (method, outcome_word, answer) = match item {
        Item::Notification => return None,
        Item::Not(invalid) => (label(""), Reason::Malformed.as_str(), invalid.answer()),
        Item::Call(mut call) => {
            let outcome = outcome(endpoint, who, form, &mut call).await;
            let word = outcome.as_ref().err().map_or("ok", Fault::reason);
            (label(&call.method), word, answer_to(&call.id, outcome))
        }
    };
    let metrics = &endpoint.node.metrics;
    metrics.count(&names::CALLS, &[method, outcome_word]);
    metrics.took(&names::CALL_SECONDS, &[method], begin.elapsed());
    Some(answer)
}

/// The answer to a body that is refused before any call is read.
fn refused(endpoint: &Endpoint, refusal: &Refusal) -> Value {
    endpoint.node.metrics.count(&names::CALLS, &[label(""), refusal.reason.as_str()]);
    answer_to(&Value::Null, Err(Fault::refusal(refusal, None)))
}

/// The response when no slot is free. It uses an HTTP error status, because the call IDs are unknown without reading
/// the body. It omits `Retry-After`, because ethers 6 (up to 6.17) reads its seconds as milliseconds and exhausts its
/// retries immediately. Without the header, libraries back off.
fn shed(endpoint: &Endpoint) -> Response<Full<Bytes>> {
    endpoint.node.metrics.count(&names::SHED, &["client"]);
    let mut response = json(&refused(endpoint, &Reason::Overloaded.into()));
    *response.status_mut() = StatusCode::TOO_MANY_REQUESTS;
    response
}

fn json(value: &Value) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::from(value.to_string()));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

fn bare(status: StatusCode) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::default());
    *response.status_mut() = status;
    response
}

fn plain(status: StatusCode, what: &'static str) -> Response<Full<Bytes>> {
    let mut response = bare(status);
    *response.body_mut() = Full::from(what);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain"));
    response
}
