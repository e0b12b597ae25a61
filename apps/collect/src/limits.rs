//! Limits on the submissions and connections of one visitor.

use crate::config::Config;
use http::HeaderMap;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The period for which submissions are counted. The form's text `too_many_attempts` names it.
pub const WINDOW: Duration = Duration::from_secs(10 * 60);

/// The number of attempt counters, which take 2 MiB. Visitors whose hashes collide share one. Unlike a map with
/// eviction, this table cannot be filled or flushed by someone who has many addresses.
const COUNTERS: usize = 1 << 20;

/// Maximum open connections. It fits into the usual limit of 1,024 file descriptors.
const CONNECTIONS_MAX: usize = 900;

/// Maximum open connections of one visitor. A browser opens up to six.
const VISITOR_CONNECTIONS_MAX: usize = 64;

/// An IPv4 address, or an IPv6 /64 network, because one subscriber has at least that many IPv6 addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Visitor(IpAddr);

impl Visitor {
    fn at(address: IpAddr) -> Self {
        Self(match address.to_canonical() {
            IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 64)).into(),
            address @ IpAddr::V4(_) => address,
        })
    }

    /// The sender of a request. Each trusted proxy has appended its own peer to `X-Forwarded-For`, so the last entry
    /// that is not a trusted proxy is the visitor. The visitor may have written any entry before that one.
    pub fn of(config: &Config, peer: IpAddr, headers: &HeaderMap) -> Self {
        let lines = headers.get_all("x-forwarded-for").iter();
        let mut entries = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b',')).rev();
        let mut address = peer.to_canonical();
        while config.is_trusted_proxy(address)
            && let Some(previous) = entries.next().and_then(parse_address)
        {
            address = previous.to_canonical();
        }
        Self::at(address)
    }
}

fn parse_address(entry: &[u8]) -> Option<IpAddr> {
    let entry = std::str::from_utf8(entry).ok()?.trim();
    entry.parse().ok().or_else(|| Some(entry.parse::<SocketAddr>().ok()?.ip()))
}

/// Counts each visitor's submissions in the current window.
pub struct Attempts {
    max: u16,
    window_start: Instant,
    /// Has a random key, so that nobody can choose an address that shares a victim's counter.
    hasher: RandomState,
    counters: Vec<u16>,
}

impl Attempts {
    pub fn new(max: u16, now: Instant) -> Self {
        Self { max, window_start: now, hasher: RandomState::new(), counters: vec![0; COUNTERS] }
    }

    /// Changes the limit, and keeps the counts.
    pub fn set_max(&mut self, max: u16) {
        self.max = max;
    }

    /// Counts a submission, and returns whether it is within the limit.
    pub fn admit(&mut self, visitor: Visitor, now: Instant) -> bool {
        if now.duration_since(self.window_start) >= WINDOW {
            *self = Self::new(self.max, now);
        }
        let index = self.hasher.hash_one(visitor) as usize % COUNTERS;
        self.counters.get_mut(index).filter(|count| **count < self.max).map(|count| *count += 1).is_some()
    }
}

/// The number of open connections of each visitor that has any.
#[derive(Clone, Default)]
pub struct Connections(Arc<Mutex<HashMap<Visitor, usize>>>);

/// An open connection, which is counted until this value is dropped.
pub struct Slot(Connections, Visitor);

impl Connections {
    /// Returns `None` if the connection must be closed. A trusted proxy may use all connections.
    pub fn admit(&self, config: &Config, peer: IpAddr) -> Option<Slot> {
        let visitor = Visitor::at(peer);
        let mut open = self.0.lock();
        let has_room = open.get(&visitor).is_none_or(|count| *count < VISITOR_CONNECTIONS_MAX);
        if open.values().sum::<usize>() >= CONNECTIONS_MAX
            || !(has_room || config.is_trusted_proxy(peer.to_canonical()))
        {
            return None;
        }
        *open.entry(visitor).or_default() += 1;
        Some(Slot(self.clone(), visitor))
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let Self(Connections(open), visitor) = self;
        let mut open = open.lock();
        if let Some(count) = open.remove(visitor).filter(|count| *count > 1) {
            open.insert(*visitor, count - 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::tests::EXAMPLE;

    fn at(address: &str) -> Visitor {
        Visitor::at(address.parse().unwrap())
    }

    #[test]
    fn forwarded_address_counts_only_from_a_trusted_proxy() {
        let config = Config::parse(EXAMPLE.as_bytes()).unwrap();
        for (peer, lines, visitor) in [
            ("192.0.2.1", &["192.0.2.9"][..], "192.0.2.1"),
            ("127.0.0.1", &[], "127.0.0.1"),
            ("::ffff:127.0.0.1", &["192.0.2.9, 192.0.2.1"], "192.0.2.1"),
            ("127.0.0.1", &["192.0.2.9", "é, 192.0.2.1:4711, 10.0.4.7"], "192.0.2.1"),
            ("127.0.0.1", &["192.0.2.9, unknown"], "127.0.0.1"),
            ("127.0.0.1", &["2001:db8:0:1:2:3:4:5"], "2001:db8:0:1::"),
        ] {
            let header = |line: &&str| ("x-forwarded-for".parse().unwrap(), line.parse().unwrap());
            let headers: HeaderMap = lines.iter().map(header).collect();
            assert_eq!(Visitor::of(&config, peer.parse().unwrap(), &headers).0.to_string(), visitor, "{lines:?}");
        }
    }

    #[test]
    fn attempts_are_counted_per_network_and_window() {
        let start = Instant::now();
        let mut attempts = Attempts::new(2, start);
        let network = ["2001:db8::1", "2001:db8::2", "2001:db8::3"];
        assert_eq!(network.map(|address| attempts.admit(at(address), start)), [true, true, false]);
        // One other address could share the counter by chance.
        assert!(["2001:db8:0:1::1", "192.0.2.1"].iter().any(|address| attempts.admit(at(address), start)));
        assert!(!attempts.admit(at("2001:db8::1"), start + WINDOW / 2));
        assert!(attempts.admit(at("2001:db8::1"), start + WINDOW));
    }

    #[test]
    fn connections_are_bounded_per_visitor_and_in_total() {
        let config = Config::parse(EXAMPLE.as_bytes()).unwrap();
        let connections = Connections::default();
        let open =
            |peer: &str| Vec::from_iter(std::iter::from_fn(|| connections.admit(&config, peer.parse().unwrap())));
        let slots = [open("192.0.2.1"), open("127.0.0.1"), open("192.0.2.2")];
        assert_eq!(slots.each_ref().map(Vec::len), [64, CONNECTIONS_MAX - 64, 0]);
        drop(slots);
        assert!(connections.0.lock().is_empty());
    }
}
