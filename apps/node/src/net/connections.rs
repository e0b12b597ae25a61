//! Accepts connections. Each handshake has a task of its own, and the number of connections is bounded.
//!
//! A silent connection is cheap for an attacker and costs the node a file descriptor. The oldest unfinished handshake
//! is therefore evicted for a new connection, since an honest handshake completes within milliseconds. An identified
//! caller can exhaust only its own slots.

mod certificates;

use crate::net::caller::{Caller, CallerStream};
use crate::telemetry::metrics::{Metrics, names};
use certificates::Certificates;
use parking_lot::Mutex;
use rustls::ServerConfig;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio_rustls::TlsAcceptor;
use tokio_stream::wrappers::ReceiverStream;

/// Handshake timeout, so that a slow handshake does not hold a slot.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum concurrent handshakes per listening address. At 10,000 new connections a second, an honest handshake still
/// has 50 ms and needs only a few.
const HANDSHAKES_MAX: usize = 512;

/// Maximum connections per caller. A client needs one, and a fleet that shares a certificate needs one per instance.
const PER_CALLER_MAX: usize = 128;

/// Maximum connections of all clients together. Nodes are exempt, so clients cannot lock them out. Each connection
/// costs a file descriptor and about 30 KiB.
const CLIENTS_MAX: usize = 2_048;

/// Maximum connections that have completed the handshake and wait for the server to take them.
const ACCEPTED_MAX: usize = 32;

/// The reasons for shedding a connection: too many unfinished handshakes, or too many connections from one caller or
/// from all clients.
pub const SHED_REASONS: [&str; 3] = ["handshakes", "caller", "clients"];

pub struct Connections {
    state: Mutex<State>,
    /// The certificates that callers have shown.
    pub certificates: Certificates,
    metrics: Arc<Metrics>,
}

#[derive(Default)]
struct State {
    open_by_caller: HashMap<String, usize>,
    clients: usize,
    total: usize,
}

/// A connection's slot; freed on drop.
pub struct ConnectionSlot {
    connections: Arc<Connections>,
    caller: Caller,
}

impl Connections {
    /// Starts without connections.
    pub fn new(metrics: Arc<Metrics>) -> Arc<Self> {
        Arc::new(Self { state: Mutex::default(), certificates: Certificates::default(), metrics })
    }

    fn state(&self) -> parking_lot::MutexGuard<'_, State> {
        self.state.lock()
    }

    fn shed(&self, reason: &str) {
        self.metrics.count(&names::CONNECTIONS_SHED, &[reason]);
    }

    /// Takes a slot for a caller's connection.
    ///
    /// # Errors
    /// One of [`SHED_REASONS`].
    pub fn take_slot(self: &Arc<Self>, caller: &Caller) -> Result<ConnectionSlot, &'static str> {
        let key = caller.key().to_owned();
        let is_node = caller.is_node();
        let mut state = self.state();
        if !is_node && state.clients >= CLIENTS_MAX {
            return Err("clients");
        }
        let open = state.open_by_caller.entry(key.clone()).or_default();
        if *open >= PER_CALLER_MAX {
            return Err("caller");
        }
        *open += 1;
        state.clients += usize::from(!is_node);
        state.total += 1;
        self.update_gauge(&state);
        self.certificates.on_connect(caller);
        Ok(ConnectionSlot { connections: self.clone(), caller: caller.clone() })
    }

    fn update_gauge(&self, state: &State) {
        self.metrics.set(&names::CONNECTIONS, &[], f64::from(u32::try_from(state.total).unwrap_or(u32::MAX)));
    }
}

/// Unfinished handshakes at one listening address, oldest first. A flood at one address does not block another address.
#[derive(Default)]
struct Handshakes(Mutex<HandshakeQueue>);

#[derive(Default)]
struct HandshakeQueue {
    tasks: VecDeque<(u64, AbortHandle)>,
    next: u64,
}

impl Handshakes {
    fn queue(&self) -> parking_lot::MutexGuard<'_, HandshakeQueue> {
        self.0.lock()
    }

    /// Adds a handshake, and aborts the oldest one if there are too many. Returns whether it did.
    fn add(&self, task: impl FnOnce(u64) -> AbortHandle) -> bool {
        let oldest = {
            let mut queue = self.queue();
            let id = queue.next;
            queue.next += 1;
            queue.tasks.push_back((id, task(id)));
            if queue.tasks.len() > HANDSHAKES_MAX { queue.tasks.pop_front() } else { None }
        };
        oldest.inspect(|(_, task)| task.abort()).is_some()
    }

    fn remove(&self, id: u64) {
        self.queue().tasks.retain(|(other, _)| *other != id);
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.connections.certificates.on_disconnect(&self.caller);
        let mut state = self.connections.state();
        if let Some(open) = state.open_by_caller.get_mut(self.caller.key()) {
            *open -= 1;
            if *open == 0 {
                state.open_by_caller.remove(self.caller.key());
            }
        }
        state.clients -= usize::from(!self.caller.is_node());
        state.total -= 1;
        self.connections.update_gauge(&state);
    }
}

