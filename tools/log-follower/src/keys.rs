//! The certified records of the watched keys, their holders over time, and the digests that an intent asks them to sign.

use super::cursor::{Gap, Machine};
use super::tables;
use crate::model::WatchedKey;
use rusqlite::Connection;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use tally_chains::{Decoded, Jobs, Wallet, decode_as, decode_hsm_as};
use tally_domain::key::KeyRecord;
use tally_domain::roster::Roster;
use tally_domain::{Edition, HsmKeyRecord, Intent, KeyName, NodeName, PayloadKind, Tenant, UnixMillis};

/// The watched keys. A key has a history once a log has shown its certificate.
pub(super) struct Keys {
    pub(super) names: BTreeSet<KeyName>,
    histories: BTreeMap<KeyName, History>,
    changed: BTreeSet<KeyName>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct History {
    /// The first record that was read. Later epochs differ only in their holders and shares.
    pub(super) record: Record,
    /// By number. An HSM key has only epoch 1, whose holder is its home node.
    pub(super) epochs: BTreeMap<u64, Epoch>,
    /// Signed requests whose digests are unknown.
    pub(super) gap: Option<Gap>,
    /// Whether the logs have certificates that contradict each other.
    pub(super) is_disputed: bool,
    /// Whether no log has the request that created the key. A rebuilt cluster logs only the certificate.
    #[serde(default)]
    lacks_creation: bool,
}

/// One generation of a key's shares.
#[derive(Serialize, Deserialize)]
pub(super) struct Epoch {
    /// The machines that signed the record. A later machine of the same name may have restored the share.
    pub(super) holders: BTreeSet<Machine>,
    pub(super) threshold: usize,
    /// Whether a quorum of all nodes has voted for it. Otherwise only its own holders vouch for it.
    pub(super) is_voted: bool,
    /// A time by which it had begun.
    pub(super) began_ms: u64,
}

/// The certified record of a key.
#[derive(Clone, Serialize, Deserialize)]
#[serde(into = "StoredRecord", try_from = "StoredRecord")]
pub enum Record {
    Threshold(KeyRecord),
    Hsm(HsmKeyRecord),
}

#[derive(Serialize, Deserialize)]
enum StoredRecord {
    Threshold(Vec<u8>),
    Hsm(Vec<u8>),
}

impl From<Record> for StoredRecord {
    fn from(record: Record) -> Self {
        match record {
            Record::Threshold(record) => Self::Threshold(record.to_bytes()),
            Record::Hsm(record) => Self::Hsm(record.to_bytes()),
        }
    }
}

impl TryFrom<StoredRecord> for Record {
    type Error = tally_domain::boot::BadSignedMessage;

    fn try_from(stored: StoredRecord) -> Result<Self, Self::Error> {
        match stored {
            StoredRecord::Threshold(bytes) => KeyRecord::from_bytes(&bytes).map(Self::Threshold),
            StoredRecord::Hsm(bytes) => HsmKeyRecord::from_bytes(&bytes).map(Self::Hsm),
        }
    }
}

impl Keys {
    pub(super) fn load(db: &Connection, names: BTreeSet<KeyName>) -> anyhow::Result<Self> {
        let mut histories = BTreeMap::new();
        for name in &names {
            histories.extend(tables::load(db, &format!("key/{name}"))?.map(|history| (name.clone(), history)));
        }
        Ok(Self { names, histories, changed: BTreeSet::new() })
    }

    pub(super) fn save(&mut self, db: &Connection) -> anyhow::Result<()> {
        let changed = std::mem::take(&mut self.changed);
        changed.iter().try_for_each(|name| tables::save(db, &format!("key/{name}"), &self.histories.get(name)))
    }

    pub(super) fn get(&self, name: &KeyName) -> Option<&History> {
        self.histories.get(name)
    }

    pub(super) fn watched(&self) -> Vec<WatchedKey> {
        let watched = |(name, History { record, lacks_creation, .. }): (&KeyName, &History)| WatchedKey {
            name: name.clone(),
            tenant: record.tenant().clone(),
            wallet: record.wallet(),
            is_from_outside: *lacks_creation
                || matches!(record, Record::Threshold(key) if key.imported)
                || matches!(record, Record::Hsm(key) if key.imported),
        };
        self.histories.iter().map(watched).collect()
    }

    /// Adds a record that was verified under `roster`. Returns false if it contradicts another.
    pub(super) fn add(&mut self, record: Record, roster: &Roster, is_voted: bool, time: UnixMillis) -> bool {
        let (number, threshold, nodes) = match &record {
            Record::Threshold(key) => (u64::from(key.epoch.0), key.threshold.t().into(), key.participants.as_slice()),
            Record::Hsm(key) => (1, 1, std::slice::from_ref(&key.home)),
        };
        let holders: BTreeSet<_> = nodes.iter().filter_map(|node| roster.node(node)).map(Machine::of).collect();
        self.changed.insert(record.name().clone());
        let first = || History {
            record: record.clone(),
            epochs: BTreeMap::new(),
            gap: None,
            is_disputed: false,
            lacks_creation: true,
        };
        let history = self.histories.entry(record.name().clone()).or_insert_with(first);
        let new = Epoch { holders: holders.clone(), threshold, is_voted, began_ms: time.0 };
        let epoch = history.epochs.entry(number).or_insert(new);
        // The previous shares can sign until their last holder has switched. Without votes, the entry may be a new
        // machine's copy of an old record.
        epoch.began_ms = match (epoch.is_voted, is_voted) {
            (true, true) => epoch.began_ms.max(time.0),
            (true, false) => epoch.began_ms,
            (false, true) => time.0,
            (false, false) => epoch.began_ms.min(time.0),
        };
        epoch.is_voted |= is_voted;
        let agrees = history.record.is_same_key(&record) && (&epoch.holders, epoch.threshold) == (&holders, threshold);
        history.is_disputed |= !agrees;
        agrees
    }

