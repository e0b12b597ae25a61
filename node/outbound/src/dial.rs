//! Opens TCP connections. A host name is resolved once, so the connection uses an address that was checked.

use crate::AddressFilter;
use anyhow::Context as _;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

/// The connect timeout per address, which leaves time to try the next one.
const ADDRESS_TIMEOUT: Duration = Duration::from_secs(4);

/// Connects to a host, if the filter permits all of its addresses.
///
/// # Errors
/// An error message for the operator.
pub async fn connect_directly(host: &str, port: u16, filter: &AddressFilter) -> anyhow::Result<TcpStream> {
    let found = lookup_host((host, port)).await.with_context(|| format!("cannot resolve {host}"))?;
    let addresses: Vec<_> = found.collect();
    addresses.iter().try_for_each(|address| filter.check(address.ip()))?;
    connect_any(&addresses).await.with_context(|| format!("cannot reach {}", authority(host, port)))
}

/// `host:port`, with an IPv6 address in brackets.
pub(crate) fn authority(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

pub(crate) async fn connect_any(addresses: &[SocketAddr]) -> std::io::Result<TcpStream> {
    let mut outcome = Err(std::io::ErrorKind::NotFound.into());
    for address in addresses {
        outcome = timeout(ADDRESS_TIMEOUT, TcpStream::connect(address))
            .await
            .unwrap_or_else(|timed_out| Err(timed_out.into()));
        if outcome.is_ok() {
            break;
        }
    }
    outcome.and_then(|tcp| tcp.set_nodelay(true).map(|()| tcp))
}
