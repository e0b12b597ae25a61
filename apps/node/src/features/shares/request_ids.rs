//! Copies a key's used request IDs from its former holders. The signer sets before and after a reshare need not
//! overlap, so without the copy an ID could get a second signature. Until the copy is complete, a leader asks the
//! former holders about every request.
//!
//! A holder serves two lists: the IDs of its own requests, and then the IDs that it inherited from peers, for example
//! through state sync. The request field `told` selects the second list. The key's tombstones are copied last.

use super::cleanup::epoch_batch;
use crate::clock::now;
use crate::features::shares::SharesContext;
use crate::state::disk::{commit, spare_bytes};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use std::sync::Arc;
use tally_domain::inherited::InheritedRequest;
use tally_domain::key::KeyRecord;
use tally_domain::{Action, ClientId, Digest, Epoch, KeyName, NodeName, Reason, Refusal, RequestId, Tenant, quorum};
use tally_ports::store::{EpochWrite, RequestState, ReserveId, StateSyncWrite, UNTIL_COPIED, Write, WriteBatch};
use tally_proto::v1;
use tally_signer::tombstones::{KeyPage, PAGE_ROWS, check_room};

/// Requests that are read for one page. Each comes with its result, of up to 90 KB.
const PAGE_SIZE: u32 = 256;

/// Maximum pages from one peer. It ends a series of empty pages; the disk bounds the others ([`check_room`]).
const PAGES_MAX: usize = 1 << 28;

/// Tries for one page of tombstones, a second apart. A copy can take hours, so it must outlast a holder's restart.
const PAGE_TRIES_MAX: u32 = 300;

/// Returns a page of the request IDs under which this node may have signed with a key, or knows that others may have.
///
/// # Errors
/// `KEY_CHANGING` or `LEARNING` while the set of IDs can still grow; `MALFORMED`, `KEY_NOT_FOUND`, `STORAGE`.
pub fn page(ctx: &SharesContext, request: &v1::FetchKeyIdsRequest) -> Result<v1::FetchKeyIdsResponse, Refusal> {
    ctx.state_sync.check_finished()?;
    let key = KeyName::parse(&request.key).map_err(|_| Reason::KeyNotFound)?;
    let active = ctx.keys.get(&key).ok_or(Reason::KeyNotFound)?.record;
    let reshared = ctx.past_epochs.reshared(&key, &*ctx.store)?;
    let is_copying =
        reshared.iter().any(|row| row.record.epoch.0 < request.epoch && row.query_until() == Some(UNTIL_COPIED));
    if active.epoch.0 <= request.epoch || is_copying {
        return Err(Reason::KeyChanging.into());
    }
    if let Some(cursor) = &request.tombstones_after {
        let KeyPage { tombstones, next } = KeyPage::read(&*ctx.store, &active, cursor, PAGE_ROWS)?;
        return Ok(v1::FetchKeyIdsResponse { tombstones, next_tombstones: next, ..Default::default() });
    }
    if request.told {
        return synced_page(ctx, &active.tenant, &request.after);
    }
    let epoch = Epoch(request.epoch);
    let rows = ctx.store.requests(&active.tenant, Some(request.before).filter(|position| *position > 0), PAGE_SIZE)?;
    let next = rows.last().map_or(0, |row| row.position);
    let mut page = v1::FetchKeyIdsResponse { next, restored: ctx.fences.restored_at().is_some(), ..Default::default() };
    for row in rows.into_iter().filter(|row| row.reserved_id.key == key && row.reserved_id.action == Action::Sign) {
        let ReserveId { tenant, request, intent_digest, client, at, .. } = row.reserved_id;
        let may_be_copied =
            reshared.iter().any(|earlier| earlier.record.epoch < epoch && Some(at) <= earlier.query_until());
        if may_be_copied
            || !matches!(row.state, RequestState::Refused(_))
            || !ctx.store.attempts(&tenant, &request)?.is_empty()
        {
            let request_id = request.0.to_vec();
            let intent_digest = intent_digest.0.to_vec();
            page.ids.push(v1::TakenId { request_id, intent_digest, client: client.to_string() });
        }
    }
    Ok(page)
}

