//! Finds and caches the home node of each HSM key: the only node that can sign or wrap with it.

use crate::client::Client;
use crate::error::ClientError;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use tally_domain::KeyName;

/// Maximum number of cached keys. A cache miss costs one extra call.
const CACHE_ENTRIES_MAX: usize = 1_024;

/// Endpoints by key; shared by the clones of a client.
#[derive(Debug, Clone, Default)]
pub(crate) struct HomeCache(Arc<Mutex<HashMap<KeyName, Arc<str>>>>);

impl Client {
    /// As [`Client::at_home_of`], but first finds the token domain's home node if necessary.
    pub(crate) async fn find_home(&self, domain: &KeyName) -> Result<Self, ClientError> {
        if self.at_home_of(domain).is_none() {
            // Only the home node answers this call.
            Box::pin(self.domain(domain)).await?;
        }
        self.at_home_of(domain).ok_or(ClientError::Deadline { endpoint: "the home node".into() })
    }
}

impl HomeCache {
    /// The endpoint that last answered for the key.
    pub(crate) fn get(&self, key: &KeyName) -> Option<Arc<str>> {
        self.0.lock().get(key).cloned()
    }

    /// Remembers the endpoint that answered for the key.
    pub(crate) fn insert(&self, key: &KeyName, endpoint: &Arc<str>) {
        let mut homes = self.0.lock();
        if homes.len() >= CACHE_ENTRIES_MAX {
            homes.clear();
        }
        homes.insert(key.clone(), endpoint.clone());
    }
}
