//! Accepts browser connections. Browsers have no client certificates, so they have a separate connection limit and
//! cannot crowd out nodes or clients.

use super::inbox::Inbox;
use super::sessions::Sessions;
use super::{Console, http};
use crate::config;
use crate::net::http::{ListenerLimits, WhenFull, accept, serve_connection};
use crate::net::tls::{certificates, check_private};
use crate::node::Node;
use anyhow::Context as _;
use axum::Router;
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject as _;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

/// Allows about forty browsers, because each opens up to six connections.
const LIMITS: ListenerLimits =
    ListenerLimits { connections_max: 256, when_full: WhenFull::CloseOldest, error_pause: Duration::from_millis(100) };

/// Timeout for the TLS handshake, and for the headers of the next request.
const HEAD_TIMEOUT: Duration = Duration::from_secs(20);

/// Bytes that a connection buffers; other programs on the same domain may add large cookies.
const BUFFER_MAX_BYTES: usize = 32 * 1024;

/// How often the certificate is read again: certificates for browsers are renewed by other programs, every few weeks.
const CERT_RELOAD_INTERVAL: Duration = Duration::from_secs(60);

/// Checks that the console's TLS certificate and private key can be loaded.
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
    let (mut acceptor, mut loaded_at) = (tls(&config)?, Instant::now());
    let listener = TcpListener::bind(config.listen).await;
    let listener = listener.with_context(|| format!("cannot listen on {} for `[console]`", config.listen))?;
    tracing::info!(address = %config.listen, "serving the console");
    let router =
        http::router(Arc::new(Console { node: node.clone(), sessions: Sessions::new(), inbox: Inbox::default() }));
    crate::lifecycle::spawn(
        "console",
        accept(listener, LIMITS, move |stream| {
            if loaded_at.elapsed() > CERT_RELOAD_INTERVAL {
                match crate::blocking::run(|| tls(&config)) {
                    Ok(new) => acceptor = new,
                    Err(error) => tracing::warn!(
                        error = format!("{error:#}"),
                        "cannot reload the console's TLS certificate; the previous one stays in use"
                    ),
                }
                loaded_at = Instant::now();
            }
            connection(router.clone(), stream, acceptor.clone())
        }),
    );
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
    Ok(Some(
        Arc::new(server.context(
            "[console]: `key` is not the key of `cert`; use the private key that belongs to that TLS certificate",
        )?)
        .into(),
    ))
}

async fn connection(router: Router, stream: TcpStream, tls: Option<TlsAcceptor>) {
    let Some(tls) = tls else { return serve_http(router, stream).await };
    if let Ok(Ok(stream)) = timeout(HEAD_TIMEOUT, tls.accept(stream)).await {
        serve_http(router, stream).await;
    }
}

async fn serve_http(router: Router, stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) {
    serve_connection("console", stream, router, HEAD_TIMEOUT, |http| http.max_buf_size(BUFFER_MAX_BYTES)).await;
}
