//! Remembers what is needed to build a request's intent again, while the intent is valid.
//!
//! An intent follows from the call's body and a *stamp*, so the ledger holds neither envelopes nor content. Forgetting
//! an entry is safe, because the nodes bind each request ID to one intent.

use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::{Digest, RequestId, UnixMillis};
use zeroize::Zeroizing;

/// The entries take about 4 MiB. This many cover the default validity at 50 calls a second.
const ENTRIES_MAX: usize = 16 * 1024;

/// The parts of an intent that do not come from the call.
#[derive(Clone)]
pub(super) struct Stamp {
    /// A whole second, so that few values have to be tried after a restart.
    pub(super) issued_at: UnixMillis,
    /// Hides a card number or a plaintext in its commitment.
    pub(super) salt: Zeroizing<[u8; 32]>,
}

#[derive(Clone)]
pub(super) struct Entry {
    pub(super) stamp: Stamp,
    pub(super) intent_digest: Digest,
    pub(super) expires_at: UnixMillis,
}

#[derive(Default)]
pub(crate) struct Ledger(Mutex<Entries>);

#[derive(Default)]
struct Entries {
    /// Boxed, so that the map leaves no copy of a salt behind when it moves an entry.
    by_id: BTreeMap<RequestId, Box<Entry>>,
    by_expiry: BTreeSet<(UnixMillis, RequestId)>,
}

impl Ledger {
    pub(super) fn get(&self, id: RequestId, now: UnixMillis) -> Option<Entry> {
        let mut entries = self.0.lock();
        while let Some((_, expired)) = entries.by_expiry.first().copied().filter(|(expiry, _)| *expiry <= now) {
            entries.remove(expired);
        }
        entries.by_id.get(&id).map(|entry| Entry::clone(entry))
    }

    /// Adds or replaces an entry. If the ledger is full, it drops the one that expires first.
    pub(super) fn put(&self, id: RequestId, entry: Entry) {
        let mut entries = self.0.lock();
        entries.remove(id);
        if let Some((_, first)) = entries.by_expiry.first().copied().filter(|_| entries.by_id.len() >= ENTRIES_MAX) {
            entries.remove(first);
        }
        entries.by_expiry.insert((entry.expires_at, id));
        entries.by_id.insert(id, Box::new(entry));
    }

    pub(super) fn forget(&self, id: RequestId) {
        self.0.lock().remove(id);
    }
}

impl Entries {
    fn remove(&mut self, id: RequestId) {
        if let Some(entry) = self.by_id.remove(&id) {
            self.by_expiry.remove(&(entry.expires_at, id));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: usize) -> RequestId {
        RequestId((number as u128).to_be_bytes())
    }

    fn entry(expires_at: usize) -> Entry {
        let stamp = Stamp { issued_at: UnixMillis(0), salt: Zeroizing::default() };
        Entry { stamp, intent_digest: Digest([0; 32]), expires_at: UnixMillis(expires_at as u64) }
    }

    #[test]
    fn entries_end_when_they_expire_or_when_the_ledger_is_full() {
        let ledger = Ledger::default();
        (1..=ENTRIES_MAX + 1).for_each(|number| ledger.put(id(number), entry(number)));
        let has = |number, now| ledger.get(id(number), UnixMillis(now)).is_some();
        assert!(!has(1, 0) && has(2, 0));
        ledger.put(id(2), entry(100));
        assert!(has(2, 3) && !has(3, 3) && has(4, 3));
        let entries = ledger.0.lock();
        assert_eq!((entries.by_id.len(), entries.by_expiry.len()), (ENTRIES_MAX - 1, ENTRIES_MAX - 1));
    }
}
