//! An in-memory copy of the stored versions of this node's own KEKs (key-encryption keys).
//!
//! The transfer key is shared by the primary and standby HSMs. KEK versions are wrapped under it to be copied to the
//! standby.

use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use tally_domain::{KekState, KekVersion, KeyName, Refusal};
use tally_ports::hsm::KekId;
use tally_ports::store::Store;

#[derive(Default)]
pub struct Keks {
    versions: RwLock<HashMap<KeyName, Arc<Vec<KekVersion>>>>,
    /// Keys, wrapped by the transfer key, whose presence in the standby HSM has not been confirmed since startup.
    untransferred: Mutex<BTreeMap<KekId, StandbyCopy>>,
    change_lock: tokio::sync::Mutex<()>,
}

/// A key to be copied to the standby HSM.
#[derive(Debug, Clone)]
pub struct StandbyCopy {
    pub kek: KeyName,
    pub version: KekVersion,
    /// The version's key, wrapped by the transfer key.
    pub wrapped: Vec<u8>,
}

impl Keks {
    /// Reads all versions from the store.
    ///
    /// # Errors
    /// When they cannot be read.
    pub fn load(store: &dyn Store) -> Result<Self, Refusal> {
        let keks = Self::default();
        for row in store.kek_versions(None)? {
            keks.put(&row.kek, row.version, row.wrapped_for_standby);
        }
        Ok(keks)
    }

    pub fn versions(&self, kek: &KeyName) -> Arc<Vec<KekVersion>> {
        self.versions.read().get(kek).cloned().unwrap_or_default()
    }

    pub fn all(&self) -> Vec<(KeyName, KekVersion)> {
        let all = self.versions.read();
        all.iter().flat_map(|(kek, versions)| versions.iter().map(|v| (kek.clone(), *v))).collect()
    }

    pub fn newest(&self) -> Vec<(KeyName, KekVersion)> {
        let all = self.versions.read();
        all.iter().filter_map(|(kek, versions)| Some((kek.clone(), *versions.last()?))).collect()
    }

    /// Notes a version or its new state, after it is durable.
    pub fn put(&self, kek: &KeyName, version: KekVersion, standby_copy: Option<Vec<u8>>) {
        if let Some(wrapped) =
            standby_copy.filter(|_| !matches!(version.state, KekState::Destroying | KekState::Destroyed))
        {
            let standby_copy = StandbyCopy { kek: kek.clone(), version, wrapped };
            self.untransferred.lock().insert(version.id, standby_copy);
        }
        let mut all = self.versions.write();
        let versions = Arc::make_mut(all.entry(kek.clone()).or_default());
        match versions.iter_mut().find(|v| v.number == version.number) {
            Some(existing) => *existing = version,
            None => versions.push(version),
        }
    }

    /// Takes the lock that serializes changes of versions, so that each sees the result of the previous one.
    pub async fn change_lock(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.change_lock.lock().await
    }

    /// Returns a key that the standby HSM is not known to hold, from a KEK for which `is_eligible` returns `true`.
    pub fn untransferred(&self, is_eligible: impl Fn(&KeyName) -> bool) -> Option<StandbyCopy> {
        let untransferred = self.untransferred.lock();
        untransferred.values().find(|standby_copy| is_eligible(&standby_copy.kek)).cloned()
    }

    /// Removes a key from the transfer queue, because the standby HSM holds it or never will.
    pub fn mark_transferred(&self, id: KekId) {
        self.untransferred.lock().remove(&id);
    }
}
