//! Search, CSV export and reports, limited to what the console user may see.
//!
//! In each response, `behind` is the number of audit log entries that have not been indexed yet. An export returns no
//! rows until it is zero.

use super::response::ApiResult;
use super::sessions::ConsoleUser;
use crate::features::activity::{self, QueryResult};
use crate::node::Node;
use serde::Deserialize;
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;
use tally_activity::{Choices, Entry, Filter, KeyRows, Language, Period, Report, Scope};
use tally_domain::{Refusal, UnixMillis};

/// The number of requests per page, and of payments shown per request.
const PAGE_SIZE: u32 = 50;
const PAYMENTS_LISTED: u32 = 1;

/// A request for one page of a search or of its CSV export.
#[derive(Deserialize)]
pub struct SearchParams {
    filter: Filter,
    /// The `next` value of the previous response. Empty for the first page.
    after: String,
    language: Language,
}

/// The parameters of a report.
#[derive(Deserialize)]
pub struct ReportParams {
    since: u64,
    until: u64,
    language: Language,
}

/// The parameters of a report that the user saves.
#[derive(Deserialize)]
pub struct ReportFileParams {
    report: ReportParams,
    /// The explanations of error codes in the report's language. The node has them only in English.
    meanings: BTreeMap<String, String>,
}

pub async fn search(
    node: &Arc<Node>,
    user: ConsoleUser,
    SearchParams { filter, after, .. }: SearchParams,
) -> ApiResult {
    let search = activity::query(&node.activity, move |index, _| {
        index.search(&Scope::ConsoleUser(user.access), &filter, &after, PAGE_SIZE, PAYMENTS_LISTED)
    });
    let QueryResult { found, unindexed_entries: behind, complete_since_ms } = search.await?;
    let next =
        found.last().filter(|_| u32::try_from(found.len()) == Ok(PAGE_SIZE)).map(Entry::page_token).unwrap_or_default();
    Ok(json!({ "entries": found, "next": next, "behind": behind, "complete_since": complete_since_ms }))
}

/// The values that the filters offer.
pub async fn choices(node: &Arc<Node>, user: ConsoleUser) -> ApiResult {
    let query = activity::query(&node.activity, move |index, _| index.choices(&Scope::ConsoleUser(user.access)));
    let QueryResult { found: Choices { keys, chains, assets }, unindexed_entries: behind, .. } = query.await?;
    Ok(json!({ "keys": keys, "chains": chains, "assets": assets, "behind": behind }))
}

pub async fn csv(
    node: &Arc<Node>,
    user: ConsoleUser,
    SearchParams { filter, after, language }: SearchParams,
) -> ApiResult {
    let part = activity::query(&node.activity, move |index, behind| {
        (behind == 0).then(|| index.csv(&Scope::ConsoleUser(user.access), &filter, &after, language)).transpose()
    });
    let QueryResult { found, unindexed_entries: behind, .. } = part.await?;
    let (csv, next) = found.unwrap_or_default();
    Ok(json!({ "csv": csv, "next": next, "behind": behind }))
}

pub async fn report(node: &Arc<Node>, user: ConsoleUser, params: ReportParams) -> ApiResult {
    let QueryResult { found, unindexed_entries: behind, .. } = build_report(node, user, params, KeyRows::IfFew).await?;
    Ok(json!({ "report": found, "behind": behind }))
}

pub async fn report_file(
    node: &Arc<Node>,
    user: ConsoleUser,
    ReportFileParams { report, meanings }: ReportFileParams,
) -> ApiResult {
    let QueryResult { found, unindexed_entries: behind, .. } = build_report(node, user, report, KeyRows::All).await?;
    let html = crate::blocking::run(|| found.map(|report| report.with_meanings(&meanings).html()));
    Ok(json!({ "html": html, "behind": behind }))
}

async fn build_report(
    node: &Arc<Node>,
    user: ConsoleUser,
    ReportParams { since, until, language }: ReportParams,
    key_rows: KeyRows,
) -> Result<QueryResult<Option<Report>>, Refusal> {
    let period = Period { since: UnixMillis(since), until: UnixMillis(until) };
    let scope = Scope::ConsoleUser(user.access.clone());
    let result = activity::report(&node.activity, scope, period, language, key_rows).await?;
    let found = result.found.map(|report| report.with_limits(|id| user.sees_limit_use(id)));
    Ok(QueryResult { found, ..result })
}
