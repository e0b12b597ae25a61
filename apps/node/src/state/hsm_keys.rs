//! Keys in HSMs as this node knows them: its own, and those that other nodes have announced.

use crate::telemetry::causes::tampered;
use parking_lot::{Mutex, RwLock};
use prost::Message as _;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use tally_domain::hsm_key::HsmKeyCertificate;
use tally_domain::key::KeyState;
use tally_domain::roster::Roster;
use tally_domain::{HsmKeyRecord, KeyName, Material, NodeName, Refusal, Tenant};
use tally_ports::store::Store;

/// A key in an HSM as this node knows it.
#[derive(Debug, Clone)]
pub struct HsmKeyEntry {
    pub record: Arc<HsmKeyRecord>,
    /// The quorum certificate, once a majority of nodes has signed the record.
    pub certificate: Option<Arc<HsmKeyCertificate>>,
}

impl HsmKeyEntry {
    /// Active, and able to sign, once a majority of nodes has confirmed the key's name; pending until then.
    pub fn state(&self) -> KeyState {
        if self.certificate.is_some() { KeyState::Active } else { KeyState::Pending }
    }

    /// Whether the home node's present machine has created the key, as its signature in the certificate shows.
    pub fn is_of_present_machine(&self, roster: &Roster) -> bool {
        let mut signed_records = self.certificate.iter().flat_map(|certificate| &certificate.signed_records);
        signed_records.any(|signed| HsmKeyRecord::verify(signed, roster).is_ok_and(|(by, _)| by == self.record.home))
    }

    /// Whether this is a token domain, which shares the namespace of keys but is not a key.
    pub fn is_domain(&self) -> bool {
        matches!(self.record.material, Material::Tokens { .. })
    }
}

#[derive(Default)]
pub struct HsmKeys {
    entries: RwLock<HashMap<KeyName, HsmKeyEntry>>,
    /// Which peers have answered the announcement of an active key since this start.
    acknowledged: Mutex<HashSet<(KeyName, NodeName)>>,
}

impl HsmKeys {
    /// Reads all keys from the store.
    ///
    /// # Errors
    /// When a stored record or quorum certificate cannot be read.
    pub fn load(store: &dyn Store) -> Result<Self, Refusal> {
        let keys = Self::default();
        for row in store.hsm_keys()? {
            let record = HsmKeyRecord::from_bytes(&row.record).map_err(tampered("a key's record"))?;
            let certificate = row.certificate.map(|bytes| HsmKeyCertificate::decode(bytes.as_slice())).transpose();
            keys.put(record, certificate.map_err(tampered("a key's certificate"))?);
        }
        Ok(keys)
    }

    /// Notes a key or its certificate, after it is durable.
    pub fn put(&self, record: HsmKeyRecord, certificate: Option<HsmKeyCertificate>) -> HsmKeyEntry {
        let entry = HsmKeyEntry { record: Arc::new(record), certificate: certificate.map(Arc::new) };
        let mut all = self.entries.write();
        match all.get(&entry.record.name) {
            // The certificate that was noted first is durable, too: keep it.
            Some(existing) if existing.certificate.is_some() => existing.clone(),
            _ => {
                all.insert(entry.record.name.clone(), entry.clone());
                entry
            }
        }
    }

    pub fn get(&self, name: &KeyName) -> Option<HsmKeyEntry> {
        self.entries.read().get(name).cloned()
    }

    pub fn get_for_tenant(&self, tenant: &Tenant, name: &KeyName) -> Option<HsmKeyEntry> {
        self.get(name).filter(|entry| entry.record.tenant == *tenant)
    }

    /// All keys by name.
    pub fn all(&self) -> Vec<HsmKeyEntry> {
        let entries = self.entries.read();
        let mut all: Vec<HsmKeyEntry> = entries.values().cloned().collect();
        all.sort_by(|a, b| a.record.name.cmp(&b.record.name));
        all
    }

    /// Whether a peer has answered the announcement of an active key.
    pub fn has_acknowledged(&self, key: &KeyName, peer: &NodeName) -> bool {
        self.acknowledged.lock().contains(&(key.clone(), peer.clone()))
    }

    /// Forgets a peer's responses, so that every key is announced to it again.
    pub fn forget(&self, peer: &NodeName) {
        self.acknowledged.lock().retain(|(_, by)| by != peer);
    }

    /// Notes that a peer has answered the announcement of an active key.
    pub fn record_ack(&self, key: &KeyName, peer: &NodeName) {
        self.acknowledged.lock().insert((key.clone(), peer.clone()));
    }
}
