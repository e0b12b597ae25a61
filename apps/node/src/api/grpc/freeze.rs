//! Client RPCs to freeze, unfreeze, and list active freezes and what they do not stop yet.

use super::serve::{RunMode, run_with_bundle_retry, serve, span};
use super::service::service;
use super::visibility::visibility;
use crate::features::freeze;
use crate::net::wire::reply::status;
use crate::node::Node;
use std::sync::Arc;
use tally_domain::{FreezeId, FreezeName, KeyName, NodeName, Reason, Tenant};
use tally_proto::v1;
use tally_proto::v1::freeze_service_server::{FreezeService, FreezeServiceServer};
use tonic::{Request, Response, Status};

pub struct FreezeApi(Arc<Node>);

pub fn service(node: Arc<Node>, limit: usize) -> FreezeServiceServer<FreezeApi> {
    FreezeServiceServer::new(FreezeApi(node)).max_decoding_message_size(limit)
}

service!(FreezeService for FreezeApi {
    freeze(v1::FreezeRequest) -> v1::FreezeResponse;
    unfreeze(v1::UnfreezeRequest) -> v1::UnfreezeResponse;
    list_freezes(v1::ListFreezesRequest) -> v1::ListFreezesResponse;
    list_unstopped(v1::ListUnstoppedRequest) -> v1::ListUnstoppedResponse;
});

impl FreezeApi {
    async fn freeze(&self, request: Request<v1::FreezeRequest>) -> Result<Response<v1::FreezeResponse>, Status> {
        let work = |call, _| run_with_bundle_retry(self.0.clone(), self.0.freeze.clone(), call, freeze::freeze);
        serve(&self.0, request, span!("freeze"), RunMode::EvenIfFenced, work).await
    }

    async fn unfreeze(&self, request: Request<v1::UnfreezeRequest>) -> Result<Response<v1::UnfreezeResponse>, Status> {
        let work = |call, _| run_with_bundle_retry(self.0.clone(), self.0.freeze.clone(), call, freeze::unfreeze);
        serve(&self.0, request, span!("unfreeze"), RunMode::ToCompletion, work).await
    }

    async fn list_freezes(
        &self,
        request: Request<v1::ListFreezesRequest>,
    ) -> Result<Response<v1::ListFreezesResponse>, Status> {
        let freezes = visibility(&self.0, &request)?.freezes(&self.0);
        Ok(Response::new(v1::ListFreezesResponse { freezes }))
    }

    async fn list_unstopped(
        &self,
        request: Request<v1::ListUnstoppedRequest>,
    ) -> Result<Response<v1::ListUnstoppedResponse>, Status> {
        let visibility = visibility(&self.0, &request)?;
        let v1::ListUnstoppedRequest { freeze: name, waiting } = request.into_inner();
        let scope = name.and_then(|name| self.0.freezes.ledger().scope(&parse_name(&name)?).cloned());
        let scope = scope.ok_or_else(|| status(&Reason::FreezeNotFound.into()))?;
        let is_visible = |tenant: &Tenant, _: &KeyName| visibility.sees_tenant(Some(tenant));
        Ok(Response::new(freeze::unstopped::report(&self.0.freeze, &scope, &waiting, is_visible).await))
    }
}

fn parse_name(name: &v1::FreezeName) -> Option<FreezeName> {
    Some(FreezeName { by: NodeName::parse(&name.node).ok()?, id: FreezeId::from_slice(&name.id)? })
}
