//! Admission control: bounded concurrent work, a bounded queue, and a quota for each caller. Excess calls are rejected
//! immediately, before their bodies are read.
//!
//! A slot is freed only when its work has ended, so a caller gains no capacity by disconnecting and calling again.
//!
//! INVARIANT: a peer's call never queues behind a client's, and a freeze never queues at all. Both must make progress
//! under load.

mod adaptive_limit;
mod slots;

pub use slots::share_of_one_client;

use crate::config::load::{self as config, SLOTS_FACTOR_MAX};
use crate::net::caller::Caller;
use crate::net::cpu_burst::BurstTiming;
use crate::net::wire::reply;
use crate::net::{deadline, large};
use crate::telemetry::metrics::{Metrics, names};
use adaptive_limit::WORK_MAX;
use parking_lot::Mutex;
use slots::{Slots, WorkSlot};
use std::collections::HashMap;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;
use tally_domain::{Reason, Refusal};
use tokio::time::Instant;
use tonic::body::Body;
use tower::{Layer, Service};

/// Maximum concurrent sessions, of about 200 KiB each. With 2-of-3 keys, a node joins about as many as it leads.
pub const SESSIONS_MAX: usize = 2 * WORK_MAX * SLOTS_FACTOR_MAX;

/// Each further round-trip time of this length between the nodes adds `WORK_MAX` slots. A call that waits for the
/// network holds its slot without using a processor.
const ROUND_TRIP_PER_FACTOR: Duration = Duration::from_millis(25);

/// Maximum client requests that wait for a slot.
const QUEUE_MAX: usize = 256;

/// Maximum concurrent calls per client, including queued ones. This is half of the total capacity.
const CALLS_PER_CLIENT_MAX: usize = (WORK_MAX + QUEUE_MAX) / 2;

/// Maximum concurrent calls per peer. It allows a proposal, a vote, a round and the result for each request it leads.
const CALLS_PER_PEER_MAX: usize = 4 * WORK_MAX * SLOTS_FACTOR_MAX;

/// The gRPC path of the unary signing call.
const SIGN_PATH: &str = "/tally.v1.SigningService/Sign";

/// The calls that need protocol rounds, the HSM or both. All others are answered from memory or the store.
const WORK_METHODS: [&str; 25] = [
    SIGN_PATH,
    "/tally.v1.KeyService/CreateKey",
    "/tally.v1.KeyService/PrepareImport",
    "/tally.v1.KeyService/CheckImport",
    "/tally.v1.KeyService/ImportKey",
    "/tally.v1.KeyService/ChangeShares",
    "/tally.v1.KeyService/RetireKey",
    "/tally.v1.KeyService/DestroyKey",
    "/tally.v1.KeyWrapService/GenerateDataKey",
    "/tally.v1.KeyWrapService/Wrap",
    "/tally.v1.KeyWrapService/Unwrap",
    "/tally.v1.KeyWrapService/Rewrap",
    "/tally.v1.KeyWrapService/CreateKek",
    "/tally.v1.KeyWrapService/ChangeKek",
    "/tally.v1.TokenService/Tokenize",
    "/tally.v1.TokenService/UpdateCard",
    "/tally.v1.TokenService/Reveal",
    "/tally.v1.TokenService/Search",
    "/tally.v1.TokenService/GetToken",
    "/tally.v1.TokenService/ListTokens",
    "/tally.v1.TokenService/SuspendToken",
    "/tally.v1.TokenService/ResumeToken",
    "/tally.v1.TokenService/DeleteToken",
    "/tally.v1.TokenService/CreateDomain",
    "/tally.v1.TokenService/ChangeDomain",
];

/// The calls that can carry a whole policy bundle, and how many of them one caller may have open. Their messages then
/// take at most about 256 MiB.
const BUNDLE_METHODS: [&str; 3] =
    ["/tally.v1.PolicyService/Propose", "/tally.v1.PolicyService/Simulate", "/tally.v1.PolicyService/Replay"];
