//! Relays connections from a follower to the owner replica, byte for byte. TLS terminates at the owner, so it
//! authenticates callers and peers directly.

use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncWriteExt as _, copy};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;

/// Maximum concurrent connections. This exceeds the limit of the owner, which closes silent connections.
const CONNECTIONS_MAX: usize = 4_096;

/// Timeout for connecting to the owner replica. It is short because replicas are in nearby data centres.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Relays each connection to the address that `target` finds in the latest `owner`. A change of owner closes the
/// relayed connections, so that no caller waits for a hung owner. Without an owner, new connections are closed
/// immediately.
pub async fn relay<T: Send + Sync + 'static>(
    listener: TcpListener,
    owner: watch::Receiver<T>,
    target: fn(&T) -> Option<String>,
) {
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let mut relays = JoinSet::new();
    loop {
        let Ok((caller, _)) = listener.accept().await else {
            // Out of descriptors, most likely.
            tokio::time::sleep(Duration::from_millis(50)).await;
            continue;
        };
        while relays.try_join_next().is_some() {}
        let mut owner = owner.clone();
        let (Some(address), Ok(permit)) = (target(&owner.borrow_and_update()), permits.clone().try_acquire_owned())
        else {
            continue;
        };
        relays.spawn(async move {
            tokio::select! {
                _ = owner.changed() => {}
                result = relay_connection(caller, &address) => drop(result.inspect_err(|error| tracing::debug!(%error, "a relayed connection failed"))),
            }
            drop(permit);
        });
    }
}

async fn relay_connection(mut caller: TcpStream, address: &str) -> std::io::Result<()> {
    let connect = async { TcpStream::connect(crate::dns::resolve(address).await?.as_slice()).await };
    let mut owner = tokio::time::timeout(CONNECT_TIMEOUT, connect).await??;
    caller.set_nodelay(true).and(owner.set_nodelay(true))?;
    let (mut from_caller, mut to_caller) = caller.split();
    let (mut from_owner, mut to_owner) = owner.split();
    let upstream = async {
        copy(&mut from_caller, &mut to_owner).await?;
        to_owner.shutdown().await?;
        std::future::pending().await
    };
    // The relay ends when the owner closes, so a caller cannot hold a slot with a half-open connection.
    tokio::select! {
        result = upstream => result,
        result = copy(&mut from_owner, &mut to_caller) => result.map(drop),
    }
}
