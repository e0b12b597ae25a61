//! Passes a client's search to the console process, and checks the reply as far as the node can without an index.
//!
//! The states and results of listed requests always come from the store. A hostile helper can leave out matches, and
//! can falsify details, exports and the figures of reports.

use super::requests::{PAGE_MAX_BYTES, list_item, page, page_size};
use crate::api::helper::search::{checkpoint, log_state};
use crate::clock::now;
use crate::features::forward::stored_outcome;
use crate::net::helper::printable;
use crate::node::Node;
use crate::pipeline::request::auditors::is_auditor;
use crate::timings::timings;
use prost::Message as _;
use std::collections::HashMap;
use std::time::Duration;
use tally_channel::search::{DescribeRequests, ExportRequests, Found, GetReport, SearchRequests, Tenants};
use tally_channel::{Call, Proto, unavailable};
use tally_domain::roster::RosterClient;
use tally_domain::{ExactReason, Reason, Refusal, RequestId};
use tally_proto::v1;

/// How long a plain list waits for details, beyond the time for indexing. The sum is below a client's timeout.
const DETAILS_WAIT: Duration = Duration::from_millis(750);

/// Larger details are left out, so that they cannot make a list unreadable. Ten payments and a note take far less.
const DETAILS_MAX_BYTES: usize = 16 * 1024;

/// Likewise for the gaps of the log. The helper names at most 1,000 downtimes, of 16 bytes each.
const COVERAGE_MAX_BYTES: usize = 32 * 1024;

/// Passes on only the errors of a search, because clients act on others, for example by calling another address.
async fn ask<C: Call>(node: &Node, call: C) -> Result<C::Reply, Refusal> {
    node.helpers.console.call(call).await.map_err(|refusal| match (refusal.reason, refusal.exact()) {
        (Reason::ParameterRange | Reason::Malformed | Reason::Storage | Reason::Tampered | Reason::Overloaded, _) => {
            refusal
        }
        (_, Some(exact)) if [ExactReason::HELPER_UNAVAILABLE, ExactReason::ARCHIVE_UNAVAILABLE].contains(&exact) => {
            refusal
        }
        (reason, _) => unavailable(format!("the search failed with {}", reason.as_str())),
    })
}

fn check_reply(is_valid: bool) -> Result<(), Refusal> {
    if is_valid { Ok(()) } else { Err(unavailable("the reply does not fit the search")) }
}

/// Replaces the helper's word on a forward with the stored outcome. A false refusal would lead to a second charge.
fn checked_details(node: &Node, client: &RosterClient, found: Found) -> Result<Option<v1::RequestDetails>, Refusal> {
    let Proto(mut details) = found.details;
    if let Some(outcome) = stored_outcome(node, &client.tenant, RequestId(found.id))? {
        details.state = "sent".into();
        details.reason = outcome;
    }
    Ok((details.encoded_len() <= DETAILS_MAX_BYTES).then_some(details))
}

/// Returns a page of the matching requests of the client's tenant.
pub async fn requests(
    node: &Node,
    client: &RosterClient,
    mut params: v1::SearchRequestsRequest,
) -> Result<v1::SearchRequestsResponse, Refusal> {
    let page_token = params.page_token.clone();
    let list = v1::ListRequestsRequest {
        tenant: params.tenant.clone(),
        page_size: params.page_size,
        page_token,
        known_schemes: std::mem::take(&mut params.known_schemes),
    };
    if !params.by_signature && params.filter.as_ref().is_none_or(|filter| *filter == v1::RequestFilter::default()) {
        return plain_list(node, client, &list).await;
    }
    params.page_size = page_size(&list);
    let size = params.page_size as usize;
    let result = ask(node, SearchRequests(client.tenant.clone(), Proto(params))).await?;
    check_reply(result.found.len() <= size)?;
    let mut response = v1::SearchRequestsResponse {
        behind_leaves: result.unindexed_entries,
        complete_since_ms: result.complete_since_ms,
        coverage: Some(result.coverage.0),
        ..Default::default()
    };
    let is_full = result.found.len() == size;
    let mut bytes = 0;
    for found in result.found {
        let id = RequestId(found.id);
        let row = node.store.request(&client.tenant, &id)?;
        response.next_page_token = format!("{}/{id}", client.tenant);
        if let Some(request) =
            row.map(|row| list_item(node, &client.id, row, &list.known_schemes)).transpose()?.flatten()
        {
            bytes += request.encoded_len();
            response
                .requests
                .push(v1::FoundRequest { request: Some(request), details: checked_details(node, client, found)? });
        }
        if bytes > PAGE_MAX_BYTES {
            return Ok(response);
        }
    }
    if !is_full {
        response.next_page_token.clear();
    }
    Ok(response)
}

