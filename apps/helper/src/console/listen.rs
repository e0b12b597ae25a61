//! Accepts browser connections. Browsers have no client certificates, so they have a separate connection limit and
//! cannot crowd out nodes or clients.

use super::inbox::Inbox;
use super::sessions::Sessions;
use super::{Console, http};
use crate::bundles::Bundles;
use crate::http::{ListenerLimits, WhenFull, accept, serve_connection};
use crate::process::Process;
use crate::search::Search;
use anyhow::Context as _;
use axum::Router;
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tally_channel::console::ServeConsole;
use tally_channel::process::Port;
use tally_domain::{Reason, Refusal};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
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

/// Serves the console once the node has sent its settings.
pub fn register(process: &Arc<Process>, bundles: &Arc<Bundles>, search: &Arc<Search>) {
    let bundles = bundles.clone();
    let search = search.clone();
    process.handlers.on(process, move |process, call| start(process, bundles.clone(), search.clone(), call));
}

async fn start(
    process: Arc<Process>,
    bundles: Arc<Bundles>,
    search: Arc<Search>,
    call: ServeConsole,
) -> Result<(), Refusal> {
    let ServeConsole(Some(settings)) = call else {
        drop(process.take_listener(Port::Console));
        return Ok(());
    };
    let console = Console {
        node: process.node.clone(),
        name: settings.name.clone(),
        bundles,
        search,
        process,
        settings,
        sessions: Sessions::new(),
        inbox: Inbox::default(),
    };
    serve(Arc::new(console)).map_err(|error| Refusal::new(Reason::ParameterRange).with("detail", format!("{error:#}")))
}

/// Does nothing if the console is served already.
fn serve(console: Arc<Console>) -> anyhow::Result<()> {
    let mut acceptor = tls(&console)?;
    let mut loaded_at = Instant::now();
    let Some(listener) = console.process.take_listener(Port::Console) else { return Ok(()) };
    tokio::spawn(console.bundles.clone().follow());
    let router = http::router(console.clone());
    tokio::spawn(accept(listener, LIMITS, move |stream| {
        if loaded_at.elapsed() > CERT_RELOAD_INTERVAL {
            match tls(&console) {
                Ok(new) => acceptor = new,
                Err(error) => tracing::warn!(
                    error = format!("{error:#}"),
                    "cannot reload the console's TLS certificate; the previous one stays in use"
                ),
            }
            loaded_at = Instant::now();
        }
        connection(router.clone(), stream, acceptor.clone())
    }));
    Ok(())
}

fn tls(Console { process, settings, .. }: &Console) -> anyhow::Result<Option<TlsAcceptor>> {
    let Some((cert, key)) = settings.cert.as_ref().zip(settings.key.as_ref()) else { return Ok(None) };
    let pem = process.read_file(cert).context("[console]")?;
    let chain = CertificateDer::pem_slice_iter(&pem).collect::<Result<Vec<_>, _>>().ok().filter(|all| !all.is_empty());
    let chain = chain.with_context(|| format!("[console]: {} holds no certificate", cert.display()))?;
    // The parser's error may quote the file.
    let secret = PrivateKeyDer::from_pem_slice(&process.read_file(key).context("[console]")?).ok();
    let secret = secret.with_context(|| format!("[console]: cannot read the private key {}", key.display()))?;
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
