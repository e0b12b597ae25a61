//! Fetches the certified epochs of keys' shares, and switches to them.
//!
//! A node's report on a key contains its latest epoch certificate, the highest epoch that it has reached or voted for
//! (`last`), and any key record that it has prepared for a change.

use crate::clock::now;
use crate::features::shares::SharesContext;
use crate::state::disk::commit;
use futures_util::future::join_all;
use prost::Message as _;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::key::KeyRecord;
use tally_domain::key::epoch::EpochCertificate;
use tally_domain::{EditionRule, Epoch, KeyName, NodeName, Reason, Refusal, RequestId};
use tally_proto::v1;
use tally_signer::shares::check_epoch;
use tally_signer::shares::plan::{Report, Reports};
use tally_signer::shares::switch::CertifiedEpoch;

/// This node's report, for a peer.
///
/// # Errors
/// `MALFORMED`, `STORAGE`, `TAMPERED`.
pub fn report(ctx: &SharesContext, request: &v1::FetchEpochRequest) -> Result<v1::FetchEpochResponse, Refusal> {
    let key = KeyName::parse(&request.key).map_err(|_| Refusal::malformed("key"))?;
    let request = RequestId::from_slice(&request.request_id);
    // Check this before reading the store. A leader that has finished has switched, so the report then includes the
    // quorum certificate.
    let leads = request.is_some_and(|request| ctx.epochs.is_leading(&key, request));
    let own_report = Report::from_store(&*ctx.store, &key, request)?;
    Ok(v1::FetchEpochResponse {
        certificate: own_report.certificate.map(|certificate| certificate.encode_to_vec()).unwrap_or_default(),
        last: own_report.highest_epoch,
        prepared: own_report.prepared.map(|record| record.to_bytes()).unwrap_or_default(),
        has_share: own_report.has_share,
        leads,
    })
}

/// Returns the reports of the given peers that respond. Nodes of version 0.1 lack this call.
pub async fn reports(
    ctx: &SharesContext,
    mut peers: Vec<NodeName>,
    key: &KeyName,
    request: Option<RequestId>,
) -> Reports {
    peers.retain(|peer| !EditionRule::NewShares.is_missing_at(ctx.peers.status(peer).edition));
    let request_id = request.map(|id| id.0.to_vec()).unwrap_or_default();
    let request = &v1::FetchEpochRequest { key: key.to_string(), request_id };
    let calls = peers.into_iter().map(|peer| async move {
        ctx.peers.check_fence(&peer).ok()?;
        let response =
            ctx.peers.call_with_probe(&peer, |mut p| async move { p.fetch_epoch(request.clone()).await }).await.ok()?;
        let certificate = EpochCertificate::decode(response.certificate.as_slice()).ok();
        let prepared = KeyRecord::from_bytes(&response.prepared).ok();
        Some((
            peer,
            Report {
                certificate,
                highest_epoch: response.last,
                prepared,
                has_share: response.has_share,
                leads: response.leads,
            },
        ))
    });
    join_all(calls).await.into_iter().flatten().collect()
}

/// Switches to the newest epoch of a key that these peers can prove. Returns how many peers responded and are not ahead
/// of this node.
pub async fn catch_up(ctx: &Arc<SharesContext>, peers: Vec<NodeName>, key: &KeyName) -> usize {
    catch_up_from(ctx, &reports(ctx, peers, key, None).await, key).await
}

/// As [`catch_up`], with reports that the caller has already fetched.
pub async fn catch_up_from(ctx: &Arc<SharesContext>, reports: &Reports, key: &KeyName) -> usize {
    let switching = async {
        match CertifiedEpoch::newest(key, reports, &ctx.store.key_epochs(key)?, ctx.bundle().roster()) {
            Some(newest) => switch(ctx, newest).await,
            None => Ok(()),
        }
    };
    if let Err(refusal) = switching.await {
        tracing::warn!(%key, %refusal, "cannot switch to the key's new shares");
    }
    let own_epoch = ctx.keys.get(key).map_or(0, |entry| entry.record.epoch.0);
    reports.values().filter(|report| report.highest_epoch <= own_epoch).count()
}

/// Checks that a leader signs in this node's active epoch. If the leader is ahead, this node catches up first.
///
/// # Errors
/// `STALE_EPOCH`.
pub async fn check_same_epoch(
    ctx: &Arc<SharesContext>,
    leader: &NodeName,
    key: &KeyName,
    leader_epoch: Epoch,
) -> Result<(), Refusal> {
    check_not_behind(ctx, leader, key, leader_epoch).await?;
    ctx.keys.get(key).map_or(Ok(()), |entry| check_epoch(&entry.record, leader_epoch))
}

/// Checks that this node's epoch is not behind the leader's, catching up first if necessary.
///
/// # Errors
/// `STALE_EPOCH`.
pub async fn check_not_behind(
    ctx: &Arc<SharesContext>,
    leader: &NodeName,
    key: &KeyName,
    leader_epoch: Epoch,
) -> Result<(), Refusal> {
    let outdated_entry = || ctx.keys.get(key).filter(|entry| entry.record.epoch < leader_epoch);
    if outdated_entry().is_some() {
        catch_up(ctx, vec![leader.clone()], key).await;
    }
    outdated_entry().map_or(Ok(()), |entry| check_epoch(&entry.record, leader_epoch))
}

/// Asks the leader for a newer epoch if its signers are not a valid signer set in this node's key record. Otherwise, a
/// node that only votes does not need the latest epoch.
pub async fn catch_up_if_signers_differ(
    ctx: &Arc<SharesContext>,
    leader: &NodeName,
    key: &KeyName,
    signers: &[NodeName],
) {
    let is_valid_set = |record: &KeyRecord| {
        signers.len() == usize::from(record.threshold.t())
            && signers.iter().all(|signer| record.party(signer).is_some())
    };
    if ctx.keys.get(key).is_some_and(|entry| !is_valid_set(&entry.record)) {
        catch_up(ctx, vec![leader.clone()], key).await;
    }
}

/// Makes a certified epoch the active one, unless this node is already at that epoch or a later one.
///
/// # Errors
/// `STORAGE`; `KEY_EXISTS` when the name belongs to a different key on this node.
pub async fn switch(ctx: &Arc<SharesContext>, certified: CertifiedEpoch) -> Result<(), Refusal> {
    let ctx = ctx.clone();
    // Run in a separate task, so that a cancelled caller cannot leave the in-memory state behind the disk.
    let work = tokio::spawn(async move {
        let _switching = ctx.epochs.switch_lock.lock().await;
        let record = certified.record();
        let Some(batch) = certified.batch(&*ctx.store, &ctx.boot, now())? else { return Ok(()) };
        commit(&ctx, batch).await?;
        ctx.past_epochs.invalidate(&record.name);
        ctx.keys.switch(record);
        ctx.backup.write_certificates();
        ctx.health.mark_replaced(&record.name);
        ctx.epochs.schedule(&record.name, Duration::ZERO, None);
        tracing::info!(key = %record.name, epoch = record.epoch.0, "the key has new shares");
        Ok(())
    });
    work.await.map_err(|_| Reason::Bug)?
}
