//! Measures the round-trip time to each peer, and ranks the peers by it.
//!
//! The round-trip time is the duration of the peer's fastest recent call. Some calls, such as gossip, are answered from
//! memory, so the minimum includes neither load nor disk waits. A peer can influence its time, so the time
//! decides only whom a node asks first, and never what it accepts.

use super::Peers;
use std::collections::BTreeMap;
use std::time::Duration;
use tally_domain::{NodeName, Reason, Refusal};
use tokio::time::Instant;

/// The minimum covers the current and the previous period. That spans dozens of gossip calls, and still notices a
/// longer route within a minute.
const PERIOD: Duration = Duration::from_secs(30);

/// The calls that a peer must have answered before its round-trip time counts. The first includes the TLS handshake.
const SAMPLES_MIN: u32 = 8;

/// Round-trip times are alike if they differ by at most this margin plus a quarter, so that noise does not rank the
/// peers of one region. An unoptimised build on a busy machine has far more noise.
const MARGIN: Duration = Duration::from_millis(if cfg!(debug_assertions) { 100 } else { 5 });

/// How long a peer gets no preference after it has failed a signature. It is longer than a session's timeout, so a near
/// peer that keeps failing is chosen no more often than a distant one.
const DEMOTED_FOR: Duration = Duration::from_secs(10);

/// The measurements of one peer.
#[derive(Default)]
pub(super) struct Distance {
    samples: u32,
    /// The start of the current period, and its fastest call.
    current: Option<(Instant, Duration)>,
    previous: Option<Duration>,
    failed_at: Option<Instant>,
}

impl Distance {
    /// Records a call that the peer has answered.
    pub(super) fn record(&mut self, sent_at: Instant, now: Instant) {
        let time = now - sent_at;
        self.samples = self.samples.saturating_add(1);
        match &mut self.current {
            Some((start, fastest)) if now - *start < PERIOD => *fastest = time.min(*fastest),
            current => self.previous = current.replace((now, time)).map(|(_, fastest)| fastest),
        }
    }

    fn round_trip(&self) -> Option<Duration> {
        let (_, fastest) = self.current.filter(|_| self.samples >= SAMPLES_MIN)?;
        Some(self.previous.map_or(fastest, |previous| previous.min(fastest)))
    }

    fn is_demoted(&self, now: Instant) -> bool {
        self.failed_at.is_some_and(|at| now - at < DEMOTED_FOR)
    }
}

/// What decides a peer's rank.
struct Measured {
    peer: NodeName,
    round_trip: Option<Duration>,
    is_demoted: bool,
}

/// Gives peers with alike times the same rank, starting at 0. A peer that has not been measured yet has rank 0, and a
/// demoted one shares the rank of the most distant.
fn rank(mut peers: Vec<Measured>) -> BTreeMap<NodeName, usize> {
    peers.sort_by_key(|measured| measured.round_trip);
    let mut rank = 0;
    let mut nearest_of_rank = None;
    let mut ranks = BTreeMap::new();
    for Measured { peer, round_trip, .. } in &peers {
        if let Some(time) = *round_trip {
            let nearest: &mut Duration = nearest_of_rank.get_or_insert(time);
            if time > *nearest + *nearest / 4 + MARGIN {
                rank += 1;
                *nearest = time;
            }
        }
        ranks.insert(peer.clone(), rank);
    }
    ranks.extend(peers.into_iter().filter(|measured| measured.is_demoted).map(|measured| (measured.peer, rank)));
    ranks
}

impl Peers {
    /// Returns the round-trip time to a peer, once it has answered enough calls.
    pub fn round_trip(&self, peer: &NodeName) -> Option<Duration> {
        self.link(peer)?.distance.lock().round_trip()
    }

    /// Returns the time within which more than half of the reachable peers answer, which is about as many as a limit
    /// needs.
    pub fn median_round_trip(&self) -> Duration {
        let reachable = self.names().into_iter().filter(|peer| self.status(peer).reachable);
        let mut times: Vec<_> = reachable.filter_map(|peer| self.round_trip(&peer)).collect();
        times.sort();
        times.get(times.len() / 2).copied().unwrap_or_default()
    }

    /// Returns each peer's rank by distance. The nearest have rank 0.
    pub fn distance_ranks(&self) -> BTreeMap<NodeName, usize> {
        let links = self.0.read();
        let now = Instant::now();
        let measured = links.iter().map(|(peer, link)| {
            let distance = link.distance.lock();
            Measured { peer: peer.clone(), round_trip: distance.round_trip(), is_demoted: distance.is_demoted(now) }
        });
        rank(measured.collect())
    }

    /// Suspends the preference for the peers that have failed a session: those that were `missing`, and the one that
    /// `refusal` names. A peer could otherwise attract every request by answering only cheap calls.
    pub fn demote(&self, missing: &[NodeName], refusal: &Refusal) {
        let is_at_fault = refusal.reason.is_of_the_node()
            || matches!(refusal.reason, Reason::ProtocolViolation | Reason::SessionAborted | Reason::InDoubt);
        let named = refusal.metadata.get("node").filter(|_| is_at_fault).and_then(|name| NodeName::parse(name).ok());
        for link in missing.iter().chain(&named).filter_map(|peer| self.link(peer)) {
            link.distance.lock().failed_at = Some(Instant::now());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// The ranks of peers with these round-trip times, in the given order.
    fn ranks(times: &[Option<Duration>], demoted: Option<usize>) -> Vec<usize> {
        let measured = times.iter().enumerate().map(|(i, round_trip)| Measured {
            peer: NodeName::parse(&format!("node-{i}")).unwrap(),
            round_trip: *round_trip,
            is_demoted: demoted == Some(i),
        });
        rank(measured.collect()).into_values().collect()
    }

    #[test]
    fn round_trip_is_the_fastest_call_of_two_periods() {
        let mut distance = Distance::default();
        let start = Instant::now();
        let mut call = |at: Duration, time: Duration| {
            distance.record(start + at, start + at + time);
            distance.round_trip()
        };
        for _ in 1..SAMPLES_MIN {
            assert_eq!(call(Duration::ZERO, 900 * MS), None);
        }
        assert_eq!(call(PERIOD / 2, 20 * MS), Some(20 * MS));
        assert_eq!(call(PERIOD / 2, 700 * MS), Some(20 * MS), "a wait for the disk does not count");
        assert_eq!(call(PERIOD * 2, 150 * MS), Some(20 * MS));
        assert_eq!(call(PERIOD * 4, 160 * MS), Some(150 * MS), "the route has changed");
    }

    #[test]
    fn peers_with_alike_times_share_a_rank() {
        let far = MARGIN * 8;
        assert_eq!(ranks(&[Some(MS), Some(MS + MARGIN), None], None), [0, 0, 0]);
        assert_eq!(ranks(&[Some(far), Some(MS), Some(far + far / 4), Some(far * 2), None], None), [1, 0, 1, 2, 0]);
        assert_eq!(ranks(&[Some(far), None], None), [0, 0]);
    }

    #[test]
    fn failure_suspends_the_preference_but_does_not_rank_equal_peers() {
        assert_eq!(ranks(&[Some(MS), Some(MS), Some(MARGIN * 8)], Some(0)), [1, 0, 1]);
        assert_eq!(ranks(&[Some(MS), Some(MS)], Some(0)), [0, 0]);
        let now = Instant::now();
        let distance = Distance { failed_at: Some(now), ..Distance::default() };
        assert!(distance.is_demoted(now + DEMOTED_FOR / 2) && !distance.is_demoted(now + DEMOTED_FOR));
    }
}
