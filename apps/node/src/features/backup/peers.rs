//! Tracks which nodes have backed up a key's shares. Each node reports this itself, along with its list of shares.

use super::has_backup;
use crate::features::backup::BackupContext;
use crate::features::backup::state::{BackupCoverage, PeerBackups};
use crate::state::keys::KeyEntry;
use tally_backup_format::BackupKind;
use tally_domain::key::KeyRecord;
use tally_domain::{Digest, NodeName};
use tally_proto::v1;

/// Returns whether this node has backed up its share of the key, and the key's quorum certificate.
pub(super) fn local_coverage(ctx: &BackupContext, record: &KeyRecord) -> BackupCoverage {
    match (has_backup(ctx, BackupKind::Share, record), has_backup(ctx, BackupKind::Certificate, record)) {
        (false, _) => BackupCoverage::Nothing,
        (true, false) => BackupCoverage::Share,
        (true, true) => BackupCoverage::ShareAndCertificate,
    }
}

/// Encodes this node's backup coverage for the `backup` field of the peer message `HeldShare`.
pub fn status_name(ctx: &BackupContext, record: &KeyRecord) -> &'static str {
    match local_coverage(ctx, record) {
        BackupCoverage::Nothing => "",
        BackupCoverage::Share => "share",
        BackupCoverage::ShareAndCertificate => "certified",
    }
}

/// The inverse of [`status_name`].
pub(super) fn parse_coverage(name: &str) -> BackupCoverage {
    match name {
        "share" => BackupCoverage::Share,
        "certified" => BackupCoverage::ShareAndCertificate,
        _ => BackupCoverage::Nothing,
    }
}

/// The initial report for a peer, before its first page arrives. It marks none of `keys` as backed up.
pub fn initial_report(keys: &[KeyEntry]) -> PeerBackups {
    let keys =
        keys.iter().map(|entry| ((entry.record.name.to_string(), entry.record.epoch.0), BackupCoverage::Nothing));
    PeerBackups { recovery_key: None, keys: keys.collect() }
}

/// Adds one page of a peer's paginated share list to its backup report.
pub fn add_page(report: &mut PeerBackups, page: &v1::FetchSharesResponse) {
    report.recovery_key = Digest::from_slice(&page.recovery_key);
    for share in &page.shares {
        report.keys.insert((share.key.clone(), share.epoch), parse_coverage(&share.backup));
    }
}

/// The backup coverage of each holder of a key. It is `None` for a peer that has not reported on this epoch yet.
pub fn coverage_by_holder<'a>(
    ctx: &BackupContext,
    record: &'a KeyRecord,
) -> Vec<(&'a NodeName, Option<BackupCoverage>)> {
    let own_coverage = local_coverage(ctx, record);
    let key = (record.name.to_string(), record.epoch.0);
    let backup_inventory = ctx.backups.inventory();
    let coverage_of = |holder: &NodeName| match backup_inventory.peers.get(holder) {
        _ if holder == ctx.name() => Some(own_coverage),
        Some(peer) if peer.recovery_key.is_some() => peer.keys.get(&key).copied(),
        Some(_) => Some(BackupCoverage::Nothing),
        None => None,
    };
    record.participants.iter().map(|holder| (holder, coverage_of(holder))).collect()
}

/// The holders of a key that are not known to have backed up both their share and the quorum certificate.
pub(super) fn holders_lacking_backup(ctx: &BackupContext, record: &KeyRecord) -> Vec<String> {
    let wanted = BackupCoverage::ShareAndCertificate;
    let lacking = coverage_by_holder(ctx, record).into_iter().filter(|(_, coverage)| *coverage < Some(wanted));
    lacking.map(|(holder, _)| holder.to_string()).collect()
}

/// The peers that use the same recovery key as this node.
pub(super) fn with_same_recovery_key(ctx: &BackupContext) -> Vec<String> {
    let own_key_id = ctx.backups.key_id();
    let bundle = ctx.bundle();
    let backup_inventory = ctx.backups.inventory();
    let same =
        backup_inventory.peers.iter().filter(|(_, peer)| own_key_id.is_some() && peer.recovery_key == own_key_id);
    same.filter(|(name, _)| bundle.roster().node(name).is_some()).map(|(name, _)| name.to_string()).collect()
}
