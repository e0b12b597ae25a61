//! Shows clients the requests of their tenant.

use crate::features::forward::without_unproven_refusal;
use crate::features::key::encode::is_readable;
use crate::net::wire;
use crate::node::Node;
use crate::pipeline::approval;
use crate::pipeline::request::full_result;
use std::sync::Arc;
use tally_domain::key::end::KeyRetirement;
use tally_domain::{ClientId, KeyName, Purpose, Reason, Refusal, RequestId, Tenant, WalletFormat};
use tally_ports::store::{RequestRow, RequestState};
use tally_proto::v1;

/// The default and maximum number of requests per page.
const PAGE_DEFAULT: u32 = 50;
const PAGE_MAX: u32 = 200;

/// Maximum bytes of results per page, well below the 4 MiB that gRPC clients accept. A list of signatures takes up to
/// 90 KB.
pub const PAGE_MAX_BYTES: usize = 3 * 1024 * 1024;

/// Whether this node reports a request. A request that another node executes alone is reported there. This node has at
/// most voted on it, and never receives the outcome.
pub fn is_reported_here(node: &Node, row: &RequestRow) -> bool {
    // Only the tenant's own keys count. A request for another tenant's key is rejected here, like one for an unknown
    // key.
    let home = node
        .hsm_keys
        .get_for_tenant(&row.reserved_id.tenant, &row.reserved_id.key)
        .map(|entry| entry.record.home.clone());
    // All nodes take part in retiring or destroying a key, wherever it is stored.
    let home = home.filter(|_| KeyRetirement::from_action(row.reserved_id.action).is_none());
    matches!(row.state, RequestState::Completed(_)) || home.is_none_or(|home| home == *node.name())
}

/// Returns a request as a client of its tenant may see it. A message signature can be a credential (a JWT, for
/// example), so only the requesting client gets it. A signature that moves value is visible to the whole tenant,
/// because another of its services may submit it.
pub fn view_for(client: &ClientId, node: &Node, row: RequestRow) -> v1::Request {
    let is_own = row.reserved_id.client == *client;
    let moves_value = moves_value(node, &row.reserved_id.key);
    let mut request = wire::request_to_proto(row);
    // A node that does not know the key can still recognise a transaction by its signed payload.
    let is_tenant_visible = |signed: &v1::SignResponse| match WalletFormat::parse(&signed.format) {
        Some(kind) => !kind.is_message(),
        // A BIP-137 message.
        None if !signed.format.is_empty() => false,
        None => moves_value || !signed.signed_payload.is_empty(),
    };
    request.result = request.result.filter(|signed| is_own || is_tenant_visible(signed));
    request
}

pub(super) fn moves_value(node: &Node, key: &KeyName) -> bool {
    let hsm_purpose = node.hsm_keys.get(key).map(|entry| entry.record.purpose.category());
    let purpose = hsm_purpose.or_else(|| node.keys.get(key).map(|entry| entry.record.purpose));
    matches!(purpose, Some(Purpose::Transaction | Purpose::Raw))
}

/// One request in full, if this node reports it.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub async fn get(
    node: &Arc<Node>,
    client: &ClientId,
    tenant: &Tenant,
    id: RequestId,
) -> Result<Option<v1::Request>, Refusal> {
    let row = node.store.request(tenant, &id)?;
    let Some(row) = row.filter(|row| is_reported_here(node, row) || approval::is_known(node, row)) else {
        let archived = node.store.tombstone((tenant, &id))?.map(wire::tombstone_to_proto);
        return archived.map(|request| without_unproven_refusal(node, request, tenant)).transpose();
    };
    let mut request = view_for(client, node, row.clone());
    if let (Some(signed), RequestState::Completed(stored)) = (&mut request.result, &row.state) {
        *signed = full_result(node, stored).await?;
    }
    let request = approval::with_approvals(node, request, tenant).await?;
    without_unproven_refusal(node, request, tenant).map(Some)
}

/// A page of a tenant's requests, newest first. It begins after the last request of the page before, so new requests
/// shift nothing. The page token is that request's id, which tells nothing about how many requests other tenants have.
///
/// # Errors
/// `MALFORMED`, `STORAGE`, `TAMPERED`.
pub fn page(
    node: &Node,
    client: &ClientId,
    tenant: &Tenant,
    params: &v1::ListRequestsRequest,
) -> Result<v1::ListRequestsResponse, Refusal> {
    let size = page_size(params);
    let before = match params.page_token.as_str() {
        "" => None,
        token => Some(page_start(node, tenant, token)?),
    };
    let mut rows = node.store.requests(tenant, before, size)?;
    let totals = rows.iter().scan(0, |total, row| {
        *total += if let RequestState::Completed(result) = &row.state { result.len() } else { 0 };
        Some(*total)
    });
    let fitting_count = totals.take_while(|total| *total <= PAGE_MAX_BYTES).count();
    let is_page_full = fitting_count < rows.len() || rows.len() == usize::try_from(size).unwrap_or(usize::MAX);
    rows.truncate(fitting_count);
    let next_page_token =
        rows.last().filter(|_| is_page_full).map(|row| row.reserved_id.request.to_string()).unwrap_or_default();
    let requests = rows.into_iter().filter_map(|row| list_item(node, client, row, &params.known_schemes).transpose());
    Ok(v1::ListRequestsResponse { requests: requests.collect::<Result<_, _>>()?, next_page_token })
}

/// How many requests a page has at most.
pub fn page_size(params: &v1::ListRequestsRequest) -> u32 {
    match params.page_size {
        0 => PAGE_DEFAULT,
        n => n.min(PAGE_MAX),
    }
}

/// A request as lists show it, if this node reports it. It has no result if the client could not read that.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub fn list_item(
    node: &Node,
    client: &ClientId,
    row: RequestRow,
    known_schemes: &[String],
) -> Result<Option<v1::Request>, Refusal> {
    let tenant = row.reserved_id.tenant.clone();
    if !is_reported_here(node, &row) {
        return Ok(None);
    }
    let request = without_unreadable_result(node, view_for(client, node, row), known_schemes);
    let request = approval::with_pending_state(node, request, &tenant)?;
    without_unproven_refusal(node, request, &tenant).map(Some)
}

/// A client gives up a whole list or stream at the first signature that it cannot read.
pub fn without_unreadable_result(node: &Node, mut request: v1::Request, known_schemes: &[String]) -> v1::Request {
    let hsm_key = request.key.parse().ok().and_then(|name| node.hsm_keys.get(&name));
    if hsm_key.is_some_and(|entry| !is_readable(&entry.record, known_schemes)) {
        request.result = None;
    }
    request
}

fn page_start(node: &Node, tenant: &Tenant, token: &str) -> Result<u64, Refusal> {
    let last = RequestId::from_hex(token).map(|id| node.store.request(tenant, &id)).transpose();
    let last = last?.flatten();
    last.map(|row| row.position).ok_or_else(|| {
        let detail =
            "the page token is from another node or names an archived request; start again from the first page";
        Refusal::new(Reason::Malformed).with("field", "page_token").with("detail", detail)
    })
}
