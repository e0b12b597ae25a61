//! Connects to a host name with several addresses, such as a node with replicas. One address may be unreachable, or
//! accept and then hang, so each new connection starts at a different address.

use hyper_util::rt::TokioIo;
use std::io::{Error, ErrorKind};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::net::{TcpStream, lookup_host};
use tonic::codegen::http::Uri;
use tonic::codegen::{BoxFuture, Service};

/// Connect timeout for every address but the last.
const ADDRESS_TIMEOUT: Duration = Duration::from_secs(1);

/// Makes the TCP connections of one endpoint.
pub(crate) struct Dialer {
    /// Rotating index of the address to try first.
    next: usize,
}

impl Dialer {
    /// Starts at a random address, which distributes clients across the replicas.
    pub(crate) fn new() -> Self {
        Self { next: getrandom::u32().unwrap_or_default() as usize }
    }
}

impl Service<Uri> for Dialer {
    type Response = TokioIo<TcpStream>;
    type Error = Error;
    type Future = BoxFuture<Self::Response, Error>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        self.next = self.next.wrapping_add(1);
        let first = self.next;
        Box::pin(async move {
            let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
            let mut addresses: Vec<_> = lookup_host((host, uri.port_u16().unwrap_or(443))).await?.collect();
            // Sort first, because DNS servers reorder the addresses.
            addresses.sort();
            let before = first.checked_rem(addresses.len()).unwrap_or_default();
            addresses.rotate_left(before);
            let (last, others) = addresses
                .split_last()
                .ok_or_else(|| Error::new(ErrorKind::NotFound, "the host name resolves to no address"))?;
            for address in others {
                if let Ok(Ok(tcp)) = tokio::time::timeout(ADDRESS_TIMEOUT, TcpStream::connect(address)).await {
                    return ready(tcp);
                }
            }
            ready(TcpStream::connect(last).await?)
        })
    }
}

fn ready(tcp: TcpStream) -> Result<TokioIo<TcpStream>, Error> {
    tcp.set_nodelay(true).map(|()| TokioIo::new(tcp))
}
