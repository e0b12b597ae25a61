//! Client RPCs for search, export, reports, and the outcomes and balances that clients report.

use super::serve::{RunMode, serve, span};
use super::service::service;
use super::{check_same_tenant, client, refused, requests};
use crate::clock::now;
use crate::features::activity::{self, QueryResult, balances};
use crate::net::wire::envelope_to_proto;
use crate::net::wire::reply::status;
use crate::node::Node;
use crate::pipeline::request::auditors::is_auditor;
use std::sync::Arc;
use tally_activity::{Entry, Filter, KeyRows, Language, Payment, Period, Scope};
use tally_domain::balances::BALANCES_MAX_BYTES;
use tally_domain::roster::RosterClient;
use tally_domain::{Reason, Refusal, RequestId, Tenant, UnixMillis};
use tally_proto::v1;
use tally_proto::v1::activity_service_server::{ActivityService, ActivityServiceServer};
use tonic::{Request, Response, Status};

/// Maximum number of payments shown per request in a list. An export includes all of them.
const PAYMENTS_LISTED: u32 = 10;

/// One node's service.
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
        let (client, params) = (client(&self.0, &request)?, request.into_inner());
        check_same_tenant(&client, &tenant(&params.tenant)?)?;
        let v1::SearchRequestsRequest { tenant, filter, page_size, page_token } = params;
        let page = v1::ListRequestsRequest { tenant, page_size, page_token };
        let found = match filter_from_proto(filter) {
            empty if empty == Filter::default() => list_page(&self.0, &client, &page).await,
            filter => found(&self.0, &client, filter, page).await,
        };
        found.map(Response::new).map_err(|r| status(&r))
    }

    async fn export_requests(
        &self,
        request: Request<v1::ExportRequestsRequest>,
    ) -> Result<Response<v1::ExportRequestsResponse>, Status> {
        let (client, params) = (client(&self.0, &request)?, request.into_inner());
        let (scope, filter, language) =
            (scope(&client, &params.tenant)?, filter_from_proto(params.filter), language(&params.language)?);
        let part = activity::query(&self.0.activity, move |index, behind| {
            (behind == 0).then(|| index.csv(&scope, &filter, &params.page_token, language)).transpose()
        });
        let QueryResult { found, unindexed_entries: behind, complete_since_ms } = part.await.map_err(|r| status(&r))?;
        let (csv, next_page_token) = found.unwrap_or_default();
        Ok(Response::new(v1::ExportRequestsResponse {
            csv: csv.into(),
            next_page_token,
            behind_leaves: behind,
            complete_since_ms,
        }))
    }

    async fn get_report(
        &self,
        request: Request<v1::GetReportRequest>,
    ) -> Result<Response<v1::GetReportResponse>, Status> {
        let (client, params) = (client(&self.0, &request)?, request.into_inner());
        let until = Some(UnixMillis(params.until_ms)).filter(|until| until.0 > 0).unwrap_or_else(now);
        let period = Period { since: UnixMillis(params.since_ms), until };
        let (scope, language) = (scope(&client, &params.tenant)?, language(&params.language)?);
        let report = activity::report(&self.0.activity, scope, period, language, KeyRows::All);
        let QueryResult { found, unindexed_entries: behind, complete_since_ms } =
            report.await.map_err(|r| status(&r))?;
        let table = |table: tally_activity::Table| v1::ReportTable {
            id: table.id.into(),
            title: table.title,
            columns: table.columns,
            rows: table.rows.into_iter().map(|cells| v1::ReportRow { cells }).collect(),
            remark: table.remark,
        };
        let bundle = self.0.bundle();
        let found = found.map(|report| report.with_limits(|id| is_auditor(&client) || !bundle.is_shared_limit(id)));
        let (html, title, tables) =
            found.map(|report| (report.html(), report.title, report.tables)).unwrap_or_default();
        let tables = tables.into_iter().map(table).collect();
        Ok(Response::new(v1::GetReportResponse { title, tables, html, behind_leaves: behind, complete_since_ms }))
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

/// Returns a page of stored requests. Details are omitted if the index fails, because listing must work on a full disk.
async fn list_page(
    node: &Arc<Node>,
    client: &RosterClient,
    page: &v1::ListRequestsRequest,
) -> Result<v1::SearchRequestsResponse, Refusal> {
    let v1::ListRequestsResponse { requests, next_page_token } =
        requests::page(node, &client.id, &client.tenant, page)?;
    let (ids, tenant): (Vec<_>, _) =
        (requests.iter().map(|one| RequestId::from_slice(&one.request_id)).collect(), client.tenant.clone());
    let entries = activity::query(&node.activity, move |index, _| {
        let find = |id: Option<_>| id.map_or(Ok(None), |id| index.find(&Scope::All, &tenant, id, PAYMENTS_LISTED));
        ids.into_iter().map(find).collect::<Result<Vec<_>, _>>()
    });
    let entries = entries.await.inspect_err(|refusal| tracing::warn!(%refusal, "requests are listed without details"));
    let (found, behind) = entries.map(|result| (result.found, result.unindexed_entries)).unwrap_or_default();
    let complete_since_ms = activity::complete_since_ms(&node.activity)?;
    let mut details = found.into_iter().map(|entry| entry.map(details));
    let requests = requests
        .into_iter()
        .map(|request| v1::FoundRequest { request: Some(request), details: details.next().flatten() });
    Ok(v1::SearchRequestsResponse {
        requests: requests.collect(),
        next_page_token,
        behind_leaves: behind,
        complete_since_ms,
    })
}

async fn found(
    node: &Arc<Node>,
    client: &RosterClient,
    filter: Filter,
    page: v1::ListRequestsRequest,
) -> Result<v1::SearchRequestsResponse, Refusal> {
    let (scope, size) = (Scope::Tenant(client.tenant.clone()), requests::page_size(&page));
    let search = activity::query(&node.activity, move |index, _| {
        index.search(&scope, &filter, &page.page_token, size, PAYMENTS_LISTED)
    });
    let QueryResult { found, unindexed_entries: behind, complete_since_ms } = search.await?;
    let mut response = v1::SearchRequestsResponse { behind_leaves: behind, complete_since_ms, ..Default::default() };
    let (mut bytes, is_full) = (0, u32::try_from(found.len()) == Ok(size));
    for entry in found {
        let row =
            RequestId::from_hex(&entry.id).map(|id| node.store.request(&client.tenant, &id)).transpose()?.flatten();
        response.next_page_token = entry.page_token();
        if let Some(request) = row.map(|row| requests::list_item(node, &client.id, row)).transpose()?.flatten() {
            bytes += prost::Message::encoded_len(&request);
            response.requests.push(v1::FoundRequest { request: Some(request), details: Some(details(entry)) });
        }
        if bytes > requests::PAGE_MAX_BYTES {
            return Ok(response);
        }
    }
    if !is_full {
        response.next_page_token.clear();
    }
    Ok(response)
}

fn details(entry: Entry) -> v1::RequestDetails {
    let Entry { state, rule, reason, note, transaction, payment_count, payments, .. } = entry;
    let payment = |Payment { asset, amount, address, payee }| v1::RequestPayment { asset, amount, address, payee };
    let (payment_count, payments) = (payment_count.cast_unsigned(), payments.into_iter().map(payment).collect());
    v1::RequestDetails { state, rule, reason, note, transaction, payment_count, payments }
}

fn filter_from_proto(filter: Option<v1::RequestFilter>) -> Filter {
    let v1::RequestFilter { since_ms, until_ms, state, key, payee, note, text, least, most } =
        filter.unwrap_or_default();
    let [since, until] = [since_ms, until_ms].map(|time| Some(time).filter(|time| *time > 0));
    Filter { since, until, state, key, payee, note, text, least, most, ..Filter::default() }
}

fn tenant(name: &str) -> Result<Tenant, Status> {
    Tenant::parse(name).map_err(|_| status(&Refusal::malformed("tenant")))
}

fn scope(client: &RosterClient, name: &str) -> Result<Scope, Status> {
    match name {
        "*" if is_auditor(client) => Ok(Scope::All),
        "*" => Err(refused(Reason::Acl)),
        name => check_same_tenant(client, &tenant(name)?).map(|()| Scope::Tenant(client.tenant.clone())),
    }
}

fn language(code: &str) -> Result<Language, Status> {
    Language::parse(code).ok_or_else(|| status(&Refusal::malformed("language")))
}
