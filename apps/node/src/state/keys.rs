//! This node's threshold keys: their records and its shares. A share is decrypted once and cached until it is replaced
//! or its key is retired.

use crate::net::wire::reply;
use crate::telemetry::causes::tampered;
use futures_util::future::OptionFuture;
use parking_lot::RwLock;
use std::collections::{BTreeMap, HashMap};
use std::ops::Bound;
use std::sync::Arc;
use tally_domain::key::{KeyRecord, KeyState};
use tally_domain::{Epoch, HsmLevel, KeyName, NodeName, Reason, Refusal, Scheme, SecretBytes};
use tally_mpc::{BareShare, KeyShare, Pairings};
use tally_ports::hsm::{Hsm, HsmError, SealingKeyId};
use tally_ports::store::{EpochState, Store};
use tally_signer::shares::check_epoch;

/// A key as this node holds it.
#[derive(Debug, Clone)]
pub struct KeyEntry {
    pub record: Arc<KeyRecord>,
    /// The key's state: only an active key signs.
    pub state: KeyState,
}

type DecryptedShare = (Epoch, Arc<KeyShare>);

#[derive(Default)]
pub struct Keys {
    entries: RwLock<BTreeMap<KeyName, KeyEntry>>,
    /// The decrypted shares. `None` marks a retired key, whose share must not be cached again.
    shares: RwLock<HashMap<KeyName, Option<DecryptedShare>>>,
    /// The native ECDSA engine's pairings. They serve all keys, and must be renewed for a key's new shares.
    pairings: Arc<Pairings>,
    /// At the HSM level `shares`, held while a share is decrypted for the cache. Requests then wait here, because a
    /// long queue at a slow device would make it look hung.
    small_device: Option<tokio::sync::Mutex<()>>,
}

impl Keys {
    /// Reads all keys from the store.
    ///
    /// # Errors
    /// When a stored record cannot be read.
    pub fn load(store: &dyn Store, level: HsmLevel) -> Result<Self, Refusal> {
        let keys = Self { small_device: (level == HsmLevel::Shares).then(Default::default), ..Self::default() };
        for row in store.keys()? {
            let record = KeyRecord::from_bytes(&row.record).map_err(tampered("a key's record"))?;
            keys.put(record, row.state);
        }
        Ok(keys)
    }

    /// Notes a key or its new state, after it is durable.
    pub fn put(&self, record: KeyRecord, state: KeyState) {
        let entry = KeyEntry { record: Arc::new(record), state };
        self.entries.write().insert(entry.record.name.clone(), entry);
    }

    /// Notes the record of a key that this node has not stored, unless it has learnt of the key meanwhile.
    pub fn put_if_absent(&self, record: KeyRecord) -> KeyEntry {
        let mut all = self.entries.write();
        all.entry(record.name.clone()).or_insert(KeyEntry { record: Arc::new(record), state: KeyState::Active }).clone()
    }

    /// Records a key's new epoch, after it is durable, and drops the old epoch's decrypted share.
    pub fn switch(&self, record: &KeyRecord) {
        // One lock covers both changes, so that no session sees only one of them.
        let mut entries = self.entries.write();
        self.end_pairings(record);
        entries.insert(record.name.clone(), KeyEntry { record: Arc::new(record.clone()), state: KeyState::Active });
        drop(entries);
        let mut shares = self.shares.write();
        shares.retain(|name, share| *name != record.name || share.is_none());
    }

    /// Call this after a session with the share of `record` has chosen its pairings. A peer can delay a session's start
    /// until that share is replaced or retired. The pairings that it then gets would outlive the share, and reveal it.
    pub fn end_pairings_if_outdated(&self, record: &KeyRecord) {
        let is_retired = matches!(self.shares.read().get(&record.name), Some(None));
        if is_retired || self.get(&record.name).is_none_or(|entry| entry.record.epoch != record.epoch) {
            self.end_pairings(record);
        }
    }

    fn end_pairings(&self, record: &KeyRecord) {
        if record.scheme == Scheme::EcdsaSecp256k1 {
            self.pairings.note_new_shares(&record.name);
        }
    }

    /// This process's pairings with its peers.
    pub fn pairings(&self) -> Arc<Pairings> {
        self.pairings.clone()
    }

    pub fn get(&self, name: &KeyName) -> Option<KeyEntry> {
        self.entries.read().get(name).cloned()
    }

    /// Whether this node has voted for a reshare that it has not switched to. The new holders may be signing already.
    ///
    /// # Errors
    /// `STORAGE`, `TAMPERED`.
    pub fn may_be_reshared(&self, name: &KeyName, store: &dyn Store) -> Result<bool, Refusal> {
        let Some(KeyEntry { record: active, .. }) = self.get(name) else { return Ok(false) };
        Ok(store.key_epochs(name)?.iter().any(|row| {
            // A switch reaches the store before it reaches memory.
            matches!(row.state, EpochState::Voted { .. } | EpochState::Active { .. })
                && !row.record.has_same_signer_sets(&active)
        }))
    }

    /// The number of keys, including retired ones.
    pub fn count(&self) -> usize {
        self.entries.read().len()
    }

    /// All keys by name.
    pub fn all(&self) -> Vec<KeyEntry> {
        self.entries.read().values().cloned().collect()
    }

