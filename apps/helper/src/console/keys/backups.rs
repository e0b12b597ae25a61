//! Sums up what the node knows about the backups of keys.

use crate::console::sessions::ConsoleUser;
use serde::Serialize;
use std::collections::BTreeSet;
use tally_channel::inventory::{BackupState, KeySummary, Keys};
use tally_domain::NodeName;

/// The number of keys in each state.
#[derive(Default, Serialize)]
pub struct BackupSummary {
    backed_up: usize,
    not_backed_up: usize,
    unknown: usize,
    /// The nodes that know what this one does not.
    unknown_at: BTreeSet<NodeLink>,
    may_lack_keys: bool,
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize)]
struct NodeLink {
    node: NodeName,
    url: Option<String>,
}

/// The state of the whole key, if it needs a backup.
pub fn backup_state(key: &KeySummary) -> Option<BackupState> {
    key.backups.iter().map(|(_, state)| *state).min()
}

impl BackupSummary {
    pub fn of(user: &ConsoleUser, keys: &Keys) -> Self {
        let link = |node: &NodeName| NodeLink { node: node.clone(), url: super::console_url(user, node) };
        let mut summary = Self { may_lack_keys: keys.may_lack_keys, ..Self::default() };
        for key in &keys.all {
            match backup_state(key) {
                None => {}
                Some(BackupState::BackedUp) => summary.backed_up += 1,
                Some(BackupState::Unknown) => {
                    summary.unknown += 1;
                    let silent = key.backups.iter().filter(|(_, state)| *state == BackupState::Unknown);
                    summary.unknown_at.extend(silent.map(|(holder, _)| link(holder)));
                }
                Some(_) => summary.not_backed_up += 1,
            }
        }
        summary
    }
}
