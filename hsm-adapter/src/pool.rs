//! A pool of worker threads, each with its own session, behind bounded queues. A watchdog answers callers whose
//! deadline has passed, so a hung module blocks a thread but never a caller. Hung threads are replaced, up to a cap.
//!
//! A module is an HSM vendor's PKCS#11 library. A session here is a PKCS#11 session.

use crate::deadline::OpDeadline;
use crate::gate::WorkerId;
use crate::owner_process::CreatorProcess;
use futures_channel::oneshot;
use parking_lot::{Condvar, Mutex};
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tally_ports::Pending;
use tally_ports::hsm::HsmError;

/// Maximum queue length per priority. At tens of microseconds per operation, a full queue takes a few milliseconds.
/// More is treated as overload.
pub const QUEUE_MAX: usize = 256;

/// The watchdog's polling interval. It is short compared with any reasonable HSM deadline.
const WATCHDOG_INTERVAL: Duration = Duration::from_millis(20);

/// Threads per worker: its own, and one replacement while that one hangs. More would only pile up on an unreachable
/// HSM.
const THREADS_PER_WORKER: usize = 2;

/// The number of the next worker. Numbers are unique in the process, because several pools may share a module.
static NEXT_WORKER: AtomicU64 = AtomicU64::new(1);

/// Priorities, the highest first. An operation waits for those of higher priority, up to its deadline.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Priority {
    /// Signing with the identity key or a client's HSM key.
    Sign,
    /// Encrypting and decrypting shares, and creating and destroying sealing keys and signing keys.
    Seal,
    /// Operations on clients' data keys and card numbers.
    Wrap,
    /// HSM health checks, and creating and destroying KEKs.
    Maintenance,
}

/// A pool of workers of type `D`. Dropping it answers the queued operations and then stops the workers. A hung worker
/// is abandoned.
pub struct Pool<D: 'static> {
    work_queue: Arc<WorkQueue<D>>,
    watchdog: Option<JoinHandle<()>>,
    creator_process: CreatorProcess,
}

/// The state shared by the workers, the watchdog and the callers.
pub struct WorkQueue<D: 'static> {
    state: Mutex<State<D>>,
    /// Wakes a worker for a job.
    queued: Condvar,
    /// Wakes the watchdog and the thread that drops the pool, when a worker exits or shutdown begins.
    exit_or_shutdown: Condvar,
    default_timeout: Duration,
    workers: usize,
    callbacks: PoolCallbacks<D>,
}

/// An operation of a worker.
type Work<D> = Box<dyn FnOnce(&mut D) + Send>;

/// A callback for each watchdog tick.
type Tick<D> = Box<dyn Fn(&Arc<WorkQueue<D>>) + Send + Sync>;

/// The callbacks that a pool needs from its owner.
pub struct PoolCallbacks<D: 'static> {
    pub new_worker: Box<dyn Fn(WorkerId) -> D + Send + Sync>,
    /// Called when a worker has hung. Must not call the pool.
    pub on_hung: Box<dyn Fn(WorkerId) + Send + Sync>,
    /// Called on each watchdog tick.
    pub on_tick: Tick<D>,
}

struct State<D> {
    queues: [VecDeque<Job<D>>; Priority::Maintenance as usize + 1],
    busy: HashMap<WorkerId, BusyWorker>,
    threads: HashMap<WorkerId, JoinHandle<()>>,
    closing: bool,
}

struct BusyWorker {
    responder: Arc<dyn Responder>,
    is_hung: bool,
}

struct Job<D> {
    responder: Arc<dyn Responder>,
    run: Work<D>,
}

impl<D> Pool<D> {
    pub fn start(workers: usize, deadline: Duration, callbacks: PoolCallbacks<D>) -> Result<Self, HsmError> {
        let state = State { queues: Default::default(), busy: HashMap::new(), threads: HashMap::new(), closing: false };
        let state = Mutex::new(state);
        let queued = Condvar::new();
        let exit_or_shutdown = Condvar::new();
        let work_queue =
            Arc::new(WorkQueue { state, queued, exit_or_shutdown, default_timeout: deadline, workers, callbacks });
        let mut pool =
            Self { work_queue: Arc::clone(&work_queue), watchdog: None, creator_process: CreatorProcess::current() };
        for _ in 0..workers {
            pool.work_queue.start_worker()?;
        }
        let watched = Arc::clone(&work_queue);
        pool.watchdog = Some(spawn("tally-hsm-watch", move || watched.run_watchdog())?);
        Ok(pool)
    }

    /// The state that it shares with its workers.
    pub fn work_queue(&self) -> &Arc<WorkQueue<D>> {
        &self.work_queue
    }
}

