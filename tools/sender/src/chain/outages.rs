//! Remembers the endpoints that state their heads, but hang or break down in other calls.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::time::{Duration, Instant};
use tally_chain_rpc::{Endpoint, RpcError};

/// How long such an endpoint is avoided. Trying it again can cost a timeout of 20 seconds.
const AVOIDED_FOR: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Outages(Mutex<HashMap<String, (Instant, RpcError)>>);

impl Outages {
    pub(super) fn note(&self, error: &RpcError) {
        if error.is_unavailable() {
            self.0.lock().insert(error.endpoint.clone(), (Instant::now(), error.clone()));
        }
    }

    pub(super) fn recent(&self, endpoint: &Endpoint) -> Option<RpcError> {
        let (at, error) = self.0.lock().get(endpoint.name()).cloned()?;
        (at.elapsed() < AVOIDED_FOR).then_some(error)
    }
}
