//! Cache of the reservations and remaining budget of limit buckets. A busy bucket has thousands of reservations, which
//! each voter would otherwise read from the store for every request. The cache is only advisory: the store decides, in
//! its own transaction.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::{Mutex, MutexGuard, PoisonError};
use tally_domain::claim::{Claimant, Claims, LineMemory};
use tally_domain::ports::store::{Step, Store, StoreError, Write};
use tally_domain::{Charge, LineId, UnixMillis};
use tally_signer::claims::Room;

/// Maximum cached buckets. A per-destination limit may have more, which are reread on demand.
const LINES_MAX: usize = 256;

/// The cached limit buckets.
#[derive(Default)]
pub struct Lines(Mutex<HashMap<LineId, Line>>);

/// A limit bucket's reservations, and its remaining budget once a leader has searched it.
struct Line {
    memory: LineMemory,
    room: Option<Room>,
}

/// The reservations in a write batch, to be added to the cache once the batch is durable.
pub struct Taking(Vec<(Claimant, Claims)>);

impl Lines {
    /// Calls `look` with a bucket's reservations.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn look<T>(
        &self,
        store: &dyn Store,
        line: LineId,
        look: impl FnOnce(&LineMemory) -> T,
    ) -> Result<T, StoreError> {
        Ok(look(&known(&mut self.lock(), store, line)?.memory))
    }

    /// Calls `look` with a bucket's reservations and its remaining budget at `at`.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn room<T>(
        &self,
        store: &dyn Store,
        charge: &Charge,
        at: UnixMillis,
        look: impl FnOnce(&LineMemory, &mut Room) -> T,
    ) -> Result<T, StoreError> {
        let mut lines = self.lock();
        let Line { memory, room } = known(&mut lines, store, charge.line)?;
        let mut free =
            room.take().filter(|room| room.is_of(charge, at)).unwrap_or_else(|| Room::of(memory, charge, at));
        free.advance(memory, at);
        Ok(look(memory, room.insert(free)))
    }

    /// Adds the reservations of a durable write batch to the cache.
    pub fn note(&self, taking: Taking) {
        let mut lines = self.lock();
        for (by, claims) in taking.0 {
            for claim in claims.lines() {
                let Some(Line { memory, room }) = lines.get_mut(&claim.line()) else { continue };
                match memory.consider(&by, claim, claims.issued_at()) {
                    Ok(voted) => {
                        memory.keep(voted.clone(), claim.window_ms());
                        room.iter_mut().for_each(|room| room.note(&voted));
                    }
                    // The store accepted a reservation that the cache would reject. The cache is wrong, so the bucket
                    // must be reread.
                    Err(_) => drop(lines.remove(&claim.line())),
                }
            }
        }
    }

    /// Empties the cache. Call this after writing reservations that are not this node's own votes.
    pub fn clear(&self) {
        self.lock().clear();
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<LineId, Line>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns a bucket from the cache or the store. The caller holds the cache's lock, so that a reservation written
/// during the read is added afterwards and not missed.
fn known<'a>(
    lines: &'a mut HashMap<LineId, Line>,
    store: &dyn Store,
    line: LineId,
) -> Result<&'a mut Line, StoreError> {
    if lines.len() >= LINES_MAX && !lines.contains_key(&line) {
        lines.clear();
    }
    Ok(match lines.entry(line) {
        Entry::Occupied(known) => known.into_mut(),
        Entry::Vacant(unknown) => unknown.insert(Line { memory: store.line(&line)?, room: None }),
    })
}

impl Taking {
    /// Collects the reservations in a write batch.
    pub fn of(step: &Step) -> Self {
        let claims = step.writes.iter().filter_map(|write| match write {
            Write::Claim { by, claims, .. } => Some((by.clone(), claims.clone())),
            _ => None,
        });
        Self(claims.collect())
    }
}
