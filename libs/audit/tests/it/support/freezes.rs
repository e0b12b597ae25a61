//! Freezes in the cluster of [`World`].

use super::world::*;
use std::collections::BTreeSet;
use tally_audit::event::EventBody;
use tally_domain::boot::SignedMessage;
use tally_domain::freeze::{FreezeSpec, Unfreeze, UnfreezeCertificate, UnfreezeSpec};
use tally_domain::*;

pub fn freeze_name(i: usize, id: u8) -> FreezeName {
    FreezeName { by: node_name(i), id: FreezeId([id; 16]) }
}

pub fn of_key(name: &str) -> Scope {
    Scope::Key(key_name(name))
}

impl World {
    /// Request `n`, to freeze.
    pub fn freeze_intent(&self, n: u8, scope: &Scope) -> Intent {
        Intent {
            action: Action::Freeze,
            kind: ContentKind::FreezeSpec,
            key: scope.intent_key().unwrap(),
            content: FreezeSpec { scope: scope.clone() }.to_bytes(),
            path: DerivationPath::default(),
            ..self.intent(n, NOTES)
        }
    }

    /// Request `n`, to lift freezes.
    pub fn unfreeze_intent(&self, n: u8, scope: &Scope, lifts: &[FreezeName]) -> Intent {
        let lifts: BTreeSet<_> = lifts.iter().cloned().collect();
        Intent {
            action: Action::Unfreeze,
            kind: ContentKind::UnfreezeSpec,
            content: UnfreezeSpec { scope: scope.clone(), lifts }.to_bytes(),
            ..self.freeze_intent(n, scope)
        }
    }

    /// Node `i`'s signed freeze with ID `n`, for request `n`.
    pub fn freeze_message(&self, i: usize, n: u8, scope: &Scope) -> SignedMessage {
        let freeze = Freeze {
            cluster: self.roster.cluster.clone(),
            scope: scope.clone(),
            id: FreezeId([n; 16]),
            intent: self.freeze_intent(n, scope).digest(),
            time: UnixMillis(1_000),
        };
        freeze.sign(&self.boots[i].0, &self.boots[i].1)
    }

    pub fn frozen(&self, i: usize, n: u8, scope: &Scope) -> EventBody {
        EventBody::Frozen { message: self.freeze_message(i, n, scope) }
    }

    pub fn unfreeze_vote(&self, i: usize, intent: &Intent) -> SignedMessage {
        let lifts = UnfreezeSpec::from_bytes(&intent.content).unwrap().lifts;
        let unfreeze = Unfreeze { cluster: self.roster.cluster.clone(), intent: intent.digest(), lifts };
        unfreeze.sign(&self.boots[i].0, &self.boots[i].1)
    }

    pub fn unfreeze_voted(&self, i: usize, intent: &Intent) -> EventBody {
        EventBody::UnfreezeVoted { message: self.unfreeze_vote(i, intent) }
    }

    pub fn unfrozen(&self, intent: &Intent, by: &[usize]) -> EventBody {
        let votes = by.iter().map(|i| self.unfreeze_vote(*i, intent)).collect();
        EventBody::Unfrozen { certificate: UnfreezeCertificate { votes } }
    }
}
