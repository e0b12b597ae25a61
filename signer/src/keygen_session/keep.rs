//! The step between storing a generated share and signing its record.
//!
//! Once a node has signed, a malicious holder may have the certificate, so no retry may replace the share. Nodes
//! therefore sign only when all have stored their shares. A full disk or a failed backup then leaves the name usable.

use super::{CreatedKey, KeygenSession, Stage};
use crate::session::Action;
use crate::wire::Message;
use tally_domain::key::KeyRecord;
use tally_domain::{EditionRule, PartyIndex};
use tally_ports::store::{Write, WriteBatch};

impl KeygenSession {
    /// A wallet can have only one name, so an interrupted import must stay repeatable.
    pub(super) fn keeps_signed_share(&self) -> bool {
        !self.is_import && self.start.bundle.edition().has(EditionRule::SignedSharesAreKept)
    }

    pub(super) fn announce_stored(&mut self, record: Box<KeyRecord>) -> Vec<Action<CreatedKey>> {
        self.stage = Stage::Storing { record };
        let mut actions = self.start.members.broadcast(&Message::Stocked.encode());
        actions.extend(self.on_stored(self.start.members.me()));
        actions
    }

    pub(super) fn on_stored(&mut self, party: PartyIndex) -> Vec<Action<CreatedKey>> {
        self.stored.insert(party);
        let record = match &self.stage {
            Stage::Storing { record } if self.stored.len() == usize::from(record.threshold.n()) => record.clone(),
            _ => return Vec::new(),
        };
        let write = Write::KeepPendingKey { name: record.name.clone(), record: record.to_bytes() };
        let id = self.persist_id();
        self.stage = Stage::PersistingKept { id, record };
        vec![Action::Persist { id, batch: WriteBatch { writes: vec![write], log_entries: Vec::new() } }]
    }
}