const BUNDLE_CALLS_PER_CLIENT_MAX: usize = 16;

/// A forward waits for a payment processor for seconds. It therefore takes no work slot, and has a quota of its own, so
/// that a slow processor delays none of the client's other calls. Each processor has its own limit on connections.
const FORWARD_PATH: &str = "/tally.v1.ForwardService/Forward";
const FORWARDS_PER_CLIENT_MAX: usize = 512;

/// The path prefix of calls between nodes.
const PEER_PATH_PREFIX: &str = "/tally.v1.PeerService/";

/// The name under which peer calls that are marked as large are counted, and how many of them one caller may have open.
/// Their messages then take at most 192 MiB.
const LARGE_PEER_CALL: &str = "/tally.v1.PeerService/ large";
const LARGE_CALLS_PER_PEER_MAX: usize = 32;

/// Counts the calls of all callers, and gives out slots for work.
pub struct Load {
    metrics: Arc<Metrics>,
    /// Calls of each caller.
    callers: Mutex<HashMap<String, Arc<AtomicUsize>>>,
    work: Arc<Slots>,
    queued: Arc<AtomicUsize>,
}

/// A guard that adds one to a counter until it is dropped.
struct CounterGuard(Arc<AtomicUsize>);

impl CounterGuard {
    fn try_acquire(count: &Arc<AtomicUsize>, max: usize) -> Option<Self> {
        let more = |n: usize| (n < max).then_some(n + 1);
        count.fetch_update(Ordering::Relaxed, Ordering::Relaxed, more).ok().map(|_| Self(count.clone()))
    }
}

/// The resources that a call holds until it ends: one unit of its caller's quota, and a work slot if it needs one.
struct CallSlot {
    _call: CounterGuard,
    _work: Option<WorkSlot>,
}

impl Drop for CounterGuard {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Load {
    /// Starts without calls.
    pub fn new(metrics: Arc<Metrics>, slots: config::Slots) -> Self {
        let work = Arc::new(Slots::new(slots.factor()));
        Self { metrics, callers: Mutex::default(), work, queued: Arc::default() }
    }

    /// Returns the number of calls that are running or queued, and the number that are queued.
    pub fn counts(&self) -> (usize, usize) {
        let callers = self.callers.lock();
        let calls = callers.values().map(|calls| calls.load(Ordering::Relaxed)).sum();
        (calls, self.queued.load(Ordering::Relaxed))
    }

    /// Records the timing of a session's CPU burst, which drives the concurrency limit.
    pub fn record_cpu_burst(&self, timing: BurstTiming) {
        self.work.record_cpu_burst(timing);
    }

    /// Scales the concurrency limit to the round-trip time between this node and its peers.
    pub fn set_round_trip(&self, round_trip: Duration) {
        let steps = usize::try_from(round_trip.as_millis() / ROUND_TRIP_PER_FACTOR.as_millis()).unwrap_or(usize::MAX);
        self.work.set_distance_factor(1 + steps.min(SLOTS_FACTOR_MAX - 1));
    }

    /// Returns the factor by which distance multiplies the concurrency limit. It is 1 within a region.
    pub fn distance_factor(&self) -> usize {
        self.work.distance_factor()
    }

    /// Returns the factor by which distance or the setting multiplies the concurrency limit, whichever is larger.
    pub fn factor(&self) -> usize {
        self.work.factor()
    }

    /// Returns the current concurrency limit, which depends on the node's load.
    pub fn concurrency_limit(&self) -> usize {
        self.work.limit()
    }

    /// The count of a caller's calls. Counts of callers without calls are dropped: anyone with a certificate can call.
    fn call_counter(&self, caller: &str) -> Arc<AtomicUsize> {
        let mut callers = self.callers.lock();
        if let Some(calls) = callers.get(caller) {
            return calls.clone();
        }
        callers.retain(|_, calls| Arc::strong_count(calls) > 1);
        callers.entry(caller.to_owned()).or_default().clone()
    }

