//! Waits until a key's new shares can be restored, which also takes a backup of the key's quorum certificate. That
//! exists only once the shares are active, so a failure to write it cannot fail the request.

use super::state::BackupCoverage;
use super::{BackupContext, peers};
use crate::timings::timings;
use futures_util::future::join_all;
use std::time::Duration;
use tally_domain::key::KeyRecord;
use tally_domain::{KeyName, NodeName};
use tally_proto::v1;

/// About the time that a holder needs to write one file.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Waits briefly for each holder that lacks only the certificate. A slower one is reported as not backed up.
pub async fn wait_for_holders(ctx: &BackupContext, name: &KeyName) {
    let Some(entry) = ctx.keys.get(name) else { return };
    let record = &*entry.record;
    let waits = record.participants.iter().map(|holder| async move {
        while fetch_coverage(ctx, holder, record).await == Some(BackupCoverage::Share) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    });
    let _timed_out = tokio::time::timeout(timings().key_activation, join_all(waits)).await;
}

/// Asks a holder now, because its next heartbeat may be a second away.
async fn fetch_coverage(ctx: &BackupContext, holder: &NodeName, record: &KeyRecord) -> Option<BackupCoverage> {
    if holder == ctx.name() {
        return Some(peers::local_coverage(ctx, record));
    }
    let has_no_backups = ctx.backups.inventory().peers.get(holder).is_some_and(|peer| peer.recovery_key.is_none());
    if has_no_backups || !ctx.peers.status(holder).reachable {
        return None;
    }

    let previous = ctx.keys.all().into_iter().rfind(|entry| entry.record.name < record.name);
    let request = v1::FetchSharesRequest { after: previous.map(|key| key.record.name.to_string()).unwrap_or_default() };
    let mut page = ctx.peers.call(holder, |mut p| async move { p.fetch_shares(request).await }).await.ok()?;
    page.shares.retain(|share| share.key == record.name.as_str() && share.epoch == record.epoch.0);
    let coverage = peers::parse_coverage(&page.shares.first()?.backup);

    // An intermediate state must not overwrite a later report.
    if coverage == BackupCoverage::ShareAndCertificate {
        peers::add_page(ctx.backups.inventory().peers.entry(holder.clone()).or_default(), &page);
    }
    Some(coverage)
}
