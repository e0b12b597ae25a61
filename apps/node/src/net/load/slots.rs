//! Fair scheduling of work slots. The next slot goes to the client that holds the fewest, and on a tie to the one
//! served longest ago. A client that asks for ten times the capacity therefore queues behind one that asks for little.
//!
//! A slot allows one expensive call to run. A burst is one stretch of a session's computation, and its wait for a
//! processor measures the load; see `adaptive_limit`.

use super::adaptive_limit::{AdaptiveLimit, WORK_MAX};
use crate::net::cpu_burst::BurstTiming;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// Clients that call within this time of each other count as sharing the node.
const SHARED_FOR: Duration = Duration::from_secs(1);

/// Allowed wait time of bursts, as a percentage of their run time, while clients share the node. For comparison, the
/// wait is 10% with one signature at a time, and 50% with three concurrent signatures per processor, which keeps the
/// processors 90% busy.
const SHARED_WAIT_MAX: u32 = 50;

/// The slots that one client may hold, which leaves a quarter for the others.
pub fn share_of_one_client(slots: usize) -> usize {
    (slots * 3).div_ceil(4)
}

pub struct Slots(Mutex<State>);

struct State {
    /// The concurrency limit that applies while clients share the node.
    limiter: AdaptiveLimit,
    /// Multiplies every limit, because calls between distant nodes spend most of their time waiting for the network.
    distance_factor: usize,
    /// Multiplies every limit instead, if it is larger. The operator sets it for a large machine or a slow disk.
    configured_factor: usize,
    last: Option<LastRequest>,
    /// The node counts as shared until this time, because more than one client has called recently.
    shared_until: Option<Instant>,
    running_calls: usize,
    /// Counts the slots that were given.
    grant_count: u64,
    clients: HashMap<String, Client>,
}

/// The client that asked last, and when.
struct LastRequest {
    client: String,
    at: Instant,
}

/// A client that has slots or waits for some.
#[derive(Default)]
struct Client {
    running_calls: usize,
    last_granted: u64,
    waiting: VecDeque<oneshot::Sender<WorkSlot>>,
}

/// A slot; freed on drop.
pub struct WorkSlot {
    slots: Arc<Slots>,
    client: String,
}

impl Drop for WorkSlot {
    fn drop(&mut self) {
        let mut state = self.slots.state();
        state.running_calls -= 1;
        if let Some(client) = state.clients.get_mut(&self.client) {
            client.running_calls -= 1;
        }
        drop(state);
        self.slots.grant_waiting();
    }
}

impl Slots {
    /// `configured_factor` must be at least 1.
    pub fn new(configured_factor: usize) -> Self {
        Self(Mutex::new(State {
            limiter: AdaptiveLimit::new(SHARED_WAIT_MAX),
            distance_factor: 1,
            configured_factor,
            last: None,
            shared_until: None,
            running_calls: 0,
            grant_count: 0,
            clients: HashMap::new(),
        }))
    }

    /// Takes a slot if one is free now.
    pub fn try_take(self: &Arc<Self>, client: &str) -> Option<WorkSlot> {
        // If this raises the limit, the new slots go to clients that wait already.
        self.change(|state| state.on_request(client, Instant::now()));
        let mut state = self.state();
        state.has_capacity(client).then(|| state.begin(client))?;
        Some(WorkSlot { slots: self.clone(), client: client.to_owned() })
    }

    /// Waits until it is this client's turn, and takes a slot.
    pub async fn take(self: &Arc<Self>, client: &str) -> Option<WorkSlot> {
        let (sender, receiver) = oneshot::channel();
        self.state().clients.entry(client.to_owned()).or_default().waiting.push_back(sender);
        self.grant_waiting();
        receiver.await.ok()
    }

    /// Notes how long a session's CPU burst took.
    pub fn record_cpu_burst(self: &Arc<Self>, timing: BurstTiming) {
        self.change(|state| {
            state.limiter.record_burst(timing, state.running_calls / state.factor(), Instant::now());
        });
    }

