//! Accepts connections, bounds their number and their life, and shuts down gracefully.

mod http2;

use crate::config::TOOL_WAIT_MAX;
use crate::guard::Transport;
use crate::http::set_header;
use crate::router::Router;
use crate::socket::Socket;
use crate::{Agent, health, log};
use anyhow::Context as _;
use http::StatusCode;
use http::header::CONNECTION;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use std::convert::Infallible;
use std::io::Write as _;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tally_reload::Live;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

/// Maximum connections of each listener, which bounds memory. Further ones wait in the kernel's queue. The listeners
/// have separate limits, so that other users cannot block the socket.
const CONNECTIONS_MAX: usize = 128;

/// Maximum size of a request's headers, with room for those that tracing libraries and proxies add.
const HEAD_MAX_BYTES: usize = 16 * 1024;

/// The time for a TLS handshake, and for a request's headers. It also ends an idle connection.
const HEAD_TIMEOUT: Duration = Duration::from_secs(30);

/// A connection is closed after its next response once it is this old.
const CONNECTION_AGE_MAX: Duration = Duration::from_secs(10 * 60);

/// The time for that last call: a wait for approvers, and then the SDK's retries. It ends a connection whose peer never
/// reads.
const LAST_CALL_TIMEOUT: Duration = TOOL_WAIT_MAX.saturating_add(Duration::from_secs(120));

/// How long unread input is discarded before a connection closes. Closing at once would reset the connection, and a
/// caller that is still sending would lose the response.
const LINGER: Duration = Duration::from_secs(2);

/// The time for running calls after SIGTERM. Kubernetes kills a container after 30 seconds by default.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(25);

/// The pause after `accept` has failed, as it does when file descriptors have run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// How an HTTP/2 connection begins. No HTTP/1 request does.
const HTTP2_START: [u8; 4] = *b"PRI ";

/// The protocols for TLS, by preference. A client that offers both versions gets HTTP/1, which has the JSON API.
const PROTOCOLS: [&[u8]; 3] = [b"http/1.1", b"http/1.0", b"h2"];

/// The state that is shared by the connections of one listener.
#[derive(Clone)]
struct Listener {
    router: Rc<Router>,
    transport: Transport,
    slots: Arc<Semaphore>,
    calls: Rc<http2::Calls>,
    stopping: watch::Receiver<bool>,
}

/// Serves until SIGTERM or SIGINT, and then lets the running calls finish.
pub(crate) async fn run(live: Live<Agent>) -> anyhow::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let (stop, stopping) = watch::channel(false);
    let agent = live.get();
    let router = Rc::new(Router::new(live.clone())?);
    let listener = |transport| {
        let slots = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        let calls = Rc::new(http2::Calls::new());
        Listener { router: router.clone(), transport, slots, calls, stopping: stopping.clone() }
    };
    let mut listeners = JoinSet::new();
    let mut announcement = String::new();
    if let Some(address) = agent.config.listen {
        let tcp = TcpListener::bind(address).await.with_context(|| format!("cannot listen on {address}"))?;
        let scheme = if agent.tls.is_some() { "https" } else { "http" };
        announcement += &format!("listening on {scheme}://{}\n", tcp.local_addr()?);
        let accept = async move || Ok(tcp.accept().await?.0);
        let live = live.clone();
        let acceptor = move || live.get().tls.as_ref().map(|tls| with_protocols(&tls.get().acceptor));
        let serve = move |listener: Listener, stream| listener.serve_tcp(stream, acceptor());
        listeners.spawn_local(listener(Transport::Network).run(accept, serve));
    }
    if let Some(path) = &agent.config.socket {
        let socket = Socket::bind(path).await?;
        announcement += &format!("listening on unix:{}\n", path.display());
        let accept = async move || socket.accept().await;
        listeners.spawn_local(listener(Transport::Socket).run(accept, Listener::serve));
    }
    let mut probes = JoinSet::new();
    if let Some(address) = agent.config.monitor_listen {
        let tcp = TcpListener::bind(address).await.with_context(|| format!("cannot listen on {address}"))?;
        announcement += &format!("monitoring on {}\n", tcp.local_addr()?);
        probes.spawn_local(tally_monitor::serve(tcp, move |probe| health::respond(live.get(), probe)));
    }
    // Otherwise its connections to the nodes would stay open after a reload.
    drop(agent);
    // Nobody has to read standard output.
    let _ = writeln!(std::io::stdout(), "{announcement}ready");
    tokio::select! {
        _ = terminate.recv() => (),
        _ = interrupt.recv() => (),
    }
    log::line("stopping");
    drop(probes);
    stop.send_replace(true);
    if timeout(SHUTDOWN_TIMEOUT, listeners.join_all()).await.is_err() {
        log::line("some calls have not finished; their callers can repeat them with the same Idempotency-Key");
    }
    tally_monitor::log::flush();
    Ok(())
}

