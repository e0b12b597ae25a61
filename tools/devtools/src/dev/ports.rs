//! Free ports for the servers of a development cluster.

use anyhow::Context as _;
use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;

/// Linux assigns ports from 32768 upwards by itself. It could give one of those to another program while a node is
/// stopped, and the node would then not start.
const PORTS: Range<u16> = 10_000..20_000;

/// `count` different ports of 127.0.0.1 on which nothing listens.
pub fn find_free_ports(count: usize) -> anyhow::Result<Vec<u16>> {
    // Start at a random port. Otherwise two clusters that are created before either is started would get the same
    // ports.
    let start = rand::random_range(PORTS);
    let candidates = (start..PORTS.end).chain(PORTS.start..start);
    let ports: Vec<_> =
        candidates.filter(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok()).take(count).collect();
    anyhow::ensure!(ports.len() == count, "cannot find {count} free ports between {} and {}", PORTS.start, PORTS.end);
    Ok(ports)
}

/// One port of 127.0.0.1 on which nothing listens.
pub fn find_free_port() -> anyhow::Result<u16> {
    find_free_ports(1)?.pop().context("cannot find a free port")
}