    /// Sets the factor by which distance multiplies the limits. It must be at least 1.
    pub fn set_distance_factor(self: &Arc<Self>, factor: usize) {
        self.change(|state| state.distance_factor = factor);
    }

    /// Returns the factor by which distance multiplies the limits.
    pub fn distance_factor(&self) -> usize {
        self.state().distance_factor
    }

    /// Returns the factor that multiplies the limits.
    pub fn factor(&self) -> usize {
        self.state().factor()
    }

    /// Returns the current concurrency limit, which depends on the node's load.
    pub fn limit(&self) -> usize {
        self.state().limit()
    }

    fn change(self: &Arc<Self>, change: impl FnOnce(&mut State)) {
        let limit_grew = {
            let mut state = self.state();
            let before = state.limit();
            change(&mut state);
            state.limit() > before
        };
        if limit_grew {
            self.grant_waiting();
        }
    }

    /// Gives free slots to clients that wait.
    fn grant_waiting(self: &Arc<Self>) {
        loop {
            let next = self.state().next();
            let Some((sender, client)) = next else { return };
            // If the client has gone meanwhile, this drops the slot, which frees it.
            drop(sender.send(WorkSlot { slots: self.clone(), client }));
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }
}

impl State {
    /// Notes that a client asks for a slot.
    fn on_request(&mut self, client: &str, now: Instant) {
        self.limiter.on_request(now);
        match &mut self.last {
            Some(last) if last.client == client => last.at = now,
            last => {
                if last.as_ref().is_some_and(|last| now.saturating_duration_since(last.at) < SHARED_FOR) {
                    self.shared_until = Some(now + SHARED_FOR);
                }
                *last = Some(LastRequest { client: client.to_owned(), at: now });
            }
        }
        self.shared_until = self.shared_until.filter(|until| now < *until);
    }

    /// The two factors are not multiplied, because peers accept calls only for the largest value of one.
    fn factor(&self) -> usize {
        self.distance_factor.max(self.configured_factor)
    }

    /// Returns the concurrency limit. A sole client may use the node's full capacity, although each signature then
    /// takes longer.
    fn limit(&self) -> usize {
        self.factor() * if self.shared_until.is_some() { self.limiter.limit() } else { WORK_MAX }
    }

    /// Whether a client may have a slot now. A client's first slot is subject only to `WORK_MAX` and not to the
    /// adaptive limit, so that busy clients do not delay it.
    fn has_capacity(&self, client: &str) -> bool {
        let client_calls = self.clients.get(client).map_or(0, |client| client.running_calls);
        let limit = if client_calls == 0 { self.factor() * WORK_MAX } else { self.limit() };
        self.running_calls < limit && client_calls < share_of_one_client(self.limit())
    }

    fn begin(&mut self, client: &str) {
        self.running_calls += 1;
        self.grant_count += 1;
        let client_state = self.clients.entry(client.to_owned()).or_default();
        client_state.running_calls += 1;
        client_state.last_granted = self.grant_count;
    }

