//! Tracks requests that are pending approval: which peers have their latest state, and when this node re-evaluates
//! each. This state is only in memory. The requests and their approvals are in the store.

use crate::state::backoff::Backoff;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::{Duration, Instant};
use tally_domain::{ApproverName, NodeName, Refusal, RequestId, Tenant, UnixMillis};

pub type RequestName = (Tenant, RequestId);

/// How often a pending request is re-evaluated without a new approval, because a rule may depend on the time of day.
const REVIEW_INTERVAL: Duration = Duration::from_secs(60);

/// All requests that wait for approvals at this node.
#[derive(Default)]
pub struct Approvals {
    pending: Mutex<HashMap<RequestName, PendingRequest>>,
    /// Held while an approval or rejection is checked and written, so that it is written once even if several peers
    /// send it.
    write_lock: tokio::sync::Mutex<()>,
    /// Held during a search for the approvers who were asked, which may load a bundle of over 100 MB.
    search_lock: tokio::sync::Mutex<()>,
}

/// A request that waits for approvals.
#[derive(Debug)]
struct PendingRequest {
    /// Grows with each new approval, rejection or other change.
    version: u64,
    /// Each peer's response to this node's announcement of the request.
    peers: BTreeMap<NodeName, PeerProgress>,
    next_review: Instant,
    /// When this node first saw that the request has enough approvals.
    ready_since: Option<Instant>,
    /// The node does not act on the approved request before this time, when it is due to lead or announce it.
    idle_until: Instant,
    announced_at: Instant,
    lead_backoff: Backoff,
    last_failure: Option<SigningFailure>,
    /// This node leads the request's signing at this moment.
    is_leading: bool,
    asked: Option<AskedApprovers>,
}

/// The approvers who were asked about a request, as far as this node has searched.
#[derive(Debug, Clone)]
pub struct AskedApprovers {
    pub names: BTreeSet<ApproverName>,
    /// The time at which the search continues.
    pub until: UnixMillis,
}

impl AskedApprovers {
    /// The start of a search, at the time when the request arrived.
    pub fn since(received_at: UnixMillis) -> Self {
        Self { names: BTreeSet::new(), until: received_at }
    }
}

/// Why a request is not signed although it has enough approvals.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SigningFailure {
    /// The reason code.
    pub reason: String,
    /// The exhausted limit.
    pub limit: String,
    /// When that limit has enough budget again.
    pub available_at: Option<UnixMillis>,
}

impl SigningFailure {
    /// Extracts the reason from an error. The error's wait in seconds counts from `now`.
    pub fn from_refusal(refusal: &Refusal, now: UnixMillis) -> Self {
        Self {
            reason: refusal.reason.as_str().into(),
            limit: refusal.limit().map(ToString::to_string).unwrap_or_default(),
            available_at: refusal.available_in_s().map(|s| now.plus(s.saturating_mul(1_000))),
        }
    }
}

/// A peer's progress in storing a request's state.
#[derive(Debug, Default)]
struct PeerProgress {
    /// The last version that the peer has on its disk; 0 for none.
    acknowledged: u64,
    /// Backoff for a peer that refuses. It may just not know the key yet, or briefly have a different bundle.
    backoff: Backoff,
}

impl PendingRequest {
    fn new(now: Instant) -> Self {
        Self {
            version: 1,
            peers: BTreeMap::new(),
            next_review: now,
            ready_since: None,
            idle_until: now,
            announced_at: now,
            lead_backoff: Backoff::default(),
            last_failure: None,
            is_leading: false,
            asked: None,
        }
    }

    fn may_act(&self, now: Instant) -> bool {
        self.idle_until <= now && !self.is_leading && self.lead_backoff.is_due(now)
    }
}

impl Approvals {
    /// Takes the lock that serializes the recording of approvals.
    pub async fn write_lock(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.write_lock.lock().await
    }

    /// Takes the lock that serializes the searches for approvers who were asked.
    pub async fn search_lock(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.search_lock.lock().await
    }

    /// The result of the last search for the approvers who were asked about a request.
    pub fn asked(&self, name: &RequestName) -> Option<AskedApprovers> {
        self.all().get(name).and_then(|pending| pending.asked.clone())
    }

    /// Keeps the result of a search, so that no caller can make this node repeat it.
    pub fn record_asked(&self, name: &RequestName, asked: AskedApprovers) {
        if let Some(pending) = self.all().get_mut(name) {
            pending.asked = Some(asked);
        }
    }

