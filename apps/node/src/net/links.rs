//! Links to the other nodes: one HTTP/2 connection each, made when it is needed, pinned to the roster's key.

mod calls;
mod clocks;
mod distance;
mod liveness;
pub mod multiplexer;
pub mod one_way;
pub mod rpc;
mod stalls;

pub use calls::Patience;
pub use clocks::PeerClock;

use crate::clock::now;
use crate::net::coalesce::CoalescingStream;
use crate::net::deadline;
use crate::net::large::{self, LARGE_MESSAGE_MAX_BYTES};
use crate::net::tls::Tls;
use crate::telemetry::traces;
use hyper_util::rt::TokioIo;
use liveness::LivenessProbe;
use multiplexer::Multiplexer;
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tally_domain::dsse::VerifyingKey;
use tally_domain::roster::{Roster, RosterNode};
use tally_domain::{HsmLevel, Incarnation, KeyName, NodeName, Reason, Refusal, UnixMillis};
use tally_ports::store::{Store, StoreError};
use tally_proto::v1::peer_service_client::PeerServiceClient;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};

/// A node that does not accept a connection in this time is unreachable. Nodes are in one or a few data centres.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Longest wait for a peer's answer to one call; admission and one fsync take milliseconds.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Idle time before a keepalive ping. A connection to a hung replica is dropped before another replica has taken over.
const PING_AFTER: Duration = Duration::from_secs(3);

/// Nodes exchange heartbeats every two seconds in each direction. A peer that is silent for longer may be hung.
const RECENTLY_SEEN_MS: u64 = 2_500;

/// Largest ordinary message between nodes, with room for its frame. A proposal carries a client's envelope (64 KiB),
/// a round of DKLs23 between two nodes some 100 KiB.
pub const PEER_MESSAGE_MAX_BYTES: usize = 256 * 1024 + 1024;

/// Maximum result announcements in flight to one peer. If the peer does not respond, they accumulate until the calls
/// time out. The peer gets any further results when it asks for them.
const ANNOUNCEMENTS_MAX: usize = 1_024;

/// Maximum multiplexed streams from one peer. It needs one, and more only while older ones are ending.
const STREAMS_MAX: usize = 8;

pub type PeerClient = PeerServiceClient<InterceptedService<Channel, PeerInterceptor>>;

type PeerInterceptor = fn(tonic::Request<()>) -> Result<tonic::Request<()>, tonic::Status>;

/// Adds the trace and the time-out to a call to a peer.
fn prepare_request(mut request: tonic::Request<()>) -> Result<tonic::Request<()>, tonic::Status> {
    traces::inject(request.metadata_mut());
    request.set_timeout(time_left());
    Ok(request)
}

/// The time that a call to a peer may take if it begins now.
fn time_left() -> Duration {
    let timeout = call_timeout();
    deadline::remaining().unwrap_or(timeout).min(timeout)
}

fn call_timeout() -> Duration {
    CALL_TIMEOUT + large::extra_time()
}

/// This node's view of a peer.
#[derive(Debug, Clone, Default)]
pub struct PeerStatus {
    /// Whether a call is likely to go through: the last one did, or the peer has come back since.
    pub reachable: bool,
    /// Whether the last call went through.
    pub answers: bool,
    /// How often a heartbeat has arrived while the peer was unreachable, since its last answer or start.
    unconfirmed_returns: u32,
    /// The peer's current incarnation, which identifies its latest start.
    pub incarnation: Option<Incarnation>,
    /// The newest bundle edition that the peer supports, or `None` before its first heartbeat.
    pub edition: Option<u32>,
    /// The level of its HSM, or `None` before its first heartbeat.
    pub hsm_level: Option<HsmLevel>,
    pub bundle_digest: Vec<u8>,
    /// Its clock minus ours, at its last heartbeat.
    pub clock_offset_ms: i64,
    /// Its clock, or `None` before its first heartbeat.
    pub clock: Option<PeerClock>,
    /// Whether the peer is fenced: it has lost state that it had signed, and is excluded from all work.
    pub fenced: bool,
    /// Whether the peer says that it is a new machine, which does not vote yet.
    pub syncing: bool,
    /// The bans that the peer reports, as key and banned node. They are only displayed and have no effect on this node.
    pub bans: Vec<(KeyName, NodeName)>,
    /// When the peer was last reachable.
    pub last_seen: Option<UnixMillis>,
}

/// The last heartbeat accepted from a peer.
pub struct LastHeartbeat {
    /// The boot key of the peer's incarnation.
    pub boot_key: VerifyingKey,
    /// The heartbeat's sequence number within that incarnation.
    pub sequence: u64,
}

