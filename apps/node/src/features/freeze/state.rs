//! The freezes and unfreezes that this node knows, and which peers have received each.

use parking_lot::{Mutex, RwLock};
use prost::Message as _;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use tally_domain::boot::SignedMessage;
use tally_domain::freeze::{Unfreeze, UnfreezeCertificate};
use tally_domain::ports::store::{FreezeState, Store};
use tally_domain::{Digest, Freeze, FreezeName, KeyName, NodeName, Reason, Refusal};
use tally_signer::freeze::{Freezes as Ledger, SignedFreeze};

/// A freeze or unfreeze, which must reach every node.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum FreezeItem {
    /// A freeze.
    Freeze(FreezeName),
    /// A quorum certificate that lifts freezes, identified by the digest of the unfreeze intent.
    Unfreeze(Digest),
}

/// A peer's response to an item.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeerResponse {
    /// The peer has the item on its disk.
    Stored,
    /// The peer rejects the item permanently.
    Refused,
}

/// All freezes and unfreezes.
#[derive(Default)]
pub struct Freezes {
    ledger: RwLock<Arc<Ledger>>,
    unfreezes: RwLock<BTreeMap<Digest, Arc<UnfreezeCertificate>>>,
    /// The peers' responses since startup.
    responses: Mutex<HashMap<(FreezeItem, NodeName), PeerResponse>>,
    /// Held while a freeze or unfreeze is checked and written, so that it is written once even if several peers send
    /// it.
    write_lock: tokio::sync::Mutex<()>,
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
                FreezeState::InForce { scope, message: statement } => {
                    let frozen = decode_stored(&row.name.by, &statement)?;
                    if frozen.name() != row.name || frozen.freeze.scope != scope {
                        return Err(Reason::Tampered.into());
                    }
                    ledger.note(frozen);
                }
            }
        }
        store.key_retirements()?.into_iter().for_each(|row| ledger.note_retired(row.key));
        let mut unfreezes = BTreeMap::new();
        for row in store.unfreezes()? {
            let certificate = UnfreezeCertificate::decode(row.certificate.as_slice()).map_err(|_| Reason::Tampered)?;
            unfreezes.insert(row.intent, Arc::new(certificate));
        }
        Ok(Self { ledger: RwLock::new(Arc::new(ledger)), unfreezes: RwLock::new(unfreezes), ..Self::default() })
    }

    /// The current freezes. A caller that decides by them must check again in the transaction that stores the decision.
    pub fn ledger(&self) -> Arc<Ledger> {
        self.ledger.read().clone()
    }

    /// Notes a freeze, after it is durable.
    pub fn record_freeze(&self, frozen: SignedFreeze) {
        Arc::make_mut(&mut self.ledger.write()).note(frozen);
    }

    /// Notes a retirement, after it is durable.
    pub fn record_retirement(&self, key: KeyName) {
        Arc::make_mut(&mut self.ledger.write()).note_retired(key);
    }

    /// Notes a certificate that lifts freezes, after it is durable.
    pub fn record_unfreeze(&self, unfreeze: &Unfreeze, certificate: UnfreezeCertificate) {
        Arc::make_mut(&mut self.ledger.write()).lift(unfreeze);
        let mut unfreezes = self.unfreezes.write();
        unfreezes.entry(unfreeze.intent).or_insert_with(|| Arc::new(certificate));
    }

    /// Takes the lock that serializes the recording of freezes and unfreezes.
    pub async fn write_lock(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.write_lock.lock().await
    }

    /// Returns the quorum certificate for an unfreeze intent, if this node has it.
    pub fn unfreeze_certificate(&self, intent: &Digest) -> Option<Arc<UnfreezeCertificate>> {
        self.unfreezes.read().get(intent).cloned()
    }

    /// Items that a peer has not answered to yet, freezes first.
    pub fn unannounced_to(&self, peer: &NodeName) -> Vec<FreezeItem> {
        let freezes: Vec<_> = self.ledger().in_force().map(|frozen| FreezeItem::Freeze(frozen.name())).collect();
        let unfreezes: Vec<_> = self.unfreezes.read().keys().copied().collect();
        let responses = self.responses.lock();
        let all = freezes.into_iter().chain(unfreezes.into_iter().map(FreezeItem::Unfreeze));
        all.filter(|item| !responses.contains_key(&(item.clone(), peer.clone()))).collect()
    }

    /// How a peer has answered to an item, if it has.
    pub fn response_of(&self, item: &FreezeItem, peer: &NodeName) -> Option<PeerResponse> {
        let responses = self.responses.lock();
        responses.get(&(item.clone(), peer.clone())).copied()
    }

    /// Forgets a peer's responses, so that every item is sent to it again.
    pub fn forget(&self, peer: &NodeName) {
        self.responses.lock().retain(|(_, by), _| by != peer);
    }

    /// Notes how a peer has answered to an item.
    pub fn record_response(&self, item: FreezeItem, peer: &NodeName, response: PeerResponse) {
        self.responses.lock().insert((item, peer.clone()), response);
    }
}

/// Decodes a freeze from this node's own store.
///
/// # Errors
/// `TAMPERED`.
pub fn decode_stored(by: &NodeName, statement: &[u8]) -> Result<SignedFreeze, Refusal> {
    let statement = SignedMessage::decode(statement).map_err(|_| Reason::Tampered)?;
    let body = statement.signed.as_ref().ok_or(Reason::Tampered)?;
    let freeze = Freeze::from_bytes(&body.payload).map_err(|_| Reason::Tampered)?;
    Ok(SignedFreeze { by: by.clone(), freeze, message: statement })
}
