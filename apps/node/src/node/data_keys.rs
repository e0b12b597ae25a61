//! Cache of hybrid domains' data keys, in locked memory. A key stays for at most five minutes and 2^20 uses; a change
//! of its domain purges it.

mod locked;

pub use locked::LockedKey;

use crate::node::vaults::Loaded;
use crate::wire::reply;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tally_domain::ports::hsm::{Hsm, Seal};
use tally_domain::ports::store::tokens::WrappedKey;
use tally_domain::token::{DataKeyNumber, TokenDomain};
use tally_domain::{Reason, Refusal};
use tally_tokenization::bind::data_key_aad;

/// How long a data key is kept: five minutes, less the two rounds of maintenance that may pass before it is purged.
const KEPT_MAX: Duration = Duration::from_secs(5 * 60 - 4);

/// Maximum uses of a data key before the HSM must unwrap it again.
const USES_MAX: u64 = 1 << 20;

/// Most data keys in the cache. Each takes a page of locked memory: 4 MiB together, half of what Linux lets a process
/// lock by default. Where it is less, [`DataKeys::with_room`] drops them earlier.
const KEYS_MAX: usize = 1_000;

/// All cached data keys.
#[derive(Default)]
pub struct DataKeys {
    held: Mutex<HashMap<(TokenDomain, DataKeyNumber), Held>>,
    /// Held while the HSM unwraps a key, so that other tasks that need the key wait instead of also calling the HSM.
    missing: tokio::sync::Mutex<()>,
}

struct Held {
    key: Arc<LockedKey>,
    /// The wrapped form that the key came from. Another wrapped form may hold another key, so it is not served from the
    /// cache.
    wrapped: WrappedKey,
    since: Instant,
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
        loaded: &Loaded,
        number: DataKeyNumber,
        wrapped: &WrappedKey,
        uses: u64,
    ) -> Result<Arc<LockedKey>, Refusal> {
        if let Some(key) = self.known(&loaded.domain, number, wrapped, uses) {
            return Ok(key);
        }
        let _asking = self.missing.lock().await;
        if let Some(key) = self.known(&loaded.domain, number, wrapped, uses) {
            return Ok(key);
        }
        let kek = loaded.keks.iter().find(|kek| kek.number == wrapped.kek_version).ok_or(Reason::Tampered)?;
        let under = Seal { kek: kek.kek.object, aad: data_key_aad(&loaded.domain, number).0.to_vec() };
        let opened = hsm.unwrap(under, wrapped.wrapped.clone()).await.map_err(|e| reply::of_hsm(&e))?;
        let key = self.with_room(|| LockedKey::new(opened.expose())).map_err(|error| {
            tracing::error!(%error, "the data key cannot be kept in locked memory; raise the limit (`ulimit -l`)");
            Refusal::from(Reason::Hsm)
        })?;
        let key = Arc::new(key);
        let held = Held { key: key.clone(), wrapped: wrapped.clone(), since: Instant::now(), uses };
        let mut all = self.all();
        if all.len() >= KEYS_MAX {
            all.clear();
        }
        all.insert((loaded.domain.clone(), number), held);
        Ok(key)
    }

    /// Runs `lock`, which needs locked memory. If it fails, drops all cached keys and retries once.
    fn with_room<T>(&self, lock: impl Fn() -> Result<T, std::io::Error>) -> Result<T, std::io::Error> {
        lock().or_else(|_| {
            self.all().clear();
            lock()
        })
    }

    fn known(
        &self,
        domain: &TokenDomain,
        number: DataKeyNumber,
        wrapped: &WrappedKey,
        uses: u64,
    ) -> Option<Arc<LockedKey>> {
        let mut all = self.all();
        let held = all.get_mut(&(domain.clone(), number))?;
        if held.is_over() || held.uses.saturating_add(uses) > USES_MAX || held.wrapped != *wrapped {
            all.remove(&(domain.clone(), number));
            return None;
        }
        held.uses += uses;
        Some(held.key.clone())
    }

    /// Purges the data keys of a domain.
    pub fn forget(&self, domain: &TokenDomain) {
        self.all().retain(|(of, _), _| of != domain);
    }

    /// Purges data keys that have been cached for too long.
    pub fn expire(&self) {
        self.all().retain(|_, held| !held.is_over());
    }

    fn all(&self) -> MutexGuard<'_, HashMap<(TokenDomain, DataKeyNumber), Held>> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Held {
    fn is_over(&self) -> bool {
        self.since.elapsed() >= KEPT_MAX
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
        let held = Held { key, wrapped: wrapped.clone(), since: Instant::now(), uses: 1 };
        keys.all().insert((domain.clone(), DataKeyNumber(1)), held);
        assert!(keys.with_room(|| Ok(())).is_ok());
        assert!(keys.known(&domain, DataKeyNumber(1), &wrapped, 1).is_some(), "there was room");
        let full = || if keys.all().is_empty() { Ok(()) } else { Err(ErrorKind::OutOfMemory.into()) };
        assert!(keys.with_room(full).is_ok());
        assert!(keys.with_room(|| Err::<(), _>(ErrorKind::OutOfMemory.into())).is_err());
    }
}
