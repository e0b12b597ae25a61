//! The outbound process. It serves the node that started it, over the socket on its standard input, and exits with that
//! node. It has no log: everything that it reports goes through the socket.

mod exchange;

use crate::wire::{self, Deadline, Frame, Greeting, ORDER_MAX_BYTES, Order, REPLY_MAX_BYTES, Reply};
use crate::{InDoubt, Processor, ProcessorSecrets};
use anyhow::{Context as _, anyhow};
use std::collections::BTreeMap;
use std::os::fd::AsFd as _;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::SecretBytes;
use tally_sandbox::{Landlock, Profile};
use tokio::io::AsyncWriteExt as _;
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{Mutex, oneshot};
use tokio::time::timeout;

/// The only argument of the outbound process. A program that gets it must call [`serve`] before it starts a thread.
pub const CHILD_FLAG: &str = "--outbound-process";

/// How long a connection waits for its request. The node needs one write to its store in between.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// The socket to the node, for replies.
#[derive(Clone)]
struct Replies(Arc<Mutex<OwnedWriteHalf>>);

/// Runs the outbound process until the node closes the socket. The caller has already locked the process's memory.
///
/// # Errors
/// When standard input is not a node's socket, or the node breaks the protocol.
pub fn serve() -> anyhow::Result<()> {
    let greeting = protect().unwrap_or_else(|error| Greeting::Failed(format!("{error:#}").into()));
    let socket = std::os::unix::net::UnixStream::from(std::io::stdin().as_fd().try_clone_to_owned()?);
    socket.peer_addr().context("a node starts this process; do not run it directly")?;
    socket.set_nonblocking(true)?;
    // One thread handles thousands of handshakes a second, and leaves the other cores to signing.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = runtime.block_on(async {
        let (orders, mut replies) = UnixStream::from_std(socket)?.into_split();
        replies.write_all(&wire::frame(&greeting, REPLY_MAX_BYTES).unwrap_or_default()).await?;
        anyhow::ensure!(!matches!(greeting, Greeting::Failed(_)), "cannot protect this process");
        obey(orders, Replies(Arc::new(Mutex::new(replies)))).await
    });
    // A name lookup cannot be interrupted.
    runtime.shutdown_background();
    result
}

fn protect() -> anyhow::Result<Greeting> {
    tally_sandbox::harden(c"tallyd-outbound")?;
    // Seeding the generator would delay the first payment.
    aws_lc_rs::rand::fill(&mut [0]).ok().context("cannot get random numbers")?;
    let confinement = tally_sandbox::confine(Profile::Processors, None, None)?;
    let confined =
        if confinement.landlock == Landlock::Partial { Greeting::PartlyConfined } else { Greeting::Confined };
    Ok(confinement.missing().map_or(confined, |missing| Greeting::Unconfined(missing.to_owned().into())))
}

async fn obey(mut orders: OwnedReadHalf, replies: Replies) -> anyhow::Result<()> {
    let mut processors = BTreeMap::new();
    let mut waiting = BTreeMap::<u64, oneshot::Sender<Frame>>::new();
    while let Ok(message) = wire::read(&mut orders, ORDER_MAX_BYTES).await {
        match wire::decode(&message)? {
            Order::Configure { settings, auth, tls_key, proxy } => {
                let [auth, tls_key, proxy] = [auth, tls_key, proxy].map(|bytes| Some(SecretBytes::new(bytes?.into())));
                let processor = Processor::new(settings, ProcessorSecrets { auth, tls_key, proxy })?;
                processors.insert(processor.settings.name.to_string(), Arc::new(processor));
            }
            Order::Connect { call, processor, deadline } => {
                let processor = processors.get(processor).context("unknown processor")?.clone();
                let (sender, request) = oneshot::channel();
                waiting.retain(|_, sender| !sender.is_closed());
                waiting.insert(call, sender);
                tokio::spawn(run_call(call, processor, deadline, request, replies.clone()));
            }
            Order::Send { call, .. } => {
                if waiting.remove(&call).is_none_or(|sender| sender.send(message).is_err()) {
                    let replies = replies.clone();
                    tokio::spawn(async move { replies.send(call, &Reply::InDoubt(InDoubt::Closed)).await });
                }
            }
            Order::Cancel { call } => drop(waiting.remove(&call)),
        }
    }
    Ok(())
}

/// Connects, and sends the request if it arrives. `request` fails when the node cancels the call.
async fn run_call(
    call: u64,
    processor: Arc<Processor>,
    deadline: Deadline,
    mut request: oneshot::Receiver<Frame>,
    replies: Replies,
) {
    let connected = tokio::select! {
        connected = timeout(deadline.remaining(), processor.connect()) => connected,
        _ = &mut request => return,
    };
    let stream = match connected.unwrap_or_else(|_| Err(anyhow!("the connection or its TLS handshake timed out"))) {
        Ok(stream) => stream,
        Err(error) => return replies.send(call, &Reply::NotConnected(format!("{error:#}").into())).await,
    };
    replies.send(call, &Reply::Connected).await;
    let Ok(Ok(message)) = timeout(IDLE_TIMEOUT, request).await else { return };
    let Ok(Order::Send { request, .. }) = wire::decode(&message) else { return };
    let reply = exchange::run(&processor, stream, request).await.unwrap_or_else(Reply::InDoubt);
    drop(message);
    replies.send(call, &reply).await;
}

impl Replies {
    async fn send(&self, call: u64, reply: &Reply) {
        let failed = || wire::frame(&(call, Reply::InDoubt(InDoubt::ProcessFailed)), REPLY_MAX_BYTES);
        let frame = wire::frame(&(call, reply), REPLY_MAX_BYTES).or_else(failed).unwrap_or_default();
        // If the node is gone, the next read ends this process.
        drop(self.0.lock().await.write_all(&frame).await);
    }
}
