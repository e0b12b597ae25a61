//! The connection to one process: calls in flight, their deadlines, and queued outgoing frames. Callers never block on
//! the socket, so a process that stops reading cannot stall them.
//!
//! The process is `hsmd`, the child process that loads the HSM vendor's PKCS#11 library (the module).

use super::request_too_long;
use crate::fault::Fault;
use crate::wire::{self, FRAME_MAX_BYTES, Incoming, Malformed, Outgoing, PolledSocket, Response, WireResult};
use futures_channel::oneshot;
use parking_lot::{Condvar, Mutex};
use serde::Serialize;
use std::collections::HashMap;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::Poll;
use std::time::{Duration, Instant};
use tally_ports::Pending;
use tally_ports::hsm::HsmError;

/// Maximum number of calls in flight. The process has a queue for each priority, and rejects calls that do not fit.
/// More outstanding calls than all queues hold means that it has stopped responding.
const CALLS_MAX: usize = 4 * crate::pool::QUEUE_MAX;

/// Maximum size of the unsent requests: enough for one frame of any size and many ordinary ones. A process that leaves
/// more unread is not working.
const BACKLOG_MAX_BYTES: usize = 2 * FRAME_MAX_BYTES;

/// The connection to one process.
pub struct Link {
    calls: Mutex<Calls>,
    changed: Condvar,
    outgoing: Arc<Outgoing>,
    next_call_id: AtomicU64,
    /// Whether any answer said that the PIN was refused.
    pin_refused: AtomicBool,
    responded: AtomicBool,
}

#[derive(Default)]
struct Calls {
    in_flight: HashMap<u64, Call>,
    /// The connection accepts no more calls.
    closed: bool,
}

struct Call {
    operation: &'static str,
    timeout: Duration,
    expires_at: Instant,
    respond: Responder,
}

