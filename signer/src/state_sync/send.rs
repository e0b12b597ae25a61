//! The sync source's side of state sync, which sends this node's request IDs, limit reservations, key names, freezes
//! and retirements page by page. The source keeps no state between pages and continues to vote. All its votes under the
//! old roster were on disk before the first page, and none of those rows is lost between pages.

use super::page::{Bucket, KeyEntry, Page, Reservation};
use prost::Message;
use serde::{Deserialize, Serialize};
use tally_domain::approval::Verdict;
use tally_domain::inherited::{InheritedRequest, OBJECTION_MAX_BYTES, RejectionOrCancellation};
use tally_domain::reservation::VotedReservation;
use tally_domain::roster::Roster;
use tally_domain::vote::VoteBody;
use tally_domain::{Action, BucketId, Digest, KeyName, NodeName, Reason, Refusal, RequestId, Tenant, UnixMillis};
use tally_ports::store::{BucketRow, FreezeState, RequestIdRow, Store, reservation_key};

/// Maximum number of rows read for a page. Votes share the database connection, and this many rows delay them by a few
/// milliseconds.
pub const PAGE_ROWS: u32 = 1_024;

/// A page ends with the row that takes it beyond this size. It then still fits in a peer message, even if that row is
/// the largest possible: a 64 KiB intent with a certificate.
const PAGE_BYTES: usize = 128 * 1024;

/// The section of the state that a page belongs to, and the key of the last row sent from it. A new machine stores the
/// encoded cursor on disk. Postcard encodes by position, so the order of variants and fields must not change.
#[derive(Serialize, Deserialize)]
enum Cursor {
    Requests(Option<RequestKey>),
    /// The requests that this node received in its own state sync.
    InheritedRequests(Option<RequestKey>),
    Reservations(Option<ReservationKey>),
    /// Limit buckets, by ID. They follow the reservations, so that `pruned_before` covers any pruned during the sync.
    Buckets(Option<[u8; 32]>),
    Names(Option<String>),
    /// Unfreezes, by intent digest. They precede the freezes, because a malicious source may have filled the new
    /// machine's freeze quota with lifted ones.
    Unfreezes(Option<[u8; 32]>),
    Freezes(Option<FreezeKey>),
    /// Key retirements, by key name.
    Retirements(Option<String>),
    /// Sent after the requests, so that a request that shrinks during the sync is not missed.
    Tombstones(Option<RequestKey>),
}

#[derive(Serialize, Deserialize)]
struct RequestKey {
    tenant: String,
    request: [u8; 16],
}

impl RequestKey {
    fn new(tenant: &Tenant, request: RequestId) -> Self {
        Self { tenant: tenant.to_string(), request: request.0 }
    }

    fn parse(self) -> Result<(Tenant, RequestId), Refusal> {
        Ok((Tenant::parse(&self.tenant).map_err(malformed_cursor)?, RequestId(self.request)))
    }
}

#[derive(Serialize, Deserialize)]
struct ReservationKey {
    exclusion_key: [u8; 32],
    bucket: [u8; 32],
    request: [u8; 16],
    nth: u32,
}

