//! Describes keys, KEKs and token domains for the console.
//!
//! Every holder of a threshold key reports its backups to its peers. Only the home node knows the backup of an HSM key,
//! a KEK or a token domain. The reasons for a missing backup can contain file paths, so they are not passed on.

use crate::features::backup::peers::coverage_by_holder;
use crate::features::backup::state::{BackupCoverage, BackupItemState};
use crate::features::shares;
use crate::node::Node;
use std::collections::{BTreeSet, HashMap};
use tally_channel::Proto;
use tally_channel::inventory::{BackupState, KekVersion, Key, KeyHistory, KeyKind, KeyState, KeySummary, Keys};
use tally_domain::key::end::RetirementState;
use tally_domain::key::{self, KeyRecord};
use tally_domain::{HsmKeyRecord, KeyName, Material, NodeName, Reason, Refusal, Tenant};
use tally_proto::v1;

/// Reads only memory and derives no addresses, because a node can have many thousands of keys.
pub fn list(node: &Node, text: &str) -> Keys {
    let backups = BackupStates::read(node);
    let is_match = |name: &KeyName| name.as_str().to_lowercase().contains(text);
    let mut all = Vec::new();
    let mut add = |name: &KeyName, tenant: &Tenant, kind, creation, backups| {
        let state = state(node, name, creation);
        let backups = if matches!(state, KeyState::Active | KeyState::Frozen) { backups } else { Vec::new() };
        all.push(KeySummary { name: name.clone(), tenant: tenant.clone(), kind, state, backups });
    };
    for key in node.keys.all().iter().filter(|key| is_match(&key.record.name)) {
        add(&key.record.name, &key.record.tenant, KeyKind::Threshold, key.state, backups.of_shares(&key.record));
    }
    for key in node.hsm_keys.all().iter().filter(|key| is_match(&key.record.name)) {
        let kind = match key.record.material {
            Material::Signing(_) => KeyKind::Hsm,
            Material::Kek { .. } => KeyKind::Kek,
            Material::Tokens { .. } => KeyKind::Domain,
        };
        let at_home = (key.record.home.clone(), backups.at_home(&key.record));
        add(&key.record.name, &key.record.tenant, kind, key.state(), vec![at_home]);
    }
    Keys { all, may_lack_keys: node.check_signer().is_err() || node.state_sync.in_progress() }
}

fn state(node: &Node, name: &KeyName, creation: key::KeyState) -> KeyState {
    match node.retirements.state(name) {
        _ if creation == key::KeyState::Pending => KeyState::Pending,
        Some(RetirementState::Retired) => KeyState::Retired,
        Some(RetirementState::Destroying) => KeyState::Destroying,
        Some(RetirementState::Destroyed) => KeyState::Destroyed,
        None if node.freezes.ledger().check(name).is_err() => KeyState::Frozen,
        None => KeyState::Active,
    }
}

pub fn get(node: &Node, name: &KeyName) -> Result<Key, Refusal> {
    if let Some(key) = node.keys.get(name).filter(|key| key.has_final_addresses()) {
        let holders = shares::signers(&node.shares, &key).into_iter().map(Proto).collect();
        return Ok(Key { record: key.record.to_bytes(), holders });
    }
    let record = node.hsm_keys.get(name).ok_or(Reason::KeyNotFound)?.record;
    let barred = if record.home == *node.name() || node.peers.status(&record.home).reachable { "" } else { "away" };
    let home = v1::KeySigner { node: record.home.to_string(), share: String::new(), barred: barred.into() };
    Ok(Key { record: record.to_bytes(), holders: vec![Proto(home)] })
}

pub fn history(node: &Node, name: &KeyName) -> Result<KeyHistory, Refusal> {
    let version = |one: &tally_domain::KekVersion| KekVersion {
        number: one.number.0,
        state: one.state.as_str().into(),
        created_at: one.created_at,
    };
    let versions = node.kek.keks().versions(name).iter().map(version).collect();
    Ok(KeyHistory { shares_since: node.store.key(name)?.map(|row| row.updated_at), versions })
}

/// The parts of the node's backup inventory that all keys share, read once for a call.
struct BackupStates<'a> {
    node: &'a Node,
    /// The state of each key and token domain whose home this node is.
    home_keys: HashMap<String, BackupState>,
    without_recovery_key: BTreeSet<NodeName>,
    is_scanned: bool,
}

impl<'a> BackupStates<'a> {
    fn read(node: &'a Node) -> Self {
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

    /// The state of an HSM key, a KEK or a token domain.
    fn at_home(&self, record: &HsmKeyRecord) -> BackupState {
        if self.without_recovery_key.contains(&record.home) {
            return BackupState::NoRecoveryKey;
        }
        let state = self.home_keys.get(record.name.as_str()).filter(|_| record.home == *self.node.name());
        state.copied().unwrap_or(BackupState::Unknown)
    }

    fn of_shares(&self, record: &KeyRecord) -> Vec<(NodeName, BackupState)> {
        let state = |holder: &NodeName, coverage| match coverage {
            _ if self.without_recovery_key.contains(holder) => BackupState::NoRecoveryKey,
            Some(BackupCoverage::ShareAndCertificate) => BackupState::BackedUp,
            Some(_) if self.is_scanned || holder != self.node.name() => BackupState::Missing,
            Some(_) | None => BackupState::Unknown,
        };
        let holders = coverage_by_holder(&self.node.backup, record).into_iter();
        holders.map(|(holder, coverage)| (holder.clone(), state(holder, coverage))).collect()
    }
}
