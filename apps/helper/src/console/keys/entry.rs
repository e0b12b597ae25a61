//! One type for the three kinds of keys that the console lists: threshold keys, HSM keys and KEKs.

use crate::console::Console;
use crate::console::sessions::ConsoleUser;
use tally_chains::Wallet;
use tally_channel::inventory::{GetKey, KeyKind, KeyState, KeySummary, Keys, ListKeys};
use tally_domain::key::KeyRecord;
use tally_domain::{DerivationPath, HsmKeyRecord, KeyName, Purpose, Reason, Refusal};
use tally_policy::Bundle;
use tally_proto::v1;

/// The keys, KEKs and token domains that the user may see and whose names contain a text, by name.
pub async fn visible(console: &Console, user: &ConsoleUser, text: &str) -> Result<Keys, Refusal> {
    let mut keys = console.node.call(ListKeys(text.to_lowercase())).await?;
    keys.all.retain(|key| user.sees_key(&key.tenant, &key.name));
    keys.all.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(keys)
}

/// Those of the [`visible`] ones that the Keys screen shows.
pub async fn listed(console: &Console, user: &ConsoleUser, text: &str) -> Result<Keys, Refusal> {
    let mut keys = visible(console, user, text).await?;
    keys.all.retain(|key| match key.kind {
        // The addresses of a pending threshold key are not final.
        KeyKind::Threshold => key.state != KeyState::Pending,
        KeyKind::Hsm | KeyKind::Kek => true,
        KeyKind::Domain => false,
    });
    Ok(keys)
}

/// Whether the key's or its tenant's name contains a lowercase text, in any letter case.
pub fn is_match(key: &KeySummary, search: &str) -> bool {
    [key.name.as_str(), key.tenant.as_str()].iter().any(|name| name.to_lowercase().contains(search))
}

/// A key that the user may see.
pub struct Key {
    pub summary: KeySummary,
    pub record: Record,
    pub holders: Vec<v1::KeySigner>,
}

pub enum Record {
    Threshold(KeyRecord),
    /// Of a signing key, a KEK or a token domain in one node's HSM.
    Hsm(HsmKeyRecord),
}

impl Key {
    pub async fn read(console: &Console, summary: KeySummary) -> Result<Self, Refusal> {
        let key = console.node.call(GetKey(summary.name.clone())).await?;
        let record = match summary.kind {
            KeyKind::Threshold => KeyRecord::from_bytes(&key.record).map(Record::Threshold),
            KeyKind::Hsm | KeyKind::Kek | KeyKind::Domain => HsmKeyRecord::from_bytes(&key.record).map(Record::Hsm),
        };
        let holders = key.holders.into_iter().map(|holder| holder.0).collect();
        Ok(Self { summary, record: record.map_err(|_| Reason::Bug)?, holders })
    }

    /// Finds a key. One that the user may not see gives the same error as one that does not exist.
    pub async fn find_visible(console: &Console, user: &ConsoleUser, name: &str) -> Result<Self, Refusal> {
        let found = listed(console, user, name).await?.all.into_iter().find(|key| key.name.as_str() == name);
        Self::read(console, found.ok_or(Reason::KeyNotFound)?).await
    }

    pub fn name(&self) -> &KeyName {
        &self.summary.name
    }

    /// The state of the key's ceremony, if the bundle requires one.
    pub fn ceremony(&self, bundle: &Bundle) -> Option<&'static str> {
        let ceremony = bundle.ceremony(self.name())?;
        let identity = match &self.record {
            Record::Threshold(record) => Some(record.identity()),
            Record::Hsm(_) => None,
        };
        Some(ceremony.state(identity).as_str())
    }

    /// The wallet at the key's root. Only a key for transactions has one, because no other key could spend what it
    /// receives. A pending key has none, because its creation may still fail.
    pub fn wallet(&self) -> Option<Wallet> {
        let (purpose, wallet) = match &self.record {
            Record::Threshold(record) => {
                let public_key = record.public_key.clone();
                let chain_code = Some(record.chain_code);
                let account = DerivationPath::default();
                (record.purpose, Wallet { scheme: record.scheme, public_key, chain_code, account })
            }
            Record::Hsm(record) => (record.purpose.category(), Wallet::from_hsm_key(record.public_key()?)?),
        };
        (purpose == Purpose::Transaction && self.summary.state != KeyState::Pending).then_some(wallet)
    }
}