fn with_protocols(acceptor: &TlsAcceptor) -> TlsAcceptor {
    let mut config = acceptor.config().as_ref().clone();
    config.alpn_protocols = PROTOCOLS.map(Vec::from).into();
    Arc::new(config).into()
}

impl Listener {
    async fn run<Stream, Served: Future<Output = ()> + 'static>(
        self,
        accept: impl AsyncFn() -> std::io::Result<Stream>,
        serve: impl Fn(Self, Stream) -> Served,
    ) {
        let mut connections = JoinSet::new();
        loop {
            let accepted = tokio::select! {
                () = self.stopped() => break,
                Some(_) = connections.join_next() => continue,
                accepted = async { (self.slots.clone().acquire_owned().await, accept().await) } => accepted,
            };
            let (Ok(slot), Ok(stream)) = accepted else {
                sleep(ACCEPT_PAUSE).await;
                continue;
            };
            let served = serve(self.clone(), stream);
            connections.spawn_local(async move {
                served.await;
                drop(slot);
            });
        }
        // This closes the listener, so that a successor can bind its address now.
        drop(accept);
        while connections.join_next().await.is_some() {}
    }

    async fn stopped(&self) {
        let _ = self.stopping.clone().wait_for(|is_stopping| *is_stopping).await;
    }

    async fn serve_tcp(self, stream: TcpStream, tls: Option<TlsAcceptor>) {
        // Without it, a response is merely slower.
        let _ = stream.set_nodelay(true);
        let Some(tls) = tls else { return self.serve(stream).await };
        let handshake = tokio::select! {
            handshake = timeout(HEAD_TIMEOUT, tls.accept(stream)) => handshake,
            () = self.stopped() => return,
        };
        if let Ok(Ok(stream)) = handshake {
            self.serve(stream).await;
        }
    }

    async fn serve(self, mut stream: impl AsyncRead + AsyncWrite + Unpin) {
        let mut start = [0; HTTP2_START.len()];
        let read = tokio::select! {
            biased;
            read = timeout(HEAD_TIMEOUT, stream.read_exact(&mut start)) => read,
            () = self.stopped() => return,
        };
        let Ok(Ok(_)) = read else { return };

        let (input, output) = tokio::io::split(&mut stream);
        let whole = tokio::io::join(start.as_slice().chain(input), output);
        let outcome = match start {
            HTTP2_START => Box::pin(http2::serve(&self, whole)).await,
            _ => self.serve_http1(whole).await,
        };
        match outcome {
            Err(error) if error.is_parse_too_large() => {
                log::refusal(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, "HEADERS_TOO_LARGE", None);
            }
            Err(error) if error.is_parse() => log::refusal(StatusCode::BAD_REQUEST, "INVALID_HTTP", None),
            _ => (),
        }

        let discard = async { stream.shutdown().await.and(tokio::io::copy(&mut stream, &mut tokio::io::sink()).await) };
        let _ = timeout(LINGER, discard).await;
    }

    async fn serve_http1(&self, stream: impl AsyncRead + AsyncWrite + Unpin) -> hyper::Result<()> {
        let service = service_fn(|request| async move {
            let mut response = Box::pin(self.router.respond(request, self.transport)).await;
            // Idle connections must not keep waiting callers out.
            if self.slots.available_permits() == 0 {
                set_header(&mut response, CONNECTION, "close");
            }
            Ok::<_, Infallible>(response)
        });
        let mut http = http1::Builder::new();
        http.max_buf_size(HEAD_MAX_BYTES).timer(TokioTimer::new()).header_read_timeout(HEAD_TIMEOUT);
        let mut connection = pin!(http.serve_connection(TokioIo::new(stream), service));

        tokio::select! {
            outcome = connection.as_mut() => return outcome,
            _ = timeout(CONNECTION_AGE_MAX, self.stopped()) => (),
        }
        connection.as_mut().graceful_shutdown();
        timeout(LAST_CALL_TIMEOUT, connection).await.unwrap_or(Ok(()))
    }
}
