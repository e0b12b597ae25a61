//! Tracks which peers have received each freeze and unfreeze.

use crate::telemetry::causes::tampered;
use parking_lot::{Mutex, RwLock};
use prost::Message as _;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use tally_domain::freeze::{Unfreeze, UnfreezeCertificate};
use tally_domain::{Digest, FreezeName, NodeName, Refusal};
use tally_ports::store::Store;
use tally_signer::freeze::Freezes;

/// A freeze or unfreeze, which must reach every node.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum FreezeItem {
    Freeze(FreezeName),
    /// A quorum certificate that lifts freezes, identified by the digest of the unfreeze intent.
    Unfreeze(Digest),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeerResponse {
    /// The peer has the item on its disk.
    Stored,
    /// The peer rejects the item permanently.
    Refused,
}

/// The gossip state of freezes and unfreezes.
#[derive(Default)]
pub struct Announcements {
    unfreezes: RwLock<BTreeMap<Digest, Arc<UnfreezeCertificate>>>,
    /// The peers' responses since startup.
    responses: Mutex<HashMap<(FreezeItem, NodeName), PeerResponse>>,
    /// Held while a freeze or unfreeze is checked and written, so that it is written once even if several peers send
    /// it.
    write_lock: tokio::sync::Mutex<()>,
}

impl Announcements {
    /// Loads the unfreeze certificates from the store.
    pub fn load(store: &dyn Store) -> Result<Self, Refusal> {
        let mut unfreezes = BTreeMap::new();
        for row in store.unfreezes()? {
            let certificate =
                UnfreezeCertificate::decode(row.certificate.as_slice()).map_err(tampered("an unfreeze"))?;
            unfreezes.insert(row.intent, Arc::new(certificate));
        }
        Ok(Self { unfreezes: RwLock::new(unfreezes), ..Self::default() })
    }

    /// Notes a certificate that lifts freezes, after it is durable.
    pub fn record_unfreeze(&self, unfreeze: &Unfreeze, certificate: UnfreezeCertificate) {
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
    pub fn unannounced_to(&self, ledger: &Freezes, peer: &NodeName) -> Vec<FreezeItem> {
        let freezes: Vec<_> = ledger.in_force().map(|frozen| FreezeItem::Freeze(frozen.name())).collect();
        let unfreezes: Vec<_> = self.unfreezes.read().keys().copied().collect();
        let responses = self.responses.lock();
        let all = freezes.into_iter().chain(unfreezes.into_iter().map(FreezeItem::Unfreeze));
        all.filter(|item| !responses.contains_key(&(item.clone(), peer.clone()))).collect()
    }

    /// How a peer has answered to an item, if it has.
    pub fn peer_response(&self, item: &FreezeItem, peer: &NodeName) -> Option<PeerResponse> {
        let responses = self.responses.lock();
        responses.get(&(item.clone(), peer.clone())).copied()
    }

    /// Forgets a peer's responses, so that every item is sent to it again.
    pub fn forget(&self, peer: &NodeName) {
        self.responses.lock().retain(|(_, responder), _| responder != peer);
    }

    /// Notes how a peer has answered to an item.
    pub fn record_response(&self, item: FreezeItem, peer: &NodeName, response: PeerResponse) {
        self.responses.lock().insert((item, peer.clone()), response);
    }
}
