//! The JSON-RPC endpoint for EVM libraries. It turns their calls into intents of one client, whose intent key the
//! operator configures. These are handled like any other intents, and the nodes do not rely on any decision made here.

mod account;
mod call;
mod error;
mod execute;
mod http;
pub(crate) mod key;
mod message;

pub use key::read as intent_key;

#[cfg(feature = "testing")]
pub use call::Call;
#[cfg(feature = "testing")]
pub use message::{Body, Item, response};

use crate::config::Rpc;
use crate::net::connections::{Connections, accept};
use crate::net::tls::Tls;
use crate::node::Node;
use anyhow::Context as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use rustls::ServerConfig;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::dsse::SigningKey;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;
use tokio_stream::StreamExt as _;
use tonic::transport::server::Connected as _;
use tower::ServiceExt as _;

/// Maximum request bodies processed concurrently, equal to a node's session limit. Further requests are rejected and
/// can be retried.
const BODIES_MAX: u32 = 64;

/// Timeout for a request's headers, which also limits the idle time of a keep-alive connection.
const HEAD_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum headers per request, and buffer size per connection. Libraries send about a dozen short headers.
const HEADERS_MAX: usize = 64;
const BUFFER_MAX_BYTES: usize = 16 * 1024;

/// How long shutdown waits for calls in progress: the longest that a signature may take.
const DRAIN_MAX: Duration = Duration::from_secs(20);

pub struct Endpoint {
    node: Arc<Node>,
    config: Rpc,
    key: SigningKey,
    bodies: Semaphore,
}

impl Endpoint {
    /// Reads the intent key and binds the listener. Returns `None` if no endpoint is configured.
    ///
    /// # Errors
    /// An error message for the operator.
    pub async fn open(node: &Arc<Node>) -> anyhow::Result<Option<(Arc<Self>, TcpListener)>> {
        let Some(config) = node.config.rpc.clone() else { return Ok(None) };
        let key = key::read(&config.intent_key)?;
        let key_matches = node.bundle().roster().client(&config.client).map(|c| c.intent_key == key.verifying_key());
        if key_matches != Some(true) {
            // A later bundle may add the key. Until then, every call is rejected with the reason.
            tracing::warn!(client = %config.client, "[rpc] `intent_key` is not this client's intent key in the roster");
        }
        let listener = TcpListener::bind(config.listen)
            .await
            .with_context(|| format!("cannot listen on {} for JSON-RPC", config.listen))?;
        tracing::info!(address = %config.listen, client = %config.client, "serving JSON-RPC");
        let bodies = Semaphore::new(usize::try_from(BODIES_MAX).unwrap_or(usize::MAX));
        Ok(Some((Arc::new(Self { node: node.clone(), config, key, bodies }), listener)))
    }

    /// Serves until it is aborted. JSON-RPC and gRPC share one connection limit.
    pub async fn serve(self: Arc<Self>, listener: TcpListener, tls: Tls, connections: Arc<Connections>) {
        let mut server = http1::Builder::new();
        server.max_headers(HEADERS_MAX).max_buf_size(BUFFER_MAX_BYTES);
        server.timer(TokioTimer::new()).header_read_timeout(HEAD_TIMEOUT);
        let mut accepted = accept(listener, move || http1_only(&tls), connections);
        while let Some(next) = accepted.next().await {
            if let Ok(stream) = next {
                let router = http::router(self.clone(), stream.connect_info());
                let service = service_fn(move |request: hyper::Request<Incoming>| router.clone().oneshot(request));
                tokio::spawn(server.serve_connection(TokioIo::new(stream), service));
            }
        }
    }

    /// Stops accepting connections, and waits for calls in progress.
    pub async fn stop(&self, serving: &JoinHandle<()>) {
        serving.abort();
        let _ = tokio::time::timeout(DRAIN_MAX, self.bodies.acquire_many(BODIES_MAX)).await;
        self.bodies.close();
    }
}

/// The node's TLS server configuration, restricted to HTTP/1.1.
fn http1_only(tls: &Tls) -> Arc<ServerConfig> {
    let mut server = (*tls.server()).clone();
    server.alpn_protocols = vec![b"http/1.1".to_vec()];
    Arc::new(server)
}
