//! Client RPCs for search, export, reports, and the outcomes and balances that clients report.

use super::serve::{RunMode, serve, span};
use super::service::service;
use super::{check_same_tenant, client, refused, requests, search};
use crate::features::activity::{self, balances};
use crate::net::wire::envelope_to_proto;
use crate::net::wire::reply::status;
use crate::node::Node;
use crate::pipeline::request::auditors::is_auditor;
use std::sync::Arc;
use tally_channel::search::Tenants;
use tally_domain::balances::BALANCES_MAX_BYTES;
use tally_domain::roster::RosterClient;
use tally_domain::{Reason, Refusal, Tenant};
use tally_proto::v1;
use tally_proto::v1::activity_service_server::{ActivityService, ActivityServiceServer};
use tonic::{Request, Response, Status};

pub struct ActivityApi(Arc<Node>);

/// `ActivityService`. A summary of balances is larger than an ordinary message, whose maximum size is `limit`.
pub fn service(node: Arc<Node>, limit: usize) -> ActivityServiceServer<ActivityApi> {
    ActivityServiceServer::new(ActivityApi(node)).max_decoding_message_size(limit + BALANCES_MAX_BYTES)
}

service!(ActivityService for ActivityApi {
    search_requests(v1::SearchRequestsRequest) -> v1::SearchRequestsResponse;
    export_requests(v1::ExportRequestsRequest) -> v1::ExportRequestsResponse;
    get_report(v1::GetReportRequest) -> v1::GetReportResponse;
    report_outcome(v1::ReportOutcomeRequest) -> v1::ReportOutcomeResponse;
    report_balances(v1::ReportBalancesRequest) -> v1::ReportBalancesResponse;
    get_balances(v1::GetBalancesRequest) -> v1::GetBalancesResponse;
});

impl ActivityApi {
    async fn search_requests(
        &self,
        request: Request<v1::SearchRequestsRequest>,
    ) -> Result<Response<v1::SearchRequestsResponse>, Status> {
        let client = client(&self.0, &request)?;
        let params = request.into_inner();
        check_same_tenant(&client, &tenant(&params.tenant)?)?;
        search::requests(&self.0, &client, params).await.map(Response::new).map_err(|r| status(&r))
    }

    async fn export_requests(
        &self,
        request: Request<v1::ExportRequestsRequest>,
    ) -> Result<Response<v1::ExportRequestsResponse>, Status> {
        let client = client(&self.0, &request)?;
        let params = request.into_inner();
        let tenants = scope(&client, &params.tenant)?;
        search::export(&self.0, tenants, params).await.map(Response::new).map_err(|r| status(&r))
    }

    async fn get_report(
        &self,
        request: Request<v1::GetReportRequest>,
    ) -> Result<Response<v1::GetReportResponse>, Status> {
        let client = client(&self.0, &request)?;
        let params = request.into_inner();
        let tenants = scope(&client, &params.tenant)?;
        search::report(&self.0, &client, tenants, params).await.map(Response::new).map_err(|r| status(&r))
    }

    async fn report_outcome(
        &self,
        request: Request<v1::ReportOutcomeRequest>,
    ) -> Result<Response<v1::ReportOutcomeResponse>, Status> {
        let work = |call, _| async { activity::record_outcome(call).await.map(|()| v1::ReportOutcomeResponse {}) };
        serve(&self.0, request, span!("outcome"), RunMode::ToCompletion, work).await
    }

    async fn report_balances(
        &self,
        request: Request<v1::ReportBalancesRequest>,
    ) -> Result<Response<v1::ReportBalancesResponse>, Status> {
        let work = |call, _| async { balances::record(call).await.map(|()| v1::ReportBalancesResponse {}) };
        serve(&self.0, request, span!("balances"), RunMode::ToCompletion, work).await
    }

    async fn get_balances(
        &self,
        request: Request<v1::GetBalancesRequest>,
    ) -> Result<Response<v1::GetBalancesResponse>, Status> {
        let client = client(&self.0, &request)?;
        check_same_tenant(&client, &tenant(&request.get_ref().tenant)?)?;
        let mut bytes = 0;
        let fits = |envelope: &v1::Envelope| {
            bytes += prost::Message::encoded_len(envelope);
            bytes <= requests::PAGE_MAX_BYTES
        };
        let latest = balances::latest(&self.0.pipeline, |tenant| *tenant == client.tenant);
        let summaries = latest.iter().map(|signed| envelope_to_proto(&signed.envelope)).take_while(fits).collect();
        Ok(Response::new(v1::GetBalancesResponse { summaries }))
    }
}

fn tenant(name: &str) -> Result<Tenant, Status> {
    Tenant::parse(name).map_err(|_| status(&Refusal::malformed("tenant")))
}

fn scope(client: &RosterClient, name: &str) -> Result<Tenants, Status> {
    match name {
        "*" if is_auditor(client) => Ok(Tenants::All),
        "*" => Err(refused(Reason::Acl)),
        name => check_same_tenant(client, &tenant(name)?).map(|()| Tenants::One(client.tenant.clone())),
    }
}
