//! The sync source's side of state sync, which sends this node's commitments page by page. The source keeps no state
//! between pages and continues to vote. All its votes under the old roster were on disk before the first page, and none
//! of those rows is lost between pages.

use super::page::{Bucket, KeyEntry, Page, Reservation};
use prost::Message;
use serde::{Deserialize, Serialize};
use tally_domain::approval::Verdict;
use tally_domain::inherited::{InheritedRequest, OBJECTION_MAX_BYTES, Objection};
use tally_domain::ports::store::{BucketRow, FreezeState, RequestIdRow, Store, reservation_key};
use tally_domain::reservation::VotedReservation;
use tally_domain::roster::Roster;
use tally_domain::vote::VoteBody;
use tally_domain::{Action, BucketId, Digest, KeyName, NodeName, Reason, Refusal, RequestId, Tenant, UnixMillis};

/// Maximum number of rows read for a page. Votes share the database connection, and this many rows delay them by a few
/// milliseconds.
pub const PAGE_ROWS: u32 = 1_024;

/// A page ends with the row that takes it beyond this size. It then still fits in a peer message, even if that row is
/// the largest possible: a 64 KiB intent with a certificate.
const PAGE_BYTES: usize = 128 * 1024;

/// The bytes of a [`ReservationKey`](tally_domain::ports::store::ClaimPlace).
type ReservationKey = ([u8; 32], [u8; 32], [u8; 16], u32);

/// The section of the state that a page belongs to, and the key of the last row sent from it. A new machine stores
/// these bytes on disk.
#[derive(Serialize, Deserialize)]
enum Cursor {
    Requests(Option<(String, [u8; 16])>),
    /// The requests that this node received in its own state sync.
    BoundRequests(Option<(String, [u8; 16])>),
    Claims(Option<ReservationKey>),
    /// Limit buckets. They follow the reservations, so that `forgotten` covers any that were pruned during the sync.
    Lines(Option<[u8; 32]>),
    Names(Option<String>),
    /// Unfreezes. They precede the freezes, because a malicious source may have filled the new machine's freeze quota
    /// with lifted ones.
    Lifts(Option<[u8; 32]>),
    Freezes(Option<(String, [u8; 16])>),
    KeyEnds(Option<String>),
}

/// Returns the encoded page that begins at `cursor`, which is empty for the first page. `requester` and `identity` are
/// the requesting node and its identity key. `roster` must be from the bundle that is active on disk.
///
/// # Errors
/// `BUNDLE_MISMATCH` while the roster does not list the requesting machine, because this node could still vote together
/// with the old one. `LEARNING` during this node's own state sync. Also `MALFORMED`, `STORAGE`, `TAMPERED`.
pub fn build_page(
    store: &dyn Store,
    roster: &Roster,
    (requester, identity): (&NodeName, &str),
    cursor: &[u8],
    rows: u32,
    now: UnixMillis,
) -> Result<Vec<u8>, Refusal> {
    if roster.node(requester).is_none_or(|listed| listed.identity.to_string() != identity) {
        return Err(Reason::BundleMismatch.into());
    }
    if store.state_sync()?.is_some_and(|own| !own.finished) {
        return Err(Reason::Learning.into());
    }
    let cursor = if cursor.is_empty() {
        Cursor::Requests(None)
    } else {
        postcard::from_bytes(cursor).map_err(malformed_cursor)?
    };
    let mut page = Page { time_ms: now.0, ..Page::default() };
    let next = read_section(store, cursor, rows, &mut page)?;
    page.next = next.as_ref().map(postcard::to_stdvec).transpose().map_err(|_| Reason::Bug)?;
    Ok(page.encode_to_vec())
}

fn malformed_cursor(_: impl Sized) -> Refusal {
    Refusal::malformed("cursor")
}

