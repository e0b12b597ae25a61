//! The owner replica's side of replication: commits write batches for its followers and reports their status.

use super::refused;
use super::service::service;
use crate::clock::now;
use crate::net::caller;
use crate::net::owner::{BATCH_BYTES_MAX, BATCHES_CONTEXT, BATCHES_PER_CALL_MAX, response_context};
use crate::net::wire::reply::status;
use crate::net::wire::write_batch::{BatchGroup, PreparedBatch};
use crate::node::Node;
use crate::pipeline::approval::cancel;
use crate::pipeline::state::last_signed::SigningRole;
use crate::state::disk::write;
use crate::state::replicas::Replication;
use futures_util::future::join_all;
use prost::Message as _;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tally_domain::{Action, Reason};
use tally_ports::store::{RequestState, Write};
use tally_proto::v1;
use tally_proto::v1::replica_service_server::{ReplicaService, ReplicaServiceServer};
use tally_store::replica::SCHEMA;
use tonic::{Request, Response, Status};

/// Maximum clock skew between a follower and the owner. A follower may misjudge an expiry by this much.
const CLOCK_SKEW_MAX_MS: u64 = 2_000;

pub struct ReplicaApi(Arc<Node>);

pub fn service(node: Arc<Node>) -> ReplicaServiceServer<ReplicaApi> {
    ReplicaServiceServer::new(ReplicaApi(node)).max_decoding_message_size((BATCHES_PER_CALL_MAX + 1) * BATCH_BYTES_MAX)
}

service!(ReplicaService for ReplicaApi {
    commit_steps(v1::CommitStepsRequest) -> v1::CommitStepsResponse;
});

impl ReplicaApi {
    async fn commit_steps(
        &self,
        request: Request<v1::CommitStepsRequest>,
    ) -> Result<Response<v1::CommitStepsResponse>, Status> {
        let node = self.0.clone();
        let sender = caller::node(&request, node.bundle().roster()).map_err(|r| status(&r))?;
        let key = self
            .0
            .replication
            .journal_key()
            .filter(|_| sender == *node.name())
            .ok_or_else(|| refused(Reason::UnknownNode))?;
        let sealed = request.into_inner().sealed;
        let context = response_context(&sealed);
        let bytes = key.open(BATCHES_CONTEXT, sealed).ok_or_else(|| refused(Reason::UnknownNode))?;
        // Compare lengths, because decoding silently drops unknown fields from another software version.
        let batch = BatchGroup::decode(&bytes[..]).ok().filter(|batch| batch.encoded_len() == bytes.len());
        let is_compatible = |batch: &BatchGroup| {
            batch.version == env!("CARGO_PKG_VERSION") && batch.time_ms.abs_diff(now().0) <= CLOCK_SKEW_MAX_MS
        };
        let batch = batch.filter(is_compatible).ok_or_else(|| refused(Reason::Malformed))?;
        // Run in a separate task, so that each request stays locked until its write batch is committed, even if the
        // follower disconnects.
        let committed = tokio::spawn(async move {
            join_all(batch.batches.into_iter().map(|write_batch| commit(&node, write_batch))).await
        });
        let committed = committed
            .await
            .map_err(|_| refused(Reason::Bug))?
            .iter()
            .map(|committed| committed.is_some().into())
            .collect();
        Ok(Response::new(v1::CommitStepsResponse {
            sealed: key.seal(&context, committed).map_err(|_| refused(Reason::Bug))?,
        }))
    }
}

/// Commits a follower's write batch if the owner would have made the same decision. The keys, freezes and bundle must
/// be the same. The request must have no result and must not be in progress elsewhere.
async fn commit(node: &Node, prepared: PreparedBatch) -> Option<()> {
    let Replication::Owner { ownership, follower_batches: batch_count } = &node.replication else { return None };
    let (tenant, request) = prepared.request()?;
    let _guard = node.inflight().try_take(&tenant, request)?;
    node.check_can_participate().and_then(|()| cancel::check_not_cancelled(node, &tenant, request)).ok()?;
    crate::state::old_state::check_serves(node).ok()?;
    let stored = node.store.request(&tenant, &request).ok()?;
    let has_result = stored.as_ref().is_some_and(|row| matches!(row.state, RequestState::Completed(_)));
    if has_result || ownership.replica().store.revision().ok()? != prepared.revision {
        return None;
    }
    let write_batch = prepared.into_batch()?;
    let completes = write_batch.writes.iter().any(|write| matches!(write, Write::Complete { .. }));
    write(node, write_batch).await.ok()?;
    batch_count.fetch_add(1, Ordering::Relaxed);
    if let Some(row) = stored.filter(|row| completes && row.reserved_id.action == Action::Sign) {
        node.record_signature(&row.reserved_id.key, SigningRole::Leader);
    }
    Some(())
}

/// The node's replicas, or `None` unless this process is the owner of a replicated node.
pub fn replicas(node: &Node) -> Option<v1::Replicas> {
    let Replication::Owner { ownership, follower_batches } = &node.replication else { return None };
    let status = ownership.status();
    let owner = ownership.replica().settings.address.clone();
    let followers =
        status.replicas.into_iter().filter(|replica| replica.address != owner).map(|replica| v1::Follower {
            address: replica.address,
            behind: replica.behind,
            silent_ms: u64::try_from(replica.since_report.as_millis()).unwrap_or(u64::MAX),
            version: replica.version,
            too_old: replica.schema < SCHEMA.into(),
        });
    Some(v1::Replicas {
        followers: followers.collect(),
        owner,
        head: status.head,
        appends: ownership.appends(),
        steps_of_followers: follower_batches.load(Ordering::Relaxed),
        server_version: status.server_version,
        synchronous_commit: status.synchronous_commit.into(),
        synchronous_standby_names: status.standbys,
        refused_setting: status.durability_risk.map(|risk| risk.to_string()).unwrap_or_default(),
    })
}
