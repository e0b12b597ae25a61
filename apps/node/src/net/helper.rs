//! The node's handles to its helper processes, which do the work that neither decides nor signs.
//!
//! The node trusts no helper. Each is confined before its program runs (`launch`), reads configured files only through
//! the node (`files`), and is replaced when it fails (`supervisor`).

mod files;
pub mod folder;
pub mod launch;
mod log;
mod supervisor;

pub use files::NamedFile;
pub use log::printable;
pub use tally_channel::process::{Port, Role};

use crate::config::Config;
use crate::timings::timings;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::{Duration, Instant};
use tally_channel::{Call, Channel, Handlers, unavailable};
use tally_domain::Refusal;
use tally_sandbox::Confinement;
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::level_filters::LevelFilter;

/// A killed process ends at once, unless it waits for a hung disk.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// How often a thread without a runtime looks whether a start has finished. A start takes some milliseconds.
const START_POLL: Duration = Duration::from_millis(5);

/// Like [`Helper::stop`]'s signal, for all helpers.
static STOP_ALL: LazyLock<watch::Sender<bool>> = LazyLock::new(watch::Sender::default);

/// The helpers of a running node.
pub struct Helpers {
    pub console: Arc<Helper>,
    pub outgoing: Arc<Helper>,
}

/// One helper. Its process starts when it is first needed, and ends when this is dropped.
pub struct Helper {
    shared: Arc<Shared>,
    /// The supervisor keeps its receiver until the process has ended.
    stop: watch::Sender<bool>,
}

/// What a helper's handle shares with its supervisor.
struct Shared {
    role: Role,
    /// The data directory, if the process has a folder in it.
    data_dir: Option<PathBuf>,
    log_level: LevelFilter,
    handlers: Handlers,
    files: Arc<files::Files>,
    listeners: Mutex<BTreeMap<Port, Listener>>,
    state: watch::Sender<State>,
}

struct Listener {
    address: SocketAddr,
    /// The socket, until the first process takes it.
    socket: Option<TcpListener>,
}

/// The state of a helper's process.
#[derive(Clone)]
pub enum State {
    /// Nothing has needed it yet.
    Unused,
    /// Calls wait for it.
    Starting,
    Running(Channel, Confinement),
    /// It has failed or was stopped. Calls fail at once, until another process has answered.
    Down,
}

impl Helpers {
    pub fn new(config: &Config) -> Self {
        let console = Helper::with_data_dir(Role::Console, config, Some(config.data_dir.clone()));
        Self { console, outgoing: Helper::outgoing(config) }
    }
}

impl Helper {
    /// A helper without a folder, which can therefore run beside the helpers of a running node.
    pub fn new(role: Role, config: &Config) -> Arc<Self> {
        Self::with_data_dir(role, config, None)
    }

    /// This program's only outgoing helper. Traces need it before the node's state exists, and afterwards.
    pub fn outgoing(config: &Config) -> Arc<Self> {
        static ONLY: OnceLock<Arc<Helper>> = OnceLock::new();
        ONLY.get_or_init(|| Self::new(Role::Outgoing, config)).clone()
    }

    fn with_data_dir(role: Role, config: &Config, data_dir: Option<PathBuf>) -> Arc<Self> {
        let shared = Shared {
            role,
            data_dir,
            log_level: config.log.filter().ok().and_then(|filter| filter.max_level_hint()).unwrap_or(LevelFilter::INFO),
            handlers: Handlers::default(),
            files: Arc::new(files::Files::new(config)),
            listeners: Mutex::default(),
            state: watch::Sender::new(State::Unused),
        };
        Arc::new(Self { shared: Arc::new(shared), stop: watch::Sender::default() })
    }

    /// The calls that the node serves for this helper, across restarts.
    pub fn handlers(&self) -> &Handlers {
        &self.shared.handlers
    }

    /// Replaces the files that the helper may read for one purpose.
    pub fn allow_files(&self, purpose: &'static str, files: Vec<NamedFile>) {
        self.shared.files.allowed.lock().insert(purpose, files);
    }

    /// Whether the file holds a PIN or the node's TLS key, which no helper gets.
    pub fn is_withheld(&self, path: &Path) -> bool {
        self.shared.files.read_unless_withheld(path).is_ok_and(|content| content.is_none())
    }

    /// Binds a port for the process, which must not have started yet. Returns the address that was bound.
    pub fn listen(&self, port: Port, address: SocketAddr) -> io::Result<SocketAddr> {
        let socket = TcpListener::bind(address)?;
        let address = socket.local_addr()?;
        self.shared.listeners.lock().insert(port, Listener { address, socket: Some(socket) });
        Ok(address)
    }

    pub fn state(&self) -> State {
        self.shared.state.borrow().clone()
    }

    /// Makes a call, and first starts the process if it is unused.
    pub async fn call<C: Call>(&self, call: C) -> Result<C::Reply, Refusal> {
        let mut state = self.start();
        drop(timeout(timings().helper_silence, state.wait_for(|state| !matches!(state, State::Starting))).await);
        self.channel()?.call(call).await
    }

    /// As [`Self::call`], for a thread that may block. It needs no runtime.
    pub fn call_blocking<C: Call>(&self, call: C) -> Result<C::Reply, Refusal> {
        let state = self.start();
        let deadline = Instant::now() + timings().helper_silence;
        while matches!(*state.borrow(), State::Starting) && Instant::now() < deadline {
            std::thread::sleep(START_POLL);
        }
        self.channel()?.call_blocking(call)
    }

    /// Starts the process if it is unused, and waits for an open channel for as long as that takes.
    pub async fn connected(&self) -> Channel {
        let mut state = self.start();
        loop {
            if let Ok(channel) = self.channel() {
                return channel;
            }
            // Waiting cannot fail, because this handle keeps the sender.
            let _ = state.changed().await;
        }
    }

    /// Ends the process for good, which frees its ports.
    pub async fn stop(&self) {
        self.shared.listeners.lock().clear();
        signal_stop(&self.stop).await;
    }

    fn start(&self) -> watch::Receiver<State> {
        self.shared.state.send_if_modified(|state| {
            let is_unused = matches!(state, State::Unused);
            if is_unused {
                *state = supervisor::spawn(self.shared.clone(), self.stop.subscribe());
            }
            is_unused
        });
        self.shared.state.subscribe()
    }

    fn channel(&self) -> Result<Channel, Refusal> {
        match self.state() {
            State::Running(channel, _) if !channel.is_closed() => Ok(channel),
            _ => Err(unavailable(format!("`tally-helper {}` is not running", self.shared.role.as_str()))),
        }
    }
}

/// Ends every helper. A replica that executes itself again would otherwise find its ports taken, and inherit zombies.
pub async fn stop_helpers() {
    signal_stop(&STOP_ALL).await;
}

async fn signal_stop(stop: &watch::Sender<bool>) {
    stop.send_replace(true);
    let _ = timeout(STOP_TIMEOUT, stop.closed()).await;
}
