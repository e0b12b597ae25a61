//! Fetches the certified epochs of keys' shares, and switches to them.

use crate::disk::commit;
use crate::node::{Node, now};
use futures_util::future::join_all;
use prost::Message as _;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::key::KeyRecord;
use tally_domain::key::epoch::EpochCertificate;
use tally_domain::{Edition, Epoch, KeyName, NodeName, Reason, Refusal, RequestId};
use tally_proto::v1;
use tally_signer::shares::check_epoch;
use tally_signer::shares::plan::{Report, Reports};
use tally_signer::shares::switch::CertifiedEpoch;

/// This node's report, for a peer.
///
/// # Errors
/// `MALFORMED`, `STORAGE`, `TAMPERED`.
pub fn report(node: &Node, request: &v1::FetchEpochRequest) -> Result<v1::FetchEpochResponse, Refusal> {
    let key = KeyName::parse(&request.key).map_err(|_| Refusal::malformed("key"))?;
    let request = RequestId::from_slice(&request.request_id);
    // Check this before reading the store. A leader that has finished has switched, so the report then includes the
    // quorum certificate.
    let leads = request.is_some_and(|request| node.epochs.is_leading(&key, request));
    let own = Report::own(&*node.store, &key, request)?;
    Ok(v1::FetchEpochResponse {
        certificate: own.certificate.map(|certificate| certificate.encode_to_vec()).unwrap_or_default(),
        last: own.last,
        prepared: own.prepared.map(|record| record.to_bytes()).unwrap_or_default(),
        has_share: own.has_share,
        leads,
    })
}

/// Returns the reports of the given peers that respond. Nodes of the first release lack this call.
pub async fn reports(node: &Node, mut peers: Vec<NodeName>, key: &KeyName, request: Option<RequestId>) -> Reports {
    peers.retain(|peer| node.peers.status(peer).edition != Some(Edition::One.number()));
    let request_id = request.map(|id| id.0.to_vec()).unwrap_or_default();
    let request = &v1::FetchEpochRequest { key: key.to_string(), request_id };
    let calls = peers.into_iter().map(|peer| async move {
        node.peers.check_fence(&peer).ok()?;
        let response = node
            .peers
            .call_with_probe(&peer, |mut p| async move { p.fetch_epoch(request.clone()).await })
            .await
            .ok()?;
        let certificate = EpochCertificate::decode(response.certificate.as_slice()).ok();
        let prepared = KeyRecord::from_bytes(&response.prepared).ok();
        Some((
            peer,
            Report { certificate, last: response.last, prepared, has_share: response.has_share, leads: response.leads },
        ))
    });
    join_all(calls).await.into_iter().flatten().collect()
}

/// Switches to the newest epoch of a key that these peers can prove. Returns how many peers responded and are not ahead
/// of this node.
pub async fn catch_up(node: &Arc<Node>, peers: Vec<NodeName>, key: &KeyName) -> usize {
    catch_up_from(node, &reports(node, peers, key, None).await, key).await
}

/// As [`catch_up`], with reports that are at hand.
pub async fn catch_up_from(node: &Arc<Node>, reports: &Reports, key: &KeyName) -> usize {
    let switching = async {
        match CertifiedEpoch::newest(key, reports, &node.store.key_epochs(key)?, node.bundle().roster()) {
            Some(newest) => switch(node, newest).await,
            None => Ok(()),
        }
    };
    if let Err(refusal) = switching.await {
        tracing::warn!(%key, %refusal, "cannot switch to the key's new shares");
    }
    let own = node.keys.get(key).map_or(0, |held| held.record.epoch.0);
    reports.values().filter(|report| report.last <= own).count()
}

/// Checks that a leader signs in this node's active epoch. If the leader is ahead, this node catches up first.
///
/// # Errors
/// `STALE_EPOCH`.
pub async fn check_same(
    node: &Arc<Node>,
    leader: &NodeName,
    key: &KeyName,
    leader_epoch: Epoch,
) -> Result<(), Refusal> {
    check_not_behind(node, leader, key, leader_epoch).await?;
    node.keys.get(key).map_or(Ok(()), |held| check_epoch(&held.record, leader_epoch))
}

/// Checks that this node's epoch is not behind the leader's, catching up first if necessary.
///
/// # Errors
/// `STALE_EPOCH`.
pub async fn check_not_behind(
    node: &Arc<Node>,
    leader: &NodeName,
    key: &KeyName,
    leader_epoch: Epoch,
) -> Result<(), Refusal> {
    let behind = || node.keys.get(key).filter(|held| held.record.epoch < leader_epoch);
    if behind().is_some() {
        catch_up(node, vec![leader.clone()], key).await;
    }
    behind().map_or(Ok(()), |held| check_epoch(&held.record, leader_epoch))
}

/// Asks the leader for a newer epoch if its signers are not a valid signer set in this node's key record. Beyond that,
/// a voter's record does not matter.
pub async fn catch_up_if_signers_differ(node: &Arc<Node>, leader: &NodeName, key: &KeyName, signers: &[NodeName]) {
    let is_valid_set = |record: &KeyRecord| {
        signers.len() == usize::from(record.threshold.t())
            && signers.iter().all(|signer| record.party(signer).is_some())
    };
    if node.keys.get(key).is_some_and(|held| !is_valid_set(&held.record)) {
        catch_up(node, vec![leader.clone()], key).await;
    }
}

/// Makes a certified epoch the active one, unless this node is that far already.
///
/// # Errors
/// `STORAGE`; `KEY_EXISTS` when the name is another key's here.
pub async fn switch(node: &Arc<Node>, certified: CertifiedEpoch) -> Result<(), Refusal> {
    let node = node.clone();
    // Run in a separate task, so that a cancelled caller cannot leave the in-memory state behind the disk.
    let work = tokio::spawn(async move {
        let (_switching, record) = (node.epochs.switch_lock.lock().await, certified.record());
        let Some(batch) = certified.batch(&*node.store, &node.boot, now())? else { return Ok(()) };
        commit(&node, batch).await?;
        node.epochs.invalidate(&record.name);
        node.keys.switch(record);
        node.shares.mark_replaced(&record.name);
        node.epochs.schedule(&record.name, Duration::ZERO, None);
        tracing::info!(key = %record.name, epoch = record.epoch.0, "the key has new shares");
        Ok(())
    });
    work.await.map_err(|_| Reason::Bug)?
}
