//! What this node knows about the backups of each key. Reads only memory.
//!
//! Every holder of a threshold key reports its backups to its peers. Only the home node knows the backup of an HSM key,
//! a KEK or a token domain. The reasons for a missing backup can contain file paths, so they are not passed on.

use super::entry::Key;
use crate::api::console::sessions::ConsoleUser;
use crate::features::backup::peers::coverage_by_holder;
use crate::features::backup::state::{BackupCoverage, BackupItemState};
use crate::node::Node;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::{BTreeSet, HashMap};
use tally_domain::key::KeyRecord;
use tally_domain::{HsmKeyRecord, NodeName};

/// The state of one holder's backup. The variants are ordered worst first, and a key has the worst of its holders'.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum BackupState {
    /// The holder has a recovery key, but no complete backup of this key.
    Missing,
    /// The holder makes no backups at all.
    NoRecoveryKey,
    /// The HSM does not allow the key to be exported.
    NotExportable,
    /// The holder is about to write the backup.
    Due,
    /// The holder has not told this node.
    Unknown,
    BackedUp,
}

/// The parts of the node's backup inventory that all keys share, read once for a call.
pub struct BackupStates<'a> {
    node: &'a Node,
    /// The state of each key and token domain whose home this node is.
    home_keys: HashMap<String, BackupState>,
    without_recovery_key: BTreeSet<NodeName>,
    is_scanned: bool,
}

impl<'a> BackupStates<'a> {
    pub fn read(node: &'a Node) -> Self {
        let backups = node.backup.backups();
        let this_node = backups.target().is_none().then(|| node.name().clone());
        let inventory = backups.inventory();
        let mut home_keys = HashMap::new();
        for item in inventory.reported.values().flat_map(|(items, _)| items) {
            let state = match item.state {
                BackupItemState::Absent { .. } | BackupItemState::Lost | BackupItemState::Missing { .. } => {
                    BackupState::Missing
                }
                BackupItemState::Due { .. } => BackupState::Due,
                BackupItemState::NotExportable { .. } => BackupState::NotExportable,
                BackupItemState::BackedUp { .. } => BackupState::BackedUp,
            };
            let worst = home_keys.entry(item.name.clone()).or_insert(state);
            *worst = state.min(*worst);
        }
        let peers =
            inventory.peers.iter().filter(|(_, peer)| peer.recovery_key.is_none()).map(|(name, _)| name.clone());
        Self {
            node,
            home_keys,
            without_recovery_key: peers.chain(this_node).collect(),
            is_scanned: inventory.is_scanned,
        }
    }

    /// The state at each holder. The list is empty for a pending or retired key, which needs no backup.
    pub fn by_holder<'k>(&self, key: &'k Key) -> Vec<(&'k NodeName, BackupState)> {
        match key {
            _ if !key.is_in_service(self.node) => Vec::new(),
            Key::Threshold(entry) => self.of_shares(&entry.record),
            Key::Hsm(entry) => vec![(&entry.record.home, self.at_home(&entry.record))],
        }
    }

    /// The state of the whole key, if it needs a backup.
    pub fn of_key(&self, key: &Key) -> Option<BackupState> {
        self.by_holder(key).into_iter().map(|(_, state)| state).min()
    }

    /// The state of an HSM key, a KEK or a token domain.
    pub fn at_home(&self, record: &HsmKeyRecord) -> BackupState {
        if self.without_recovery_key.contains(&record.home) {
            return BackupState::NoRecoveryKey;
        }
        let state = self.home_keys.get(record.name.as_str()).filter(|_| record.home == *self.node.name());
        state.copied().unwrap_or(BackupState::Unknown)
    }

    fn of_shares<'k>(&self, record: &'k KeyRecord) -> Vec<(&'k NodeName, BackupState)> {
        let state = |holder: &NodeName, coverage| match coverage {
            _ if self.without_recovery_key.contains(holder) => BackupState::NoRecoveryKey,
            Some(BackupCoverage::Share | BackupCoverage::ShareAndCertificate) => BackupState::BackedUp,
            Some(BackupCoverage::Nothing) if self.is_scanned || holder != self.node.name() => BackupState::Missing,
            Some(BackupCoverage::Nothing) | None => BackupState::Unknown,
        };
        let holders = coverage_by_holder(&self.node.backup, record).into_iter();
        holders.map(|(holder, coverage)| (holder, state(holder, coverage))).collect()
    }

    /// Counts keys by state, and names the nodes that know what this one does not.
    pub fn summarize(&self, user: &ConsoleUser, keys: &[Key]) -> Value {
        let (mut backed_up, mut not_backed_up, mut unknown) = (0_usize, 0_usize, 0_usize);
        let mut unknown_at = BTreeSet::new();
        for holders in keys.iter().map(|key| self.by_holder(key)) {
            match holders.iter().map(|(_, state)| *state).min() {
                None => {}
                Some(BackupState::BackedUp) => backed_up += 1,
                Some(BackupState::Unknown) => {
                    unknown += 1;
                    let silent = holders.iter().filter(|(_, state)| *state == BackupState::Unknown);
                    unknown_at.extend(silent.map(|(holder, _)| *holder));
                }
                Some(_) => not_backed_up += 1,
            }
        }
        let link = |name: &NodeName| json!({ "node": name.as_str(), "url": super::console_url(user, name) });
        json!({
            "backed_up": backed_up, "not_backed_up": not_backed_up, "unknown": unknown,
            "unknown_at": unknown_at.into_iter().map(link).collect::<Vec<_>>(),
            // A witness holds no threshold keys, and a new machine has yet to learn of them.
            "may_lack_keys": self.node.check_signer().is_err() || self.node.state_sync.in_progress(),
        })
    }
}

/// Counts the keys that the user may see by the state of their backups.
pub fn backup_summary(node: &Node, user: &ConsoleUser) -> Value {
    BackupStates::read(node).summarize(user, &Key::all_visible(node, user))
}