/// Gives the caller its answer. Fails if the answer breaks the protocol.
type Responder = Box<dyn FnOnce(Reply<'_>) -> Result<(), Malformed> + Send>;

/// The answer to a call: a body that the process sent, or an error.
enum Reply<'a> {
    Body(&'a [u8]),
    Error(HsmError),
}

impl Link {
    /// Starts the threads that read and write. They end with the socket.
    pub fn new(socket: UnixStream) -> Result<Arc<Self>, HsmError> {
        let read_socket = socket.try_clone().map_err(|e| device_error("starting a process", e.to_string()))?;
        let outgoing = Arc::new(Outgoing::new(socket, BACKLOG_MAX_BYTES));
        let flushing = Arc::clone(&outgoing);
        crate::pool::spawn("tally-hsmd-out", move || flushing.send_backlog())?;
        let link = Arc::new(Self {
            calls: Mutex::default(),
            changed: Condvar::new(),
            outgoing,
            next_call_id: AtomicU64::new(1),
            pin_refused: AtomicBool::new(false),
            responded: AtomicBool::new(false),
        });
        let reader = Arc::clone(&link);
        crate::pool::spawn("tally-hsmd-in", move || reader.read(read_socket))?;
        Ok(link)
    }

    /// Sends a request immediately. The future returns the response, or an error by the deadline.
    pub fn call<T: WireResult>(
        self: &Arc<Self>,
        operation: &'static str,
        timeout: Duration,
        request: &impl Serialize,
    ) -> Pending<Result<T, HsmError>> {
        let response = self.queue(operation, timeout, request);
        self.outgoing.flush();
        Box::pin(async move { response.await.unwrap_or_else(|_| Err(connection_closed(operation))) })
    }

    /// As [`Link::call`], but the future yields to its executor once before it sends the request. Tasks that are ready
    /// to run queue their requests meanwhile, and one write carries them all. If the future is not polled, the next
    /// [`Link::expire`] sends the request.
    pub fn call_batched<T: WireResult>(
        self: &Arc<Self>,
        operation: &'static str,
        timeout: Duration,
        request: &impl Serialize,
    ) -> Pending<Result<T, HsmError>> {
        let response = self.queue(operation, timeout, request);
        let outgoing = Arc::clone(&self.outgoing);
        Box::pin(async move {
            yield_once().await;
            outgoing.flush();
            response.await.unwrap_or_else(|_| Err(connection_closed(operation)))
        })
    }

    /// Registers a call and queues its request.
    fn queue<T: WireResult>(
        self: &Arc<Self>,
        operation: &'static str,
        timeout: Duration,
        request: &impl Serialize,
    ) -> oneshot::Receiver<Result<T, HsmError>> {
        let (sender, receiver) = oneshot::channel();
        let id = self.next_call_id.fetch_add(1, Ordering::Relaxed);
        let link = Arc::downgrade(self);
        let respond: Responder = Box::new(move |reply| {
            let outcome: Result<T, HsmError> = match reply {
                Reply::Body(body) => {
                    let outcome = wire::outcome(body)?;
                    if let Some(link) = link.upgrade() {
                        link.responded.store(true, Ordering::SeqCst);
                    }
                    outcome
                }
                Reply::Error(error) => Err(error),
            };
            if let (Err(HsmError::PinRefused), Some(link)) = (&outcome, link.upgrade()) {
                link.set_pin_refused();
            }
            // If the caller has gone, nobody needs the answer.
            drop(sender.send(outcome));
            Ok(())
        });
        let call = Call { operation, timeout, expires_at: Instant::now() + timeout, respond };
        if let Err((call, reason)) = self.begin(id, call, request) {
            let _answered = (call.respond)(Reply::Error(reason));
        }
        receiver
    }

    fn begin(&self, id: u64, call: Call, request: &impl Serialize) -> Result<(), (Call, HsmError)> {
        let Some(frame) = wire::frame(id, request) else { return Err((call, request_too_long())) };
        {
            let mut calls = self.calls.lock();
            if calls.closed {
                return Err((call, HsmError::Down { detail: "its process is being replaced".into() }));
            }
            if calls.in_flight.len() >= CALLS_MAX {
                return Err((call, HsmError::Busy));
            }
            calls.in_flight.insert(id, call);
        }
        if self.outgoing.push(id, frame) {
            return Ok(());
        }
        // If the call is no longer there, the connection has ended, and the caller has been answered.
        self.calls.lock().in_flight.remove(&id).map_or(Ok(()), |call| Err((call, HsmError::Busy)))
    }

    /// Fails calls whose deadline has passed. A request that is still wholly unsent is never sent. Then sends the
    /// other queued requests.
    pub fn expire(&self, now: Instant) {
        let expired_calls: Vec<_> = self.calls.lock().in_flight.extract_if(|_, call| now >= call.expires_at).collect();
        for (id, call) in expired_calls {
            let started = !self.outgoing.cancel(id);
            let _answered = (call.respond)(Reply::Error(HsmError::Deadline { operation: call.operation, started }));
        }
        self.outgoing.flush();
    }

    /// Waits for `timeout`, or until the connection ends. Returns whether it has ended.
    pub fn wait_for_close(&self, timeout: Duration) -> bool {
        let mut calls = self.calls.lock();
        if !calls.closed {
            self.changed.wait_for(&mut calls, timeout);
        }
        calls.closed
    }

    /// Closes the connection. Calls in flight stay pending until [`Link::fail`].
    pub fn close(&self) {
        self.calls.lock().closed = true;
        self.outgoing.close();
        self.changed.notify_all();
    }

    /// Signals to the process that no more requests will follow.
    pub fn shutdown_write(&self) {
        self.outgoing.shutdown_write();
    }

    /// Ends the connection, and answers the calls that are still under way with an error.
    pub fn fail(&self, reason: &str) {
        self.close();
        let pending_calls = std::mem::take(&mut self.calls.lock().in_flight);
        for call in pending_calls.into_values() {
            let _answered = (call.respond)(Reply::Error(device_error(call.operation, reason.into())));
        }
    }

    /// Records that the HSM has rejected the PIN.
    pub fn set_pin_refused(&self) {
        self.pin_refused.store(true, Ordering::SeqCst);
    }

    /// Whether the HSM has rejected the PIN.
    pub fn is_pin_refused(&self) -> bool {
        self.pin_refused.load(Ordering::SeqCst)
    }

    /// Whether the process has sent any response. If so, its own error is more informative than its exit status.
    pub fn has_responded(&self) -> bool {
        self.responded.load(Ordering::SeqCst)
    }

    /// The main loop of the thread that reads.
    fn read(&self, socket: UnixStream) {
        let mut socket = Incoming::new(PolledSocket(socket));
        loop {
            match wire::read(&mut socket) {
                Ok(Some((Response::PROGRESS_ID, _))) if !self.has_responded() => {
                    for call in self.calls.lock().in_flight.values_mut() {
                        call.expires_at = Instant::now() + call.timeout;
                    }
                }
                Ok(Some((id, body))) => {
                    // A late response has no matching call, because the caller has already received a timeout.
                    let call = self.calls.lock().in_flight.remove(&id);
                    if call.is_some_and(|call| (call.respond)(Reply::Body(&body)).is_err()) {
                        tracing::error!("the PKCS#11 module's process violated the protocol");
                        break;
                    }
                }
                Ok(None) => break,
                Err(e) => {
                    tracing::error!(error = %e, "cannot read from the PKCS#11 module's process");
                    break;
                }
            }
        }
        self.close();
    }
}

/// Lets the executor run its other ready tasks first.
fn yield_once() -> impl Future<Output = ()> {
    let mut has_yielded = false;
    std::future::poll_fn(move |context| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
}

fn connection_closed(operation: &'static str) -> HsmError {
    device_error(operation, "a closed connection".into())
}

fn device_error(operation: &'static str, code: String) -> HsmError {
    Fault::bad_result(operation, &code).error
}
