//! RPCs for requests that are pending approval. Any client of the tenant may call them, also on behalf of an approver.
//! Authority comes from the approver's signature, not from the client that submits it.

use super::serve::{RunMode, serve, span};
use super::service::service;
use super::{check_same_tenant, client};
use crate::features::sign::approved;
use crate::net::wire;
use crate::net::wire::reply::status;
use crate::node::Node;
use crate::pipeline::{Call, approval};
use std::sync::Arc;
use tally_domain::{Reason, Refusal, Tenant};
use tally_proto::v1;
use tally_proto::v1::approval_service_server::{ApprovalService, ApprovalServiceServer};
use tonic::{Request, Response, Status};

pub struct ApprovalApi(Arc<Node>);

pub fn service(node: Arc<Node>, limit: usize) -> ApprovalServiceServer<ApprovalApi> {
    ApprovalServiceServer::new(ApprovalApi(node)).max_decoding_message_size(limit)
}

service!(ApprovalService for ApprovalApi {
    list_pending(v1::ListPendingRequest) -> v1::ListPendingResponse;
    get_summary(v1::GetSummaryRequest) -> v1::GetSummaryResponse;
    submit_approval(v1::SubmitApprovalRequest) -> v1::SubmitApprovalResponse;
});

impl ApprovalApi {
    async fn list_pending(
        &self,
        request: Request<v1::ListPendingRequest>,
    ) -> Result<Response<v1::ListPendingResponse>, Status> {
        let client = client(&self.0, &request)?;
        let field = |_| status(&Refusal::new(Reason::Malformed).with("field", "tenant"));
        let tenant = Tenant::parse(&request.get_ref().tenant).map_err(field)?;
        check_same_tenant(&client, &tenant)?;
        let mut requests = approval::list_pending(&self.0, &tenant).await.map_err(|r| status(&r))?;
        if request.get_ref().ended {
            requests.extend(approval::list_ended(&self.0, &tenant).map_err(|r| status(&r))?);
        }
        Ok(Response::new(v1::ListPendingResponse { requests }))
    }

    async fn get_summary(
        &self,
        request: Request<v1::GetSummaryRequest>,
    ) -> Result<Response<v1::GetSummaryResponse>, Status> {
        let client = client(&self.0, &request)?;
        let params = request.get_ref();
        let (tenant, id) = wire::request_name(&params.tenant, &params.request_id).map_err(|r| status(&r))?;
        check_same_tenant(&client, &tenant)?;
        let row = approval::find_pending(&self.0, &tenant, id).map_err(|r| status(&r))?;
        let request = match params.with_unsigned_facts {
            _ if !params.rejecting_key.is_empty() => approval::view_for_rejection(&self.0, &row).await,
            true => approval::view_for_approver(&self.0, &row).await,
            false => approval::view(&self.0, &row).await,
        };
        let mut request = request.map_err(|r| status(&r))?;
        if !params.rejecting_key.is_empty() {
            approval::add_if_asked(&self.0, &row, &params.rejecting_key, &mut request).await.map_err(|r| status(&r))?;
        }
        Ok(Response::new(v1::GetSummaryResponse { request: Some(request) }))
    }

    async fn submit_approval(
        &self,
        request: Request<v1::SubmitApprovalRequest>,
    ) -> Result<Response<v1::SubmitApprovalResponse>, Status> {
        let tenant = client(&self.0, &request)?.tenant;
        let node = self.0.clone();
        let work = |Call { envelope, .. }, _| async move {
            let row = approval::submit(&node, &tenant, envelope).await?;
            approved::lead_if_approved(&node.sign, &row).await;
            Ok(v1::SubmitApprovalResponse { request: Some(approval::view_for_rejection(&node, &row).await?) })
        };
        serve(&self.0, request, span!("approval"), RunMode::ToCompletion, work).await
    }
}