/// Fills a page from one section and returns the next cursor. A section ends with a page for which no row is left.
fn read_section(store: &dyn Store, cursor: Cursor, limit: u32, page: &mut Page) -> Result<Option<Cursor>, Refusal> {
    use Cursor::{BoundRequests, Claims, Freezes, KeyEnds, Lifts, Lines, Names, Requests};
    let request = |(tenant, id): (String, _)| {
        Tenant::parse(&tenant).map(|tenant| (tenant, RequestId(id))).map_err(malformed_cursor)
    };
    Ok(Some(match cursor {
        Requests(after) => {
            let after = after.map(request).transpose()?;
            let rows = store.list_request_ids(after.as_ref().map(|(tenant, id)| (tenant, id)), limit)?;
            let last = fill(&mut page.requests, rows, |row| {
                Ok(commitments(store, row)?.map(|inherited| inherited.to_bytes()))
            })?;
            last.map_or(BoundRequests(None), |row| Requests(Some((row.tenant.to_string(), row.request.0))))
        }
        BoundRequests(after) => {
            let after = after.map(request).transpose()?;
            let rows = store.list_inherited_requests(after.as_ref().map(|(tenant, id)| (tenant, id)), limit)?;
            let last = fill(&mut page.requests, rows, |inherited| Ok(Some(inherited.to_bytes())))?;
            last.map_or(Claims(None), |row| BoundRequests(Some((row.tenant.to_string(), row.request.0))))
        }
        Claims(after) => {
            let after = after.map(|(exclusion_key, bucket, id, nth)| {
                (Digest(exclusion_key), BucketId(Digest(bucket)), RequestId(id), nth)
            });
            let last =
                fill(&mut page.reservations, store.list_reservations(after, limit)?, |row| Ok(Some(reservation(row))))?;
            let last = last.map(|(bucket, voted)| reservation_key(bucket, &voted));
            last.map_or(Lines(None), |(exclusion_key, bucket, id, nth)| {
                Claims(Some((exclusion_key.0, bucket.0.0, id.0, nth)))
            })
        }
        Lines(after) => {
            let rows = store.list_buckets(after.map(Digest).map(BucketId), limit)?;
            fill(&mut page.buckets, rows, |row| Ok(Some(bucket(row))))?
                .map_or(Names(None), |row| Lines(Some(row.bucket.0.0)))
        }
        Names(after) => {
            let after = after.as_deref().map(KeyName::parse).transpose().map_err(malformed_cursor)?;
            let last = fill(&mut page.names, store.list_names(after.as_ref(), limit)?, |n| name(store, n).map(Some))?;
            last.map_or(Lifts(None), |name| Names(Some(name.to_string())))
        }
        Lifts(after) => {
            let rows = store.unfreezes()?.into_iter().map(|row| (row.intent.0, row.certificate));
            fill_sorted(&mut page.unfreezes, rows, after)?.map_or(Freezes(None), |last| Lifts(Some(last)))
        }
        Freezes(after) => {
            let rows = store.freezes()?.into_iter().filter_map(|row| match row.state {
                FreezeState::InForce { message, .. } => Some(((row.name.by.to_string(), row.name.id.0), message)),
                FreezeState::Lifted => None,
            });
            fill_sorted(&mut page.freezes, rows, after)?.map_or(KeyEnds(None), |last| Freezes(Some(last)))
        }
        KeyEnds(after) => {
            let rows = store.key_retirements()?.into_iter().map(|row| (row.key.to_string(), row.certificate));
            return Ok(fill_sorted(&mut page.retirements, rows, after)?.map(|last| KeyEnds(Some(last))));
        }
    }))
}

/// Adds rows until the page is full. Returns the last row examined.
fn fill<R, M: Message>(
    page: &mut Vec<M>,
    rows: Vec<R>,
    encode: impl Fn(&R) -> Result<Option<M>, Refusal>,
) -> Result<Option<R>, Refusal> {
    let (mut bytes, mut last) = (0, None);
    for row in rows {
        page.extend(encode(&row)?.inspect(|encoded| bytes += encoded.encoded_len()));
        last = Some(row);
        if bytes >= PAGE_BYTES {
            break;
        }
    }
    Ok(last)
}