#[derive(Clone)]
struct Link {
    channel: Channel,
    multiplexer: Arc<Multiplexer>,
    /// Permits for the streams that the peer opens to this node.
    streams: Arc<Semaphore>,
    status: Arc<Mutex<PeerStatus>>,
    heartbeat: Arc<tokio::sync::Mutex<Option<LastHeartbeat>>>,
    announcements: Arc<Semaphore>,
    liveness: LivenessProbe,
    distance: Arc<Mutex<distance::Distance>>,
}

impl Link {
    fn client(&self) -> PeerClient {
        PeerServiceClient::with_interceptor(self.channel.clone(), prepare_request as PeerInterceptor)
            .max_decoding_message_size(LARGE_MESSAGE_MAX_BYTES)
            .max_encoding_message_size(LARGE_MESSAGE_MAX_BYTES)
    }
}

/// The links to all other nodes.
#[derive(Default)]
pub struct Peers(RwLock<HashMap<NodeName, Arc<Link>>>);

/// A channel to each other node of a roster, not connected yet.
pub struct Channels(Vec<(NodeName, Channel)>);

impl Peers {
    /// Prepares a link to every other node; connects to none.
    ///
    /// # Errors
    /// As [`Peers::dial`].
    pub fn new(me: &NodeName, roster: &Roster, tls: &Tls) -> anyhow::Result<Self> {
        let peers = Self::default();
        peers.replace_channels(Self::dial(me, roster, tls)?, &BTreeSet::new());
        Ok(peers)
    }

    /// Prepares channels that are pinned to the keys of a roster.
    ///
    /// # Errors
    /// When an address of the roster is not `host:port`.
    pub fn dial(me: &NodeName, roster: &Roster, tls: &Tls) -> anyhow::Result<Channels> {
        let shared = Arc::new(roster.clone());
        let others = roster.nodes.iter().filter(|n| n.name != *me);
        others
            .map(|n| Ok((n.name.clone(), channel(n, &n.address, &shared, tls)?)))
            .collect::<Result<_, _>>()
            .map(Channels)
    }

    /// Switches to these channels. Calls in flight finish on the old ones. A peer's status is kept unless its machine
    /// is in `replaced`.
    pub fn replace_channels(&self, channels: Channels, replaced: &BTreeSet<NodeName>) {
        let mut links = self.0.write();
        let old = std::mem::take(&mut *links);
        for (peer, channel) in channels.0 {
            let link = match old.get(&peer).filter(|_| !replaced.contains(&peer)) {
                Some(link) => Link { channel, multiplexer: Arc::default(), ..Link::clone(link) },
                None => Link {
                    channel,
                    multiplexer: Arc::default(),
                    streams: Arc::new(Semaphore::new(STREAMS_MAX)),
                    status: Arc::default(),
                    heartbeat: Arc::default(),
                    announcements: Arc::new(Semaphore::new(ANNOUNCEMENTS_MAX)),
                    liveness: LivenessProbe::default(),
                    distance: Arc::default(),
                },
            };
            links.insert(peer, Arc::new(link));
        }
    }

    fn link(&self, peer: &NodeName) -> Option<Arc<Link>> {
        self.0.read().get(peer).cloned()
    }

    fn names(&self) -> Vec<NodeName> {
        self.0.read().keys().cloned().collect()
    }

    /// A client for a peer's service.
    ///
    /// # Errors
    /// `UNKNOWN_NODE` when the roster has no such peer.
    pub fn service(&self, peer: &NodeName) -> Result<PeerClient, Refusal> {
        Ok(self.link(peer).ok_or(Reason::UnknownNode)?.client())
    }

    fn record_response(&self, peer: &NodeName, sent_at: Instant) {
        if let Some(link) = self.link(peer) {
            link.liveness.record_response(sent_at);
            link.distance.lock().record(sent_at, Instant::now());
        }
    }

    /// Permission to announce a result to a peer; `None` if too many announcements are under way.
    pub fn announcement_permit(&self, peer: &NodeName) -> Option<OwnedSemaphorePermit> {
        self.link(peer)?.announcements.clone().try_acquire_owned().ok()
    }

    /// Permission to serve a multiplexed stream from a peer; `None` if it has too many.
    pub fn stream_permit(&self, peer: &NodeName) -> Option<OwnedSemaphorePermit> {
        self.link(peer)?.streams.clone().try_acquire_owned().ok()
    }

    pub fn status(&self, peer: &NodeName) -> PeerStatus {
        self.link(peer).map(|l| l.status.lock().clone()).unwrap_or_default()
    }

