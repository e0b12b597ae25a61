//! The addresses of a recorded cluster. They are fixed, because its roster contains them.

use crate::harness::released;
use std::io::{ErrorKind, Read as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream};

/// The port of 0.1.0 and 0.2.0. It is below the ephemeral range.
const FIRST_PORT: u16 = 20_101;

/// An unusual loopback address, which no other test uses.
pub fn host(node: usize) -> Ipv4Addr {
    Ipv4Addr::new(127, 84, 76, u8::try_from(node + 1).unwrap())
}

/// Each release after 0.2.0 has its own port, so that its test can run beside the others.
fn port(version: &str) -> u16 {
    let position = released::VERSIONS.lines().position(|listed| listed == version).unwrap();
    FIRST_PORT + u16::try_from(position.saturating_sub(1)).unwrap()
}

pub fn address(version: &str, node: usize) -> String {
    format!("{}:{}", host(node), port(version))
}

/// Waits for exclusive use of a release's addresses, because another test or checkout may be using them. The wait has
/// no timeout, because it can last for several whole tests.
pub fn lock(version: &str) -> TcpListener {
    let address = address(version, 99);
    loop {
        match TcpListener::bind(&address) {
            Ok(listener) => return listener,
            Err(error) => assert_eq!(error.kind(), ErrorKind::AddrInUse, "{address}"),
        }
        // The holder never accepts the connection, so the read ends when it closes its listener.
        let _ = TcpStream::connect(&address).and_then(|mut holder| holder.read_exact(&mut [0]));
    }
}
