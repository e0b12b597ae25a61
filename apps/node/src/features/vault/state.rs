//! This node's vault of card numbers: its token domains as they are on the disk, a cache of their data keys, and the
//! guard against clients that enumerate card numbers.

use crate::clock::now;
use crate::features::vault::cvvs::Cvvs;
use crate::features::vault::data_keys::DataKeys;
use crate::features::vault::reindex::Reindexing;
use crate::randomness::fresh_rng;
use crate::telemetry::causes::tampered;
use parking_lot::{Mutex, RwLock};
use rand::Rng as _;
use std::collections::HashMap;
use std::sync::Arc;
use tally_domain::token::{DataKeyNumber, DomainState, Reuse, TokenDomain, VersionState};
use tally_domain::{ClientId, KeyName, Reason, Refusal, SecretBytes, Subject};
use tally_ports::store::tokens::{DataKeyRow, DomainKekRow, IndexKeyRow, Vault};
use tally_tokenization::Pan;
use tally_tokenization::guard::{EnumerationGuard, GuardLimits};
use tally_tokenization::spec::{Checked, DomainSpec, Mode, Reversibility};
use tokio::sync::Notify;

/// How often a call starts again because a rotation has replaced the keys that it had loaded. One shredding changes the
/// keys in fewer steps than this.
pub const KEY_RELOADS_MAX: u32 = 8;

/// The vault's store, and what this node caches of it.
pub struct Vaults {
    /// The store's tables of token domains and cards.
    pub store: Arc<dyn Vault>,
    /// Cached domains; a change of a domain removes it.
    loaded: RwLock<HashMap<TokenDomain, Arc<LoadedDomain>>>,
    /// Data keys in memory.
    pub keys: DataKeys,
    /// The CVVs that wait for a forward.
    pub cvvs: Cvvs,
    pub(super) reindexing: tokio::sync::Mutex<HashMap<TokenDomain, Reindexing>>,
    enumeration_guard: Mutex<EnumerationGuard>,
    change_lock: tokio::sync::Mutex<()>,
    /// Wakes the vault's background maintenance.
    pub wake: Notify,
}

/// A token domain as stored, without its card tokens.
pub struct LoadedDomain {
    pub domain: TokenDomain,
    pub checked_spec: Checked,
    pub state: DomainState,
    /// Versions of its KEK.
    pub keks: Vec<DomainKekRow>,
    /// Versions of its data key.
    pub data_keys: Vec<DataKeyRow>,
    /// Versions of its blind-index key.
    pub index_keys: Vec<IndexKeyRow>,
}

impl LoadedDomain {
    /// The key's name, by which the domain is known in the cluster.
    pub fn name(&self) -> Result<KeyName, Refusal> {
        KeyName::parse(self.domain.name.as_str()).map_err(|_| Reason::Tampered.into())
    }

    /// Whether card numbers are encrypted in the HSM (strict) or in this process (hybrid). `None` for a one-way domain,
    /// which does not store them.
    pub fn mode(&self) -> Option<Mode> {
        match self.checked_spec.spec().keeping {
            Reversibility::Reversible { mode, .. } => Some(mode),
            Reversibility::OneWay => None,
        }
    }

    /// Rejects a subject (the card's owner) in a domain with one card token per card, where all later owners would be
    /// mistaken for the first.
    ///
    /// # Errors
    /// `SUBJECT_NOT_KEPT`.
    pub fn check_subject(&self, subject: Option<&Subject>) -> Result<(), Refusal> {
        match (self.checked_spec.spec().reuse, subject) {
            (Reuse::PerDomain, Some(_)) => Err(Reason::SubjectNotKept.into()),
            _ => Ok(()),
        }
    }

    /// The data key that encrypts new card numbers.
    pub fn current_data_key(&self) -> Option<&DataKeyRow> {
        self.data_keys.iter().find(|key| key.state == VersionState::Current)
    }

    /// A version of the data key that is not destroyed.
    pub fn data_key(&self, number: DataKeyNumber) -> Option<&DataKeyRow> {
        self.data_keys.iter().find(|key| key.number == number && key.wrapped.is_some())
    }

    /// The KEK that wraps new data keys.
    pub fn current_kek(&self) -> Option<&DomainKekRow> {
        self.keks.iter().find(|kek| kek.state == VersionState::Current)
    }

    /// The index key by which card tokens are looked up.
    pub fn current_index(&self) -> Option<&IndexKeyRow> {
        self.index_keys.iter().find(|key| key.state == VersionState::Current)
    }

    /// The index keys under which new card numbers get a fingerprint.
    pub fn live_indexes(&self) -> impl Iterator<Item = &IndexKeyRow> {
        self.index_keys.iter().filter(|key| matches!(key.state, VersionState::Current | VersionState::Backfilling))
    }

