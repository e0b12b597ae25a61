//! Findings about the bounds that use consumes for good, which `docs/reference/capacity.md` lists. They stay warnings
//! at the bound, because one client could otherwise make the cluster unhealthy for ever.

use crate::features::{hsm_backup, shares};
use crate::node::Node;
use std::sync::Arc;
use std::time::Duration;
use tally_backup_format::FILES_MAX;
use tally_domain::KekState;
use tally_domain::health::{Finding, FindingKind};
use tally_domain::kek::KEK_VERSIONS_MAX;
use tally_domain::roster::Roster;
use tally_domain::token::{DATA_KEY_SEALS_MAX, DomainState, VersionState};
use tally_policy::EARLIER_MAX;
use tally_ports::store::StoreError;
use tally_ports::store::tokens::{DomainRow, Vault as _};
use tally_store::SqliteStore;
use tally_tokenization::DomainSpec;
use tally_tokenization::format::Load;
use tokio::task::spawn_blocking;

/// At a steady rate, this leaves three months for a bound that lasts only a year.
const WARNING_PERCENT: u8 = 75;

/// Token buckets per read. Requests use the same connection, and wait for at most one such read.
const SCAN_PAGE: u32 = 500;

/// Keeps a scan of millions of token buckets from taking a whole processor.
const SCAN_PAUSE: Duration = Duration::from_millis(10);

struct Bound {
    max: u64,
    /// What is counted, in the plural.
    unit: &'static str,
    remedy: &'static str,
}

const VOTER_CHANGES: Bound = Bound {
    max: EARLIER_MAX as u64,
    unit: "changes of voters",
    remedy: "keep the rest for lost nodes, and plan the move to a new cluster",
};

const THRESHOLD_KEYS: Bound = Bound {
    max: shares::KEYS_MAX as u64,
    unit: "threshold keys that its peers can monitor",
    remedy: "derive child keys instead, or create further keys in another cluster",
};

const BACKUP_FILES: Bound = Bound { max: FILES_MAX as u64, unit: "backup files", remedy: "run `tally recovery prune`" };

const KEK_VERSIONS: Bound = Bound {
    max: KEK_VERSIONS_MAX as u64,
    unit: "versions of a KEK",
    remedy: "create a new KEK, wrap the data keys with it, and then disable this KEK's newest version",
};

const ENCRYPTIONS: Bound = Bound {
    max: DATA_KEY_SEALS_MAX,
    unit: "encryptions of its data key",
    remedy: "run `tally domain rotate --key data` for this token domain",
};

impl Bound {
    fn warning(&self, subject: &str, used: u64) -> Option<Finding> {
        if used < self.max * u64::from(WARNING_PERCENT) / 100 {
            return None;
        }

        let message = format!("{subject} has used {used} of the {} {}", self.max, self.unit);
        Some(Finding::warning(FindingKind::Capacity, subject, message, self.remedy))
    }
}

pub fn roster(roster: &Roster) -> Option<Finding> {
    VOTER_CHANGES.warning(roster.cluster.as_str(), roster.earlier.len() as u64)
}

/// The findings about bounds that all tenants of this node share.
pub fn machine(node: &Node) -> Vec<Finding> {
    let name = node.name().as_str();
    let backup_files = node.backup.backups().inventory().files.len();

    let mut found = hsm_backup::room::findings(&node.hsm_backup, WARNING_PERCENT.into());
    found.extend(BACKUP_FILES.warning(name, backup_files as u64));
    found.extend(THRESHOLD_KEYS.warning(name, node.keys.count() as u64));
    found
}

/// The findings whose subject is a KEK or a token domain.
pub fn keys(node: &Node) -> Vec<Finding> {
    let mut found = Vec::new();
    for (kek, newest) in node.kek.keks().newest() {
        if newest.state == KekState::Enabled {
            found.extend(KEK_VERSIONS.warning(kek.as_str(), newest.number.0.into()));
        }
    }

    let measured = node.health.measurements();
    found.extend_from_slice(&measured.worn_data_keys);
    found.extend_from_slice(&measured.crowded_domains);
    found
}

/// Reads the counters of the current data keys. This may block.
pub fn worn_data_keys(node: &Node) -> Result<Vec<Finding>, StoreError> {
    let mut found = Vec::new();
    for DomainRow { domain, .. } in node.sqlite.token_domains()? {
        let current = node.sqlite.data_keys(&domain)?.into_iter().find(|key| key.state == VersionState::Current);
        found.extend(current.and_then(|key| ENCRYPTIONS.warning(domain.name.as_str(), key.seal_count)));
    }
    Ok(found)
}

/// Scans the token buckets of the active domains. A finding omits the bucket's name, which has digits of a card.
pub async fn crowded_domains(store: &Arc<SqliteStore>) -> anyhow::Result<Vec<Finding>> {
    let reader = store.clone();
    let domains = spawn_blocking(move || reader.token_domains()).await??;

    let mut found = Vec::new();
    for row in domains {
        if row.state == DomainState::Active && has_crowded_bucket(store, &row).await? {
            let name = row.domain.name.as_str();
            let message = format!("{name} has used at least half of its card tokens for one BIN and last four digits");
            let remedy = "store new cards in a token domain whose format has more possible card tokens";
            found.push(Finding::warning(FindingKind::Capacity, name, message, remedy));
        }
    }
    Ok(found)
}

async fn has_crowded_bucket(store: &Arc<SqliteStore>, row: &DomainRow) -> anyhow::Result<bool> {
    let format = DomainSpec::from_bytes(&row.record)?.format;
    let mut after = String::new();
    loop {
        let reader = store.clone();
        let domain = row.domain.clone();
        let mut page = spawn_blocking(move || reader.token_buckets(&domain, &after, SCAN_PAGE)).await??;
        if page.iter().any(|(name, issued)| format.bucket_load(name, *issued) != Some(Load::Light)) {
            return Ok(true);
        }

        let Some((last, _)) = page.pop() else { return Ok(false) };
        after = last;
        tokio::time::sleep(SCAN_PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tally_domain::quorum::Tolerance;

    #[test]
    fn roster_history_is_reported_while_64_changes_remain() {
        let tolerance = Tolerance { faulty: 0, restored: 0 };
        let mut voters = Roster::from_voters("prod".parse().unwrap(), Vec::new(), tolerance);
        for _ in 0..192 {
            assert_eq!(roster(&voters), None);
            voters = voters.successor(Vec::new(), tolerance);
        }
        assert_eq!(roster(&voters).unwrap().message, "prod has used 192 of the 256 changes of voters");
    }
}