/// Accepts connections, using the current certificates for each. Every handshake runs in its own task, so that a slow
/// peer does not delay others. Stops when the returned stream is dropped.
pub fn accept(
    listener: TcpListener,
    certificates: impl Fn() -> Arc<ServerConfig> + Send + 'static,
    connections: Arc<Connections>,
) -> ReceiverStream<std::io::Result<CallerStream>> {
    let (out, accepted) = mpsc::channel(ACCEPTED_MAX);
    let handshakes = Arc::new(Handshakes::default());
    crate::lifecycle::spawn("TLS listener", async move {
        loop {
            let next = tokio::select! {
                () = out.closed() => return,
                next = listener.accept() => next,
            };
            let tcp = match next {
                Ok((tcp, _)) => tcp,
                Err(error) => {
                    // The process is probably out of file descriptors. A pause lets some be released.
                    tracing::warn!(%error, "cannot accept a connection");
                    tokio::time::sleep(Duration::from_millis(50)).await;
                    continue;
                }
            };
            let shed = handshakes.add(|id| {
                let acceptor = TlsAcceptor::from(certificates());
                let out = out.clone();
                let connections = connections.clone();
                let handshakes = handshakes.clone();
                let work = async move {
                    let result = handshake(acceptor, tcp, &connections).await;
                    handshakes.remove(id);
                    match result {
                        // Sending fails only if the server has gone.
                        Ok(stream) => drop(out.send(Ok(stream)).await),
                        Err(error) => tracing::debug!(%error, "TLS handshake refused"),
                    }
                };
                tokio::spawn(work).abort_handle()
            });
            if shed {
                connections.shed("handshakes");
            }
        }
    });
    ReceiverStream::new(accepted)
}

/// Handshakes a connection, and takes a slot for its caller.
async fn handshake(
    acceptor: TlsAcceptor,
    tcp: TcpStream,
    connections: &Arc<Connections>,
) -> std::io::Result<CallerStream> {
    tcp.set_nodelay(true)?;
    let stream = tokio::time::timeout(HANDSHAKE_TIMEOUT, acceptor.accept(tcp)).await??;
    let caller = match stream.get_ref().1.peer_certificates().and_then(|c| c.first()) {
        Some(certificate) => Caller::from_certificate(certificate),
        None => Caller::unknown(),
    };
    let slot = connections.take_slot(&caller).map_err(|reason| {
        connections.shed(reason);
        std::io::Error::other(reason)
    })?;
    Ok(CallerStream::new(stream, caller, slot))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_caller_cannot_lock_out_others_and_clients_cannot_lock_out_nodes() {
        let connections = Connections::new(Arc::default());
        let client = |i: usize| Caller::for_tests(&format!("client-{i}"), false);
        let own: Vec<_> = (0..PER_CALLER_MAX).map(|_| connections.take_slot(&client(0)).unwrap()).collect();
        assert_eq!(connections.take_slot(&client(0)).err(), Some("caller"));
        let others: Vec<_> = (PER_CALLER_MAX..CLIENTS_MAX)
            .map(|i| connections.take_slot(&client(1 + i / PER_CALLER_MAX)).unwrap())
            .collect();
        assert_eq!(connections.take_slot(&client(99)).err(), Some("clients"));
        let node = connections.take_slot(&Caller::for_tests("node", true)).unwrap();
        drop(own);
        drop(connections.take_slot(&client(99)).unwrap());
        drop((others, node));
        let state = connections.state();
        assert_eq!((state.total, state.clients, state.open_by_caller.len()), (0, 0, 0));
    }

    #[tokio::test]
    async fn oldest_unfinished_handshake_is_evicted() {
        let handshakes = Handshakes::default();
        let begin = || tokio::spawn(std::future::pending::<()>());
        let tasks: Vec<_> = (0..=HANDSHAKES_MAX).map(|_| begin()).collect();
        for (i, task) in tasks.iter().enumerate() {
            assert_eq!(handshakes.add(|_| task.abort_handle()), i == HANDSHAKES_MAX);
        }
        let mut tasks = tasks.into_iter();
        assert!(tasks.next().unwrap().await.unwrap_err().is_cancelled());
        tokio::task::yield_now().await;
        assert!(tasks.all(|task| !task.is_finished()));
        handshakes.remove(1);
        assert_eq!(handshakes.queue().tasks.front().map(|(id, _)| *id), Some(2));
    }
}
