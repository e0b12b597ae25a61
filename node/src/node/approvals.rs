//! Requests that wait for approvals: which peers have their latest state, and when this node looks at each again. Kept
//! in memory only; the requests and their approvals are in the store.

use crate::node::backoff::Backoff;
use std::collections::{BTreeMap, HashMap};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tally_domain::{NodeName, Refusal, RequestId, Tenant, UnixMillis};

/// Identifies a request.
pub type RequestName = (Tenant, RequestId);

/// How often a waiting request is decided anew without a new approval: a rule may depend on the hour.
const REVIEW_INTERVAL: Duration = Duration::from_secs(60);

/// All requests that wait for approvals at this node.
#[derive(Default)]
pub struct Approvals {
    waiting: Mutex<HashMap<RequestName, WaitingRequest>>,
    /// Held while an approval or rejection is checked and written, so that it is written once even if several peers
    /// send it.
    learning: tokio::sync::Mutex<()>,
}

/// A request that waits for approvals.
#[derive(Debug)]
struct WaitingRequest {
    /// Grows with each new approval, rejection or other change.
    version: u64,
    /// What each peer has answered when this node sent it the request.
    peers: BTreeMap<NodeName, PeerProgress>,
    next_review: Instant,
    /// Since when this node has seen enough approvals.
    ready: Option<Instant>,
    /// Before this, the node has nothing to do with the approved request: it is not its turn to lead or to announce it.
    idle_until: Instant,
    announced_at: Instant,
    leading: Backoff,
    why_not: Option<WhyNot>,
    /// This node leads the request's signing at this moment.
    led: bool,
}

/// Why a request is not signed although it has enough approvals.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WhyNot {
    /// The reason's word.
    pub reason: String,
    /// The limit that has no room.
    pub limit: String,
    /// When that limit has room again.
    pub room_at: Option<UnixMillis>,
}

impl WhyNot {
    /// Takes the reason out of a refusal; its wait in seconds counts from `now`.
    pub fn of(refusal: &Refusal, now: UnixMillis) -> Self {
        Self {
            reason: refusal.reason.as_str().into(),
            limit: refusal.limit().map(ToString::to_string).unwrap_or_default(),
            room_at: refusal.room_in_s().map(|s| now.plus(s.saturating_mul(1_000))),
        }
    }
}

/// How far a peer has taken a request's state.
#[derive(Debug, Default)]
struct PeerProgress {
    /// The last version that the peer has on its disk; 0 for none.
    acknowledged: u64,
    /// A peer that refuses may only not know the key yet, or have another bundle for a moment: it is asked again, ever
    /// less often.
    refusing: Backoff,
}

impl WaitingRequest {
    fn new(now: Instant) -> Self {
        Self {
            version: 1,
            peers: BTreeMap::new(),
            next_review: now,
            ready: None,
            idle_until: now,
            announced_at: now,
            leading: Backoff::default(),
            why_not: None,
            led: false,
        }
    }

    fn may_act(&self, now: Instant) -> bool {
        self.idle_until <= now && !self.led && self.leading.is_due(now)
    }
}

impl Approvals {
    /// The right to write down approvals: one task at a time, until the guard is dropped.
    pub async fn learning(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.learning.lock().await
    }

    /// Notes that a request's durable state has changed: this node decides it anew and sends it to every peer.
    pub fn changed(&self, name: &RequestName) {
        let now = Instant::now();
        let mut all = self.all();
        let waiting = all.entry(name.clone()).or_insert_with(|| WaitingRequest::new(now));
        waiting.version += 1;
        waiting.next_review = now;
    }

    /// Tracks exactly these requests from now on.
    pub fn keep(&self, names: &[RequestName]) {
        let now = Instant::now();
        let mut all = self.all();
        all.retain(|name, _| names.contains(name));
        for name in names {
            all.entry(name.clone()).or_insert_with(|| WaitingRequest::new(now));
        }
    }

