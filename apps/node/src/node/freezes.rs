//! The freezes and unfreezes that this node knows, and which peers have received each.

use prost::Message as _;
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use tally_domain::boot::Statement;
use tally_domain::freeze::{Unfreeze, UnfreezeCertificate};
use tally_domain::ports::store::{FreezeState, Store};
use tally_domain::{Digest, Freeze, FreezeName, KeyName, NodeName, Reason, Refusal};
use tally_signer::freeze::{Freezes as Ledger, Frozen};

/// A freeze or unfreeze, which must reach every node.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum FreezeItem {
    /// A freeze.
    Freeze(FreezeName),
    /// A quorum certificate that lifts freezes, identified by the digest of the unfreeze intent.
    Lift(Digest),
}

/// A peer's response to an item.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeerAnswer {
    /// The peer has the item on its disk.
    Took,
    /// The peer rejects the item permanently.
    Refused,
}

/// All freezes and unfreezes.
#[derive(Default)]
pub struct Freezes {
    ledger: RwLock<Arc<Ledger>>,
    lifts: RwLock<BTreeMap<Digest, Arc<UnfreezeCertificate>>>,
    /// The peers' responses since startup.
    answers: Mutex<HashMap<(FreezeItem, NodeName), PeerAnswer>>,
    /// Held while a freeze or unfreeze is checked and written, so that it is written once even if several peers send
    /// it.
    learning: tokio::sync::Mutex<()>,
}

impl Freezes {
    /// Loads the freezes and unfreezes from the store. Their signatures were verified on arrival and are not verified
    /// again, because a signing node may since have left the roster.
    ///
    /// # Errors
    /// When a stored row cannot be read.
    pub fn load(store: &dyn Store) -> Result<Self, Refusal> {
        let mut ledger = Ledger::default();
        for row in store.freezes()? {
            match row.state {
                FreezeState::Lifted => ledger.note_lifted(row.name),
                FreezeState::InForce { scope, statement } => {
                    let frozen = stored(&row.name.by, &statement)?;
                    if frozen.name() != row.name || frozen.freeze.scope != scope {
                        return Err(Reason::Tampered.into());
                    }
                    ledger.note(frozen);
                }
            }
        }
        store.key_ends()?.into_iter().for_each(|row| ledger.note_retired(row.key));
        let mut lifts = BTreeMap::new();
        for row in store.unfreezes()? {
            let certificate = UnfreezeCertificate::decode(row.certificate.as_slice()).map_err(|_| Reason::Tampered)?;
            lifts.insert(row.intent, Arc::new(certificate));
        }
        Ok(Self { ledger: RwLock::new(Arc::new(ledger)), lifts: RwLock::new(lifts), ..Self::default() })
    }

    /// The current freezes. A caller that decides by them must check again in the transaction that stores the decision.
    pub fn known(&self) -> Arc<Ledger> {
        self.ledger.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Notes a freeze, after it is durable.
    pub fn note(&self, frozen: Frozen) {
        Arc::make_mut(&mut self.ledger.write().unwrap_or_else(PoisonError::into_inner)).note(frozen);
    }

    /// Notes a retirement, after it is durable.
    pub fn note_retired(&self, key: KeyName) {
        Arc::make_mut(&mut self.ledger.write().unwrap_or_else(PoisonError::into_inner)).note_retired(key);
    }

    /// Notes a certificate that lifts freezes, after it is durable.
    pub fn note_lift(&self, unfreeze: &Unfreeze, certificate: UnfreezeCertificate) {
        Arc::make_mut(&mut self.ledger.write().unwrap_or_else(PoisonError::into_inner)).lift(unfreeze);
        let mut lifts = self.lifts.write().unwrap_or_else(PoisonError::into_inner);
        lifts.entry(unfreeze.intent).or_insert_with(|| Arc::new(certificate));
    }

    /// Takes the lock that serializes the recording of freezes and unfreezes.
    pub async fn learning(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.learning.lock().await
    }

    /// Returns the quorum certificate for an unfreeze intent, if this node has it.
    pub fn lift(&self, intent: &Digest) -> Option<Arc<UnfreezeCertificate>> {
        self.lifts.read().unwrap_or_else(PoisonError::into_inner).get(intent).cloned()
    }

    /// Items that a peer has not answered to yet, freezes first.
    pub fn unannounced_to(&self, peer: &NodeName) -> Vec<FreezeItem> {
        let freezes: Vec<_> = self.known().in_force().map(|frozen| FreezeItem::Freeze(frozen.name())).collect();
        let lifts: Vec<_> = self.lifts.read().unwrap_or_else(PoisonError::into_inner).keys().copied().collect();
        let answers = self.answers.lock().unwrap_or_else(PoisonError::into_inner);
        let all = freezes.into_iter().chain(lifts.into_iter().map(FreezeItem::Lift));
        all.filter(|item| !answers.contains_key(&(item.clone(), peer.clone()))).collect()
    }

    /// How a peer has answered to an item, if it has.
    pub fn answer_of(&self, item: &FreezeItem, peer: &NodeName) -> Option<PeerAnswer> {
        let answers = self.answers.lock().unwrap_or_else(PoisonError::into_inner);
        answers.get(&(item.clone(), peer.clone())).copied()
    }

    /// Forgets a peer's responses, so that every item is sent to it again.
    pub fn forget(&self, peer: &NodeName) {
        self.answers.lock().unwrap_or_else(PoisonError::into_inner).retain(|(_, by), _| by != peer);
    }

    /// Notes how a peer has answered to an item.
    pub fn note_answer(&self, item: FreezeItem, peer: &NodeName, answer: PeerAnswer) {
        self.answers.lock().unwrap_or_else(PoisonError::into_inner).insert((item, peer.clone()), answer);
    }
}

/// Decodes a freeze from this node's own store.
///
/// # Errors
/// `TAMPERED`.
pub fn stored(by: &NodeName, statement: &[u8]) -> Result<Frozen, Refusal> {
    let statement = Statement::decode(statement).map_err(|_| Reason::Tampered)?;
    let body = statement.signed.as_ref().ok_or(Reason::Tampered)?;
    let freeze = Freeze::from_bytes(&body.payload).map_err(|_| Reason::Tampered)?;
    Ok(Frozen { by: by.clone(), freeze, statement })
}
