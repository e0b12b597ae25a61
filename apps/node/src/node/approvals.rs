//! Tracks requests that are pending approval: which peers have their latest state, and when this node re-evaluates
//! each. This state is only in memory. The requests and their approvals are in the store.

use crate::node::backoff::Backoff;
use std::collections::{BTreeMap, HashMap};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tally_domain::{NodeName, Refusal, RequestId, Tenant, UnixMillis};

/// Identifies a request.
pub type RequestName = (Tenant, RequestId);

/// How often a pending request is re-evaluated without a new approval, because a rule may depend on the time of day.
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
    /// Each peer's response to this node's announcement of the request.
    peers: BTreeMap<NodeName, PeerProgress>,
    next_review: Instant,
    /// When this node first saw that the request has enough approvals.
    ready: Option<Instant>,
    /// The node does not act on the approved request before this time, when it is due to lead or announce it.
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
    /// The reason code.
    pub reason: String,
    /// The exhausted limit.
    pub limit: String,
    /// When that limit has enough budget again.
    pub room_at: Option<UnixMillis>,
}

impl WhyNot {
    /// Extracts the reason from an error. The error's wait in seconds counts from `now`.
    pub fn of(refusal: &Refusal, now: UnixMillis) -> Self {
        Self {
            reason: refusal.reason.as_str().into(),
            limit: refusal.limit().map(ToString::to_string).unwrap_or_default(),
            room_at: refusal.room_in_s().map(|s| now.plus(s.saturating_mul(1_000))),
        }
    }
}

/// A peer's progress in storing a request's state.
#[derive(Debug, Default)]
struct PeerProgress {
    /// The last version that the peer has on its disk; 0 for none.
    acknowledged: u64,
    /// Backoff for a peer that refuses. It may just not know the key yet, or briefly have a different bundle.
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
    /// Takes the lock that serializes the recording of approvals.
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

    /// Returns the requests that are due to be sent to a peer that lacks their latest version, each with that version.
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

    /// Records that a peer refused a request. Returns whether the reason is new.
    pub fn note_refused(&self, name: &RequestName, peer: &NodeName, why: &str) -> bool {
        let mut all = self.all();
        let Some(waiting) = all.get_mut(name) else { return true };
        waiting.peers.entry(peer.clone()).or_default().refusing.failed(why, Instant::now())
    }

    /// Whether to re-evaluate a request now. True when its periodic review is due, which also schedules the next one,
    /// or when it has enough approvals and this node could act on them.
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

    /// Records whether a request has enough approvals. Returns the time since which it has had them.
    pub fn ready(&self, name: &RequestName, ready: bool) -> Option<Instant> {
        let mut all = self.all();
        let waiting = all.get_mut(name)?;
        waiting.ready = ready.then(|| waiting.ready.unwrap_or_else(Instant::now));
        waiting.ready
    }

    /// Schedules the request to be resent to every peer, if the last such round is old enough.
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

    /// Takes the lead of a request that has enough approvals. Returns `false` before `turn`, while this node already
    /// leads it, and during the backoff after a failure.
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

    /// Records that this node no longer leads a request, with the reason for any failure. Returns whether that reason
    /// is new.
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