/// Like [`fill`], for the small tables that the store returns whole.
fn fill_sorted<K: Ord>(
    page: &mut Vec<Vec<u8>>,
    rows: impl Iterator<Item = (K, Vec<u8>)>,
    after: Option<K>,
) -> Result<Option<K>, Refusal> {
    let mut rows: Vec<_> = rows.filter(|(key, _)| Some(key) > after.as_ref()).collect();
    rows.sort();
    Ok(fill(page, rows, |(_, bytes)| Ok(Some(bytes.clone())))?.map(|(key, _)| key))
}

/// Returns this node's commitments for a request. A request ID that it has only refused does not bind other nodes.
fn commitments(store: &dyn Store, row: &RequestIdRow) -> Result<Option<InheritedRequest>, Refusal> {
    let (tenant, request) = (&row.tenant, &row.request);
    let mut inherited =
        InheritedRequest { completed: row.completed, ..InheritedRequest::new(tenant.clone(), *request, row.intent) };
    if row.completed {
        return Ok(Some(inherited));
    }
    // This node voted in its last attempt only after the earlier ones had ended. Other actions use one attempt for all
    // retries.
    let last_vote = store.attempts(tenant, request)?.into_iter().rev().find_map(|row| row.vote_body);
    if let Some(body) = last_vote.as_ref().filter(|_| row.action == Action::Sign) {
        let vote = VoteBody::from_bytes(body).map_err(|_| Reason::Tampered)?;
        inherited.attempts.insert((vote.attempt, vote.signers));
    }
    let verdicts = store.approvals(tenant, request)?;
    let has_verdicts = !verdicts.is_empty();
    inherited.objection = match verdicts.into_iter().find(|row| row.verdict == Verdict::Reject) {
        Some(row) => Some(Objection { rejected_by: Some(row.approver), envelope: row.envelope }),
        None => store.cancellation(tenant, request)?.map(|row| Objection { rejected_by: None, envelope: row.envelope }),
    };
    if inherited.objection.as_ref().is_some_and(|objection| objection.envelope.len() > OBJECTION_MAX_BYTES) {
        return Ok(Some(inherited.barred()));
    }
    Ok((!row.refused || row.voted || last_vote.is_some() || has_verdicts || inherited.objection.is_some())
        .then_some(inherited))
}

fn reservation((bucket, voted): &(BucketId, VotedReservation)) -> Reservation {
    Reservation {
        bucket: bucket.0.0.to_vec(),
        exclusion_key: voted.claimant.exclusion_key.0.to_vec(),
        request: voted.claimant.request.0.to_vec(),
        intervals: voted.intervals.iter().map(|range| range.to_bytes()).collect(),
        first_ms: voted.first.0,
        last_ms: voted.last.0,
    }
}

fn bucket(row: &BucketRow) -> Bucket {
    let (fields, values) = row.named.iter().flat_map(|named| named.by.clone()).unzip();
    let limit = row.named.as_ref().map(|named| named.limit.to_string()).unwrap_or_default();
    Bucket { bucket: row.bucket.0.0.to_vec(), pruned_before_ms: row.pruned_before.0, limit, fields, values }
}

fn name(store: &dyn Store, name: &KeyName) -> Result<KeyEntry, Refusal> {
    let (record, certificate, intent) = if let Some(key) = store.key(name)? {
        (key.record, key.certificate, Vec::new())
    } else if let Some(key) = store.hsm_key(name)? {
        (key.record, key.certificate, key.intent)
    } else {
        // This node knows the name only from state sync. It reports that the name is taken, but vouches for no record.
        let records = store.synced_name(name)?.into_iter().map(|reported| reported.record);
        (records.reduce(|a, b| if a == b { a } else { Vec::new() }).unwrap_or_default(), None, Vec::new())
    };
    Ok(KeyEntry { name: name.to_string(), record, certificate: certificate.unwrap_or_default(), intent })
}
