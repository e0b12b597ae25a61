//! A bounded memory of recent results, shared between threads.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use tally_domain::Digest;

/// Maps the digest of a computation's inputs to its result. It keeps at least the last `N` results, and
/// at most twice as many.
pub(super) struct Memo<V, const N: usize>(Mutex<Generations<V>>);

struct Generations<V> {
    young: HashMap<Digest, V>,
    old: HashMap<Digest, V>,
}

impl<V, const N: usize> Default for Memo<V, N> {
    fn default() -> Self {
        Self(Mutex::new(Generations { young: HashMap::new(), old: HashMap::new() }))
    }
}

impl<V: Clone, const N: usize> Memo<V, N> {
    pub(super) fn get(&self, inputs: &Digest) -> Option<V> {
        let results = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        results.young.get(inputs).or_else(|| results.old.get(inputs)).cloned()
    }

    pub(super) fn insert(&self, inputs: Digest, result: V) {
        let results = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if results.young.len() >= N {
            std::mem::swap(&mut results.young, &mut results.old);
            results.young.clear();
        }
        results.young.insert(inputs, result);
    }

    /// Returns the remembered result, or computes it. Errors are not remembered.
    pub(super) fn get_or_try<E>(&self, inputs: Digest, compute: impl FnOnce() -> Result<V, E>) -> Result<V, E> {
        self.get(&inputs).map_or_else(|| compute().inspect(|result| self.insert(inputs, result.clone())), Ok)
    }
}
