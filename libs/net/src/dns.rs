//! Resolves the addresses of peers. The system's resolver blocks a thread and cannot be cancelled, so each name has at
//! most one lookup in progress. If that is slow or fails, the previous result is used. An outdated address is harmless,
//! because TLS checks the peer's key.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io::{Error, Result};
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::Duration;

/// How long a lookup may take before the previous result is used. A working resolver needs milliseconds.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(250);

/// One entry for each address that a roster or a replica has named since startup.
static HOSTS: Mutex<BTreeMap<String, Arc<Host>>> = Mutex::new(BTreeMap::new());

#[derive(Default)]
struct Host {
    lookup: Arc<tokio::sync::Mutex<()>>,
    previous: Mutex<Option<Vec<SocketAddr>>>,
}

/// Resolves `host:port`.
///
/// # Errors
/// The resolver's error, if no lookup of this address has succeeded yet.
pub async fn resolve(address: &str) -> Result<Vec<SocketAddr>> {
    if let Ok(literal) = address.parse() {
        return Ok(vec![literal]);
    }
    let host = HOSTS.lock().entry(address.into()).or_default().clone();
    let address = address.to_owned();
    host.resolve(move || address.to_socket_addrs().map(Iterator::collect)).await
}

impl Host {
    async fn resolve(
        self: Arc<Self>,
        look_up: impl FnOnce() -> Result<Vec<SocketAddr>> + Send + 'static,
    ) -> Result<Vec<SocketAddr>> {
        let previous = self.previous.lock().clone();
        let current = async move {
            let guard = self.lookup.clone().lock_owned().await;
            let work = move || {
                let _guard = guard;
                look_up().inspect(|found| *self.previous.lock() = Some(found.clone()))
            };
            tokio::task::spawn_blocking(work).await.unwrap_or_else(|error| Err(Error::other(error)))
        };
        let Some(previous) = previous else { return current.await };
        Ok(tokio::time::timeout(LOOKUP_TIMEOUT, current).await.ok().and_then(Result::ok).unwrap_or(previous))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_resolver_that_hangs_gets_one_lookup_and_the_previous_address_is_used() {
        let host = Arc::<Host>::default();
        let address = SocketAddr::from(([127, 0, 0, 1], 1));
        host.clone().resolve(|| Err(Error::other("unknown"))).await.unwrap_err();
        assert_eq!(host.clone().resolve(move || Ok(vec![address])).await.unwrap(), [address]);
        let (_release, hang) = std::sync::mpsc::sync_channel(0);
        assert_eq!(host.clone().resolve(move || hang.recv().map_err(Error::other)).await.unwrap(), [address]);
        assert_eq!(host.resolve(|| Ok(Vec::new())).await.unwrap(), [address]);
    }
}