#[derive(Serialize, Deserialize, PartialEq, Eq, PartialOrd, Ord)]
struct FreezeKey {
    node: String,
    id: [u8; 16],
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
    use Cursor::{Buckets, Freezes, InheritedRequests, Names, Requests, Reservations, Retirements, Unfreezes};
    Ok(Some(match cursor {
        Requests(after) => {
            let after = after.map(RequestKey::parse).transpose()?;
            let rows = store.list_request_ids(after.as_ref().map(|(tenant, id)| (tenant, id)), limit)?;
            let last = fill(&mut page.requests, rows, |row| {
                Ok(request_state(store, row)?.map(|inherited| inherited.to_bytes()))
            })?;
            match last {
                Some(row) => Requests(Some(RequestKey::new(&row.tenant, row.request))),
                None => return read_section(store, Cursor::Tombstones(None), limit, page),
            }
        }
        Cursor::Tombstones(after) => {
            let after = after.map(RequestKey::parse).transpose()?;
            let rows = store.list_tombstones(after.as_ref().map(|(tenant, id)| (tenant, id)), limit)?;
            let last = fill(&mut page.tombstones, rows, |row| Ok(Some(crate::tombstones::encode(row))))?;
            let last = last.map(|row| RequestKey::new(&row.reserved_id.tenant, row.reserved_id.request));
            // Read last, so that the mark covers the tombstones that have expired during the sync.
            if last.is_none() {
                page.expiry_mark_ms = store.archive_marks()?.expiry_mark.map(|mark| mark.0);
            }
            last.map_or(InheritedRequests(None), |key| Cursor::Tombstones(Some(key)))
        }
        InheritedRequests(after) => {
            let after = after.map(RequestKey::parse).transpose()?;
            let rows = store.list_inherited_requests(after.as_ref().map(|(tenant, id)| (tenant, id)), limit)?;
            let last = fill(&mut page.requests, rows, |inherited| Ok(Some(inherited.to_bytes())))?;
            last.map_or(Reservations(None), |row| InheritedRequests(Some(RequestKey::new(&row.tenant, row.request))))
        }
        Reservations(after) => {
            let after = after.map(|ReservationKey { exclusion_key, bucket, request, nth }| {
                (Digest(exclusion_key), BucketId(Digest(bucket)), RequestId(request), nth)
            });
            let last =
                fill(&mut page.reservations, store.list_reservations(after, limit)?, |row| Ok(Some(reservation(row))))?;
            let last = last.map(|(bucket, voted)| reservation_key(bucket, &voted));
            last.map_or(Buckets(None), |(exclusion_key, bucket, id, nth)| {
                Reservations(Some(ReservationKey {
                    exclusion_key: exclusion_key.0,
                    bucket: bucket.0.0,
                    request: id.0,
                    nth,
                }))
            })
        }
        Buckets(after) => {
            let rows = store.list_buckets(after.map(Digest).map(BucketId), limit)?;
            fill(&mut page.buckets, rows, |row| Ok(Some(bucket(row))))?
                .map_or(Names(None), |row| Buckets(Some(row.bucket.0.0)))
        }
        Names(after) => {
            let after = after.as_deref().map(KeyName::parse).transpose().map_err(malformed_cursor)?;
            let last = fill(&mut page.names, store.list_names(after.as_ref(), limit)?, |n| name(store, n).map(Some))?;
            last.map_or(Unfreezes(None), |name| Names(Some(name.to_string())))
        }
        Unfreezes(after) => {
            let rows = store.unfreezes()?.into_iter().map(|row| (row.intent.0, row.certificate));
            fill_sorted(&mut page.unfreezes, rows, after)?.map_or(Freezes(None), |last| Unfreezes(Some(last)))
        }
        Freezes(after) => {
            let rows = store.freezes()?.into_iter().filter_map(|row| match row.state {
                FreezeState::InForce { message, .. } => {
                    Some((FreezeKey { node: row.name.by.to_string(), id: row.name.id.0 }, message))
                }
                FreezeState::Lifted => None,
            });
            fill_sorted(&mut page.freezes, rows, after)?.map_or(Retirements(None), |last| Freezes(Some(last)))
        }
        Retirements(after) => {
            let rows = store.key_retirements()?.into_iter().map(|row| (row.key.to_string(), row.certificate));
            return Ok(fill_sorted(&mut page.retirements, rows, after)?.map(|last| Retirements(Some(last))));
        }
    }))
}

/// Adds rows until the page is full. Returns the last row examined.
fn fill<R, M: Message>(
    page: &mut Vec<M>,
    rows: Vec<R>,
    encode: impl Fn(&R) -> Result<Option<M>, Refusal>,
) -> Result<Option<R>, Refusal> {
    let mut bytes = 0;
    let mut last = None;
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

/// Returns the state of a request that a new machine must respect: its intent, completion, last attempt, and any
/// rejection or cancellation. A request ID that this node has only refused does not bind other nodes.
fn request_state(store: &dyn Store, row: &RequestIdRow) -> Result<Option<InheritedRequest>, Refusal> {
    let tenant = &row.tenant;
    let request = &row.request;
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
        Some(row) => Some(RejectionOrCancellation { rejected_by: Some(row.approver), envelope: row.envelope }),
        None => store
            .cancellation(tenant, request)?
            .map(|row| RejectionOrCancellation { rejected_by: None, envelope: row.envelope }),
    };
    if inherited.objection.as_ref().is_some_and(|objection| objection.envelope.len() > OBJECTION_MAX_BYTES) {
        return Ok(Some(inherited.bar_all_intents()));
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
        first_ms: voted.first_issued_at.0,
        last_ms: voted.last_issued_at.0,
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursors_keep_their_stored_encoding() {
        let request = || Some(RequestKey { tenant: "t".into(), request: [7; 16] });
        let name_and_id = [&b"\x01t"[..], &[7; 16]].concat();
        let reservation = ReservationKey { exclusion_key: [1; 32], bucket: [2; 32], request: [3; 16], nth: 4 };
        let cursors = [
            (Cursor::Requests(request()), name_and_id.clone()),
            (Cursor::InheritedRequests(request()), name_and_id.clone()),
            (Cursor::Reservations(Some(reservation)), [vec![1; 32], vec![2; 32], vec![3; 16], vec![4]].concat()),
            (Cursor::Buckets(Some([5; 32])), vec![5; 32]),
            (Cursor::Names(Some("k".into())), vec![1, b'k']),
            (Cursor::Unfreezes(Some([6; 32])), vec![6; 32]),
            (Cursor::Freezes(Some(FreezeKey { node: "t".into(), id: [7; 16] })), name_and_id.clone()),
            (Cursor::Retirements(Some("k".into())), vec![1, b'k']),
            (Cursor::Tombstones(request()), name_and_id),
        ];
        for (section, (cursor, key)) in (0_u8..).zip(cursors) {
            assert_eq!(postcard::to_stdvec(&cursor).unwrap(), [vec![section, 1], key].concat());
        }
    }
}
