//! Retired and destroyed keys as this node knows them.

use crate::telemetry::causes::tampered;
use parking_lot::RwLock;
use prost::Message as _;
use std::collections::BTreeMap;
use std::sync::Arc;
use tally_domain::digest::TaggedHash;
use tally_domain::key::end::{RetirementCertificate, RetirementState, RetirementVote};
use tally_domain::{Digest, KeyName, Reason, Refusal};
use tally_ports::store::Store;

/// The latest certified retirement or destruction of a key.
#[derive(Clone)]
pub struct RetiredKey {
    /// This node's progress in carrying it out.
    pub state: RetirementState,
    /// The content of the certified vote.
    pub vote: RetirementVote,
    pub certificate: RetirementCertificate,
}

#[derive(Default)]
pub struct KeyRetirements {
    retired: RwLock<BTreeMap<KeyName, Arc<RetiredKey>>>,
}

impl KeyRetirements {
    /// Reads all from the store.
    ///
    /// # Errors
    /// When a stored row cannot be read, or does not match its quorum certificate.
    pub fn load(store: &dyn Store) -> Result<Self, Refusal> {
        let retirements = Self::default();
        for row in store.key_retirements()? {
            let certificate =
                RetirementCertificate::decode(row.certificate.as_slice()).map_err(tampered("a retirement"))?;
            let vote = certificate.unverified_vote().map_err(tampered("a retirement"))?;
            if vote.key != row.key || vote.stage.state_once_certified() != row.state.min(RetirementState::Destroying) {
                return Err(Reason::Tampered.into());
            }
            retirements.put(RetiredKey { state: row.state, vote, certificate });
        }
        Ok(retirements)
    }

    /// Records a key's new state, after it is durable.
    pub fn put(&self, retired: RetiredKey) {
        self.retired.write().insert(retired.vote.key.clone(), Arc::new(retired));
    }

    pub fn get(&self, key: &KeyName) -> Option<Arc<RetiredKey>> {
        self.retired.read().get(key).cloned()
    }

    /// Returns this node's progress in retiring or destroying a key.
    pub fn state(&self, key: &KeyName) -> Option<RetirementState> {
        self.get(key).map(|retired| retired.state)
    }

    /// Whether a key with this name but a record other than `record` was retired or destroyed.
    pub fn is_other_key(&self, key: &KeyName, record: Digest) -> bool {
        self.get(key).is_some_and(|retired| retired.vote.record != record)
    }

    /// Returns all retired and destroyed keys, ordered by name.
    pub fn all(&self) -> Vec<Arc<RetiredKey>> {
        self.retired.read().values().cloned().collect()
    }

    /// Returns a digest that is equal on all nodes that know the same retirements and destructions.
    pub fn digest(&self) -> Digest {
        let add = |hash: TaggedHash, retired: &Arc<RetiredKey>| {
            hash.field(retired.vote.key.as_str().as_bytes()).field(retired.vote.stage.as_str().as_bytes())
        };
        self.all().iter().fold(TaggedHash::new("tally/v1/key-ends"), add).finish()
    }
}