    /// Requests to send to a peer now, because it does not have their latest version; with that version.
    pub fn unannounced_to(&self, peer: &NodeName) -> Vec<(RequestName, u64)> {
        let now = Instant::now();
        let due = |waiting: &WaitingRequest| {
            let progress = waiting.peers.get(peer);
            progress.is_none_or(|progress| progress.acknowledged < waiting.version && progress.refusing.is_due(now))
        };
        let all = self.all();
        all.iter().filter(|(_, waiting)| due(waiting)).map(|(name, waiting)| (name.clone(), waiting.version)).collect()
    }

    /// Notes that a peer has a version on its disk.
    pub fn note_acknowledged(&self, name: &RequestName, peer: &NodeName, version: u64) {
        if let Some(waiting) = self.all().get_mut(name) {
            waiting.peers.insert(peer.clone(), PeerProgress { acknowledged: version, refusing: Backoff::default() });
        }
    }

    /// Notes that a peer refuses a request; gives whether it is the first time for this reason.
    pub fn note_refused(&self, name: &RequestName, peer: &NodeName, why: &str) -> bool {
        let mut all = self.all();
        let Some(waiting) = all.get_mut(name) else { return true };
        waiting.peers.entry(peer.clone()).or_default().refusing.failed(why, Instant::now())
    }

    /// Whether to decide a request anew: when its time has come, which sets the next one, and when it has enough
    /// approvals and this node could act on them.
    pub fn is_review_due(&self, name: &RequestName) -> bool {
        let now = Instant::now();
        match self.all().get_mut(name) {
            Some(waiting) if waiting.next_review <= now => {
                waiting.next_review = now + REVIEW_INTERVAL;
                true
            }
            Some(waiting) => waiting.ready.is_some() && waiting.may_act(now),
            None => false,
        }
    }

    /// Notes whether a request has enough approvals; gives since when it has.
    pub fn ready(&self, name: &RequestName, ready: bool) -> Option<Instant> {
        let mut all = self.all();
        let waiting = all.get_mut(name)?;
        waiting.ready = ready.then(|| waiting.ready.unwrap_or_else(Instant::now));
        waiting.ready
    }

    /// Has the request sent to every peer once more if the last such round is long enough ago.
    pub fn tell_again(&self, name: &RequestName) {
        let now = Instant::now();
        let mut all = self.all();
        let Some(waiting) = all.get_mut(name) else { return };
        if waiting.announced_at + REVIEW_INTERVAL <= now {
            waiting.announced_at = now;
            waiting.peers.clear();
        }
        waiting.idle_until = waiting.announced_at + REVIEW_INTERVAL;
    }

    /// Claims the lead of a request that has enough approvals. Gives `false` before its `turn`, while this node leads it
    /// already, and while it must wait after a failure.
    pub fn begin_leading(&self, name: &RequestName, turn: Instant) -> bool {
        let mut all = self.all();
        let Some(waiting) = all.get_mut(name) else { return false };
        waiting.idle_until = turn;
        let begins = waiting.may_act(Instant::now());
        waiting.led |= begins;
        begins
    }

    /// Why this node's last try to sign the request has failed, if it has.
    pub fn why_not(&self, name: &RequestName) -> Option<WhyNot> {
        self.all().get(name).and_then(|waiting| waiting.why_not.clone())
    }

    /// Notes that this node no longer leads a request, and why it failed; gives whether that reason is new.
    pub fn end_leading(&self, name: &RequestName, failed: Option<WhyNot>) -> bool {
        let mut all = self.all();
        let Some(waiting) = all.get_mut(name) else { return failed.is_some() };
        waiting.led = false;
        waiting.why_not = failed;
        waiting.why_not.as_ref().is_some_and(|why| waiting.leading.failed(&why.reason, Instant::now()))
    }

    fn all(&self) -> MutexGuard<'_, HashMap<RequestName, WaitingRequest>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