    fn shed(&self, path: &str) -> Refusal {
        self.metrics.count(&names::SHED, &[if path.starts_with(PEER_PATH_PREFIX) { "peer" } else { "client" }]);
        Reason::Overloaded.into()
    }

    /// Takes a slot for one signature that comes over a stream or by JSON-RPC, as if it were a call of its own.
    ///
    /// # Errors
    /// `OVERLOADED`, immediately, when the queue is also full.
    pub async fn take_signature_slot(&self, caller: &Caller) -> Result<deadline::Slot, Refusal> {
        self.take_slot(caller.key(), SIGN_PATH).await.map(|slot| Arc::new(slot) as deadline::Slot)
    }

    /// Takes a slot for a peer's call that comes over a multiplexed stream. It never waits.
    ///
    /// # Errors
    /// `OVERLOADED` when the peer has used its quota.
    pub fn take_peer_slot(&self, caller: &Caller) -> Result<deadline::Slot, Refusal> {
        let call = CounterGuard::try_acquire(&self.call_counter(caller.key()), CALLS_PER_PEER_MAX);
        Ok(Arc::new(call.ok_or_else(|| self.shed(PEER_PATH_PREFIX))?))
    }

    /// Like [`Load::take_peer_slot`], for an announcement that gets no reply. Its sender does not wait, so these
    /// have a quota of their own: a node that is behind on storing results must still vote and answer heartbeats.
    ///
    /// # Errors
    /// `OVERLOADED` when the peer has used that quota.
    pub fn take_announcement_slot(&self, caller: &Caller) -> Result<deadline::Slot, Refusal> {
        let counter = self.call_counter(&format!("{} announcements", caller.key()));
        let call = CounterGuard::try_acquire(&counter, CALLS_PER_PEER_MAX);
        Ok(Arc::new(call.ok_or_else(|| self.shed(PEER_PATH_PREFIX))?))
    }

    /// Takes a slot for a call, after a wait if there is none.
    ///
    /// # Errors
    /// `OVERLOADED`, immediately, when the queue is also full.
    async fn take_slot(&self, caller: &str, path: &str) -> Result<CallSlot, Refusal> {
        let max = if path.starts_with(PEER_PATH_PREFIX) { CALLS_PER_PEER_MAX } else { CALLS_PER_CLIENT_MAX };
        let (counter, max) = match path {
            FORWARD_PATH => (self.call_counter(&format!("{caller} forwards")), FORWARDS_PER_CLIENT_MAX),
            LARGE_PEER_CALL => (self.call_counter(&format!("{caller} large")), LARGE_CALLS_PER_PEER_MAX),
            _ if BUNDLE_METHODS.contains(&path) => {
                (self.call_counter(&format!("{caller} bundles")), BUNDLE_CALLS_PER_CLIENT_MAX)
            }
            _ => (self.call_counter(caller), max),
        };
        let call = CounterGuard::try_acquire(&counter, max).ok_or_else(|| self.shed(path))?;
        if !WORK_METHODS.contains(&path) {
            return Ok(CallSlot { _call: call, _work: None });
        }
        let work = match self.work.try_take(caller) {
            Some(slot) => slot,
            None => {
                let _queued = CounterGuard::try_acquire(&self.queued, QUEUE_MAX).ok_or_else(|| self.shed(path))?;
                self.work.take(caller).await.ok_or(Reason::Bug)?
            }
        };
        Ok(CallSlot { _call: call, _work: Some(work) })
    }
}

/// Wraps a service: each call begins when there is a slot for it, and ends with the caller's deadline.
#[derive(Clone)]
pub struct LoadShedLayer(pub Arc<Load>);

/// See [`LoadShedLayer`].
#[derive(Clone)]
pub struct LoadShedService<S> {
    inner: S,
    load: Arc<Load>,
}

impl<S> Layer<S> for LoadShedLayer {
    type Service = LoadShedService<S>;