    /// Reads from the store which peers are fenced.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn load_fences(&self, store: &dyn Store) -> Result<(), StoreError> {
        for peer in &self.names() {
            let fenced = store.peer_head(peer)?.is_some_and(|h| h.fenced);
            self.update_status(peer, |status| status.fenced = fenced);
        }
        Ok(())
    }

    /// Returns the last heartbeat accepted from a peer. Its lock is held while the next one is processed.
    ///
    /// # Errors
    /// `UNKNOWN_NODE` when the roster has no such peer.
    pub fn last_heartbeat(&self, peer: &NodeName) -> Result<Arc<tokio::sync::Mutex<Option<LastHeartbeat>>>, Refusal> {
        self.link(peer).map(|l| l.heartbeat.clone()).ok_or(Reason::UnknownNode.into())
    }

    /// Refuses a peer that is fenced.
    ///
    /// # Errors
    /// `ROLLED_BACK`.
    pub fn check_fence(&self, peer: &NodeName) -> Result<(), Refusal> {
        if self.status(peer).fenced {
            Err(Refusal::new(Reason::RolledBack).with("peer", peer.as_str()))
        } else {
            Ok(())
        }
    }

    /// Returns all peers, best first. Reachable peers come first, and among them those seen recently, and then the
    /// nearest. Ties are ordered randomly to spread the load.
    pub fn by_reachability(&self) -> Vec<NodeName> {
        let mut names = self.names();
        let since = now().minus(RECENTLY_SEEN_MS);
        let ranks = self.distance_ranks();
        names.sort_by_cached_key(|n| {
            let status = self.status(n);
            (!status.reachable, status.last_seen.is_none_or(|at| at < since), ranks.get(n), rand::random::<u32>())
        });
        names
    }

    pub fn update_status(&self, peer: &NodeName, change: impl FnOnce(&mut PeerStatus)) {
        if let Some(link) = self.link(peer) {
            let mut status = link.status.lock();
            let before = status.reachable;
            change(&mut status);
            if status.reachable {
                status.last_seen = Some(now());
            }
            if before != status.reachable {
                tracing::info!(peer = %peer, reachable = status.reachable, "peer");
            }
        }
    }
}

/// The difference of two clocks in milliseconds.
pub fn clock_offset(peer_time: UnixMillis, local_time: UnixMillis) -> i64 {
    i64::try_from(i128::from(peer_time.0) - i128::from(local_time.0)).unwrap_or(i64::MAX)
}

/// A channel to `node` at `address`, not connected yet.
///
/// # Errors
/// When the node's address is not `host:port`.
pub fn channel(node: &RosterNode, address: &str, roster: &Arc<Roster>, tls: &Tls) -> anyhow::Result<Channel> {
    let endpoint = Endpoint::from_shared(format!("http://{}", node.address))?
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_nodelay(true)
        .http2_keep_alive_interval(PING_AFTER)
        .keep_alive_timeout(CALL_TIMEOUT);
    let name = node.name.clone();
    let address = address.to_owned();
    let roster = roster.clone();
    let tls = tls.clone();
    let connector = tower::service_fn(move |_: http::Uri| {
        let name = name.clone();
        let address = address.clone();
        let roster = roster.clone();
        let tls = tls.clone();
        async move { tls.connect(&name, &address, &roster).await.map(CoalescingStream::new).map(TokioIo::new) }
    });
    Ok(endpoint.connect_with_connector_lazy(connector))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the timeout that is sent to a peer when the caller has `left` remaining.
    async fn sent_timeout(left: Duration) -> Duration {
        deadline::run_until(Instant::now() + left, Arc::new(()), async {
            deadline::from_headers(&prepare_request(tonic::Request::new(())).unwrap().into_parts().0.into_headers())
        })
        .await
    }

    #[tokio::test]
    async fn peer_call_carries_the_callers_remaining_deadline() {
        let short = Duration::from_millis(900);
        assert!(sent_timeout(short).await <= short && sent_timeout(short).await > short / 2);
        assert_eq!(sent_timeout(deadline::CALL_MAX).await, CALL_TIMEOUT);
        assert_eq!(sent_timeout(Duration::ZERO).await, Duration::ZERO);
        // Background work has no caller's deadline.
        let own = prepare_request(tonic::Request::new(())).unwrap();
        assert_eq!(deadline::from_headers(&own.into_parts().0.into_headers()), CALL_TIMEOUT);
    }

    #[tokio::test]
    async fn no_peer_is_called_after_the_caller_has_given_up() {
        let peers = Peers::default();
        let peer = NodeName::parse("node-2").unwrap();
        let call = peers.call(&peer, |_| async { Err::<tonic::Response<()>, _>(tonic::Status::unknown("asked")) });
        let refused = deadline::run_until(Instant::now(), Arc::new(()), call).await.unwrap_err();
        assert_eq!(refused.reason, Reason::Deadline);
        // With time left, the call is attempted, and fails because there is no such peer.
        let call = peers.call(&peer, |_| async { Err::<tonic::Response<()>, _>(tonic::Status::unknown("asked")) });
        assert_eq!(call.await.unwrap_err().reason, Reason::UnknownNode);
    }
}