    /// Looks for the request that created a key. A holder logs it before the certificate.
    pub(super) fn find_creation(&mut self, db: &Connection, name: &KeyName) -> anyhow::Result<()> {
        if let Some(history) = self.histories.get_mut(name).filter(|history| history.lacks_creation) {
            let request = match &history.record {
                Record::Threshold(key) => key.request_id,
                Record::Hsm(key) => key.request_id,
            };
            let mut query = db.prepare_cached("SELECT 1 FROM log_creations WHERE key = ? AND request_id = ?")?;
            history.lacks_creation = !query.exists((name.as_str(), request.0))?;
            self.changed.insert(name.clone());
        }
        Ok(())
    }

    /// Notes that the digests of a signed request are unknown.
    pub(super) fn add_gap(&mut self, name: &KeyName, time: UnixMillis, reason: String) {
        if let Some(history) = self.histories.get_mut(name) {
            Gap::widen(&mut history.gap, time, reason);
            self.changed.insert(name.clone());
        }
    }
}

impl History {
    /// Whether these distinct nodes could sign together in some epoch. A certificate only proves that the signers it
    /// names have voted, so without this check one node could certify a request alone.
    pub(super) fn is_signer_set(&self, signers: &[NodeName]) -> bool {
        let can_sign = |epoch: &Epoch| {
            let is_holder = |signer: &NodeName| epoch.holders.iter().any(|holder| holder.node() == signer.as_str());
            signers.len() >= epoch.threshold && signers.iter().all(is_holder)
        };
        matches!(self.record, Record::Threshold(_)) && self.epochs.values().rev().any(can_sign)
    }
}

impl Record {
    pub(super) fn name(&self) -> &KeyName {
        match self {
            Self::Threshold(key) => &key.name,
            Self::Hsm(key) => &key.name,
        }
    }

    /// The tenant that owns the key.
    pub fn tenant(&self) -> &Tenant {
        match self {
            Self::Threshold(key) => &key.tenant,
            Self::Hsm(key) => &key.tenant,
        }
    }

    fn is_same_key(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Threshold(this), Self::Threshold(other)) => this.identity() == other.identity(),
            (Self::Hsm(this), Self::Hsm(other)) => this == other,
            _ => false,
        }
    }

    fn wallet(&self) -> Option<Wallet> {
        match self {
            Self::Threshold(key) => Some(Wallet {
                scheme: key.scheme,
                public_key: key.public_key.clone(),
                chain_code: Some(key.chain_code),
                account: Default::default(),
            }),
            Self::Hsm(key) => Wallet::from_hsm_key(key.public_key()?),
        }
    }

    /// The signatures that an intent asks for, under each edition that accepts its content. An entry does not name its
    /// edition, and a later one may refuse content that an earlier one has signed.
    pub(super) fn jobs(&self, intent: &Intent) -> impl Iterator<Item = Jobs> {
        let editions = (1..=Edition::NEWEST.number()).rev().filter_map(Edition::from_number);
        editions.filter_map(move |edition| self.decode_payload(edition, intent)?.jobs.within(&intent.path).ok())
    }

    /// Decodes an intent's content to the facts that a node has, including which addresses are the key's own.
    pub fn decode(&self, edition: Edition, intent: &Intent) -> Option<Decoded> {
        let decoded = self.decode_payload(edition, intent)?;
        let Some(root) = self.wallet().filter(|_| intent.wallet_format().is_none()) else { return Some(decoded) };
        let wallet = Wallet { account: intent.path.clone(), ..root };
        let transaction = intent.transaction();
        let receivers = transaction.as_ref().map(|it| it.receiving_paths()).unwrap_or_default();
        let decoded = decoded.with_signer_facts(edition, intent.payload(), || wallet.key_at(&intent.path));
        decoded.with_receivers(edition, &wallet, receivers).ok()
    }

    fn decode_payload(&self, edition: Edition, intent: &Intent) -> Option<Decoded> {
        let chain = &intent.chain;
        let payload = intent.payload();
        let decoded = match (intent.payload_kind().ok()?, self) {
            (PayloadKind::Wallet(format), _) => {
                let transaction = intent.transaction();
                let receivers = transaction.as_ref().map(|it| it.receiving_paths()).unwrap_or_default();
                let wallet = Wallet { account: intent.path.clone(), ..self.wallet()? };
                wallet.decode_with_receivers(edition, format, chain, payload, receivers)
            }
            (kind, Self::Threshold(key)) => decode_as(edition, kind, key.scheme, chain, payload),
            (kind, Self::Hsm(key)) => decode_hsm_as(edition, kind, key.public_key()?.scheme(), chain, payload),
        };
        decoded.ok()
    }
}
