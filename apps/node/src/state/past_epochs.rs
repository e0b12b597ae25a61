//! Caches the past epochs of keys whose holders have changed.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use tally_domain::key::KeyRecord;
use tally_domain::{KeyName, Refusal, RequestId};
use tally_ports::store::{EpochRow, Store, UNTIL_COPIED};

/// The cache, by key.
#[derive(Default)]
pub struct PastEpochs {
    reshared: Mutex<HashMap<KeyName, Arc<[EpochRow]>>>,
}

impl PastEpochs {
    /// Returns a key's past epochs that ended with a change of holders or threshold. Every signature needs this, so it
    /// is cached.
    ///
    /// # Errors
    /// `STORAGE`, `TAMPERED`.
    pub fn reshared(&self, key: &KeyName, store: &dyn Store) -> Result<Arc<[EpochRow]>, Refusal> {
        let mut all = crate::blocking::lock(&self.reshared);
        if let Some(rows) = all.get(key) {
            return Ok(rows.clone());
        }
        let rows = store.key_epochs(key)?.into_iter().filter(|row| row.query_until().is_some()).collect();
        Ok(all.entry(key.clone()).or_insert(rows).clone())
    }

    /// Returns the key's earlier records whose holders may have signed a request without any node of the current signer
    /// sets.
    ///
    /// # Errors
    /// `STORAGE`, `TAMPERED`.
    pub fn former_holders(
        &self,
        key: &KeyName,
        request: RequestId,
        store: &dyn Store,
    ) -> Result<Vec<KeyRecord>, Refusal> {
        let reshared = self.reshared(key, store)?;
        let Some(any) = reshared.first() else { return Ok(Vec::new()) };
        let first_seen = store.request(&any.record.tenant, &request)?.map(|row| row.reserved_id.at);
        // If the request ID was copied from a peer, it was first used before this node's row was written, at an unknown
        // time.
        let first_seen =
            if store.inherited_request((&any.record.tenant, &request))?.is_some() { None } else { first_seen };
        Ok(reshared.iter().filter(|row| first_seen <= row.query_until()).map(|row| row.record.clone()).collect())
    }

    /// Returns the key's earlier records from whose holders this node has not copied all request IDs yet.
    ///
    /// # Errors
    /// `STORAGE`, `TAMPERED`.
    pub fn not_copied(&self, key: &KeyName, store: &dyn Store) -> Result<Vec<KeyRecord>, Refusal> {
        let reshared = self.reshared(key, store)?;
        let not_copied = reshared.iter().filter(|row| row.query_until() == Some(UNTIL_COPIED));
        Ok(not_copied.map(|row| row.record.clone()).collect())
    }

    /// Invalidates the cache of [`Self::reshared`] for a key.
    pub fn invalidate(&self, key: &KeyName) {
        crate::blocking::lock(&self.reshared).remove(key);
    }
}