    /// Compares the versions of all keys, but not their counters, which every stored card changes.
    fn has_keys_of(&self, other: &Self) -> bool {
        let kek = |row: &DomainKekRow| (row.number, row.state);
        let data_key = |row: &DataKeyRow| (row.number, row.state, row.wrapped.as_ref().map(|key| key.kek_version));
        self.index_keys == other.index_keys
            && self.keks.iter().map(kek).eq(other.keks.iter().map(kek))
            && self.data_keys.iter().map(data_key).eq(other.data_keys.iter().map(data_key))
    }
}

impl Vaults {
    pub fn new(store: Arc<dyn Vault>) -> Self {
        let mut secret = vec![0; 32];
        fresh_rng().fill_bytes(&mut secret);
        Self {
            store,
            loaded: RwLock::default(),
            keys: DataKeys::default(),
            cvvs: Cvvs::default(),
            reindexing: tokio::sync::Mutex::default(),
            enumeration_guard: Mutex::new(EnumerationGuard::new(GuardLimits::default(), SecretBytes::new(secret))),
            change_lock: tokio::sync::Mutex::default(),
            wake: Notify::new(),
        }
    }

    /// A domain as it is on the disk.
    ///
    /// # Errors
    /// `TOKEN_DOMAIN_NOT_FOUND`; `STORAGE`, `TAMPERED`.
    pub fn load(&self, domain: &TokenDomain) -> Result<Arc<LoadedDomain>, Refusal> {
        if let Some(cached) =
            self.loaded.try_read().unwrap_or_else(|| crate::blocking::run(|| self.loaded.read())).get(domain)
        {
            return Ok(cached.clone());
        }
        // Read under the lock: otherwise a domain that was read before a change could be cached after `invalidate`.
        let mut all = crate::blocking::run(|| self.loaded.write());
        let loaded = Arc::new(self.read(domain)?);
        all.insert(domain.clone(), loaded.clone());
        Ok(loaded)
    }

    /// Returns the domain as it is on the disk, if its keys are no longer those of `loaded`. A rotation does not wait for
    /// running calls, so it can destroy a key that one of them is about to use.
    ///
    /// # Errors
    /// As [`Self::load`]; `TOKEN_DOMAIN_DELETED`, because its missing keys would look like tampering.
    pub fn reload_if_rotated(&self, loaded: &LoadedDomain) -> Result<Option<Arc<LoadedDomain>>, Refusal> {
        let stored = self.read(&loaded.domain)?;
        if stored.state == DomainState::Deleted {
            return Err(Reason::DomainDeleted.into());
        }
        Ok((!stored.has_keys_of(loaded)).then(|| Arc::new(stored)))
    }

    fn read(&self, domain: &TokenDomain) -> Result<LoadedDomain, Refusal> {
        let row = self.store.token_domain(domain)?.ok_or(Reason::DomainNotFound)?;
        let spec = DomainSpec::from_bytes(&row.record).map_err(tampered("a token domain"))?;
        Ok(LoadedDomain {
            domain: domain.clone(),
            checked_spec: spec.check().map_err(tampered("a token domain"))?,
            state: row.state,
            keks: self.store.domain_keks(domain)?,
            data_keys: self.store.data_keys(domain)?,
            index_keys: self.store.index_keys(domain)?,
        })
    }

    /// Drops a domain that has changed from the cache, its data keys first.
    pub fn invalidate(&self, domain: &TokenDomain) {
        self.keys.purge(domain);
        self.invalidate_record(domain);
    }

    /// Drops a domain's record from the cache, so that it is read again; its data keys stay.
    pub fn invalidate_record(&self, domain: &TokenDomain) {
        crate::blocking::run(|| self.loaded.write()).remove(domain);
    }

    /// Drops data keys that have been cached for too long.
    pub fn expire(&self) {
        self.keys.expire();
    }

    /// Takes the lock that serializes changes of domains.
    pub async fn change_lock(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.change_lock.lock().await
    }

    /// Counts a client's query that reveals something about a card number. Fails when the client has queried too many.
    ///
    /// # Errors
    /// `ENUMERATION_GUARD`.
    pub fn check_enumeration(
        &self,
        client: &ClientId,
        subject: Option<&tally_domain::Subject>,
        pan: &Pan,
    ) -> Result<(), Refusal> {
        let mut enumeration_guard = self.enumeration_guard.lock();
        enumeration_guard.check_query_about(client, subject, pan, now()).map_err(|guarded| {
            tracing::warn!(client = %client, "the enumeration guard rejected a card number query");
            Refusal::new(Reason::EnumerationGuard).with("retry_at_ms", guarded.retry_at.0.to_string())
        })
    }
}
