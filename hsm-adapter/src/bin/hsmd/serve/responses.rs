//! Sends responses to the node. Sending never blocks, so a node that is slow to read cannot make a worker appear hung.
//!
//! Each write wakes two threads of the node, which can cost more than the operation itself. So while requests are
//! waiting for a worker, finished responses are held and share one write.

use serde::Serialize;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tally_hsm_adapter::internals::wire::{self, Frame, Outgoing, Response, WireError, WireResult};
use tally_ports::Pending;
use tally_ports::hsm::HsmError;

/// How long a response may be held, however slow the other operations are. A software HSM finishes about ten in this
/// time, and the node's commit takes about as long.
const HOLD_MAX: Duration = Duration::from_millis(1);

/// The sending side of the connection.
pub struct ResponseWriter {
    outgoing: Arc<Outgoing>,
    /// The number of [`Reply`] values whose response is not queued yet.
    unanswered: AtomicUsize,
    workers: AtomicUsize,
}

/// The destination of one request's response.
pub struct Reply {
    id: u64,
    out: Arc<ResponseWriter>,
}

impl ResponseWriter {
    pub fn start(socket: UnixStream) -> std::io::Result<Arc<Self>> {
        // The backlog has one response for each request, and the node bounds the number of its calls in flight.
        let outgoing = Arc::new(Outgoing::new(socket, usize::MAX));
        let flushing = Arc::clone(&outgoing);
        std::thread::Builder::new().name("hsmd-out".into()).spawn(move || flushing.send_backlog())?;
        Ok(Arc::new(Self { outgoing, unanswered: AtomicUsize::new(0), workers: AtomicUsize::new(usize::MAX) }))
    }

    /// Sets how many operations run at once. No response is held before this call.
    pub fn set_workers(&self, workers: usize) {
        self.workers.store(workers, Ordering::SeqCst);
    }

    /// Sends a response immediately.
    pub fn send<T: WireResult>(&self, id: u64, outcome: &Result<T, HsmError>) {
        self.queue(id, outcome);
        self.outgoing.flush();
    }

    /// Registers a request. The same thread must call [`Self::send_held`] before it waits for more.
    pub fn reply_to(self: &Arc<Self>, id: u64) -> Reply {
        self.unanswered.fetch_add(1, Ordering::SeqCst);
        Reply { id, out: Arc::clone(self) }
    }

    /// Sends the held responses. If further ones may be held, returns the time after which to call this again.
    pub fn send_held(&self) -> Option<Duration> {
        // A response is queued before it is counted, so the flush covers every response that this count omits.
        let may_hold = self.exceeds_workers(self.unanswered.load(Ordering::SeqCst));
        self.outgoing.flush();
        may_hold.then_some(HOLD_MAX)
    }

    fn exceeds_workers(&self, requests: usize) -> bool {
        requests > self.workers.load(Ordering::SeqCst)
    }

    fn queue<T: WireResult>(&self, id: u64, outcome: &Result<T, HsmError>) {
        let frame = match outcome {
            Ok(result) => encode_response(id, &result.pack()),
            Err(error) => encode_response(id, &Response::Failed(WireError::from(error))),
        };
        if let Some(frame) = frame {
            self.outgoing.push(id, frame);
        }
    }
}

impl Drop for ResponseWriter {
    fn drop(&mut self) {
        self.outgoing.stop();
    }
}

impl Reply {
    pub fn send_when_ready<T: WireResult>(
        self,
        outcome: impl Future<Output = Result<T, HsmError>> + Send + 'static,
    ) -> Pending<()> {
        let Self { id, out } = self;
        Box::pin(async move {
            out.queue(id, &outcome.await);
            if !out.exceeds_workers(out.unanswered.fetch_sub(1, Ordering::SeqCst)) {
                out.outgoing.flush();
            }
        })
    }
}

/// Encodes a response frame, or an error frame if the response is too long.
fn encode_response(id: u64, response: &(impl Serialize + ?Sized)) -> Option<Frame> {
    wire::frame(id, &response).or_else(|| {
        let code = "a response that is too long".into();
        wire::frame(id, &Response::Failed(WireError::Device { operation: "an operation".into(), code }))
    })
}
