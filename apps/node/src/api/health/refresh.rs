//! Brings the node's knowledge up to date before a report, so that routine work that is about to finish raises no
//! alarm. Every wait ends before a client's timeout of five seconds, and the report then shows the last known state.

use crate::features::{backup, heartbeat, hsm_backup, shares, state_sync};
use crate::node::Node;
use futures_util::future::join_all;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::Refusal;
use tally_domain::health::hsm_down;
use tally_ports::hsm::HsmStatus;
use tokio::time::{sleep, timeout};

/// Longest wait for the HSM, the store or a backup. Each normally takes milliseconds.
const DEVICE_WAIT: Duration = Duration::from_secs(4);

/// Longest wait for a heartbeat or a share test, which only make the report more precise.
const SHORT_WAIT: Duration = Duration::from_millis(500);

const POLL: Duration = Duration::from_millis(25);

/// The values that a report needs from the store.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum StoreValues {
    /// The size of the audit log and the progress of state sync.
    Status,
    /// Also the number of requests that are pending approval, which takes longer.
    All,
}

/// Refreshes everything that `GetStatus` shows. Returns the HSM's status, unless it does not respond.
pub async fn for_status(node: &Arc<Node>) -> Option<HsmStatus> {
    let new_shares = timeout(SHORT_WAIT, wait_while(|| shares::test_new_shares(&node.shares)));
    tokio::join!(hsm(node), store(node, StoreValues::Status), peers(node), node.disk.settle(), new_shares).0
}

/// Waits for the backups that the node is about to write.
pub async fn backups(node: &Node) {
    let _timed_out = timeout(DEVICE_WAIT, wait_while(|| backup::health::write_due_backups(&node.backup))).await;
}

/// Writes a file as a backup is written, and removes it. Returns whether that worked in time.
pub async fn can_write_backups(node: &Node) -> bool {
    let test = async {
        let _turn = node.health.backup_test.lock().await;
        backup::check_writable(&node.backup).await
    };
    timeout(DEVICE_WAIT, test).await.is_ok_and(|written| written.is_ok())
}

/// Probes the HSM. Returns its status, unless it does not respond.
pub async fn hsm(node: &Node) -> Option<HsmStatus> {
    let status = timeout(DEVICE_WAIT, node.hsm.status()).await.ok();
    let works = |status: &HsmStatus| status.fault.is_none();
    let standby = status.as_ref().and_then(|status| status.standby.as_deref());
    node.health.measurements().hsm = hsm_down(node.name(), status.as_ref().is_some_and(works), standby.map(works));

    let mut status = status?;
    status.warnings.extend(hsm_backup::health::not_exportable(&node.hsm_backup));
    Some(status)
}

/// Reads values from the store into the measurements, unless the disk does not respond.
pub async fn store(node: &Arc<Node>, values: StoreValues) {
    let read = async {
        let guard = node.health.store_read.clone().lock_owned().await;
        let node = node.clone();
        tokio::task::spawn_blocking(move || {
            read_store(&node, values);
            drop(guard);
        })
        .await
    };
    tokio::select! {
        biased;
        () = wait_while(|| !node.disk.status().is_unresponsive) => {}
        _ = timeout(DEVICE_WAIT, read) => {}
    }
}

pub(super) fn read_store(node: &Node, values: StoreValues) {
    let read = || -> Result<(), Refusal> {
        let log_size = node.store.log_size()?;
        let sync = state_sync::status(&node.sync)?;
        let pending = (values == StoreValues::All).then(|| node.store.pending_approvals()).and_then(Result::ok);
        let mut measured = node.health.measurements();
        measured.log_size = log_size;
        measured.state_sync = sync;
        measured.pending_approvals = pending.map_or(measured.pending_approvals, |pending| pending.len());
        Ok(())
    };
    let error = read().err().map(|refusal| refusal.reason.as_str().to_owned());
    node.health.measurements().read_error = error;
}

/// Exchanges a heartbeat with each peer that seems to have another bundle. Immediately after a policy change, that
/// only means that its last heartbeat predates the change.
async fn peers(node: &Arc<Node>) {
    let refresh = async {
        let guard = node.health.peer_refresh.clone().lock_owned().await;
        let mut stale = node.peers.by_reachability();
        stale.retain(|peer| {
            let status = node.peers.status(peer);
            status.reachable && !status.bundle_digest.is_empty() && status.bundle_digest != node.bundle().digest().0
        });
        let ctx = node.heartbeat.clone();
        // A heartbeat uses the store, so it runs in a task that this one can stop waiting for.
        tokio::spawn(async move {
            join_all(stale.iter().map(|peer| heartbeat::send_heartbeat(&ctx, peer))).await;
            drop(guard);
        })
        .await
    };
    let _timed_out = timeout(SHORT_WAIT, refresh).await;
}

async fn wait_while(condition: impl Fn() -> bool) {
    while condition() {
        sleep(POLL).await;
    }
}
