//! Matches replies to calls, and bounds the work that the other side can cause.

use crate::frame::{self, Body, Frame, Head, MESSAGE_MAX_BYTES};
use crate::telemetry::ReadMetrics;
use crate::{Call, Handlers, Payload as _};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tally_domain::{ExactReason, Reason, Refusal};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

/// The most calls that one side serves at once. It leaves room for every sink, or for every user of the console.
const SLOTS: usize = 64;

/// Slots for the metrics page alone, one for each of its connections. Monitoring matters most when all others are taken.
const METRICS_SLOTS: usize = 8;

/// A call takes one more slot for each such part of its size, so all calls together have two maximum messages.
const SLOT_BYTES: usize = 2 * MESSAGE_MAX_BYTES / SLOTS;

/// The most frames that wait for the socket: a reply for each slot, and as many calls.
const QUEUE_FRAMES: usize = 2 * SLOTS;

type Waiter = Box<dyn FnOnce(Result<Body, Refusal>) + Send>;

/// The calls that wait for a reply.
#[derive(Default)]
struct Waiting {
    next_id: AtomicU64,
    waiters: Mutex<BTreeMap<u64, Waiter>>,
}

/// Forgets a call when its caller stops waiting.
struct WaitGuard<'a> {
    waiting: &'a Waiting,
    id: u64,
}

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        self.waiting.waiters.lock().remove(&self.id);
    }
}

struct Queued {
    frame: Frame,
    /// A call keeps its slots until its reply is written, so a side that reads nothing gets no more work done.
    slots: Option<OwnedSemaphorePermit>,
}

/// Calls the other side.
#[derive(Clone)]
pub struct Channel {
    queue: mpsc::Sender<Queued>,
    waiting: Arc<Waiting>,
}

/// Does a channel's I/O. Dropping it closes the channel, and fails its calls.
pub struct Driver {
    channel: Channel,
    queue: mpsc::Receiver<Queued>,
}

/// The error of a call that the other side has not answered. The call may still have had its effect.
pub fn unavailable(detail: impl Into<String>) -> Refusal {
    Refusal::from(ExactReason::HELPER_UNAVAILABLE).with("detail", detail)
}

/// Whether the error comes from [`unavailable`].
pub fn is_unavailable(refusal: &Refusal) -> bool {
    refusal.exact() == Some(ExactReason::HELPER_UNAVAILABLE)
}

impl Channel {
    /// Creates a channel. Calls wait until its driver runs.
    pub fn new() -> (Self, Driver) {
        let (sender, queue) = mpsc::channel(QUEUE_FRAMES);
        let channel = Self { queue: sender, waiting: Arc::default() };
        (channel.clone(), Driver { channel, queue })
    }

    /// Makes a call.
    ///
    /// # Errors
    /// The handler's error; `HELPER_UNAVAILABLE`, `OVERLOADED`, `OVERSIZED`.
    pub async fn call<C: Call>(&self, call: C) -> Result<C::Reply, Refusal> {
        let timeout = call.timeout();
        let (sender, reply) = oneshot::channel();
        let _guard = self.send(call, Box::new(|outcome| drop(sender.send(outcome))))?;
        decode::<C>(tokio::time::timeout(timeout, reply).await.ok().and_then(Result::ok))
    }