impl<D> WorkQueue<D> {
    /// Queues `work` immediately. The future returns its result, or [`HsmError::Deadline`] when `op_deadline` expires.
    /// An operation that has started by then keeps running, and its outcome is unknown. One that has not started never
    /// will.
    pub fn submit<T: Send + 'static>(
        &self,
        priority: Priority,
        op_deadline: OpDeadline,
        work: impl FnOnce(&mut D, &OpDeadline) -> Result<T, HsmError> + Send + 'static,
    ) -> Pending<Result<T, HsmError>> {
        let (sender, receiver) = oneshot::channel();
        let operation = op_deadline.operation;
        let pending = Arc::new(PendingResponse { sender: Mutex::new(Some(sender)), op_deadline });
        let worker_response = Arc::clone(&pending);
        let run = Box::new(move |worker: &mut D| worker_response.respond(work(worker, &op_deadline)));
        if let Err(refused) = self.enqueue(priority, Job { responder: Arc::clone(&pending) as Arc<dyn Responder>, run })
        {
            pending.respond(Err(refused));
        }
        let worker_died = move |_| Err(HsmError::Device { operation, code: "its worker has died".into() });
        Box::pin(async move { receiver.await.unwrap_or_else(worker_died) })
    }

    pub fn default_timeout(&self) -> Duration {
        self.default_timeout
    }

    /// The target number of workers.
    pub fn workers(&self) -> usize {
        self.workers
    }

    /// Workers that can take work.
    pub fn live_workers(&self) -> usize {
        self.state.lock().live_workers()
    }

    /// Workers that hang in a call into the module.
    pub fn hung_workers(&self) -> usize {
        self.state.lock().hung_workers()
    }

    /// The number of queued operations.
    pub fn queued(&self) -> usize {
        self.state.lock().queues.iter().map(VecDeque::len).sum()
    }

    fn enqueue(&self, priority: Priority, job: Job<D>) -> Result<(), HsmError> {
        let mut state = self.state.lock();
        if let Some(down) = self.all_hung_error(&state) {
            return Err(down);
        }
        match state.queues.get_mut(priority as usize) {
            Some(queue) if queue.len() < QUEUE_MAX => queue.push_back(job),
            _ => return Err(HsmError::Busy),
        }
        drop(state);
        self.queued.notify_one();
        Ok(())
    }

    /// The error for all callers if every thread hangs.
    fn all_hung_error(&self, state: &State<D>) -> Option<HsmError> {
        let hung = state.hung_workers();
        (hung >= self.workers * THREADS_PER_WORKER)
            .then(|| HsmError::Down { detail: format!("{hung} calls into the PKCS#11 module are hung") })
    }

    fn start_worker(self: &Arc<Self>) -> Result<(), HsmError> {
        let id = WorkerId(NEXT_WORKER.fetch_add(1, Ordering::Relaxed));
        let work_queue = Arc::clone(self);
        // Hold the lock until the thread is registered, because the thread removes itself when it exits.
        let mut state = self.state.lock();
        state.threads.insert(id, spawn("tally-hsm", move || work_queue.run_worker(id))?);
        Ok(())
    }

    /// The main loop of a worker.
    fn run_worker(self: &Arc<Self>, id: WorkerId) {
        let _leaving = ExitGuard { work_queue: self, id };
        let mut worker = (self.callbacks.new_worker)(id);
        while let Some(run) = self.next_job(id) {
            run(&mut worker);
        }
    }

    /// Waits for the next job. `None` if this worker is to end.
    fn next_job(&self, id: WorkerId) -> Option<Work<D>> {
        let mut state = self.state.lock();
        state.busy.remove(&id);
        loop {
            // A hung worker has returned after being replaced, so there is one too many. The worker that exits removes
            // itself immediately, so that only one does.
            if state.live_workers() > self.workers {
                state.threads.remove(&id);
                return None;
            }
            while let Some(job) = state.queues.iter_mut().find_map(VecDeque::pop_front) {
                if Instant::now() >= job.responder.expires_at() {
                    job.responder.time_out(false);
                    continue;
                }
                state.busy.insert(id, BusyWorker { responder: job.responder, is_hung: false });
                return Some(job.run);
            }
            if state.closing {
                return None;
            }
            self.queued.wait(&mut state);
        }
    }

    /// The main loop of the watchdog.
    fn run_watchdog(self: &Arc<Self>) {
        loop {
            {
                let mut state = self.state.lock();
                if state.closing {
                    return;
                }
                self.exit_or_shutdown.wait_for(&mut state, WATCHDOG_INTERVAL);
            }
            self.expire(Instant::now());
            while self.state.lock().needs_worker(self.workers) && self.start_worker().is_ok() {}
            (self.callbacks.on_tick)(self);
        }
    }

    /// Answers callers whose deadline has passed, and counts the workers that were busy with them as hung.
    fn expire(&self, now: Instant) {
        let mut state = self.state.lock();
        for queue in &mut state.queues {
            queue.retain(|job| {
                let is_pending = now < job.responder.expires_at();
                if !is_pending {
                    job.responder.time_out(false);
                }
                is_pending
            });
        }
        for (id, busy) in state.busy.iter_mut().filter(|(_, b)| !b.is_hung && now >= b.responder.expires_at()) {
            busy.responder.time_out(true);
            busy.is_hung = true;
            tracing::warn!(desk = id.0, "a call into the PKCS#11 module is hung");
            // Call this under the lock, so that a worker that returns just now is not treated as hung in its next
            // operation.
            (self.callbacks.on_hung)(*id);
        }
        if let Some(down) = self.all_hung_error(&state) {
            state.queues.iter_mut().flat_map(std::mem::take).for_each(|job| job.responder.fail(&down));
        }
    }
}

