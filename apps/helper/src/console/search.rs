//! Search, CSV export and reports, limited to what the console user may see.
//!
//! In each response, `behind` is the number of audit log entries that have not been indexed yet. An export returns no
//! rows until it is zero.

use super::Console;
use super::response::ApiResult;
use super::sessions::ConsoleUser;
use crate::search::{QueryResult, query};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use tally_channel::search::GetCheckpoint;
use tally_domain::{Refusal, UnixMillis};
use tally_search_index::{Choices, Coverage, Entry, Filter, KeyRows, Language, Period, PriceList, Report, Scope};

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

#[derive(Serialize)]
pub struct Page {
    entries: Vec<Entry>,
    next: String,
    behind: u64,
    coverage: Coverage,
    prices: Option<PriceList>,
}

#[derive(Serialize)]
pub struct FilterChoices {
    #[serde(flatten)]
    choices: Choices,
    behind: u64,
}

#[derive(Serialize)]
pub struct CsvPart {
    csv: String,
    next: String,
    behind: u64,
}

#[derive(Serialize)]
pub struct ShownReport {
    report: Option<Report>,
    behind: u64,
}

#[derive(Serialize)]
pub struct ReportFile {
    html: Option<String>,
    behind: u64,
}

pub async fn search(
    console: &Arc<Console>,
    user: &ConsoleUser,
    SearchParams { filter, after, .. }: SearchParams,
) -> ApiResult<Page> {
    let scope = Scope::ConsoleUser(user.access.clone());
    let Filter { since, until, .. } = filter;
    let search =
        query(&console.search, move |index, _| index.search(&scope, &filter, &after, PAGE_SIZE, PAYMENTS_LISTED));
    let QueryResult { found, unindexed_entries: behind, coverage, .. } = search.await?;
    let next =
        found.last().filter(|_| u32::try_from(found.len()) == Ok(PAGE_SIZE)).map(Entry::page_token).unwrap_or_default();
    let prices = user.prices(|asset| found.iter().any(|entry| entry.has_asset(asset)));
    Ok(Page { entries: found, next, behind, coverage: coverage.within(since, until), prices })
}

/// The values that the filters offer.
pub async fn choices(console: &Arc<Console>, user: &ConsoleUser) -> ApiResult<FilterChoices> {
    let scope = Scope::ConsoleUser(user.access.clone());
    let query = query(&console.search, move |index, _| index.choices(&scope));
    let QueryResult { found, unindexed_entries: behind, .. } = query.await?;
    Ok(FilterChoices { choices: found, behind })
}

pub async fn csv(
    console: &Arc<Console>,
    user: &ConsoleUser,
    SearchParams { filter, after, language }: SearchParams,
) -> ApiResult<CsvPart> {
    let scope = Scope::ConsoleUser(user.access.clone());
    let part = crate::search::csv(&console.search, scope, filter, after, language);
    let QueryResult { found: (csv, next), unindexed_entries: behind, .. } = part.await?;
    Ok(CsvPart { csv, next, behind })
}

pub async fn report(console: &Arc<Console>, user: &ConsoleUser, params: ReportParams) -> ApiResult<ShownReport> {
    let QueryResult { found, unindexed_entries: behind, .. } =
        build_report(console, user, params, KeyRows::IfFew).await?;
    Ok(ShownReport { report: found, behind })
}

pub async fn report_file(
    console: &Arc<Console>,
    user: &ConsoleUser,
    ReportFileParams { report, meanings }: ReportFileParams,
) -> ApiResult<ReportFile> {
    let QueryResult { found, unindexed_entries: behind, .. } =
        build_report(console, user, report, KeyRows::All).await?;
    let html = crate::blocking::run(|| found.map(|report| report.with_meanings(&meanings).html()));
    Ok(ReportFile { html, behind })
}

async fn build_report(
    console: &Arc<Console>,
    user: &ConsoleUser,
    ReportParams { since, until, language }: ReportParams,
    key_rows: KeyRows,
) -> Result<QueryResult<Option<Report>>, Refusal> {
    let period = Period { since: UnixMillis(since), until: UnixMillis(until) };
    let scope = Scope::ConsoleUser(user.access.clone());
    let checkpoint = console.node.call(GetCheckpoint).await?;
    let result = crate::search::report(&console.search, checkpoint, scope, period, language, key_rows).await?;
    let found = result.found.map(|report| report.with_limits(|id| user.sees_limit_use(id)));
    Ok(QueryResult { found, ..result })
}