/// Returns a page of stored requests. It has no details if the helper is down or hangs, or if the disk is full.
async fn plain_list(
    node: &Node,
    client: &RosterClient,
    params: &v1::ListRequestsRequest,
) -> Result<v1::SearchRequestsResponse, Refusal> {
    let v1::ListRequestsResponse { requests, next_page_token } = page(node, &client.id, &client.tenant, params)?;
    let ids = requests.iter().filter_map(|request| request.request_id.as_slice().try_into().ok()).collect();
    let described = ask(node, DescribeRequests(client.tenant.clone(), ids));
    let described = tokio::time::timeout(timings().index_catch_up + DETAILS_WAIT, described).await;
    let log = crate::blocking::run(|| log_state(node))?;
    let mut response = v1::SearchRequestsResponse { next_page_token, ..Default::default() };
    let mut details = HashMap::new();
    match described.unwrap_or_else(|_| Err(unavailable("the process did not reply in time"))) {
        Ok(result) => {
            response.behind_leaves = result.unindexed_entries;
            response.complete_since_ms = result.complete_since_ms.max(log.complete_since_ms(None));
            response.coverage = Some(result.coverage.0).filter(|gaps| gaps.encoded_len() <= COVERAGE_MAX_BYTES);
            details.extend(result.found.into_iter().take(requests.len()).map(|one| (one.id.to_vec(), one)));
        }
        Err(refusal) => {
            tracing::warn!(refusal = printable(&refusal.to_string()), "requests are listed without details");
            response.complete_since_ms = log.complete_since_ms(log.is_new_or_restored.then(now));
        }
    }
    for request in requests {
        let details =
            details.remove(&request.request_id).map_or(Ok(None), |found| checked_details(node, client, found))?;
        response.requests.push(v1::FoundRequest { request: Some(request), details });
    }
    Ok(response)
}

/// Returns a part of a CSV file.
pub async fn export(
    node: &Node,
    tenants: Tenants,
    params: v1::ExportRequestsRequest,
) -> Result<v1::ExportRequestsResponse, Refusal> {
    let headings = usize::from(params.page_token.is_empty());
    let Proto(part) = ask(node, ExportRequests(tenants.clone(), Proto(params))).await?;
    // A row without a tenant says what an empty export lacks.
    let is_allowed = |name: &str| name.is_empty() || covers(&tenants, name);
    check_reply(csv_tenants(&String::from_utf8_lossy(&part.csv)).skip(headings).all(is_allowed))?;
    Ok(part)
}

/// The second cell of each row, without its escapes.
fn csv_tenants(csv: &str) -> impl Iterator<Item = &str> {
    let mut is_quoted = false;
    let rows = csv.split_terminator(move |c: char| {
        is_quoted ^= c == '"';
        c == '\n' && !is_quoted
    });
    rows.map(|row| row.split(',').nth(1).unwrap_or_default().trim_matches(['"', '\'']))
}

fn covers(tenants: &Tenants, name: &str) -> bool {
    match tenants {
        Tenants::All => true,
        Tenants::One(tenant) => tenant.as_str() == name,
    }
}

/// Returns a report of the audit log up to a freshly signed checkpoint. It is empty while the index lags.
pub async fn report(
    node: &Node,
    client: &RosterClient,
    tenants: Tenants,
    params: v1::GetReportRequest,
) -> Result<v1::GetReportResponse, Refusal> {
    let checkpoint = checkpoint(node).await?;
    let note = checkpoint.note.clone();
    let sees_shared_limits = is_auditor(client);
    let call = GetReport { tenants: tenants.clone(), sees_shared_limits, checkpoint, params: Proto(params) };
    let Proto(report) = ask(node, call).await?;
    let v1::GetReportResponse { behind_leaves, complete_since_ms, .. } = report;
    if behind_leaves > 0 {
        return Ok(v1::GetReportResponse { behind_leaves, complete_since_ms, ..Default::default() });
    }
    check_reply(column(&report, "roots", 1).any(|cell| cell == note) && report.html.contains(&note))?;
    check_reply(column(&report, "payments", 0).all(|name| covers(&tenants, name)))?;
    check_reply(sees_shared_limits || !column(&report, "limits", 0).any(|id| node.bundle().is_shared_limit(id)))?;
    Ok(report)
}

fn column<'a>(report: &'a v1::GetReportResponse, table: &'a str, index: usize) -> impl Iterator<Item = &'a str> {
    let rows = report.tables.iter().filter(move |one| one.id == table).flat_map(|one| &one.rows);
    rows.filter_map(move |row| row.cells.get(index).map(String::as_str))
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_note_with_quotes_and_line_breaks_is_not_taken_for_a_row() {
        let csv = "t,\"acme\",\"say \"\"hi\"\"\r\nt,evilco\"\r\nt,\"'42\",\r\nshort\r\n";
        assert_eq!(super::csv_tenants(csv).collect::<Vec<_>>(), ["acme", "42", ""]);
    }
}
