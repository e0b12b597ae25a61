//! Free ports for the servers of a development cluster.

use anyhow::Context as _;
use rustix::net::{AddressFamily, SocketFlags, SocketType, sockopt};
use std::io;
use std::net::{Ipv4Addr, Shutdown, SocketAddrV4, TcpListener, TcpStream};
use std::ops::Range;

/// Linux assigns ports from 32768 upwards by itself. It could give one of those to another program while a node is
/// stopped, and the node would then not start.
const PORTS: Range<u16> = 10_000..20_000;

/// `count` different ports of 127.0.0.1 on which nothing listens. Each is reserved, so that its server has time to
/// start.
pub fn find_free_ports(count: usize) -> anyhow::Result<Vec<u16>> {
    // Start at a random port. Otherwise a cluster would get the ports of one that is stopped.
    let start = rand::random_range(PORTS);
    let candidates = (start..PORTS.end).chain(PORTS.start..start);
    let ports: Vec<_> = candidates.filter(|port| reserve(*port).is_ok()).take(count).collect();
    anyhow::ensure!(ports.len() == count, "cannot find {count} free ports between {} and {}", PORTS.start, PORTS.end);
    Ok(ports)
}

/// One port of 127.0.0.1 on which nothing listens.
pub fn find_free_port() -> anyhow::Result<u16> {
    find_free_ports(1)?.pop().context("cannot find a free port")
}

/// Leaves a closed connection on a free port, which Linux keeps in the state TIME_WAIT for a minute, even if this
/// process ends. Meanwhile no process can reserve the port again. A server can listen on it, because it sets
/// `SO_REUSEADDR`.
fn reserve(port: u16) -> io::Result<()> {
    // Without `SO_REUSEADDR`, this fails if the port is in use or reserved.
    let address = SocketAddrV4::new(Ipv4Addr::LOCALHOST, port);
    let socket = rustix::net::socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
    rustix::net::bind(&socket, &address)?;

    // The connection inherits the option. Linux lets a server share the port only if both have it (socket(7)).
    sockopt::set_socket_reuseaddr(&socket, true)?;
    rustix::net::listen(&socket, 1)?;

    // The side that closes first enters TIME_WAIT.
    let _client = TcpStream::connect(address)?;
    let (accepted, _) = TcpListener::from(socket).accept()?;
    accepted.shutdown(Shutdown::Write)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chosen_port_is_not_chosen_again_before_its_server_starts() {
        let port = find_free_port().unwrap();
        assert_eq!(reserve(port).unwrap_err().kind(), io::ErrorKind::AddrInUse);
        TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
    }
}
