//! The life of a helper process. The node has confined it already, and it exits when the node closes the channel.

pub use tally_channel::process::{Port, Role};

use crate::{blocking, logging};
use anyhow::{Context as _, anyhow};
use parking_lot::Mutex;
use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags};
use rustix::process::DumpableBehavior;
use std::collections::BTreeMap;
use std::io::{self, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;
use tally_channel::process::{Ping, ReadFile, VERSION};
use tally_channel::{Channel, Handlers};
use tokio::net::TcpListener;
use zeroize::Zeroizing;

/// Leaves the other cores to signing. Long work runs on blocking threads.
const WORKER_THREADS: usize = 2;

/// Cedar recurses over a rule's expression: a debug build takes up to 50 KiB a level, of at most 24 levels.
const THREAD_STACK_BYTES: usize = 4 * 1024 * 1024;

/// What the node gives to this process.
#[derive(Clone)]
pub struct Process {
    /// Calls the node.
    pub node: Channel,
    /// The calls that this process serves.
    pub handlers: Handlers,
    listeners: Arc<Mutex<BTreeMap<Port, TcpListener>>>,
}

impl Process {
    /// Takes the listener that the node has bound, if that port is configured.
    pub fn take_listener(&self, port: Port) -> Option<TcpListener> {
        self.listeners.lock().remove(&port)
    }

    /// Has the node read a file that the configuration names. It blocks.
    ///
    /// # Errors
    /// A message for the operator. An error of the operating system does not name the file.
    pub fn read_file(&self, path: &Path) -> anyhow::Result<Zeroizing<Vec<u8>>> {
        match blocking::run(|| self.node.call_blocking(ReadFile(path.into()))) {
            Ok(content) => Ok(content.0),
            Err(refusal) => Err(anyhow!(refusal.to_metadata().remove("detail").unwrap_or_else(|| refusal.to_string()))),
        }
    }
}

/// Serves the node on standard input. `register` adds handlers and starts tasks, and must not wait for the node.
///
/// # Errors
/// When the process cannot start, or the channel has closed.
pub fn run(register: impl FnOnce(&Arc<Process>)) -> anyhow::Result<()> {
    // The launcher has done the same, but `exec` undoes it.
    rustix::process::set_dumpable_behavior(DumpableBehavior::NotDumpable).context("cannot keep debuggers out")?;
    let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    socket.peer_addr().context("a node starts this program; do not run it directly")?;
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime = runtime.worker_threads(WORKER_THREADS).thread_stack_size(THREAD_STACK_BYTES).enable_all().build()?;
    let result = runtime.block_on(async {
        let listeners = Arc::new(Mutex::new(receive_listeners(&socket)?));
        let (node, driver) = Channel::new();
        logging::init(node.clone());
        let process = Arc::new(Process { node, handlers: Handlers::default(), listeners });
        process.handlers.on(&process, |_, _: Ping| async { Ok(VERSION.to_owned()) });
        register(&process);
        socket.set_nonblocking(true)?;
        driver.run(socket.try_into()?, &process.handlers).await
    });
    // A name lookup cannot be interrupted.
    runtime.shutdown_background();
    Ok(result?)
}

fn receive_listeners(from: &UnixStream) -> io::Result<BTreeMap<Port, TcpListener>> {
    let mut listeners = BTreeMap::new();
    for port in Port::ALL {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut attached = RecvAncillaryBuffer::new(&mut space);
        rustix::net::recvmsg(from, &mut [IoSliceMut::new(&mut [0])], &mut attached, RecvFlags::CMSG_CLOEXEC)?;
        if let Some(RecvAncillaryMessage::ScmRights(mut descriptors)) = attached.drain().next()
            && let Some(listener) = descriptors.next().map(std::net::TcpListener::from)
        {
            listener.set_nonblocking(true)?;
            listeners.insert(port, listener.try_into()?);
        }
    }
    Ok(listeners)
}
