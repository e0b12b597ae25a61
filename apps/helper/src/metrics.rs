//! Serves `GET /metrics` over plain HTTP to a collector beside the node. There is no authentication, so the operator
//! must restrict access to the address.

mod host;

use crate::http::{ListenerLimits, WhenFull, accept, serve_connection};
use crate::process::Process;
use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::{IntoResponse as _, Response};
use axum::routing::any;
use http::{Method, StatusCode, header};
use std::time::Duration;
use tally_channel::Channel;
use tally_channel::process::Port;
use tally_channel::telemetry::ReadMetrics;
use tokio::net::TcpStream;

/// Normally there is one collector, or two during a changeover.
const LIMITS: ListenerLimits =
    ListenerLimits { connections_max: 8, when_full: WhenFull::CloseNew, error_pause: Duration::from_millis(50) };

/// Maximum lifetime of a connection. It is closed after one response.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);

const OPENMETRICS_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// Answers collectors, if the node has passed a port for them.
pub fn register(process: &Process) {
    let Some(listener) = process.take_listener(Port::Metrics) else { return };
    // `get` would also serve HEAD, and answer other methods with 405 instead of 404.
    let router: Router = Router::new().route("/metrics", any(scrape)).with_state(process.node.clone());
    tokio::spawn(accept(listener, LIMITS, move |stream| connection(router.clone(), stream)));
}

async fn connection(router: Router, stream: TcpStream) {
    let serving = serve_connection("metrics", stream, router, CONNECTION_TIMEOUT, |http| http.keep_alive(false));
    let _ = tokio::time::timeout(CONNECTION_TIMEOUT, serving).await;
}

async fn scrape(State(node): State<Channel>, request: Request) -> Response {
    if request.method() != Method::GET {
        return StatusCode::NOT_FOUND.into_response();
    }
    let Ok(page) = node.call(ReadMetrics).await else { return StatusCode::SERVICE_UNAVAILABLE.into_response() };
    if !host::is_allowed(&request, &page.hosts) {
        return (StatusCode::MISDIRECTED_REQUEST, Body::from(host::UNKNOWN_HOST)).into_response();
    }
    ([(header::CONTENT_TYPE, OPENMETRICS_TYPE)], page.text).into_response()
}
