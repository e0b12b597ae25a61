//! Ports for servers that tests start.

use std::net::TcpListener;
use std::ops::Range;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// Linux assigns ports from 32768 upwards by itself, and could do so between our choice and the server's start.
/// `tally dev` chooses below 20000.
const PORTS: Range<u16> = 20_000..32_000;

/// A free port of 127.0.0.1, which no other test gets while this process runs, even while its server is stopped.
pub fn free_port() -> u16 {
    let try_reserve = |port: &u16| {
        // An abstract socket is a machine-wide lock that the kernel releases when the process ends (unix(7)).
        let name = SocketAddr::from_abstract_name(format!("tally-test-port-{port}")).unwrap();
        let Ok(lock) = UnixDatagram::bind_addr(&name) else { return false };
        std::mem::forget(lock);
        TcpListener::bind(("127.0.0.1", *port)).is_ok()
    };
    // A random start keeps a port from being reused while the processes of a finished test are still exiting.
    let start = rand::random_range(PORTS);
    (start..PORTS.end).chain(PORTS.start..start).find(try_reserve).expect("no port is free")
}
