//! The freezes in force, which every request is checked against.

use crate::telemetry::causes::tampered;
use parking_lot::RwLock;
use prost::Message as _;
use std::sync::Arc;
use tally_domain::boot::SignedMessage;
use tally_domain::freeze::Unfreeze;
use tally_domain::{Freeze, KeyName, NodeName, Reason, Refusal};
use tally_ports::store::{FreezeState, Store};
use tally_signer::freeze::{Freezes as Ledger, SignedFreeze};

/// An in-memory copy of the stored freezes.
pub struct Freezes {
    ledger: RwLock<Arc<Ledger>>,
}

impl Freezes {
    /// Loads the freezes from the store. Their signatures were verified on arrival and are not verified
    /// again, because a signing node may since have left the roster.
    ///
    /// # Errors
    /// When a stored row cannot be read.
    pub fn load(store: &dyn Store) -> Result<Self, Refusal> {
        let mut ledger = Ledger::default();
        for row in store.freezes()? {
            match row.state {
                FreezeState::Lifted => ledger.note_lifted(row.name),
                FreezeState::InForce { scope, message } => {
                    let signed_freeze = decode_stored(&row.name.by, &message)?;
                    if signed_freeze.name() != row.name || signed_freeze.freeze.scope != scope {
                        return Err(Reason::Tampered.into());
                    }
                    ledger.note_freeze(signed_freeze);
                }
            }
        }
        store.key_retirements()?.into_iter().for_each(|row| ledger.note_retired(row.key));
        Ok(Self { ledger: RwLock::new(Arc::new(ledger)) })
    }

    /// The current freezes. A caller that decides by them must check again in the transaction that stores the decision.
    pub fn ledger(&self) -> Arc<Ledger> {
        self.ledger.read().clone()
    }

    /// Notes a freeze, after it is durable.
    pub fn record_freeze(&self, signed_freeze: SignedFreeze) {
        Arc::make_mut(&mut self.ledger.write()).note_freeze(signed_freeze);
    }

    /// Notes a retirement, after it is durable.
    pub fn record_retirement(&self, key: KeyName) {
        Arc::make_mut(&mut self.ledger.write()).note_retired(key);
    }

    /// Lifts freezes, after that is durable.
    pub fn lift(&self, unfreeze: &Unfreeze) {
        Arc::make_mut(&mut self.ledger.write()).lift(unfreeze);
    }
}

/// Decodes a freeze from this node's own store.
///
/// # Errors
/// `TAMPERED`.
pub fn decode_stored(by: &NodeName, message: &[u8]) -> Result<SignedFreeze, Refusal> {
    let message = SignedMessage::decode(message).map_err(tampered("a freeze"))?;
    let body = message.signed.as_ref().ok_or(Reason::Tampered)?;
    let freeze = Freeze::from_bytes(&body.payload).map_err(tampered("a freeze"))?;
    Ok(SignedFreeze { imposed_by: by.clone(), freeze, message })
}