impl<D> State<D> {
    fn hung_workers(&self) -> usize {
        self.busy.values().filter(|b| b.is_hung).count()
    }

    fn live_workers(&self) -> usize {
        self.threads.len() - self.hung_workers()
    }

    fn needs_worker(&self, workers: usize) -> bool {
        !self.closing && self.live_workers() < workers && self.threads.len() < workers * THREADS_PER_WORKER
    }
}

/// Removes a worker when its thread exits, including by a panic.
struct ExitGuard<'a, D: 'static> {
    work_queue: &'a WorkQueue<D>,
    id: WorkerId,
}

impl<D> Drop for ExitGuard<'_, D> {
    fn drop(&mut self) {
        let mut state = self.work_queue.state.lock();
        state.busy.remove(&self.id);
        state.threads.remove(&self.id);
        drop(state);
        // This worker may have consumed the wakeup for a job.
        self.work_queue.queued.notify_all();
        self.work_queue.exit_or_shutdown.notify_all();
    }
}

impl<D> Drop for Pool<D> {
    fn drop(&mut self) {
        // This is a forked copy: the threads are the parent's.
        if !self.creator_process.is_current() {
            return;
        }
        let until = Instant::now() + self.work_queue.default_timeout;
        let mut state = self.work_queue.state.lock();
        state.closing = true;
        self.work_queue.queued.notify_all();
        self.work_queue.exit_or_shutdown.notify_all();
        while state.live_workers() > 0 && Instant::now() < until {
            self.work_queue.exit_or_shutdown.wait_for(&mut state, WATCHDOG_INTERVAL);
        }
        drop(state);
        if self.watchdog.take().is_some_and(|w| w.join().is_err()) {
            tracing::error!("the HSM watchdog thread panicked");
        }
        // The remaining callers are waiting for a hung worker, or are queued behind one. A full deadline has passed, so
        // time them all out.
        self.work_queue.expire(until + self.work_queue.default_timeout);
        if !self.work_queue.state.lock().threads.is_empty() {
            tracing::warn!("a worker is hung in the PKCS#11 module and was abandoned");
        }
    }
}

/// A pending response. Either the worker or the watchdog sends it, once.
struct PendingResponse<T> {
    sender: Mutex<Option<oneshot::Sender<Result<T, HsmError>>>>,
    op_deadline: OpDeadline,
}

impl<T> PendingResponse<T> {
    fn respond(&self, result: Result<T, HsmError>) {
        let sender = self.sender.lock().take();
        // If the caller has gone, nobody needs the answer.
        let _gone = sender.map(|s| s.send(result));
    }
}

trait Responder: Send + Sync {
    fn expires_at(&self) -> Instant;
    fn time_out(&self, started: bool);
    fn fail(&self, reason: &HsmError);
}

impl<T: Send> Responder for PendingResponse<T> {
    fn expires_at(&self) -> Instant {
        self.op_deadline.expires_at
    }

    fn time_out(&self, started: bool) {
        self.respond(Err(HsmError::Deadline { operation: self.op_deadline.operation, started }));
    }

    fn fail(&self, reason: &HsmError) {
        self.respond(Err(reason.clone()));
    }
}

/// Starts a thread with a name.
pub fn spawn(name: &str, run: impl FnOnce() + Send + 'static) -> Result<JoinHandle<()>, HsmError> {
    let failed = |e: std::io::Error| HsmError::Device { operation: "starting a thread", code: e.to_string() };
    std::thread::Builder::new().name(name.into()).spawn(run).map_err(failed)
}

#[cfg(test)]
mod tests;