    /// As [`Self::call`], for a thread that may block. It needs no runtime.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub fn call_blocking<C: Call>(&self, call: C) -> Result<C::Reply, Refusal> {
        let timeout = call.timeout();
        let (sender, reply) = std::sync::mpsc::sync_channel(1);
        let _guard = self.send(call, Box::new(move |outcome| drop(sender.send(outcome))))?;
        decode::<C>(reply.recv_timeout(timeout).ok())
    }

    /// Completes when the channel has closed.
    pub async fn closed(&self) {
        self.queue.closed().await;
    }

    /// Completes when another call fits into the queue for the socket, or the channel has closed.
    pub async fn wait_for_room(&self) {
        drop(self.queue.reserve().await);
    }

    pub fn is_closed(&self) -> bool {
        self.queue.is_closed()
    }

    fn send<C: Call>(&self, call: C, waiter: Waiter) -> Result<WaitGuard<'_>, Refusal> {
        let id = self.waiting.next_id.fetch_add(1, Ordering::Relaxed);
        let frame = Frame { head: Head::Call { id, name: C::NAME.into() }, body: frame::encode(call)? };
        self.waiting.waiters.lock().insert(id, waiter);
        let guard = WaitGuard { waiting: &self.waiting, id };
        match self.queue.try_send(Queued { frame, slots: None }) {
            Ok(()) => Ok(guard),
            Err(mpsc::error::TrySendError::Full(_)) => Err(Reason::Overloaded.into()),
            Err(mpsc::error::TrySendError::Closed(_)) => Err(unavailable("the process has ended")),
        }
    }

    async fn receive(&self, mut from: OwnedReadHalf, handlers: &Handlers) -> io::Result<()> {
        let slots = Arc::new(Semaphore::new(SLOTS));
        let metrics_slots = Arc::new(Semaphore::new(METRICS_SLOTS));
        loop {
            let Frame { head, body } = Frame::read(&mut from).await?;
            match head {
                Head::Call { id, name } if name == ReadMetrics::NAME => {
                    self.start(id, name, body, handlers, &metrics_slots);
                }
                Head::Call { id, name } => self.start(id, name, body, handlers, &slots),
                Head::Reply { id } => self.wake(id, Ok(body)),
                Head::Refusal { id } => self.wake(id, Err(frame::decode_refusal(&body).unwrap_or_else(malformed))),
            }
        }
    }

    fn start(&self, id: u64, name: String, body: Body, handlers: &Handlers, slots: &Arc<Semaphore>) {
        let needed = u32::try_from(1 + body.len() / SLOT_BYTES).unwrap_or(u32::MAX);
        let Ok(slots) = slots.clone().try_acquire_many_owned(needed) else {
            // If even this does not fit, the caller times out.
            let frame = Frame::answer(id, Err(Reason::Overloaded.into()));
            return drop(self.queue.try_send(Queued { frame, slots: None }));
        };
        let handlers = handlers.clone();
        let queue = self.queue.clone();
        tokio::spawn(async move {
            let frame = Frame::answer(id, handlers.run(&name, body).await);
            drop(queue.send(Queued { frame, slots: Some(slots) }).await);
        });
    }

    fn wake(&self, id: u64, outcome: Result<Body, Refusal>) {
        let waiter = self.waiting.waiters.lock().remove(&id);
        if let Some(waiter) = waiter {
            waiter(outcome);
        }
    }
}

fn malformed() -> Refusal {
    unavailable("the reply is malformed")
}

fn decode<C: Call>(outcome: Option<Result<Body, Refusal>>) -> Result<C::Reply, Refusal> {
    let body = outcome.ok_or_else(|| unavailable("the process has ended, or did not reply in time"))??;
    C::Reply::decode(&body).ok_or_else(malformed)
}

impl Driver {
    /// Passes calls and replies.
    ///
    /// # Errors
    /// When the other side closes the socket, or sends a malformed frame.
    pub async fn run(mut self, socket: UnixStream, handlers: &Handlers) -> io::Result<()> {
        let (from, to) = socket.into_split();
        tokio::select! {
            result = self.channel.receive(from, handlers) => result,
            result = write_all(&mut self.queue, to) => result,
        }
    }
}

async fn write_all(queue: &mut mpsc::Receiver<Queued>, mut to: OwnedWriteHalf) -> io::Result<()> {
    while let Some(Queued { frame, slots }) = queue.recv().await {
        frame.write(&mut to).await?;
        drop(slots);
    }
    Ok(())
}

impl Drop for Driver {
    fn drop(&mut self) {
        // In this order, so that no call begins to wait after the others have failed.
        self.queue.close();
        self.channel.waiting.waiters.lock().clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process::Ping;
    use crate::telemetry::MetricsPage;
    use futures_util::future::select_all;

    #[tokio::test]
    async fn metrics_are_read_while_other_calls_hold_every_slot() {
        let handlers = Handlers::default();
        handlers.on(&Arc::new(()), |_, _: Ping| std::future::pending());
        handlers.on(&Arc::new(()), |_, _: ReadMetrics| async { Ok(MetricsPage { hosts: vec![], text: "up".into() }) });
        let (near, far) = UnixStream::pair().unwrap();
        let (caller, driver) = Channel::new();
        tokio::spawn(async move { driver.run(near, &Handlers::default()).await });
        tokio::spawn(async move { Channel::new().1.run(far, &handlers).await });

        let (refused, ..) = select_all((0..=SLOTS).map(|_| Box::pin(caller.call(Ping)))).await;
        assert_eq!(refused.unwrap_err().reason, Reason::Overloaded);
        assert_eq!(caller.call(ReadMetrics).await.unwrap().text, "up");
    }
}