    /// The first `count` keys whose names follow `after`.
    pub fn page(&self, after: Option<&KeyName>, count: usize) -> Vec<KeyEntry> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.entries.read().range((start, Bound::Unbounded)).take(count).map(|(_, entry)| entry.clone()).collect()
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
        if let Some(share) = self.cached_share(record)? {
            return Ok(share);
        }

        let _turn = OptionFuture::from(self.small_device.as_ref().map(tokio::sync::Mutex::lock)).await;
        if let Some(share) = self.cached_share(record)? {
            return Ok(share);
        }

        let share = Arc::new(self.unseal(record, me, store, hsm).await?);
        let mut shares = self.shares.write();
        // Do not cache a share that was replaced or retired while the HSM decrypted it.
        check_epoch(&self.get(&record.name).ok_or(Reason::KeyNotFound)?.record, record.epoch)?;
        if matches!(shares.get(&record.name), Some(None)) {
            return Err(Reason::KeyRetired.into());
        }
        shares.insert(record.name.clone(), Some((record.epoch, share.clone())));
        Ok(share)
    }

    fn cached_share(&self, record: &KeyRecord) -> Result<Option<Arc<KeyShare>>, Refusal> {
        match self.shares.read().get(&record.name) {
            Some(None) => Err(Reason::KeyRetired.into()),
            Some(Some((epoch, share))) if *epoch == record.epoch => Ok(Some(share.clone())),
            Some(Some(_)) | None => Ok(None),
        }
    }

    /// Drops the decrypted share of a retired key, including one that the HSM is decrypting now. A running session
    /// drops its own copy when the store rejects its next write. The pairings that could reveal the share end too.
    pub fn drop_share(&self, name: &KeyName) {
        self.shares.write().insert(name.clone(), None);
        if let Some(entry) = self.get(name) {
            self.end_pairings(&entry.record);
        }
    }

    /// Like [`Self::share`], but always reads and decrypts the stored share, and does not cache it.
    ///
    /// # Errors
    /// [`ShareError`].
    pub async fn unseal(
        &self,
        record: &KeyRecord,
        me: &NodeName,
        store: &dyn Store,
        hsm: &dyn Hsm,
    ) -> Result<KeyShare, ShareError> {
        let party = record.party(me).ok_or(ShareError::Missing)?;
        let bytes = decrypt_share(record, me, store, hsm).await?;
        match KeyShare::from_bytes(&bytes) {
            Ok(share) if share.matches(record, party) => Ok(share),
            Err(_) if BareShare::from_bytes(record, party, &bytes).is_ok() => Err(ShareError::FromBackup),
            Ok(_) | Err(_) => Err(ShareError::Damaged),
        }
    }

    /// Like [`Self::unseal`], but returns the share without its signing setup, so it also accepts one restored from a
    /// backup. That suffices to make a backup or to deal new shares.
    ///
    /// # Errors
    /// [`ShareError`].
    pub async fn unseal_bare(
        &self,
        record: &KeyRecord,
        me: &NodeName,
        store: &dyn Store,
        hsm: &dyn Hsm,
    ) -> Result<BareShare, ShareError> {
        let party = record.party(me).ok_or(ShareError::Missing)?;
        BareShare::from_bytes(record, party, &decrypt_share(record, me, store, hsm).await?)
            .map_err(|_| ShareError::Damaged)
    }
}

/// Decrypts the share of an active or prepared record with the HSM.
async fn decrypt_share(
    record: &KeyRecord,
    me: &NodeName,
    store: &dyn Store,
    hsm: &dyn Hsm,
) -> Result<SecretBytes, ShareError> {
    let sealed = sealed_share(record, store).map_err(ShareError::Store)?;
    if sealed.is_empty() {
        return Err(ShareError::Missing);
    }
    let id = SealingKeyId::derive(&record.name, record.epoch, &record.request_id);
    hsm.unseal(id, record.share_aad(me).0.to_vec(), sealed).await.map_err(ShareError::Hsm)
}

fn sealed_share(record: &KeyRecord, store: &dyn Store) -> Result<Vec<u8>, Refusal> {
    let key = store.key(&record.name)?.ok_or(Reason::KeyNotFound)?;
    if key.record == record.to_bytes() {
        return Ok(key.sealed_share);
    }
    let epoch = store.key_epochs(&record.name)?.into_iter().find(|row| row.record == *record);
    Ok(epoch.and_then(|row| row.pending_share().map(<[u8]>::to_vec)).ok_or(Reason::KeyChanging)?)
}

/// The reason why a share is unusable.
#[derive(Debug)]
pub enum ShareError {
    /// The store cannot read the share, or has the key with another record.
    Store(Refusal),
    /// The HSM fails to decrypt the share.
    Hsm(HsmError),
    /// The share does not match the key's record.
    Damaged,
    /// This node knows the key and holds no share of it.
    Missing,
    /// The share was restored from a backup, and cannot sign until the key is refreshed.
    FromBackup,
}

impl From<ShareError> for Refusal {
    fn from(share_error: ShareError) -> Self {
        match share_error {
            ShareError::Store(refusal) => refusal,
            ShareError::Hsm(error) => reply::from_hsm_error(&error),
            ShareError::Damaged => Reason::Tampered.into(),
            ShareError::Missing => Reason::NoShare.into(),
            ShareError::FromBackup => Reason::HollowShare.into(),
        }
    }
}
