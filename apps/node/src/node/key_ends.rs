//! Retired and destroyed keys as this node knows them.

use prost::Message as _;
use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock};
use tally_domain::digest::TaggedHash;
use tally_domain::key::end::{EndState, KeyEndCertificate, KeyEndVote};
use tally_domain::ports::store::Store;
use tally_domain::{Digest, KeyName, NodeName, Reason, Refusal};

/// The latest certified retirement or destruction of a key.
#[derive(Clone)]
pub struct Ended {
    /// This node's progress in carrying it out.
    pub state: EndState,
    /// The content of the certified vote.
    pub vote: KeyEndVote,
    /// The quorum certificate.
    pub certificate: KeyEndCertificate,
}

/// All retired and destroyed keys.
#[derive(Default)]
pub struct KeyEnds {
    ended: RwLock<BTreeMap<KeyName, Arc<Ended>>>,
    /// Each peer's digest when its certificates were last fetched. It never equals this node's if one was skipped.
    fetched: RwLock<BTreeMap<NodeName, Digest>>,
    /// Held while a certificate is checked and written, so that it is logged once even if several peers send it.
    pub learning: tokio::sync::Mutex<()>,
    /// Held while a secret is erased. It is a separate lock, so that a slow HSM does not delay retirements.
    pub erasing: tokio::sync::Mutex<()>,
}

impl KeyEnds {
    /// Reads all from the store.
    ///
    /// # Errors
    /// When a stored row cannot be read, or does not match its quorum certificate.
    pub fn load(store: &dyn Store) -> Result<Self, Refusal> {
        let ends = Self::default();
        for row in store.key_ends()? {
            let certificate = KeyEndCertificate::decode(row.certificate.as_slice()).map_err(|_| Reason::Tampered)?;
            let vote = certificate.claimed().map_err(|_| Reason::Tampered)?;
            if vote.key != row.key || vote.end.certified() != row.state.min(EndState::Destroying) {
                return Err(Reason::Tampered.into());
            }
            ends.put(Ended { state: row.state, vote, certificate });
        }
        Ok(ends)
    }

    /// Records a key's new state, after it is durable.
    pub fn put(&self, ended: Ended) {
        self.ended.write().unwrap_or_else(PoisonError::into_inner).insert(ended.vote.key.clone(), Arc::new(ended));
    }

    /// One key, if it is retired or destroyed.
    pub fn get(&self, key: &KeyName) -> Option<Arc<Ended>> {
        self.ended.read().unwrap_or_else(PoisonError::into_inner).get(key).cloned()
    }

    /// Returns this node's progress in retiring or destroying a key.
    pub fn state(&self, key: &KeyName) -> Option<EndState> {
        self.get(key).map(|ended| ended.state)
    }

    /// Whether a key with this name but a record other than `record` was retired or destroyed.
    pub fn is_of_other(&self, key: &KeyName, record: Digest) -> bool {
        self.get(key).is_some_and(|ended| ended.vote.record != record)
    }

    /// Whether a peer with this digest may have certificates that this node has not seen.
    pub fn has_news(&self, peer: &NodeName, digest: Digest) -> bool {
        digest != self.digest()
            && self.fetched.read().unwrap_or_else(PoisonError::into_inner).get(peer) != Some(&digest)
    }

    /// Notes that this node has seen all certificates behind a peer's digest.
    pub fn note_fetched(&self, peer: &NodeName, digest: Digest) {
        self.fetched.write().unwrap_or_else(PoisonError::into_inner).insert(peer.clone(), digest);
    }

    /// Returns all retired and destroyed keys, ordered by name.
    pub fn all(&self) -> Vec<Arc<Ended>> {
        self.ended.read().unwrap_or_else(PoisonError::into_inner).values().cloned().collect()
    }

    /// Returns a digest that is equal on all nodes that know the same retirements and destructions.
    pub fn digest(&self) -> Digest {
        let add = |hash: TaggedHash, ended: &Arc<Ended>| {
            hash.field(ended.vote.key.as_str().as_bytes()).field(ended.vote.end.as_str().as_bytes())
        };
        self.all().iter().fold(TaggedHash::new("tally/v1/key-ends"), add).finish()
    }
}