    /// Notes that a request's durable state has changed: this node decides it anew and sends it to every peer.
    pub fn mark_changed(&self, name: &RequestName) {
        let now = Instant::now();
        let mut all = self.all();
        let pending = all.entry(name.clone()).or_insert_with(|| PendingRequest::new(now));
        pending.version += 1;
        pending.next_review = now;
    }

    /// Tracks exactly these requests from now on.
    pub fn track_only(&self, names: &[RequestName]) {
        let now = Instant::now();
        let mut all = self.all();
        all.retain(|name, _| names.contains(name));
        for name in names {
            all.entry(name.clone()).or_insert_with(|| PendingRequest::new(now));
        }
    }

    /// Returns the requests that are due to be sent to a peer that lacks their latest version, each with that version.
    pub fn unannounced_to(&self, peer: &NodeName) -> Vec<(RequestName, u64)> {
        let now = Instant::now();
        let due = |pending: &PendingRequest| {
            let progress = pending.peers.get(peer);
            progress.is_none_or(|progress| progress.acknowledged < pending.version && progress.backoff.is_due(now))
        };
        let all = self.all();
        all.iter().filter(|(_, pending)| due(pending)).map(|(name, pending)| (name.clone(), pending.version)).collect()
    }

    /// Notes that a peer has a version on its disk.
    pub fn record_ack(&self, name: &RequestName, peer: &NodeName, version: u64) {
        if let Some(pending) = self.all().get_mut(name) {
            pending.peers.insert(peer.clone(), PeerProgress { acknowledged: version, backoff: Backoff::default() });
        }
    }

    /// Records that a peer refused a request. Returns whether the reason is new.
    pub fn record_refusal(&self, name: &RequestName, peer: &NodeName, reason: &str) -> bool {
        let mut all = self.all();
        let Some(pending) = all.get_mut(name) else { return true };
        pending.peers.entry(peer.clone()).or_default().backoff.record_failure(reason, Instant::now())
    }

    /// Whether to re-evaluate a request now. True when its periodic review is due, which also schedules the next one,
    /// or when it has enough approvals and this node could act on them.
    pub fn is_review_due(&self, name: &RequestName) -> bool {
        let now = Instant::now();
        match self.all().get_mut(name) {
            Some(pending) if pending.next_review <= now => {
                pending.next_review = now + REVIEW_INTERVAL;
                true
            }
            Some(pending) => pending.ready_since.is_some() && pending.may_act(now),
            None => false,
        }
    }

    /// Records whether a request has enough approvals. Returns the time since which it has had them.
    pub fn set_ready(&self, name: &RequestName, ready: bool) -> Option<Instant> {
        let mut all = self.all();
        let pending = all.get_mut(name)?;
        pending.ready_since = ready.then(|| pending.ready_since.unwrap_or_else(Instant::now));
        pending.ready_since
    }

    /// Schedules the request to be resent to every peer, if the last such round is old enough.
    pub fn schedule_resend(&self, name: &RequestName) {
        let now = Instant::now();
        let mut all = self.all();
        let Some(pending) = all.get_mut(name) else { return };
        if pending.announced_at + REVIEW_INTERVAL <= now {
            pending.announced_at = now;
            pending.peers.clear();
        }
        pending.idle_until = pending.announced_at + REVIEW_INTERVAL;
    }

    /// Takes the lead of a request that has enough approvals. Returns `false` before `not_before`, while this node
    /// already leads it, and during the backoff after a failure.
    pub fn begin_leading(&self, name: &RequestName, not_before: Instant) -> bool {
        let mut all = self.all();
        let Some(pending) = all.get_mut(name) else { return false };
        pending.idle_until = not_before;
        let begins = pending.may_act(Instant::now());
        pending.is_leading |= begins;
        begins
    }

    /// Why this node's last try to sign the request has failed, if it has.
    pub fn last_failure(&self, name: &RequestName) -> Option<SigningFailure> {
        self.all().get(name).and_then(|pending| pending.last_failure.clone())
    }

    /// Records that this node no longer leads a request, with the reason for any failure. Returns whether that reason
    /// is new.
    pub fn end_leading(&self, name: &RequestName, failed: Option<SigningFailure>) -> bool {
        let mut all = self.all();
        let Some(pending) = all.get_mut(name) else { return failed.is_some() };
        pending.is_leading = false;
        pending.last_failure = failed;
        pending
            .last_failure
            .as_ref()
            .is_some_and(|failure| pending.lead_backoff.record_failure(&failure.reason, Instant::now()))
    }

    fn all(&self) -> MutexGuard<'_, HashMap<RequestName, PendingRequest>> {
        self.pending.lock()
    }
}
