//! The bounded listener and the HTTP/1.1 connection handling of the console and the metrics page.

use axum::Router;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use std::collections::VecDeque;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::AbortHandle;
use tower::ServiceExt as _;

pub struct ListenerLimits {
    /// Maximum concurrent connections.
    pub connections_max: usize,
    /// The action when another connection arrives at the limit.
    pub when_full: WhenFull,
    /// Pause after `accept` has failed, as when descriptors have run out.
    pub error_pause: Duration,
}

/// The connection that a full listener closes.
pub enum WhenFull {
    /// The oldest, so that idle connections cannot lock anyone out.
    CloseOldest,
    /// The new one, so that responses in progress complete.
    CloseNew,
}

/// Accepts connections until the runtime ends, and serves each in its own task.
pub async fn accept<F>(listener: TcpListener, limits: ListenerLimits, mut serve: impl FnMut(TcpStream) -> F)
where
    F: Future<Output = ()> + Send + 'static,
{
    let mut open = VecDeque::<AbortHandle>::new();
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(limits.error_pause).await;
            continue;
        };
        open.retain(|connection| !connection.is_finished());
        if open.len() >= limits.connections_max {
            match limits.when_full {
                WhenFull::CloseOldest => open.pop_front().iter().for_each(AbortHandle::abort),
                WhenFull::CloseNew => continue,
            }
        }
        open.push_back(tokio::spawn(serve(stream)).abort_handle());
    }
}

/// Serves one connection until it ends. `head_timeout` limits the wait for each request's headers, and `configure`
/// sets further limits. Handlers that read a body must limit its size and time themselves.
pub async fn serve_connection(
    server: &'static str,
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    router: Router,
    head_timeout: Duration,
    configure: fn(&mut http1::Builder) -> &mut http1::Builder,
) {
    let service = service_fn(move |request: http::Request<Incoming>| router.clone().oneshot(request));
    let mut builder = http1::Builder::new();
    configure(&mut builder).timer(TokioTimer::new()).header_read_timeout(head_timeout);
    if let Err(error) = builder.serve_connection(TokioIo::new(stream), service).await {
        tracing::debug!(server, %error, "an HTTP connection ended");
    }
}
