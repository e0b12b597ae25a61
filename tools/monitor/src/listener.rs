//! A listener that answers one call on each connection. It accepts any `Host`, because a kubelet calls the pod's address.

use crate::{Probe, Response, TEXT, response};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use http::{Request, StatusCode};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use std::convert::Infallible;
use std::future::ready;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

/// Far more than a few programs with short calls need. Further connections wait in the kernel's queue.
const CONNECTIONS_MAX: usize = 64;

/// The smallest buffer that hyper allows. A probe has only a few headers.
const HEAD_MAX_BYTES: usize = 8 * 1024;

/// A silent connection frees its slot within a probe's usual timeout.
const HEAD_TIMEOUT: Duration = Duration::from_secs(5);

/// It outlasts a readiness check, and ends a connection whose peer never reads.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(30);

/// The pause after `accept` has failed, as it does when file descriptors have run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Opens the listener of the setting `monitor_listen`, if that is given, and logs its address.
pub async fn bind(address: Option<SocketAddr>, log: impl Fn(&str)) -> Result<Option<TcpListener>, String> {
    let Some(address) = address else { return Ok(None) };
    let advice = |error: std::io::Error| format!("cannot listen on {address}: {error}; check `monitor_listen`");
    let listener = TcpListener::bind(address).await.map_err(advice)?;
    log(&format!("monitoring on {}", listener.local_addr().map_err(advice)?));
    Ok(Some(listener))
}

/// Answers probes until the future is dropped.
pub async fn serve<Answer: Future<Output = Response>>(listener: TcpListener, respond: impl Fn(Probe) -> Answer) {
    let route = async |request: Request<Incoming>| match Probe::of(request.method(), request.uri().path()) {
        Some(probe) => respond(probe).await,
        None => response(StatusCode::NOT_FOUND, TEXT, "GET /healthz, /readyz or /metrics\n".into()),
    };
    serve_calls(listener, |stream| ready(Ok(stream)), route).await;
}

/// Answers any calls until the future is dropped. `open` prepares a connection, for example with a TLS handshake.
pub async fn serve_calls<Stream: AsyncRead + AsyncWrite + Unpin, Opened: Future<Output = std::io::Result<Stream>>>(
    listener: TcpListener,
    open: impl Fn(TcpStream) -> Opened,
    respond: impl AsyncFn(Request<Incoming>) -> Response,
) {
    let mut connections = FuturesUnordered::new();
    loop {
        let has_room = connections.len() < CONNECTIONS_MAX;
        let accepted = tokio::select! {
            accepted = listener.accept(), if has_room => accepted,
            Some(()) = connections.next() => continue,
        };
        match accepted {
            Ok((stream, _)) => connections.push(answer_once(open(stream), &respond)),
            Err(_) => sleep(ACCEPT_PAUSE).await,
        }
    }
}

async fn answer_once(
    opened: impl Future<Output = std::io::Result<impl AsyncRead + AsyncWrite + Unpin>>,
    respond: &impl AsyncFn(Request<Incoming>) -> Response,
) {
    let Ok(Ok(stream)) = timeout(HEAD_TIMEOUT, opened).await else { return };
    let service = service_fn(|request| async move { Ok::<_, Infallible>(respond(request).await) });
    let mut http = http1::Builder::new();
    http.keep_alive(false).max_buf_size(HEAD_MAX_BYTES).timer(TokioTimer::new()).header_read_timeout(HEAD_TIMEOUT);
    // Logging a broken connection would let anyone fill the log.
    let _ = timeout(CONNECTION_TIMEOUT, http.serve_connection(TokioIo::new(stream), service)).await;
}
