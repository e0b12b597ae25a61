//! Cache of hybrid domains' data keys, in locked memory. A key stays for at most five minutes and 2^20 uses; a change
//! of its domain purges it.
//!
//! A hybrid token domain encrypts card numbers in this process, with data keys that the HSM unwraps.

use super::locked::LockedKey;
use crate::features::vault::state::LoadedDomain;
use crate::net::wire::reply;
use parking_lot::{Mutex, MutexGuard};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tally_domain::token::{DataKeyNumber, TokenDomain};
use tally_domain::{Reason, Refusal};
use tally_ports::hsm::{Hsm, SealParams};
use tally_ports::store::tokens::WrappedKey;
use tally_tokenization::bind::data_key_aad;

/// How long a data key is kept: five minutes, less the two rounds of maintenance that may pass before it is purged.
const CACHE_TTL: Duration = Duration::from_secs(5 * 60 - 4);

/// Maximum uses of a data key before the HSM must unwrap it again.
const USES_MAX: u64 = 1 << 20;

/// Most data keys in the cache. Each takes a page of locked memory: 4 MiB together, half of what Linux lets a process
/// lock by default. If the limit is lower, [`DataKeys::with_eviction`] drops them earlier.
const KEYS_MAX: usize = 1_000;

#[derive(Default)]
pub struct DataKeys {
    cache: Mutex<HashMap<(TokenDomain, DataKeyNumber), CachedKey>>,
    /// Held while the HSM unwraps a key, so that other tasks that need the key wait instead of also calling the HSM.
    unwrap_lock: tokio::sync::Mutex<()>,
}

struct CachedKey {
    key: Arc<LockedKey>,
    /// The wrapped form that the key came from. Another wrapped form may hold another key, so it is not served from the
    /// cache.
    wrapped: WrappedKey,
    cached_at: Instant,
    uses: u64,
}

impl DataKeys {
    /// Returns a data key from the cache, or unwraps it with the HSM. Counts `uses` against its limit.
    ///
    /// # Errors
    /// `HSM`; `TAMPERED` when the KEK cannot unwrap it.
    pub async fn get(
        &self,
        hsm: &dyn Hsm,
        loaded: &LoadedDomain,
        number: DataKeyNumber,
        wrapped: &WrappedKey,
        uses: u64,
    ) -> Result<Arc<LockedKey>, Refusal> {
        if let Some(key) = self.cached(&loaded.domain, number, wrapped, uses) {
            return Ok(key);
        }
        let _unwrap_guard = self.unwrap_lock.lock().await;
        if let Some(key) = self.cached(&loaded.domain, number, wrapped, uses) {
            return Ok(key);
        }
        let kek = loaded.keks.iter().find(|kek| kek.number == wrapped.kek_version).ok_or(Reason::Tampered)?;
        let wrapping = SealParams { kek: kek.kek.object, aad: data_key_aad(&loaded.domain, number).0.to_vec() };
        let plaintext = hsm.unwrap(wrapping, wrapped.wrapped.clone()).await.map_err(|e| reply::from_hsm_error(&e))?;
        let key = self.with_eviction(|| LockedKey::new(plaintext.expose())).map_err(|error| {
            tracing::error!(%error, "the data key cannot be kept in locked memory; raise the limit (`ulimit -l`)");
            Refusal::from(Reason::Hsm)
        })?;
        let key = Arc::new(key);
        let entry = CachedKey { key: key.clone(), wrapped: wrapped.clone(), cached_at: Instant::now(), uses };
        let mut all = self.all();
        if all.len() >= KEYS_MAX {
            all.clear();
        }
        all.insert((loaded.domain.clone(), number), entry);
        Ok(key)
    }

    /// Runs `lock`, which needs locked memory. If it fails, drops all cached keys and retries once.
    fn with_eviction<T>(&self, lock: impl Fn() -> Result<T, std::io::Error>) -> Result<T, std::io::Error> {
        lock().or_else(|_| {
            self.all().clear();
            lock()
        })
    }

    fn cached(
        &self,
        domain: &TokenDomain,
        number: DataKeyNumber,
        wrapped: &WrappedKey,
        uses: u64,
    ) -> Option<Arc<LockedKey>> {
        let mut all = self.all();
        let entry = all.get_mut(&(domain.clone(), number))?;
        if entry.is_expired() || entry.uses.saturating_add(uses) > USES_MAX || entry.wrapped != *wrapped {
            all.remove(&(domain.clone(), number));
            return None;
        }
        entry.uses += uses;
        Some(entry.key.clone())
    }

    pub fn purge(&self, domain: &TokenDomain) {
        self.all().retain(|(key_domain, _), _| key_domain != domain);
    }

    /// Purges data keys that have been cached for too long.
    pub fn expire(&self) {
        self.all().retain(|_, entry| !entry.is_expired());
    }

    fn all(&self) -> MutexGuard<'_, HashMap<(TokenDomain, DataKeyNumber), CachedKey>> {
        self.cache.lock()
    }
}

impl CachedKey {
    fn is_expired(&self) -> bool {
        self.cached_at.elapsed() >= CACHE_TTL
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::ErrorKind;
    use tally_domain::kek::KekNumber;
    use tally_domain::{DomainName, KeyName, Tenant};

    #[test]
    fn cached_keys_are_evicted_when_no_more_memory_can_be_locked() {
        let keys = DataKeys::default();
        let domain = TokenDomain { tenant: Tenant::parse("acme").unwrap(), name: DomainName::parse("cards").unwrap() };
        let wrapped = WrappedKey { kek: KeyName::parse("cards").unwrap(), kek_version: KekNumber(1), wrapped: vec![1] };
        let key = Arc::new(LockedKey::new(&[7; 32]).unwrap());
        let entry = CachedKey { key, wrapped: wrapped.clone(), cached_at: Instant::now(), uses: 1 };
        keys.all().insert((domain.clone(), DataKeyNumber(1)), entry);
        assert!(keys.with_eviction(|| Ok(())).is_ok());
        assert!(keys.cached(&domain, DataKeyNumber(1), &wrapped, 1).is_some(), "there was room");
        let full = || if keys.all().is_empty() { Ok(()) } else { Err(ErrorKind::OutOfMemory.into()) };
        assert!(keys.with_eviction(full).is_ok());
        assert!(keys.with_eviction(|| Err::<(), _>(ErrorKind::OutOfMemory.into())).is_err());
    }
}
