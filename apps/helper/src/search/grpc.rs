//! Answers the searches, exports and reports that clients ask of the node.

use super::{QueryResult, Search, query};
use crate::clock::now;
use std::sync::Arc;
use tally_channel::search::{
    self as call, DescribeRequests, ExportRequests, Found, GetReport, SearchRequests, Tenants,
};
use tally_channel::{Handlers, Proto};
use tally_domain::{Refusal, RequestId, UnixMillis};
use tally_events::RequestKind;
use tally_proto::v1;
use tally_search_index::{Coverage, DAY_MS, Entry, Filter, KeyRows, Language, Payment, Period, Scope};

/// Maximum number of payments shown per request in a list. An export includes all of them.
const PAYMENTS_LISTED: u32 = 10;

pub(super) fn register(handlers: &Handlers, search: &Arc<Search>) {
    handlers.on(search, search_requests);
    handlers.on(search, describe_requests);
    handlers.on(search, export_requests);
    handlers.on(search, get_report);
}

async fn search_requests(
    search: Arc<Search>,
    SearchRequests(tenant, Proto(params)): SearchRequests,
) -> Result<call::QueryResult<Vec<Found>>, Refusal> {
    let scope = Scope::Tenant(tenant);
    let filter = Filter { by_signature: params.by_signature, ..filter_from_proto(params.filter) };
    let Filter { since, until, .. } = filter;
    let result = query(&search, move |index, _| {
        let entries = index.search(&scope, &filter, &params.page_token, params.page_size, PAYMENTS_LISTED)?;
        Ok(entries.into_iter().filter_map(found).collect())
    });
    Ok(reply(result.await?, |coverage| coverage.within(since, until)))
}

async fn describe_requests(
    search: Arc<Search>,
    DescribeRequests(tenant, ids): DescribeRequests,
) -> Result<call::QueryResult<Vec<Found>>, Refusal> {
    let result = query(&search, move |index, _| {
        let mut all = Vec::new();
        for id in ids {
            all.extend(index.find(&Scope::All, &tenant, RequestId(id), PAYMENTS_LISTED)?.and_then(found));
        }
        Ok(all)
    });
    Ok(reply(result.await?, |coverage| coverage))
}

fn reply<T>(result: QueryResult<T>, narrow: impl FnOnce(Coverage) -> Coverage) -> call::QueryResult<T> {
    let QueryResult { found, unindexed_entries, complete_since_ms, coverage } = result;
    call::QueryResult { found, unindexed_entries, complete_since_ms, coverage: Proto(narrow(coverage).into()) }
}

async fn export_requests(
    search: Arc<Search>,
    ExportRequests(tenants, Proto(params)): ExportRequests,
) -> Result<Proto<v1::ExportRequestsResponse>, Refusal> {
    let mut filter = filter_from_proto(params.filter);
    if params.signed_payments {
        filter = Filter { by_signature: true, kind: RequestKind::Payment.as_str().into(), ..filter };
    }
    let Filter { since, until, .. } = filter;

    let part = super::csv(&search, scope(tenants), filter, params.page_token, language(&params.language)?).await?;
    let (csv, next_page_token) = part.found;
    Ok(Proto(v1::ExportRequestsResponse {
        csv: csv.into(),
        next_page_token,
        behind_leaves: part.unindexed_entries,
        complete_since_ms: part.complete_since_ms,
        coverage: Some(part.coverage.within(since, until).into()),
    }))
}

async fn get_report(search: Arc<Search>, call: GetReport) -> Result<Proto<v1::GetReportResponse>, Refusal> {
    let GetReport { tenants, sees_shared_limits, checkpoint, params: Proto(params) } = call;
    let until = Some(UnixMillis(params.until_ms)).filter(|until| until.0 > 0).unwrap_or_else(now);
    let period = Period { since: UnixMillis(params.since_ms), until };
    let report = super::report(&search, checkpoint, scope(tenants), period, language(&params.language)?, KeyRows::All);
    let QueryResult { found, unindexed_entries: behind_leaves, complete_since_ms, coverage } = report.await?;
    // A report on the day on which retention begins covers that whole day.
    let day = period.since.0 - period.since.0 % DAY_MS;
    let coverage = Some(coverage.within(Some(day), Some(period.until.0)).into());
    let mut response = v1::GetReportResponse { behind_leaves, complete_since_ms, coverage, ..Default::default() };
    if let Some(mut report) = found {
        if !sees_shared_limits {
            let bundle = search.bundles.active().await?;
            report = report.with_limits(|id| !bundle.is_shared_limit(id));
        }
        response.html = crate::blocking::run(|| report.html());
        response.title = report.title;
        response.tables = report.tables.into_iter().map(Into::into).collect();
    }
    Ok(Proto(response))
}

fn found(entry: Entry) -> Option<Found> {
    let Entry { id, state, rule, reason, note, transaction, payment_count, payments, funding, .. } = entry;
    let payment = |Payment { asset, amount, address, payee }| v1::RequestPayment { asset, amount, address, payee };
    let payments = payments.into_iter().chain(funding).take(PAYMENTS_LISTED as usize).map(payment).collect();
    let payment_count = payment_count.cast_unsigned();
    let details = v1::RequestDetails { state, rule, reason, note, transaction, payment_count, payments };
    Some(Found { id: RequestId::from_hex(&id)?.0, details: Proto(details) })
}

fn filter_from_proto(filter: Option<v1::RequestFilter>) -> Filter {
    let v1::RequestFilter { since_ms, until_ms, state, key, payee, note, text, least, most } =
        filter.unwrap_or_default();
    let [since, until] = [since_ms, until_ms].map(|time| Some(time).filter(|time| *time > 0));
    Filter { since, until, state, key, payee, note, text, least, most, ..Filter::default() }
}

fn scope(tenants: Tenants) -> Scope {
    match tenants {
        Tenants::All => Scope::All,
        Tenants::One(tenant) => Scope::Tenant(tenant),
    }
}

fn language(code: &str) -> Result<Language, Refusal> {
    Language::parse(code).ok_or_else(|| Refusal::malformed("language"))
}