/// Returns a page of the IDs that this node knows only from peers. Their rows do not record a key, so the list covers
/// all of the tenant's keys.
fn synced_page(ctx: &SharesContext, tenant: &Tenant, after: &[u8]) -> Result<v1::FetchKeyIdsResponse, Refusal> {
    let lowest = RequestId([0; 16]);
    let (mut rows, after) = if after.is_empty() {
        (Vec::from_iter(ctx.store.inherited_request((tenant, &lowest))?), lowest)
    } else {
        (Vec::new(), RequestId::from_slice(after).ok_or_else(|| Refusal::malformed("after"))?)
    };
    rows.extend(ctx.store.list_inherited_requests(Some((tenant, &after)), PAGE_SIZE - 1)?);
    let ids = rows.into_iter().filter(|row| row.tenant == *tenant).map(|row| v1::TakenId {
        request_id: row.request.0.to_vec(),
        intent_digest: row.intent.map(|digest| digest.0.to_vec()).unwrap_or_default(),
        client: String::new(),
    });
    Ok(v1::FetchKeyIdsResponse { ids: ids.collect(), ..Default::default() })
}

/// Whether a holder still knows every request that it has signed.
enum Records {
    Complete,
    Restored,
}

/// Copies request IDs from all holders of a replaced epoch, or from enough that each of its signer sets contains one
/// with complete records.
pub(super) async fn copy(ctx: Arc<SharesContext>, former_record: KeyRecord) {
    let bundle = ctx.bundle();
    let holders = former_record.participants.iter().filter(|holder| bundle.roster().node(holder).is_some());
    let mut copies: FuturesUnordered<_> = holders.map(|holder| copy_from(&ctx, holder, &former_record)).collect();
    // A replacement machine knows earlier requests only from its peers, so each one adds to the holders needed.
    let replacement_count = former_record
        .participants
        .iter()
        .filter(|holder| quorum::sync_sources(bundle.roster(), holder).is_some())
        .count();
    let mut needed = former_record.blocking_set_size() + replacement_count;
    let mut has_failure = false;
    while needed > 0
        && let Some(copied) = copies.next().await
    {
        match copied {
            Ok(Records::Complete) => needed -= 1,
            Ok(Records::Restored) => {}
            Err(_) => has_failure = true,
        }
    }
    drop(copies);
    if (needed == 0 || !has_failure)
        && commit(&ctx, epoch_batch(former_record.clone(), EpochWrite::IdsCopied { at: now() }, Vec::new()))
            .await
            .is_ok()
    {
        ctx.past_epochs.invalidate(&former_record.name);
        tracing::info!(key = %former_record.name, epoch = former_record.epoch.0, "copied the request IDs from the key's former holders");
    }
}

async fn copy_from(ctx: &SharesContext, holder: &NodeName, former_record: &KeyRecord) -> Result<Records, Refusal> {
    if holder == ctx.name() {
        return Ok(if ctx.fences.restored_at().is_some() { Records::Restored } else { Records::Complete });
    }
    ctx.peers.check_fence(holder)?;
    let mut request = v1::FetchKeyIdsRequest {
        key: former_record.name.to_string(),
        epoch: former_record.epoch.0,
        ..Default::default()
    };
    let mut copied = 0;
    let mut records = Records::Complete;
    for _ in 0..PAGES_MAX {
        let query = request.clone();
        let mut page = ctx.peers.call(holder, |mut p| async move { p.fetch_key_ids(query).await }).await?;
        if page.restored {
            records = Records::Restored;
        }
        page.ids.truncate(PAGE_SIZE as usize);
        let to_write = |id| write_for(ctx, id, former_record, request.told).transpose();
        let writes = page.ids.iter().filter_map(to_write).collect::<Result<Vec<_>, _>>()?;
        store_page(ctx, holder, &mut copied, writes).await?;
        match page.ids.pop() {
            Some(last) if request.told => request.after = last.request_id,
            None if request.told => {
                return copy_tombstones(ctx, holder, former_record, request, copied).await.map(|()| records);
            }
            _ => (request.before, request.told) = (page.next, page.next == 0),
        }
    }
    Err(Reason::ProtocolViolation.into())
}