    fn layer(&self, inner: S) -> LoadShedService<S> {
        LoadShedService { inner, load: self.0.clone() }
    }
}

impl<S, B> Service<http::Request<B>> for LoadShedService<S>
where
    S: Service<http::Request<B>, Response = http::Response<Body>> + Clone + Send + 'static,
    S::Future: Send,
    S::Error: Send,
    B: Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, S::Error>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: http::Request<B>) -> Self::Future {
        let clone = self.inner.clone();
        // The instance that was polled ready must take the call, not its clone.
        let mut inner = std::mem::replace(&mut self.inner, clone);
        let load = self.load.clone();
        let end = Instant::now() + deadline::from_headers(request.headers());
        Box::pin(async move {
            let timed_out = || Ok(reply::status(&Reason::Deadline.into()).into_http());
            let work = async {
                let caller = request.extensions().get::<Caller>().map(Caller::key).unwrap_or_default();
                let path = match request.uri().path() {
                    path if path.starts_with(PEER_PATH_PREFIX) && large::is_marked(&request) => LARGE_PEER_CALL,
                    path => path,
                };
                let slot = load.take_slot(caller, path).await;
                match slot {
                    // The caller's deadline passed before a slot became free.
                    Ok(_) if Instant::now() >= end => timed_out(),
                    Ok(slot) => deadline::run_until(end, Arc::new(slot), inner.call(request)).await,
                    Err(refusal) => Ok(reply::status(&refusal).into_http()),
                }
            };
            tokio::time::timeout_at(end, work).await.unwrap_or_else(|_| timed_out())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;

    const WORK_PER_CLIENT_MAX: usize = WORK_MAX / 4 * 3;
    use tokio::task::JoinSet;

    fn load() -> Arc<Load> {
        Arc::new(Load::new(Arc::default(), config::Slots::default()))
    }

    /// Lets all tasks run until they block.
    async fn settle() {
        for _ in 0..100 {
            tokio::task::yield_now().await;
        }
    }

    /// Starts calls that never end. Returns their tasks and the number that were rejected.
    async fn flood(load: &Arc<Load>, caller: &'static str, path: &'static str, calls: usize) -> (JoinSet<()>, usize) {
        let mut tasks = JoinSet::new();
        let refused = Arc::new(AtomicUsize::new(0));
        for _ in 0..calls {
            let load = load.clone();
            let refused = refused.clone();
            tasks.spawn(async move {
                match load.take_slot(caller, path).await {
                    Ok(_slot) => std::future::pending().await,
                    Err(refusal) => {
                        assert_eq!(refusal.reason, Reason::Overloaded);
                        refused.fetch_add(1, Ordering::Relaxed);
                    }
                }
            });
        }
        settle().await;
        (tasks, refused.load(Ordering::Relaxed))
    }

    #[tokio::test]
    async fn flooding_client_does_not_starve_other_clients_or_peers() {
        let load = load();
        let (_hog, refused) = flood(&load, "hog", SIGN_PATH, 1_000).await;
        assert_eq!(refused, 1_000 - CALLS_PER_CLIENT_MAX);
        assert_eq!(load.counts(), (CALLS_PER_CLIENT_MAX, CALLS_PER_CLIENT_MAX - WORK_PER_CLIENT_MAX));
        // These calls are admitted immediately, ahead of the queued ones.
        let now = |caller, path| load.take_slot(caller, path).now_or_never().expect("this waits").map(drop);
        now("honest", SIGN_PATH).unwrap();
        now("node-2", "/tally.v1.PeerService/ProposeSign").unwrap();
        let (_peer, refused) = flood(&load, "node-2", "/tally.v1.PeerService/Deliver", 600).await;
        assert_eq!(refused, 600 - CALLS_PER_PEER_MAX);
    }

    #[tokio::test]
    async fn waiting_forwards_are_bounded_and_leave_the_client_its_other_calls() {
        let load = load();
        let (_forwards, refused) = flood(&load, "shop", FORWARD_PATH, FORWARDS_PER_CLIENT_MAX + 3).await;
        assert_eq!((refused, load.counts()), (3, (FORWARDS_PER_CLIENT_MAX, 0)));
        load.take_slot("shop", SIGN_PATH).now_or_never().expect("this waits").map(drop).unwrap();
    }

    #[tokio::test]
    async fn full_queue_rejects_calls_but_freezes_bypass_it() {
        let load = load();
        let mut hogs = Vec::new();
        let mut refused = 0;
        for hog in ["a", "b", "c", "d"] {
            let (tasks, more) = flood(&load, hog, SIGN_PATH, CALLS_PER_CLIENT_MAX).await;
            hogs.push(tasks);
            refused += more;
        }
        assert_eq!(load.counts(), (WORK_MAX + QUEUE_MAX, QUEUE_MAX));
        assert_eq!(refused, 4 * CALLS_PER_CLIENT_MAX - WORK_MAX - QUEUE_MAX);
        let now = |path| load.take_slot("honest", path).now_or_never().expect("this waits").map(drop);
        assert_eq!(now(SIGN_PATH).unwrap_err().reason, Reason::Overloaded);
        now("/tally.v1.FreezeService/Freeze").unwrap();
        drop(hogs);
        settle().await;
        assert_eq!(load.counts(), (0, 0));
        now(SIGN_PATH).unwrap();
    }

    #[tokio::test]
    async fn call_abandoned_by_its_caller_is_not_started() {
        let load = load();
        let begun = Arc::new(AtomicUsize::new(0));
        let seen = Arc::new(Mutex::new(None));
        let count = begun.clone();
        let left = seen.clone();
        let service = tower::service_fn(move |_: http::Request<()>| {
            count.fetch_add(1, Ordering::Relaxed);
            let left = left.clone();
            async move {
                *left.lock() = deadline::remaining();
                Ok::<_, std::convert::Infallible>(http::Response::new(Body::empty()))
            }
        });
        let service = LoadShedLayer(load.clone()).layer(service);
        let call = async |time: &str| {
            let request = http::Request::post(SIGN_PATH).header("grpc-timeout", time).body(()).unwrap();
            let response = service.clone().call(request).await.unwrap();
            tonic::Status::from_header_map(response.headers()).map(|status| status.code())
        };
        // The deadline has passed on arrival.
        assert_eq!(call("0n").await, Some(tonic::Code::DeadlineExceeded));
        // The deadline passes while the call waits for a slot.
        let (busy, _) = flood(&load, "", SIGN_PATH, WORK_PER_CLIENT_MAX).await;
        assert_eq!(call("20m").await, Some(tonic::Code::DeadlineExceeded));
        drop(busy);
        settle().await;
        assert_eq!((begun.load(Ordering::Relaxed), load.counts()), (0, (0, 0)));
        // A call with time left is served, under its deadline.
        assert_eq!(call("9S").await, None);
        let left = seen.lock().unwrap();
        assert!(begun.load(Ordering::Relaxed) == 1 && !left.is_zero() && left.as_secs() < 9, "{left:?}");
    }

    #[tokio::test]
    async fn caller_that_leaves_the_queue_releases_its_slot() {
        let load = load();
        let (_a, _) = flood(&load, "a", SIGN_PATH, WORK_PER_CLIENT_MAX).await;
        let (_b, _) = flood(&load, "b", SIGN_PATH, WORK_PER_CLIENT_MAX).await;
        assert!(load.take_slot("c", SIGN_PATH).now_or_never().is_none());
        assert_eq!(load.counts().1, 2 * WORK_PER_CLIENT_MAX - WORK_MAX);
        assert_eq!(load.call_counter("c").load(Ordering::Relaxed), 0);
    }
}
