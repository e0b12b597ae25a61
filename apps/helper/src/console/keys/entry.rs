//! One type for the three kinds of keys that the console lists: threshold keys, HSM keys and KEKs.

use crate::api::console::sessions::ConsoleUser;
use crate::node::Node;
use crate::state::hsm_keys::HsmKeyEntry;
use crate::state::keys::KeyEntry;
use tally_chains::Wallet;
use tally_domain::key::KeyState;
use tally_domain::{DerivationPath, KeyName, Purpose, Reason, Refusal, Tenant};
use tally_policy::Bundle;

/// A key that the user may see.
pub enum Key {
    Threshold(KeyEntry),
    /// A signing key or a KEK in one node's HSM.
    Hsm(HsmKeyEntry),
}

impl Key {
    /// All keys that the user may see, by name. Reads only memory.
    pub fn all_visible(node: &Node, user: &ConsoleUser) -> Vec<Self> {
        let hsm_keys = node.hsm_keys.all().into_iter().filter(|entry| !entry.is_domain()).map(Self::Hsm);
        let threshold_keys = node.keys.all().into_iter().filter(|key| key.has_final_addresses());
        let mut all: Vec<_> = threshold_keys.map(Self::Threshold).chain(hsm_keys).collect();
        all.retain(|key| user.sees_key(key.tenant(), key.name()));
        all.sort_by(|a, b| a.name().cmp(b.name()));
        all
    }

    /// Finds a key. One that the user may not see gives the same error as one that does not exist.
    pub fn find_visible(node: &Node, user: &ConsoleUser, name: &str) -> Result<Self, Refusal> {
        let name = KeyName::parse(name).map_err(|_| Reason::KeyNotFound)?;
        let hsm_key = || node.hsm_keys.get(&name).filter(|entry| !entry.is_domain()).map(Self::Hsm);
        let key = node.keys.get(&name).filter(|key| key.has_final_addresses()).map(Self::Threshold).or_else(hsm_key);
        Ok(key.filter(|key| user.sees_key(key.tenant(), &name)).ok_or(Reason::KeyNotFound)?)
    }

    pub fn name(&self) -> &KeyName {
        match self {
            Self::Threshold(entry) => &entry.record.name,
            Self::Hsm(entry) => &entry.record.name,
        }
    }

    pub fn tenant(&self) -> &Tenant {
        match self {
            Self::Threshold(entry) => &entry.record.tenant,
            Self::Hsm(entry) => &entry.record.tenant,
        }
    }

    fn creation_state(&self) -> KeyState {
        match self {
            Self::Threshold(entry) => entry.state,
            Self::Hsm(entry) => entry.state(),
        }
    }

    /// Whether the key's creation is complete and it has not been retired.
    pub fn is_in_service(&self, node: &Node) -> bool {
        self.creation_state() == KeyState::Active && node.retirements.state(self.name()).is_none()
    }

    /// The state as `GetKey` reports it.
    pub fn state(&self, node: &Node) -> &'static str {
        match (node.retirements.state(self.name()), self.creation_state()) {
            (Some(retirement), _) => retirement.as_str(),
            (None, KeyState::Active) if node.freezes.ledger().check(self.name()).is_err() => "frozen",
            (None, state) => state.as_str(),
        }
    }

    /// The state of the key's ceremony, if the bundle requires one.
    pub fn ceremony(&self, bundle: &Bundle) -> Option<&'static str> {
        let ceremony = bundle.ceremony(self.name())?;
        let identity = match self {
            Self::Threshold(entry) => Some(entry.record.identity()),
            Self::Hsm(_) => None,
        };
        Some(ceremony.state(identity).as_str())
    }

    /// The wallet at the key's root. Only a key for transactions has one, because no other key could spend what it
    /// receives. A pending key has none, because its creation may still fail.
    pub fn wallet(&self) -> Option<Wallet> {
        let (purpose, wallet) = match self {
            Self::Threshold(KeyEntry { record, .. }) => {
                let (public_key, chain_code) = (record.public_key.clone(), Some(record.chain_code));
                let account = DerivationPath::default();
                (record.purpose, Wallet { scheme: record.scheme, public_key, chain_code, account })
            }
            Self::Hsm(HsmKeyEntry { record, .. }) => {
                (record.purpose.category(), Wallet::from_hsm_key(record.public_key()?)?)
            }
        };
        (purpose == Purpose::Transaction && self.creation_state() == KeyState::Active).then_some(wallet)
    }
}