/// Stores a holder's page if the disk has room. `copied` counts the IDs that the holder has sent.
async fn store_page(
    ctx: &SharesContext,
    holder: &NodeName,
    copied: &mut u64,
    writes: Vec<Write>,
) -> Result<(), Refusal> {
    if writes.is_empty() {
        return Ok(());
    }
    *copied += writes.len() as u64;
    check_room(holder, *copied, spare_bytes(ctx)?)
        .inspect_err(|refusal| tracing::warn!(%refusal, "cannot copy the request IDs of a key's former holder"))?;
    commit(ctx, WriteBatch { writes, log_entries: Vec::new() }).await
}

/// A holder that runs 0.2.0 has no tombstones. It ignores the cursor, and its answer reads as an empty last page.
async fn copy_tombstones(
    ctx: &SharesContext,
    holder: &NodeName,
    former_record: &KeyRecord,
    request: v1::FetchKeyIdsRequest,
    mut copied: u64,
) -> Result<(), Refusal> {
    let mut cursor = Vec::new();
    let mut failures = 0;
    for _ in 0..PAGES_MAX {
        let query = v1::FetchKeyIdsRequest { tombstones_after: Some(cursor.clone()), ..request.clone() };
        let response = ctx.peers.call(holder, |mut p| async move { p.fetch_key_ids(query).await }).await;
        failures = if response.is_ok() { 0 } else { failures + 1 };
        if !cursor.is_empty() && (1..PAGE_TRIES_MAX).contains(&failures) {
            tokio::time::sleep(std::time::Duration::from_secs(1)).await;
            ctx.peers.check_fence(holder)?;
            continue;
        }
        let response = response?;
        let page = KeyPage { tombstones: response.tombstones, next: response.next_tombstones };
        let writes = page.writes(former_record)?;
        store_page(ctx, holder, &mut copied, writes).await?;
        if page.next.is_empty() {
            return Ok(());
        }
        cursor = page.next;
    }
    Err(Reason::ProtocolViolation.into())
}

/// Returns the write that makes this node ask the former holders about any intent with this ID, or `None` if it already
/// does. An ID that cannot have its own request row is recorded as reported by a peer.
fn write_for(
    ctx: &SharesContext,
    id: &v1::TakenId,
    former_record: &KeyRecord,
    is_synced: bool,
) -> Result<Option<Write>, Refusal> {
    let tenant = &former_record.tenant;
    let request = RequestId::from_slice(&id.request_id).ok_or(Reason::ProtocolViolation)?;
    if ctx.store.inherited_request((tenant, &request))?.is_some() {
        return Ok(None);
    }
    let (own, state) = match ctx.store.request(tenant, &request)? {
        Some(row) => (Some(row.reserved_id), Some(row.state)),
        None => (ctx.store.tombstone((tenant, &request))?.map(|tombstone| tombstone.reserved_id), None),
    };
    let reported = Digest::from_slice(&id.intent_digest);
    let is_whole = state.is_some();
    let covers_report = |own: &ReserveId| {
        (is_whole && own.is_lasting_signature())
            || reported.map_or(own.is_kept_for_ever(), |it| own.covers_report_of(it))
    };

    match state {
        // The report keeps the tombstone of another call with the same ID from expiring.
        _ if own.as_ref().is_some_and(|own| !covers_report(own)) => {}
        None if own.is_some() => return Ok(None),
        None if !is_synced => {
            return Ok(Some(Write::ReserveId(
                reserve_id_from_proto(id, former_record).ok_or(Reason::ProtocolViolation)?,
            )));
        }
        None => {}
        // Another intent may replace this row, now or after its next denial, and the ID would then look unused. A row
        // that has been pending approval is never replaced.
        Some(RequestState::Refused(reason)) if reason != Reason::ApprovalsRequired.as_str() => {}
        Some(_) => return Ok(None),
    }
    let inherited = InheritedRequest::new(tenant.clone(), request, Digest([0; 32]));
    let inherited = InheritedRequest { intent: reported, ..inherited };
    Ok(Some(Write::StateSync(StateSyncWrite::Request(inherited))))
}

fn reserve_id_from_proto(id: &v1::TakenId, key: &KeyRecord) -> Option<ReserveId> {
    Some(ReserveId {
        tenant: key.tenant.clone(),
        request: RequestId::from_slice(&id.request_id)?,
        intent_digest: Digest::from_slice(&id.intent_digest)?,
        client: ClientId::parse(&id.client).ok()?,
        key: key.name.clone(),
        action: Action::Sign,
        at: now(),
        expirable_since: None,
    })
}
