//! The time at which each key last signed. It is initialized from the tail of the audit log and then updated in memory.

use parking_lot::RwLock;
use std::collections::HashMap;
use tally_audit::event::{Event, EventBody};
use tally_domain::{KeyName, UnixMillis};
use tally_ports::store::{Store, StoreError};

/// Audit log entries read at startup. They cover about the last thousand signatures and take well under a second.
const LOOKBACK_ENTRIES_MAX: u64 = 8_192;

/// Entries read in one batch, so that startup needs no more memory than normal operation.
const READ_BATCH: u32 = 256;

/// A node's role in a signature.
#[derive(Debug, Clone, Copy)]
pub enum SigningRole {
    /// The node led, or its own HSM signed.
    Leader,
    /// The node signed, and another led.
    Participant,
    /// The node only received the result.
    Observer,
}

impl SigningRole {
    /// The value of the metric's label.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Leader => "led",
            Self::Participant => "took",
            Self::Observer => "heard",
        }
    }
}

#[derive(Default)]
pub struct LastSigned(RwLock<HashMap<KeyName, UnixMillis>>);

impl LastSigned {
    /// Reads the times from the tail of the audit log. Unparsable entries are skipped and left to log verification.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn load(store: &dyn Store) -> Result<Self, StoreError> {
        let signed = Self::default();
        let size = store.log_size()?;
        let mut next = size.saturating_sub(LOOKBACK_ENTRIES_MAX);
        while next < size {
            let entries = match store.log_entries(next, READ_BATCH) {
                // Startup never waits for the archive.
                Err(StoreError::Dropped { first_stored }) if first_stored > next => {
                    next = first_stored;
                    continue;
                }
                read => read?,
            };
            if entries.is_empty() {
                break;
            }
            next = next.saturating_add(entries.len() as u64);
            for event in entries.iter().filter_map(|entry| Event::from_entry(entry).ok()) {
                if let EventBody::Completed { key, .. } = &event.body {
                    signed.record(key, event.time);
                }
            }
        }
        Ok(signed)
    }

    pub fn record(&self, key: &KeyName, at: UnixMillis) {
        self.0.write().insert(key.clone(), at);
    }

    pub fn last(&self, key: &KeyName) -> Option<UnixMillis> {
        self.0.read().get(key).copied()
    }

    /// When any key last signed.
    pub fn latest(&self) -> Option<UnixMillis> {
        self.0.read().values().copied().max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tally_audit::event::LoggedSignature;
    use tally_domain::{DerivationPath, Digest, Incarnation, NodeName, RequestId, Tenant};
    use tally_ports::store::WriteBatch;
    use tally_store::SqliteStore;

    fn completed(key: &str, at: u64) -> Vec<u8> {
        let body = EventBody::Completed {
            tenant: Tenant::parse("acme").unwrap(),
            request_id: RequestId([1; 16]),
            intent_digest: Digest([2; 32]),
            key: KeyName::parse(key).unwrap(),
            signatures: vec![LoggedSignature {
                path: DerivationPath::default(),
                signature: vec![3; 64],
                public_key: vec![4; 32],
                to_sign: vec![5; 32],
            }],
        };
        entry(body, at)
    }

    fn entry(body: EventBody, at: u64) -> Vec<u8> {
        let node = NodeName::parse("node-1").unwrap();
        Event { node, incarnation: Incarnation(1), time: UnixMillis(at), body }.to_entry()
    }

    #[tokio::test]
    async fn last_signing_times_before_startup_are_recovered_from_the_log_tail() {
        let dir = tempfile::tempdir().unwrap();
        let store = SqliteStore::open(&dir.path().join("tally.db")).unwrap();
        let failed =
            EventBody::SessionFailed { request_id: None, reason: "SIGNERS".into(), culprit: None, missing: Vec::new() };
        let last = |signed: &LastSigned, key: &str| signed.last(&KeyName::parse(key).unwrap()).map(|at| at.0);
        let none = LastSigned::load(&store).unwrap();
        assert_eq!((last(&none, "hot"), none.latest()), (None, None));

        // This entry is older than the part of the log that is read.
        let old = std::iter::once(completed("ancient", 1));
        let others = std::iter::repeat_n(entry(failed.clone(), 2), usize::try_from(LOOKBACK_ENTRIES_MAX).unwrap() - 4);
        let new = [completed("hot", 5), completed("cold", 7), completed("hot", 9), entry(failed, 10)];
        let entries = old.chain(others).chain(new).collect();
        store.commit(WriteBatch { writes: Vec::new(), log_entries: entries }).await.unwrap();
        let signed = LastSigned::load(&store).unwrap();
        assert_eq!([last(&signed, "hot"), last(&signed, "cold"), last(&signed, "ancient")], [Some(9), Some(7), None]);
        assert_eq!(signed.latest(), Some(UnixMillis(9)));
    }
}
