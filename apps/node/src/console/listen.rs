//! Accepts browser connections. Browsers have no client certificates, so they have a separate connection limit and
//! cannot crowd out nodes or clients.

use super::sessions::Sessions;
use super::{Console, http};
use crate::config;
use crate::net::tls::{certificates, check_private};
use crate::node::Node;
use anyhow::Context as _;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject as _;
use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::AbortHandle;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

/// Maximum concurrent connections. A browser opens six. At the limit the oldest is closed, so that idle connections
/// cannot lock anyone out.
const CONNECTIONS_MAX: usize = 256;

/// Timeout for the TLS handshake, and for the headers of the next request.
const HEAD_TIMEOUT: Duration = Duration::from_secs(20);

/// Bytes that a connection buffers; other programs on the same domain may add large cookies.
const BUFFER_MAX_BYTES: usize = 32 * 1024;

/// How often the certificate is read again: certificates for browsers are renewed by other programs, every few weeks.
const CERT_RELOAD_INTERVAL: Duration = Duration::from_secs(60);

/// Pause after `accept` has failed, as when descriptors have run out.
const PAUSE: Duration = Duration::from_millis(100);

/// Checks the files of the configuration.
///
/// # Errors
/// An error message for the operator.
pub fn check(config: &config::Console) -> anyhow::Result<()> {
    tls(config).map(drop)
}

/// Serves the console until the node stops, if that is configured.
///
/// # Errors
/// An error message for the operator.
pub async fn serve(node: &Arc<Node>) -> anyhow::Result<()> {
    let Some(config) = node.config.console.clone() else { return Ok(()) };
    let mut acceptor = (tls(&config)?, Instant::now());
    let listener = TcpListener::bind(config.listen).await;
    let listener = listener.with_context(|| format!("cannot listen on {} for `[console]`", config.listen))?;
    tracing::info!(address = %config.listen, "serving the console");
    let console = Arc::new(Console { node: node.clone(), sessions: Sessions::new() });
    tokio::spawn(async move {
        let mut open = VecDeque::<AbortHandle>::new();
        loop {
            let Ok((stream, _)) = listener.accept().await else {
                tokio::time::sleep(PAUSE).await;
                continue;
            };
            if acceptor.1.elapsed() > CERT_RELOAD_INTERVAL {
                let new = tls(&config).inspect_err(|error| {
                    tracing::warn!(
                        error = format!("{error:#}"),
                        "cannot reload the console's TLS certificate; the previous one stays in use"
                    )
                });
                acceptor = (new.unwrap_or(acceptor.0), Instant::now());
            }
            open.retain(|connection| !connection.is_finished());
            open.drain(..open.len().saturating_sub(CONNECTIONS_MAX - 1)).for_each(|oldest| oldest.abort());
            open.push_back(tokio::spawn(connection(console.clone(), stream, acceptor.0.clone())).abort_handle());
        }
    });
    Ok(())
}

fn tls(config: &config::Console) -> anyhow::Result<Option<TlsAcceptor>> {
    let Some((cert, key)) = config.cert.as_ref().zip(config.key.as_ref()) else { return Ok(None) };
    let chain = certificates(cert, "cert").context("[console]")?;
    check_private(key).context("[console]")?;
    let secret = PrivateKeyDer::from_pem_file(key)
        .with_context(|| format!("[console]: cannot read the private key {}", key.display()))?;
    let server = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
    let server = server.with_safe_default_protocol_versions()?.with_no_client_auth().with_single_cert(chain, secret);
    Ok(Some(Arc::new(server.context("[console]: `key` is not the key of `cert`")?).into()))
}

async fn connection(console: Arc<Console>, stream: TcpStream, tls: Option<TlsAcceptor>) {
    let Some(tls) = tls else { return serve_http(console, stream).await };
    if let Ok(Ok(stream)) = timeout(HEAD_TIMEOUT, tls.accept(stream)).await {
        serve_http(console, stream).await;
    }
}

async fn serve_http(console: Arc<Console>, stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) {
    let service = service_fn(|request| {
        let console = console.clone();
        async move { Ok::<_, Infallible>(http::handle(console, request).await) }
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(HEAD_TIMEOUT).max_buf_size(BUFFER_MAX_BYTES);
    if let Err(error) = http.serve_connection(TokioIo::new(stream), service).await {
        tracing::debug!(%error, "a connection to the console ended");
    }
}
