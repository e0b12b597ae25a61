//! Connects to a name with several addresses, as a node's replicas have. One of them may be gone, or accept and then
//! hang.

use futures_util::future::select_ok;
use std::io::{Error, ErrorKind, Result};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::TcpStream;

/// Delay before the next address is tried in parallel (RFC 8305, section 5).
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// The first connection whose `handshake` succeeds.
///
/// # Errors
/// The last attempt's error, if all fail.
pub async fn connect_first<T, F: Future<Output = Result<T>>>(
    addresses: impl Iterator<Item = SocketAddr>,
    handshake: impl Fn(TcpStream) -> F,
) -> Result<T> {
    let handshake = &handshake;
    let attempt = |(index, address): (u32, SocketAddr)| {
        Box::pin(async move {
            if index > 0 {
                tokio::time::sleep(ATTEMPT_DELAY * index).await;
            }
            let tcp = TcpStream::connect(address).await?;
            tcp.set_nodelay(true)?;
            handshake(tcp).await
        })
    };
    let attempts: Vec<_> = (0..).zip(addresses).map(attempt).collect();
    if attempts.is_empty() {
        return Err(Error::new(
            ErrorKind::NotFound,
            "the host name has no address; check DNS and the configured address",
        ));
    }
    select_ok(attempts).await.map(|(connected, _)| connected)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    #[tokio::test]
    async fn address_that_accepts_and_hangs_does_not_block_trying_the_next() {
        let hung = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let healthy = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addresses = [hung.local_addr().unwrap(), healthy.local_addr().unwrap()];
        tokio::spawn(async move { healthy.accept().await.unwrap().0.write_u8(7).await });
        assert_eq!(
            connect_first(addresses.into_iter(), |mut tcp| async move { tcp.read_u8().await }).await.unwrap(),
            7
        );
    }
}
