//! Threshold keys of this node: their records, and its shares, each opened once and kept until its key is retired.

use crate::wire::reply;
use std::collections::HashMap;
use std::sync::{Arc, PoisonError, RwLock};
use tally_domain::key::{KeyRecord, KeyState};
use tally_domain::ports::hsm::{Hsm, HsmError, SealingKeyId};
use tally_domain::ports::store::Store;
use tally_domain::{KeyName, NodeName, Reason, Refusal};
use tally_mpc::KeyShare;

/// A key as this node holds it.
#[derive(Debug, Clone)]
pub struct Held {
    /// The key's record.
    pub record: Arc<KeyRecord>,
    /// The key's state: only an active key signs.
    pub state: KeyState,
}

/// All keys of this node.
#[derive(Default)]
pub struct Keys {
    held: RwLock<HashMap<KeyName, Held>>,
    /// `None` for a share that must not be kept any more.
    shares: RwLock<HashMap<KeyName, Option<Arc<KeyShare>>>>,
}

impl Keys {
    /// Reads all keys from the store.
    ///
    /// # Errors
    /// When a stored record does not read.
    pub fn load(store: &dyn Store) -> Result<Self, Refusal> {
        let keys = Self::default();
        for row in store.keys()? {
            let record = KeyRecord::from_bytes(&row.record).map_err(|_| Reason::Tampered)?;
            keys.put(record, row.state);
        }
        Ok(keys)
    }

    /// Notes a key or its new state, after it is durable.
    pub fn put(&self, record: KeyRecord, state: KeyState) {
        let held = Held { record: Arc::new(record), state };
        self.held.write().unwrap_or_else(PoisonError::into_inner).insert(held.record.name.clone(), held);
    }

    /// One key.
    pub fn get(&self, name: &KeyName) -> Option<Held> {
        self.held.read().unwrap_or_else(PoisonError::into_inner).get(name).cloned()
    }

    /// All keys by name.
    pub fn all(&self) -> Vec<Held> {
        let mut all: Vec<Held> = self.held.read().unwrap_or_else(PoisonError::into_inner).values().cloned().collect();
        all.sort_by(|a, b| a.record.name.cmp(&b.record.name));
        all
    }

    /// This node's share of a key: from memory, or opened by the token and checked against the record (S-4.1).
    ///
    /// # Errors
    /// `HSM`, or `TAMPERED` when the sealed share or the record are not what was stored.
    pub async fn share(
        &self,
        record: &KeyRecord,
        me: &NodeName,
        store: &dyn Store,
        hsm: &dyn Hsm,
    ) -> Result<Arc<KeyShare>, Refusal> {
        if let Some(share) = self.shares.read().unwrap_or_else(PoisonError::into_inner).get(&record.name) {
            return Ok(share.clone().ok_or(Reason::KeyRetired)?);
        }
        let share = Arc::new(self.unseal(record, me, store, hsm).await?);
        let mut shares = self.shares.write().unwrap_or_else(PoisonError::into_inner);
        Ok(shares.entry(record.name.clone()).or_insert(Some(share)).clone().ok_or(Reason::KeyRetired)?)
    }

    /// Drops the opened share of a retired key, also one that the token is opening now. A running session drops its own when
    /// the store refuses its next step.
    pub fn close(&self, name: &KeyName) {
        self.shares.write().unwrap_or_else(PoisonError::into_inner).insert(name.clone(), None);
    }

    /// Like [`Self::share`], but always reads and opens the stored share, and does not keep it.
    ///
    /// # Errors
    /// [`NoShare`].
    pub async fn unseal(
        &self,
        record: &KeyRecord,
        me: &NodeName,
        store: &dyn Store,
        hsm: &dyn Hsm,
    ) -> Result<KeyShare, NoShare> {
        let row = store.key(&record.name).map_err(|e| NoShare::Store(e.into()))?;
        let row = row.ok_or(NoShare::Store(Reason::KeyNotFound.into()))?;
        let id = SealingKeyId::of(&record.name, record.epoch, &record.request_id);
        let aad = record.share_aad(me).0.to_vec();
        let bytes = hsm.open(id, aad, row.sealed_share).await.map_err(NoShare::Token)?;
        let share = KeyShare::from_bytes(&bytes).map_err(|_| NoShare::Damaged)?;
        let party = record.party(me).ok_or(NoShare::Damaged)?;
        if share.matches(record, party) { Ok(share) } else { Err(NoShare::Damaged) }
    }
}

/// Why a share cannot be opened.
#[derive(Debug)]
pub enum NoShare {
    /// The store cannot read the share, or has none.
    Store(Refusal),
    /// The token does not open the share.
    Token(HsmError),
    /// The share does not match the key's record.
    Damaged,
}

impl From<NoShare> for Refusal {
    fn from(no: NoShare) -> Self {
        match no {
            NoShare::Store(refusal) => refusal,
            NoShare::Token(error) => reply::of_hsm(&error),
            NoShare::Damaged => Reason::Tampered.into(),
        }
    }
}
