//! The node's connection to one outbound process, which is killed when its [`Link`] is dropped.
//!
//! The node does not trust the process. A reply that is malformed ends it, and fails all of its calls.

use crate::child::CHILD_FLAG;
use crate::wire::{self, Frame, Greeting, ORDER_MAX_BYTES, Order, REPLY_MAX_BYTES, Reply};
use anyhow::{Context as _, bail};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use tally_sandbox::{Inodes, Profile};
use tokio::io::AsyncWriteExt as _;
use tokio::sync::{mpsc, oneshot};

/// How many orders may wait for the socket. When the queue is full, calls wait within their timeouts.
const QUEUE_CAPACITY: usize = 1024;

/// The calls that wait for a reply, or `None` once the process has ended.
type Waiting = Mutex<Option<BTreeMap<u64, oneshot::Sender<Reply>>>>;

pub(crate) struct Link {
    orders: mpsc::Sender<Frame>,
    waiting: Arc<Waiting>,
    next_call: AtomicU64,
    is_retired: AtomicBool,
    resolver_files: Inodes,
    /// The means of confinement that the process has reported as missing.
    pub(crate) missing: Arc<OnceLock<String>>,
    /// Dropping it stops the process, even one that reads no orders.
    _stop: oneshot::Sender<()>,
}

/// The link's other half, which runs on a thread of its own. The kernel kills the process when the thread that started
/// it exits, and a runtime's threads may exit at any time.
struct Supervisor {
    program: PathBuf,
    /// The first frames, with the processors' secrets.
    setup: Vec<Frame>,
    orders: mpsc::Receiver<Frame>,
    waiting: Arc<Waiting>,
    missing: Arc<OnceLock<String>>,
    stop: oneshot::Receiver<()>,
}

impl Link {
    /// Starts a process without waiting for it. If it does not start, the link's calls fail.
    pub(crate) fn start(program: &Path, setup: Vec<Frame>) -> Self {
        let (orders, receiver) = mpsc::channel(QUEUE_CAPACITY);
        let (stop_sender, stop) = oneshot::channel();
        let waiting = Arc::new(Mutex::new(Some(BTreeMap::new())));
        let resolver_files = Profile::Processors.inodes();
        let missing = Arc::new(OnceLock::new());
        let supervisor = Supervisor {
            program: program.into(),
            setup,
            orders: receiver,
            waiting: waiting.clone(),
            missing: missing.clone(),
            stop,
        };
        if let Err(error) = std::thread::Builder::new().name("tally-outbound".into()).spawn(|| supervisor.run()) {
            tracing::error!(%error, "cannot start the thread of the outbound process");
        }
        Self {
            orders,
            waiting,
            next_call: 0.into(),
            is_retired: false.into(),
            resolver_files,
            missing,
            _stop: stop_sender,
        }
    }

    /// Whether new calls may use this process.
    pub(crate) fn is_usable(&self) -> bool {
        !self.is_retired.load(Ordering::Relaxed)
            && !self.orders.is_closed()
            && self.resolver_files == Profile::Processors.inodes()
    }

    /// Keeps new calls away from a process that has misbehaved. Its other calls may still succeed, so it is killed only
    /// after the last of them.
    pub(crate) fn retire(&self, why: &str) {
        if !self.is_retired.swap(true, Ordering::Relaxed) {
            tracing::error!(why, "the outbound process is faulty; the next forward starts another");
        }
    }

    pub(crate) fn new_call(&self) -> u64 {
        self.next_call.fetch_add(1, Ordering::Relaxed)
    }

    /// Sends a frame, and waits for the call's next reply. Returns `None` if the process ends first.
    pub(crate) async fn ask(&self, call: u64, frame: Frame) -> Option<Reply> {
        let (sender, reply) = oneshot::channel();
        self.waiting.lock().as_mut()?.insert(call, sender);
        self.orders.send(frame).await.ok()?;
        reply.await.ok()
    }

    /// Forgets a call. If the order does not fit the queue, the process closes the connection after its idle timeout.
    pub(crate) fn cancel(&self, call: u64) {
        self.waiting.lock().as_mut().map(|waiting| waiting.remove(&call));
        wire::frame(&Order::Cancel { call }, ORDER_MAX_BYTES).map(|frame| self.orders.try_send(frame));
    }
}

impl Supervisor {
    fn run(mut self) {
        if let Err(error) = self.supervise() {
            tracing::error!(
                error = format!("{error:#}"),
                "the outbound process failed; the next forward starts another"
            );
        }
    }

    fn supervise(&mut self) -> anyhow::Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
        let (socket, child_socket) = UnixStream::pair()?;
        socket.set_nonblocking(true)?;
        let mut child = Command::new(&self.program)
            .arg0("tallyd")
            .arg(CHILD_FLAG)
            .env_clear()
            .current_dir("/")
            .stdin(OwnedFd::from(child_socket))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            // Ctrl-C at a terminal should reach only the node, which first completes its calls.
            .process_group(0)
            .spawn()
            .context("cannot start it")?;
        let result = runtime.block_on(self.exchange(socket, child.id()));
        // Calls fail only after this, so nothing is sent once a caller has heard of the failure.
        let status = child.kill().and_then(|()| child.wait()).context("cannot stop it")?;
        result.with_context(|| format!("it ended with {status}"))
    }

    /// Passes orders and replies until the link is dropped.
    async fn exchange(&mut self, socket: UnixStream, pid: u32) -> anyhow::Result<()> {
        let (mut from, mut to) = tokio::net::UnixStream::from_std(socket)?.into_split();
        let Self { setup, orders, waiting, missing, stop, .. } = self;
        let talk = async {
            // The child sends its greeting after it has blocked debuggers, so credentials are sent only then.
            note_greeting(wire::decode(&wire::read(&mut from, REPLY_MAX_BYTES).await?)?, pid, missing)?;
            let write = async {
                for frame in setup.drain(..) {
                    to.write_all(&frame).await?;
                }
                while let Some(frame) = orders.recv().await {
                    to.write_all(&frame).await?;
                }
                anyhow::Ok(())
            };
            let read = async {
                loop {
                    let (call, reply): (u64, Reply) = wire::decode(&wire::read(&mut from, REPLY_MAX_BYTES).await?)?;
                    // A call that has timed out or was cancelled no longer waits.
                    waiting.lock().as_mut().and_then(|waiting| waiting.remove(&call)).map(|call| call.send(reply));
                }
            };
            tokio::select! { result = write => result, result = read => result }
        };
        tokio::select! { _ = stop => Ok(()), result = talk => result }
    }
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        // In this order, a caller that retries finds the link unusable.
        self.orders.close();
        self.waiting.lock().take();
    }
}

fn note_greeting(greeting: Greeting, pid: u32, missing: &OnceLock<String>) -> anyhow::Result<()> {
    match greeting {
        Greeting::Confined => tracing::info!(pid, "the outbound process has started, confined by Landlock and seccomp"),
        Greeting::PartlyConfined => {
            tracing::info!(pid, "the outbound process has started, confined by a part of Landlock and seccomp");
        }
        Greeting::Unconfined(names) => {
            let missing = missing.get_or_init(|| names.0);
            tracing::warn!(pid, missing, "the outbound process has started, but is not fully confined");
        }
        Greeting::Failed(why) => bail!(why.0),
    }
    Ok(())
}
