//! This node's threshold keys: their records and its shares. A share is decrypted once and cached until it is replaced
//! or its key is retired.

use crate::wire::reply;
use std::collections::HashMap;
use std::sync::{Arc, PoisonError, RwLock};
use tally_domain::key::{KeyRecord, KeyState};
use tally_domain::ports::hsm::{Hsm, HsmError, SealingKeyId};
use tally_domain::ports::store::Store;
use tally_domain::{Epoch, KeyName, NodeName, Reason, Refusal, SecretBytes};
use tally_mpc::{BareShare, KeyShare};
use tally_signer::shares::check_epoch;

/// A key as this node holds it.
#[derive(Debug, Clone)]
pub struct Held {
    /// The key's record.
    pub record: Arc<KeyRecord>,
    /// The key's state: only an active key signs.
    pub state: KeyState,
}

type OpenShare = (Epoch, Arc<KeyShare>);

/// All keys of this node.
#[derive(Default)]
pub struct Keys {
    held: RwLock<HashMap<KeyName, Held>>,
    /// `None` for a share that must not be kept any more.
    shares: RwLock<HashMap<KeyName, Option<OpenShare>>>,
}

impl Keys {
    /// Reads all keys from the store.
    ///
    /// # Errors
    /// When a stored record cannot be read.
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

    /// Notes the record of a key that this node has not stored, unless it has learnt of the key meanwhile.
    pub fn put_unless_known(&self, record: KeyRecord) -> Held {
        let mut all = self.held.write().unwrap_or_else(PoisonError::into_inner);
        all.entry(record.name.clone()).or_insert(Held { record: Arc::new(record), state: KeyState::Active }).clone()
    }

    /// Records a key's new epoch, after it is durable, and drops the old epoch's decrypted share.
    pub fn switch(&self, record: &KeyRecord) {
        self.put(record.clone(), KeyState::Active);
        let mut shares = self.shares.write().unwrap_or_else(PoisonError::into_inner);
        shares.retain(|name, open| *name != record.name || open.is_none());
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

    /// Returns this node's share of a key from the cache, or decrypts it with the HSM and checks it against the record
    /// (S-4.1).
    ///
    /// # Errors
    /// `HSM`, or `TAMPERED` when the encrypted share or the record has been altered.
    pub async fn share(
        &self,
        record: &KeyRecord,
        me: &NodeName,
        store: &dyn Store,
        hsm: &dyn Hsm,
    ) -> Result<Arc<KeyShare>, Refusal> {
        match self.shares.read().unwrap_or_else(PoisonError::into_inner).get(&record.name) {
            Some(None) => return Err(Reason::KeyRetired.into()),
            Some(Some((epoch, share))) if *epoch == record.epoch => return Ok(share.clone()),
            Some(Some(_)) | None => {}
        }
        let share = Arc::new(self.unseal(record, me, store, hsm).await?);
        let mut shares = self.shares.write().unwrap_or_else(PoisonError::into_inner);
        // Do not cache a share that was replaced or retired while the HSM decrypted it.
        check_epoch(&self.get(&record.name).ok_or(Reason::KeyNotFound)?.record, record.epoch)?;
        if matches!(shares.get(&record.name), Some(None)) {
            return Err(Reason::KeyRetired.into());
        }
        shares.insert(record.name.clone(), Some((record.epoch, share.clone())));
        Ok(share)
    }

    /// Drops the decrypted share of a retired key, including one that the HSM is decrypting now. A running session
    /// drops its own copy when the store rejects its next write.
    pub fn close(&self, name: &KeyName) {
        self.shares.write().unwrap_or_else(PoisonError::into_inner).insert(name.clone(), None);
    }

    /// Like [`Self::share`], but always reads and decrypts the stored share, and does not cache it.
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
        let party = record.party(me).ok_or(NoShare::Missing)?;
        let bytes = open(record, me, store, hsm).await?;
        match KeyShare::from_bytes(&bytes) {
            Ok(share) if share.matches(record, party) => Ok(share),
            Err(_) if BareShare::from_bytes(record, party, &bytes).is_ok() => Err(NoShare::Hollow),
            Ok(_) | Err(_) => Err(NoShare::Damaged),
        }
    }

    /// Like [`Self::unseal`], but also accepts a share restored from a backup. That suffices to make a backup or to
    /// deal new shares.
    ///
    /// # Errors
    /// [`NoShare`].
    pub async fn bare(
        &self,
        record: &KeyRecord,
        me: &NodeName,
        store: &dyn Store,
        hsm: &dyn Hsm,
    ) -> Result<BareShare, NoShare> {
        let party = record.party(me).ok_or(NoShare::Missing)?;
        BareShare::from_bytes(record, party, &open(record, me, store, hsm).await?).map_err(|_| NoShare::Damaged)
    }
}

/// Decrypts the share of an active or prepared record with the HSM.
async fn open(record: &KeyRecord, me: &NodeName, store: &dyn Store, hsm: &dyn Hsm) -> Result<SecretBytes, NoShare> {
    let sealed = sealed_share(record, store).map_err(NoShare::Store)?;
    if sealed.is_empty() {
        return Err(NoShare::Missing);
    }
    let id = SealingKeyId::of(&record.name, record.epoch, &record.request_id);
    hsm.open(id, record.share_aad(me).0.to_vec(), sealed).await.map_err(NoShare::Token)
}

fn sealed_share(record: &KeyRecord, store: &dyn Store) -> Result<Vec<u8>, Refusal> {
    let key = store.key(&record.name)?.ok_or(Reason::KeyNotFound)?;
    if key.record == record.to_bytes() {
        return Ok(key.sealed_share);
    }
    let epoch = store.key_epochs(&record.name)?.into_iter().find(|row| row.record == *record);
    Ok(epoch.and_then(|row| row.open_share().map(<[u8]>::to_vec)).ok_or(Reason::KeyChanging)?)
}

/// The reason why a share is unusable.
#[derive(Debug)]
pub enum NoShare {
    /// The store cannot read the share, or has the key with another record.
    Store(Refusal),
    /// The HSM fails to decrypt the share.
    Token(HsmError),
    /// The share does not match the key's record.
    Damaged,
    /// This node knows the key and holds no share of it.
    Missing,
    /// The share comes from a backup, and cannot sign.
    Hollow,
}

impl From<NoShare> for Refusal {
    fn from(no: NoShare) -> Self {
        match no {
            NoShare::Store(refusal) => refusal,
            NoShare::Token(error) => reply::of_hsm(&error),
            NoShare::Damaged => Reason::Tampered.into(),
            NoShare::Missing => Reason::NoShare.into(),
            NoShare::Hollow => Reason::HollowShare.into(),
        }
    }
}
