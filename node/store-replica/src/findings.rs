//! Judges the status of the replicas and their database for the node's health model.

use crate::{CopyState, ReplicaStatus, Status};
use std::time::Duration;
use tally_domain::health::{Finding, FindingKind};
use tally_store::replica::SCHEMA;

/// A database snapshot that stays open this long is reported. An ordinary `pg_dump` ends sooner.
const OLD_SNAPSHOT: Duration = Duration::from_secs(3_600);

/// The size from which the constantly changing tables are reported: eight times that at which the owner rewrites them.
const LARGE_TABLE_BYTES: u64 = 64 << 20;

/// A follower catches up before it takes over. This many entries are minutes of a busy node's work.
const BEHIND_MAX: u64 = 100_000;

impl Status {
    /// What the operator of `node` needs to know. `owner` is the owner's address.
    pub fn findings(&self, node: &str, owner: &str) -> Vec<Finding> {
        let followers: Vec<_> = self.replicas.iter().filter(|replica| replica.address != owner).collect();
        let mut findings: Vec<_> = followers.iter().filter_map(|follower| follower.finding(node)).collect();
        if !followers.is_empty() && !followers.iter().any(|follower| follower.can_take_over()) {
            let message = format!("no follower of {node} could take over");
            findings.push(Finding::critical(FindingKind::NoFailover, node, message, "start or update one"));
        }
        if let Some(owner) = self.replicas.iter().find(|replica| replica.address == owner) {
            findings.extend(followers.iter().filter_map(|follower| follower.differing_settings(node, owner)));
        }
        if self.replicas.len() < self.configured {
            let message = format!("{node} has only {} of its {} replicas", self.replicas.len(), self.configured);
            let remedy = "start the others and check their `url_file`, or correct `replicas` under [store]";
            findings.push(Finding::warning(FindingKind::ReplicaDown, node, message, remedy));
        }
        if let Some(error) = &self.read_error {
            let message = format!("{node} cannot read the status of its replicas ({error})");
            findings.push(Finding::critical(FindingKind::Database, "status", message, "check the database"));
        }
        if let Some(risk) = &self.durability_risk {
            let message = format!("{node} would refuse to start on its database");
            findings.push(Finding::critical(FindingKind::Database, "durability", message, risk.to_string()));
        }
        let mut warn = |subject: &str, message: String, remedy: &str| {
            findings.push(Finding::warning(FindingKind::Database, subject, message, remedy));
        };
        if let Some(error) = &self.maintenance_error {
            let message = format!("{node} cannot compare its replicas or store a snapshot ({error})");
            warn("maintenance", message, "check the database, and the free space in the owner's `data_dir`");
        }
        let remedy = "end the oldest transaction; see \"Old database snapshots\" in docs/operate/replicas.md";
        if self.oldest_snapshot >= OLD_SNAPSHOT {
            let message = format!("a snapshot has been open in the database of {node} for more than an hour");
            warn("old snapshot", message, remedy);
        }
        if self.table_bytes >= LARGE_TABLE_BYTES {
            let message = format!("old row versions take {} MiB in the database of {node}", self.table_bytes >> 20);
            warn("table size", message, remedy);
        }
        findings
    }
}

impl ReplicaStatus {
    fn can_take_over(&self) -> bool {
        let has_good_copy = self.behind <= BEHIND_MAX && self.copy != Some(CopyState::Differs);
        !self.is_down() && self.schema >= SCHEMA.into() && has_good_copy && !self.is_failing
    }

    fn differing_settings(&self, node: &str, owner: &Self) -> Option<Finding> {
        let differing =
            self.settings.iter().filter(|(name, own)| owner.settings.get(*name).is_some_and(|it| it != *own));
        let names = differing.map(|(name, _)| format!("`{name}`")).collect::<Vec<_>>().join(", ");
        let message = format!("a takeover by replica {} of {node} would change {names}", self.address);
        let remedy = "give all replicas the same settings and files, and restart those that you change";
        let subject = format!("settings of {}", self.address);
        (!names.is_empty()).then(|| Finding::warning(FindingKind::ReplicaDiverged, subject, message, remedy))
    }

    fn finding(&self, node: &str) -> Option<Finding> {
        let address = self.address.as_str();
        if self.copy == Some(CopyState::Differs) {
            let message = format!("the store of {node} differs between the owner and replica {address}");
            let remedy = "keep both data directories, and follow \"Copies that differ\" in docs/operate/replicas.md";
            return Some(Finding::critical(FindingKind::ReplicaDiverged, address, message, remedy));
        }
        if self.is_failing && !self.is_down() {
            let message = format!("replica {address} of {node} fails the check of its files, login, HSM or disk");
            return Some(Finding::warning(FindingKind::ReplicaDown, address, message, "see that replica's log"));
        }
        let message = format!("replica {address} of {node} has stopped reporting");
        let remedy = "start it; if you have removed it, set `replicas` under [store] to the number that remain";
        self.is_down().then(|| Finding::warning(FindingKind::ReplicaDown, address, message, remedy))
    }
}
