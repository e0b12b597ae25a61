//! Cache of the reservations and remaining budget of limit buckets. A busy bucket has thousands of reservations, which
//! each voter would otherwise read from the store for every request. The cache is only advisory: the store decides, in
//! its own transaction.

use parking_lot::{Mutex, MutexGuard};
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::atomic::{AtomicBool, Ordering};
use tally_domain::reservation::{BATCH_BUCKETS_MAX, BucketLedger, Claimant, Reservations};
use tally_domain::{BucketId, Charge, UnixMillis};
use tally_ports::store::{Store, StoreError, Write, WriteBatch};
use tally_signer::reservations::FreeBudget;

/// Maximum cached buckets: room for several of the largest batches. A limit per payee may have more, which are reread
/// on demand.
const BUCKETS_MAX: usize = 8 * BATCH_BUCKETS_MAX;

/// A bucket with more reservations than this stays in a full cache, because it is slow to reread.
const CHEAP_RESERVATIONS_MAX: usize = 64;

#[derive(Default)]
pub struct BucketCache {
    buckets: Mutex<HashMap<BucketId, CachedBucket>>,
    /// A task stopped waiting for a write batch with reservations, which may have been committed anyway.
    has_missed_write: AtomicBool,
}

/// Keeps the cache correct for one write batch, even if its task times out before the commit.
pub struct CacheUpdate<'a> {
    cache: &'a BucketCache,
    reserved: BatchReservations,
    /// This batch is queued after a missed one, so the store has decided on that one when this one is committed.
    follows_missed_write: bool,
}

impl CacheUpdate<'_> {
    /// Applies the store's answer.
    pub fn finish(mut self, is_committed: bool) {
        let reserved = BatchReservations(std::mem::take(&mut self.reserved.0));
        if is_committed && std::mem::take(&mut self.follows_missed_write) {
            self.cache.clear();
        } else if is_committed && !reserved.0.is_empty() {
            self.cache.apply(reserved);
        }
    }
}

impl Drop for CacheUpdate<'_> {
    fn drop(&mut self) {
        if self.follows_missed_write || !self.reserved.0.is_empty() {
            self.cache.has_missed_write.store(true, Ordering::SeqCst);
        }
    }
}

/// A limit bucket's reservations, and its remaining budget once a leader has searched it.
struct CachedBucket {
    state: BucketLedger,
    budget: Option<FreeBudget>,
}

/// The reservations in a write batch, to be added to the cache once the batch is durable.
pub struct BatchReservations(Vec<(Claimant, Reservations)>);

impl BucketCache {
    /// Calls `read` with a bucket's reservations.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn with_bucket<T>(
        &self,
        store: &dyn Store,
        bucket: BucketId,
        read: impl FnOnce(&BucketLedger) -> T,
    ) -> Result<T, StoreError> {
        Ok(read(&get_or_load(&mut self.lock(), store, bucket)?.state))
    }

    /// Calls `read` with a bucket's reservations and its remaining budget at `at`.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn with_budget<T>(
        &self,
        store: &dyn Store,
        charge: &Charge,
        at: UnixMillis,
        read: impl FnOnce(&BucketLedger, &mut FreeBudget) -> T,
    ) -> Result<T, StoreError> {
        let mut buckets = self.lock();
        let CachedBucket { state, budget } = get_or_load(&mut buckets, store, charge.bucket)?;
        let mut free = budget
            .take()
            .filter(|budget| budget.is_valid_for(charge, at))
            .unwrap_or_else(|| FreeBudget::from_ledger(state, charge, at));
        free.advance(state, at);
        Ok(read(state, budget.insert(free)))
    }

    /// Call this before a write batch is queued.
    pub fn begin_write(&self, reserved: BatchReservations) -> CacheUpdate<'_> {
        CacheUpdate { cache: self, reserved, follows_missed_write: self.has_missed_write.swap(false, Ordering::SeqCst) }
    }

    /// Adds the reservations of a durable write batch to the cache.
    fn apply(&self, reserved: BatchReservations) {
        let mut buckets = self.lock();
        for (claimant, reservations) in reserved.0 {
            for reservation in reservations.buckets() {
                let Some(CachedBucket { state, budget }) = buckets.get_mut(&reservation.bucket()) else { continue };
                match state.evaluate(&claimant, reservation, reservations.issued_at()) {
                    Ok(voted) => {
                        state.record(voted.clone(), reservation.window_ms());
                        budget.iter_mut().for_each(|budget| budget.record(&voted));
                    }
                    // The store accepted a reservation that the cache would reject. The cache is wrong, so the bucket
                    // must be reread.
                    Err(_) => drop(buckets.remove(&reservation.bucket())),
                }
            }
        }
    }

    /// Empties the cache. Call this after writing reservations that are not this node's own votes.
    pub fn clear(&self) {
        self.lock().clear();
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<BucketId, CachedBucket>> {
        crate::blocking::lock(&self.buckets)
    }
}

/// Returns a bucket from the cache or the store. The caller holds the cache's lock, so that a reservation written
/// during the read is added afterwards and not missed.
fn get_or_load<'a>(
    buckets: &'a mut HashMap<BucketId, CachedBucket>,
    store: &dyn Store,
    bucket: BucketId,
) -> Result<&'a mut CachedBucket, StoreError> {
    if buckets.len() >= BUCKETS_MAX && !buckets.contains_key(&bucket) {
        buckets.retain(|_, cached| cached.state.voted().nth(CHEAP_RESERVATIONS_MAX).is_some());
        if buckets.len() > BUCKETS_MAX / 2 {
            buckets.clear();
        }
    }
    Ok(match buckets.entry(bucket) {
        Entry::Occupied(cached) => cached.into_mut(),
        Entry::Vacant(vacant) => vacant.insert(CachedBucket { state: store.bucket(&bucket)?, budget: None }),
    })
}

impl BatchReservations {
    pub fn from_batch(batch: &WriteBatch) -> Self {
        let reservations = batch.writes.iter().filter_map(|write| match write {
            Write::ReserveBudget { claimant, reservations, .. } => Some((claimant.clone(), reservations.clone())),
            _ => None,
        });
        Self(reservations.collect())
    }
}