    /// Gives a slot, if there is one for any waiting client, to the client whose turn it is.
    fn next(&mut self) -> Option<(oneshot::Sender<WorkSlot>, String)> {
        self.clients.retain(|_, client| client.prune());
        let waiting =
            self.clients.iter().filter(|(name, client)| !client.waiting.is_empty() && self.has_capacity(name));
        let name = waiting
            .min_by_key(|(_, client)| (client.running_calls, client.last_granted))
            .map(|(name, _)| name.clone())?;
        let sender = self.clients.get_mut(&name)?.waiting.pop_front()?;
        self.begin(&name);
        Some((sender, name))
    }
}

impl Client {
    /// Drops calls that do not wait any more. Returns whether the client still has slots or calls, and must be kept.
    fn prune(&mut self) -> bool {
        self.waiting.retain(|sender| !sender.is_closed());
        self.running_calls > 0 || !self.waiting.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;

    /// Reports many CPU bursts that each waited for `waited` percent of their run time.
    fn record_bursts(slots: &Arc<Slots>, waited: u32) {
        let timing =
            BurstTiming { cpu_time: Duration::from_millis(100), wait_time: Duration::from_millis(u64::from(waited)) };
        (0..10_000).for_each(|_| slots.record_cpu_burst(timing));
    }

    /// Drives the concurrency limit to its minimum.
    fn overload(slots: &Arc<Slots>) {
        record_bursts(slots, SHARED_WAIT_MAX * 10);
    }

    #[tokio::test]
    async fn client_with_fewest_slots_is_served_next() {
        let slots = Arc::new(Slots::new(1));
        let mut hogs: Vec<_> = (0..8).map(|_| slots.try_take("hog").expect("there is room")).collect();
        overload(&slots);
        // The honest client waits for neither the hog's running calls nor its queued ones.
        let first = slots.try_take("honest").expect("a client without slots does not wait");
        assert!(slots.try_take("honest").is_none(), "the second one is for later");
        assert!(slots.try_take("hog").is_none(), "the limit is one concurrent call");
        let mut waits = Box::pin(slots.take("hog"));
        let mut second = Box::pin(slots.take("honest"));
        assert!(waits.as_mut().now_or_never().is_none() && second.as_mut().now_or_never().is_none());
        hogs.truncate(1);
        assert!(waits.as_mut().now_or_never().is_none() && second.as_mut().now_or_never().is_none());
        drop(hogs);
        let _hog = waits.as_mut().now_or_never().expect("each may have one");
        assert!(second.as_mut().now_or_never().is_none());
        drop(first);
        assert!(second.as_mut().now_or_never().is_some());
    }

    #[tokio::test]
    async fn sole_client_can_use_all_slots() {
        let slots = Arc::new(Slots::new(1));
        overload(&slots);
        let _some: Vec<_> = (0..8).map(|_| slots.try_take("one").expect("alone there is room")).collect();
        drop(slots.try_take("another"));
        assert!(slots.try_take("one").is_none(), "with another there is not");
    }

    #[test]
    fn slots_grow_with_the_round_trip_time_or_the_setting_and_leave_a_quarter_for_other_clients() {
        let by_distance = [(32, 0, 24), (32, 24, 24), (32, 40, 48), (32, 150, 96), (32, 5_000, 96)];
        let by_setting = [(64, 0, 48), (128, 0, 96), (64, 40, 48), (64, 150, 96), (128, 5_000, 96)];
        for (setting, round_trip_ms, slots_of_one_client) in by_distance.into_iter().chain(by_setting) {
            let load = crate::net::load::Load::new(Arc::default(), i64::try_into(setting).unwrap());
            load.set_round_trip(Duration::from_millis(round_trip_ms));
            let take_all = |client| Vec::from_iter(std::iter::from_fn(|| load.work.try_take(client)));
            let first = take_all("first");
            let second = take_all("second");
            assert_eq!((first.len(), second.len()), (slots_of_one_client, slots_of_one_client / 3));
        }
    }

    #[tokio::test]
    async fn cancelled_waiters_neither_accumulate_nor_block_others() {
        let slots = Arc::new(Slots::new(1));
        overload(&slots);
        let one = slots.try_take("one").expect("there is room");
        drop(slots.try_take("another"));
        for _ in 0..1_000 {
            assert!(slots.take("one").now_or_never().is_none());
        }
        let mut stays = Box::pin(slots.take("one"));
        assert!(stays.as_mut().now_or_never().is_none());
        assert_eq!(slots.state().clients["one"].waiting.len(), 1);
        // Clients that never had a slot do not accumulate either.
        let full: Vec<_> = (0..WORK_MAX).map_while(|n| slots.try_take(&format!("other {n}"))).collect();
        assert!(slots.take("gone").now_or_never().is_none());
        drop(full);
        assert!(!slots.state().clients.contains_key("gone"));
        drop(one);
        drop(stays.as_mut().now_or_never().expect("the slot is free").expect("the queue stays open"));
        assert!(slots.state().clients.is_empty());
        assert_eq!(slots.state().running_calls, 0);
    }
}
