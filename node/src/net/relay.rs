//! Passes connections from a follower on to the owner, byte for byte. TLS ends at the owner, so callers and peers are who
//! they are.

use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncWriteExt as _, copy};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;

/// Connections at once: more than the owner keeps, which closes those that say nothing.
const CONNECTIONS_MAX: usize = 4_096;

/// Replicas are in one or a few data centres.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Passes each connection to the address that `target` finds in the latest `owner`. When the owner changes, its
/// connections end, so that nobody waits for one that hangs. Without an owner new ones are closed at once.
pub async fn relay<T: Send + Sync + 'static>(
    listener: TcpListener,
    owner: watch::Receiver<T>,
    target: fn(&T) -> Option<String>,
) {
    let (room, mut passing) = (Arc::new(Semaphore::new(CONNECTIONS_MAX)), JoinSet::new());
    loop {
        let Ok((caller, _)) = listener.accept().await else {
            // Out of descriptors, most likely.
            tokio::time::sleep(Duration::from_millis(50)).await;
            continue;
        };
        while passing.try_join_next().is_some() {}
        let mut owner = owner.clone();
        let (Some(address), Ok(place)) = (target(&owner.borrow_and_update()), room.clone().try_acquire_owned()) else {
            continue;
        };
        passing.spawn(async move {
            tokio::select! {
                _ = owner.changed() => {}
                ended = pass(caller, &address) => drop(ended.inspect_err(|error| tracing::debug!(%error, "a connection ends"))),
            }
            drop(place);
        });
    }
}

async fn pass(mut caller: TcpStream, address: &str) -> std::io::Result<()> {
    let mut owner = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await??;
    caller.set_nodelay(true).and(owner.set_nodelay(true))?;
    let ((mut from_caller, mut to_caller), (mut from_owner, mut to_owner)) = (caller.split(), owner.split());
    let asks = async {
        copy(&mut from_caller, &mut to_owner).await?;
        to_owner.shutdown().await?;
        std::future::pending().await
    };
    // The owner says when it is over: a caller that keeps its half open holds no place.
    tokio::select! {
        broken = asks => broken,
        answered = copy(&mut from_owner, &mut to_caller) => answered.map(drop),
    }
}
