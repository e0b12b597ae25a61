//! Serves an HTTP/2 connection, which carries gRPC. It has many calls at once, so the calls are bounded too.

use super::{CONNECTION_AGE_MAX, CONNECTIONS_MAX, HEAD_MAX_BYTES, HEAD_TIMEOUT, LAST_CALL_TIMEOUT, LINGER, Listener};
use crate::guard::Access;
use crate::problem::Problem;
use crate::{bodies, grpc};
use futures_util::FutureExt as _;
use http::StatusCode;
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use std::convert::Infallible;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::timeout;

/// Maximum running calls of each listener. HTTP/1 has the same bound, because each of its connections has one call.
const CALLS_MAX: u32 = CONNECTIONS_MAX as u32;

/// What a call may send before the agent has room for its message.
const CALL_WINDOW_BYTES: u32 = 16 * 1024;

/// The time for an idle peer to notice that its connection is ending. An idle client in Python or C++ reads its socket
/// only every five seconds, and its next call fails if the connection is gone before that.
const GOAWAY_TIMEOUT: Duration = Duration::from_secs(15);

/// The free places for the calls of one listener. Health checks have their own, because strangers may send them.
pub(super) struct Calls {
    public: Arc<Semaphore>,
    private: Arc<Semaphore>,
}

impl Calls {
    pub(super) fn new() -> Self {
        let places = || Arc::new(Semaphore::new(CALLS_MAX as usize));
        Self { public: places(), private: places() }
    }
}

struct Connection {
    listener: Listener,
    /// The number of its running calls.
    running: watch::Sender<usize>,
    must_close: watch::Sender<bool>,
}

/// A call that has passed the guard, until its response has been sent.
struct Running {
    count: watch::Sender<usize>,
    _place: OwnedSemaphorePermit,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.count.send_modify(|count| *count -= 1);
    }
}

/// Runs calls on the agent's only thread, on which the ledger of retries depends.
#[derive(Clone)]
struct SameThread;

impl<Call: Future + 'static> hyper::rt::Executor<Call> for SameThread {
    fn execute(&self, call: Call) {
        tokio::task::spawn_local(call);
    }
}

pub(super) async fn serve(listener: &Listener, stream: impl AsyncRead + AsyncWrite + Unpin) -> hyper::Result<()> {
    let state = Rc::new(Connection {
        listener: listener.clone(),
        running: watch::Sender::new(0),
        must_close: watch::Sender::new(false),
    });
    let service = service_fn(|request| {
        let state = state.clone();
        async move { Ok::<_, Infallible>(state.respond(request).await) }
    });
    let mut http = http2::Builder::new(SameThread);
    http.max_concurrent_streams(CALLS_MAX).max_header_list_size(HEAD_MAX_BYTES as u32);
    // Calls that wait for room must not fill the connection's window, and so stall the calls that have room.
    http.initial_stream_window_size(CALL_WINDOW_BYTES).initial_connection_window_size(CALLS_MAX * CALL_WINDOW_BYTES);
    let mut connection = pin!(http.serve_connection(TokioIo::new(stream), service));

    tokio::select! {
        outcome = connection.as_mut() => return outcome,
        _ = timeout(CONNECTION_AGE_MAX, state.must_end()) => (),
        () = state.idle_for(HEAD_TIMEOUT) => (),
    }

    // A peer that does not acknowledge the shutdown could otherwise keep the connection.
    connection.as_mut().graceful_shutdown();
    tokio::select! {
        outcome = connection => outcome,
        _ = timeout(LAST_CALL_TIMEOUT, state.idle_for(GOAWAY_TIMEOUT)) => Ok(()),
        () = state.must_end().then(|()| state.idle_for(LINGER)) => Ok(()),
    }
}

impl Connection {
    async fn respond(&self, request: http::Request<Incoming>) -> grpc::Response {
        let started = Instant::now();
        let router = &self.listener.router;
        let agent = router.agent.get();
        let (head, body) = request.into_parts();
        let access = grpc::access(&head);

        let outcome = async {
            // A stranger must not keep a connection.
            agent.guard.admit(&head, self.listener.transport, access).inspect_err(|_| self.close_soon())?;
            let running = self.start_call(access)?;
            router.grpc.respond(&agent, &router.room, http::Request::from_parts(head, body), running).await
        };
        let outcome = Box::pin(outcome).await;

        // Idle connections must not keep waiting callers out.
        if self.listener.slots.available_permits() == 0 {
            self.close_soon();
        }
        let status = outcome.as_ref().map_or_else(|problem| problem.status, |_| StatusCode::OK);
        agent.monitor.count(if access == Access::Public { "probe" } else { "grpc" }, status, started.elapsed());
        outcome.unwrap_or_else(grpc::refusal)
    }

    fn start_call(&self, access: Access) -> Result<Running, Problem> {
        let calls = &self.listener.calls;
        let places = if access == Access::Public { &calls.public } else { &calls.private };
        let place = places.clone().try_acquire_owned();
        let place = place.map_err(|_| bodies::busy("Too many calls are running. Repeat this one."))?;
        self.running.send_modify(|count| *count += 1);
        Ok(Running { count: self.running.clone(), _place: place })
    }

    fn close_soon(&self) {
        self.must_close.send_replace(true);
    }

    async fn must_end(&self) {
        let mut must_close = self.must_close.subscribe();
        tokio::select! {
            _ = must_close.wait_for(|must_close| *must_close) => (),
            () = self.listener.stopped() => (),
        }
    }

    async fn idle_for(&self, duration: Duration) {
        let mut running = self.running.subscribe();
        loop {
            let _ = running.wait_for(|count| *count == 0).await;
            if timeout(duration, running.changed()).await.is_err() {
                return;
            }
        }
    }
}
