//! RPCs that read the audit log. All except `GetProof` are for clients of the group `auditors`.

use super::service::service;
use super::{client, events, refused};
use crate::features::log::checkpoint;
use crate::net::caller::Caller;
use crate::net::wire::reply::status;
use crate::node::Node;
use crate::pipeline::request::auditors::{check_still_auditor, is_auditor};
use std::sync::Arc;
use tally_domain::Reason;
use tally_proto::v1;
use tally_proto::v1::audit_service_server::{AuditService, AuditServiceServer};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

/// The number of audit log entries per store read, and the maximum size of one stream message.
const READ_BATCH: u32 = 256;
const MESSAGE_MAX_BYTES: usize = 1024 * 1024;

/// The number of messages buffered for a slow reader.
const READ_AHEAD: usize = 2;

pub struct AuditApi(Arc<Node>);

pub fn service(node: Arc<Node>, limit: usize) -> AuditServiceServer<AuditApi> {
    AuditServiceServer::new(AuditApi(node)).max_decoding_message_size(limit)
}

fn check_auditor<T>(node: &Node, request: &Request<T>) -> Result<(), Status> {
    let client = client(node, request)?;
    if is_auditor(&client) { Ok(()) } else { Err(refused(Reason::Acl)) }
}

service!(AuditService for AuditApi {
    read_entries(v1::ReadEntriesRequest) -> ReceiverStream<Result<v1::ReadEntriesResponse, Status>>;
    read_events(v1::ReadEventsRequest) -> events::EventStream;
    get_checkpoint(v1::GetCheckpointRequest) -> v1::GetCheckpointResponse;
    get_log_evidence(v1::GetLogEvidenceRequest) -> v1::GetLogEvidenceResponse;
    get_proof(v1::GetProofRequest) -> v1::GetProofResponse;
} with {
    type ReadEntriesStream = ReceiverStream<Result<v1::ReadEntriesResponse, Status>>;
    type ReadEventsStream = events::EventStream;
});

impl AuditApi {
    async fn read_entries(
        &self,
        request: Request<v1::ReadEntriesRequest>,
    ) -> Result<Response<ReceiverStream<Result<v1::ReadEntriesResponse, Status>>>, Status> {
        check_auditor(&self.0, &request)?;
        let caller = request.extensions().get::<Caller>().cloned().unwrap_or_else(Caller::unknown);
        let params = *request.get_ref();
        let size = self.0.store.log_size().map_err(|e| status(&e.into()))?;
        let end = match params.limit {
            0 => size,
            n => size.min(params.from.saturating_add(n)),
        };
        let (out, stream) = mpsc::channel(READ_AHEAD);
        let node = self.0.clone();
        tokio::spawn(async move {
            let mut next = params.from;
            let mut batch_size = u64::from(READ_BATCH);
            while next < end {
                let batch = check_still_auditor(&node, &caller)
                    .map_err(|r| status(&r))
                    .and_then(|()| read(&node, next, end.min(next + batch_size)));
                let count = batch.as_ref().map(|b| b.leaves.len() as u64).unwrap_or_default();
                // The reader has gone, or the batch was empty or an error.
                if out.send(batch).await.is_err() || count == 0 {
                    return;
                }
                next += count;
                // Adapt the batch size. Only a few large entries fit into a message, and the rest of a batch must be
                // read again.
                batch_size = 2 * count;
            }
        });
        Ok(Response::new(ReceiverStream::new(stream)))
    }

    async fn read_events(
        &self,
        request: Request<v1::ReadEventsRequest>,
    ) -> Result<Response<events::EventStream>, Status> {
        check_auditor(&self.0, &request)?;
        let caller = request.extensions().get::<Caller>().cloned().unwrap_or_else(Caller::unknown);
        events::read(self.0.clone(), caller, request.get_ref()).map(Response::new).map_err(|r| status(&r))
    }

    async fn get_log_evidence(
        &self,
        request: Request<v1::GetLogEvidenceRequest>,
    ) -> Result<Response<v1::GetLogEvidenceResponse>, Status> {
        check_auditor(&self.0, &request)?;
        let evidence = crate::blocking::run(|| super::evidence::read(&self.0, request.get_ref()));
        evidence.map(Response::new).map_err(|r| status(&r))
    }

    async fn get_proof(&self, request: Request<v1::GetProofRequest>) -> Result<Response<v1::GetProofResponse>, Status> {
        let client = client(&self.0, &request)?;
        super::proofs::get(&self.0, &client, request.get_ref()).await.map(Response::new).map_err(|r| status(&r))
    }

    async fn get_checkpoint(
        &self,
        request: Request<v1::GetCheckpointRequest>,
    ) -> Result<Response<v1::GetCheckpointResponse>, Status> {
        check_auditor(&self.0, &request)?;
        let (size, note) = checkpoint::note(&self.0.log).await.map_err(|r| status(&r))?;
        Ok(Response::new(v1::GetCheckpointResponse { note, size }))
    }
}

/// Reads as many audit log entries of `first..end` as fit into one message.
fn read(node: &Node, first: u64, end: u64) -> Result<v1::ReadEntriesResponse, Status> {
    let limit = u32::try_from(end - first).unwrap_or(READ_BATCH).min(READ_BATCH);
    let entries = node.audit_log.entries(first, limit).map_err(|e| status(&e.into()))?;
    let mut bytes_left = MESSAGE_MAX_BYTES;
    let fitting = entries.into_iter().enumerate().take_while(|(i, entry)| {
        let fits = entry.len() <= bytes_left || *i == 0;
        bytes_left = bytes_left.saturating_sub(entry.len());
        fits
    });
    Ok(v1::ReadEntriesResponse { first, leaves: fitting.map(|(_, entry)| entry).collect() })
}
