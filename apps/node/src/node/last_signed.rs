//! The time at which each key last signed. It is initialized from the tail of the audit log and then updated in memory.

use std::collections::HashMap;
use std::sync::{PoisonError, RwLock};
use tally_audit::event::{Event, What};
use tally_domain::ports::store::{Store, StoreError};
use tally_domain::{KeyName, UnixMillis};

/// Audit log entries read at startup. They cover about the last thousand signatures and take well under a second.
const LEAVES_BACK_MAX: u64 = 8_192;

/// Entries read in one batch, so that startup needs no more memory than normal operation.
const LEAVES_AT_ONCE: u32 = 256;

/// A node's role in a signature.
#[derive(Debug, Clone, Copy)]
pub enum Part {
    /// The node led, or its own HSM signed.
    Led,
    /// The node signed, and another led.
    Took,
    /// The node only received the result.
    Heard,
}

impl Part {
    /// The value of the metric's label.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Led => "led",
            Self::Took => "took",
            Self::Heard => "heard",
        }
    }
}

/// When each key last signed.
#[derive(Default)]
pub struct LastSigned(RwLock<HashMap<KeyName, UnixMillis>>);

impl LastSigned {
    /// Reads the times from the tail of the audit log. Unparsable entries are skipped and left to log verification.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn load(store: &dyn Store) -> Result<Self, StoreError> {
        let (signed, size) = (Self::default(), store.log_size()?);
        let mut next = size.saturating_sub(LEAVES_BACK_MAX);
        while next < size {
            let leaves = store.leaves(next, LEAVES_AT_ONCE)?;
            if leaves.is_empty() {
                break;
            }
            next = next.saturating_add(leaves.len() as u64);
            for event in leaves.iter().filter_map(|leaf| Event::from_leaf(leaf).ok()) {
                if let What::Completed { key, .. } = &event.what {
                    signed.note(key, event.time);
                }
            }
        }
        Ok(signed)
    }

    /// Notes that a key has signed.
    pub fn note(&self, key: &KeyName, at: UnixMillis) {
        self.0.write().unwrap_or_else(PoisonError::into_inner).insert(key.clone(), at);
    }

    /// When a key last signed.
    pub fn last(&self, key: &KeyName) -> Option<UnixMillis> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).get(key).copied()
    }

    /// When any key last signed.
    pub fn latest(&self) -> Option<UnixMillis> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).values().copied().max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tally_audit::event::LoggedSignature;
    use tally_domain::ports::store::Step;
    use tally_domain::{DerivationPath, Digest, Incarnation, NodeName, RequestId, Tenant};
    use tally_store::SqliteStore;

    fn completed(key: &str, at: u64) -> Vec<u8> {
        let what = What::Completed {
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
        leaf(what, at)
    }

    fn leaf(what: What, at: u64) -> Vec<u8> {
        let node = NodeName::parse("node-1").unwrap();
        Event { node, incarnation: Incarnation(1), time: UnixMillis(at), what }.to_leaf()
    }

    #[tokio::test]
    async fn last_signing_times_before_startup_are_recovered_from_the_log_tail() {
        let dir = tempfile::tempdir().unwrap();
        let store = SqliteStore::open(&dir.path().join("tally.db")).unwrap();
        let failed =
            What::SessionFailed { request_id: None, what: "SIGNERS".into(), culprit: None, missing: Vec::new() };
        let last = |signed: &LastSigned, key: &str| signed.last(&KeyName::parse(key).unwrap()).map(|at| at.0);
        let none = LastSigned::load(&store).unwrap();
        assert_eq!((last(&none, "hot"), none.latest()), (None, None));

        // This entry is older than the part of the log that is read.
        let old = std::iter::once(completed("ancient", 1));
        let others = std::iter::repeat_n(leaf(failed.clone(), 2), usize::try_from(LEAVES_BACK_MAX).unwrap() - 4);
        let new = [completed("hot", 5), completed("cold", 7), completed("hot", 9), leaf(failed, 10)];
        let leaves = old.chain(others).chain(new).collect();
        store.commit(Step { writes: Vec::new(), leaves }).await.unwrap();
        let signed = LastSigned::load(&store).unwrap();
        assert_eq!([last(&signed, "hot"), last(&signed, "cold"), last(&signed, "ancient")], [Some(9), Some(7), None]);
        assert_eq!(signed.latest(), Some(UnixMillis(9)));
    }
}
