//! State sync: stores the data that this node received, and lists its own rows in pages for a new machine.
//!
//! The rules are the checks in `tally_ports::store::rules`, which decide whether a write is allowed. They are unrelated
//! to policy rules. An inherited request is the state of a request at other nodes, as received in state sync, and is
//! stored in `bound_request`. The table `hand_over` holds the overall progress, `teller` the sync sources, and
//! `told_name` the received key names.

use crate::read::{name, number};
use crate::routine::Rows;
use crate::sql::{all, column, damaged, first, run};
use crate::{SqliteStore, bucket_names, reservations};
use rusqlite::{Connection, Row, params};
use tally_domain::inherited::InheritedRequest;
use tally_domain::reservation::VotedReservation;
use tally_domain::{Action, BucketId, Digest, KeyName, RequestId, UnixMillis};
use tally_ports::store::rules::{Read, RequestRef};
use tally_ports::store::{
    BucketRow, RequestIdRow, ReservationKey, StateSyncRow, StateSyncStore, StateSyncWrite, StoreError, SyncSourceRow,
    SyncedKeyName,
};

/// Stores the rows of a write that the rules have allowed.
pub fn store(c: &Connection, write: &StateSyncWrite) -> Result<(), StoreError> {
    match write {
        StateSyncWrite::Begin { sources_needed: needed } => {
            run(c, "INSERT INTO hand_over (one, needed, finished) VALUES (1, ?1, 0)", params![needed]).map(drop)
        }
        StateSyncWrite::Progress(row) => {
            let sql = "INSERT OR REPLACE INTO teller (teller, next, pages, ids, claims, names)
                       VALUES (?1, ?2, ?3, ?4, ?5, ?6)";
            let [pages, ids, reservations, names] =
                [row.pages, row.ids, row.reservations, row.names].map(u64::cast_signed);
            run(c, sql, params![row.sync_source.as_str(), row.next_cursor, pages, ids, reservations, names]).map(drop)
        }
        // The rules turn it into another edit.
        StateSyncWrite::Request(_) => Ok(()),
        StateSyncWrite::Reservation(bucket, voted) => reservations::put_synced(c, bucket, voted),
        StateSyncWrite::PrunedBefore(bucket, time) => reservations::record_pruned(c, bucket, *time),
        StateSyncWrite::Name(SyncedKeyName { name, sync_source: source, record, certificate, intent }) => {
            let sql = "INSERT INTO told_name (name, teller, record, certificate, intent) VALUES (?1, ?2, ?3, ?4, ?5)
                       ON CONFLICT DO NOTHING";
            run(c, sql, params![name.as_str(), source.as_str(), record, certificate, intent]).map(drop)
        }
        StateSyncWrite::AdoptHsmKey { name, row, at } => {
            let sql = "INSERT INTO hsm_key (name, record, intent, certificate, updated_at) VALUES (?1, ?2, ?3, ?4, ?5)
                       ON CONFLICT DO UPDATE SET certificate = ?4, updated_at = ?5";
            run(c, sql, params![name.as_str(), row.record, row.intent, row.certificate, at.0.cast_signed()]).map(drop)
        }
        StateSyncWrite::Finish => run(c, "UPDATE hand_over SET finished = 1", params![]).map(drop),
    }
}

pub fn put_inherited_request(c: &Connection, inherited: &InheritedRequest) -> Result<(), StoreError> {
    let sql = "INSERT OR REPLACE INTO bound_request (tenant, request, body) VALUES (?1, ?2, ?3)";
    run(c, sql, params![inherited.tenant.as_str(), inherited.request.0, inherited.to_bytes()]).map(drop)
}

pub fn state(c: &Connection) -> Read<Option<StateSyncRow>> {
    first(c, "SELECT needed, finished FROM hand_over WHERE one = 1", [], |row| {
        Ok(StateSyncRow { sources_needed: column(row, 0)?, finished: column(row, 1)? })
    })
}

pub fn sync_sources(c: &Connection) -> Read<Vec<SyncSourceRow>> {
    all(c, "SELECT teller, next, pages, ids, claims, names FROM teller ORDER BY teller", [], |row| {
        Ok(SyncSourceRow {
            sync_source: name(row, 0)?,
            next_cursor: column(row, 1)?,
            pages: number(row, 2)?,
            ids: number(row, 3)?,
            reservations: number(row, 4)?,
            names: number(row, 5)?,
        })
    })
}

pub fn inherited_request(c: &Connection, (tenant, request): RequestRef<'_>) -> Read<Option<InheritedRequest>> {
    let sql = "SELECT body FROM bound_request WHERE tenant = ?1 AND request = ?2";
    first(c, sql, params![tenant.as_str(), request.0], inherited_row)
}

pub fn synced_name(c: &Connection, key: &KeyName) -> Read<Vec<SyncedKeyName>> {
    let sql = "SELECT teller, record, certificate, intent FROM told_name WHERE name = ?1 ORDER BY teller";
    all(c, sql, [key.as_str()], |row| {
        let record = column(row, 1)?;
        let certificate = column(row, 2)?;
        let intent = column(row, 3)?;
        Ok(SyncedKeyName { name: key.clone(), sync_source: name(row, 0)?, record, certificate, intent })
    })
}

fn inherited_row(row: &Row<'_>) -> Read<InheritedRequest> {
    InheritedRequest::from_bytes(&column::<Vec<u8>>(row, 0)?)
        .ok_or_else(|| damaged("table bound_request: invalid body"))
}

/// The query parameters for a page of requests. No tenant has an empty name, so that sorts before all rows.
fn page_params(after: Option<RequestRef<'_>>, limit: u32) -> (&str, [u8; 16], u32) {
    after.map_or(("", [0; 16], limit), |(tenant, request)| (tenant.as_str(), request.0, limit))
}

impl StateSyncStore for SqliteStore {
    fn state_sync(&self) -> Read<Option<StateSyncRow>> {
        state(&self.reader())
    }

    fn sync_sources(&self) -> Read<Vec<SyncSourceRow>> {
        sync_sources(&self.reader())
    }

    fn inherited_request(&self, request: RequestRef<'_>) -> Read<Option<InheritedRequest>> {
        self.read_request(request, Rows::Rare, |c| inherited_request(c, request))
    }

    fn synced_name(&self, name: &KeyName) -> Read<Vec<SyncedKeyName>> {
        synced_name(&self.reader(), name)
    }

    fn list_request_ids(&self, after: Option<RequestRef<'_>>, limit: u32) -> Read<Vec<RequestIdRow>> {
        let sql =
            "SELECT tenant, request, intent_digest, result IS NOT NULL, voted IS NOT 0, refused IS NOT NULL, action
                   FROM request WHERE (tenant, request) > (?1, ?2) ORDER BY tenant, request LIMIT ?3";
        all(&self.reader(), sql, page_params(after, limit), |row| {
            Ok(RequestIdRow {
                tenant: name(row, 0)?,
                request: RequestId(column(row, 1)?),
                intent: Digest(column(row, 2)?),
                completed: column(row, 3)?,
                voted: column(row, 4)?,
                refused: column(row, 5)?,
                action: Action::from_number(column(row, 6)?).ok_or_else(|| damaged("table request: invalid action"))?,
            })
        })
    }

    fn list_inherited_requests(&self, after: Option<RequestRef<'_>>, limit: u32) -> Read<Vec<InheritedRequest>> {
        let sql = "SELECT body FROM bound_request WHERE (tenant, request) > (?1, ?2) ORDER BY tenant, request LIMIT ?3";
        all(&self.reader(), sql, page_params(after, limit), inherited_row)
    }

    fn list_reservations(&self, after: Option<ReservationKey>, limit: u32) -> Read<Vec<(BucketId, VotedReservation)>> {
        reservations::list(&self.reader(), after, limit)
    }

    fn list_buckets(&self, after: Option<BucketId>, limit: u32) -> Read<Vec<BucketRow>> {
        let c = self.reader();
        let after = after.map(|bucket| bucket.0.0.to_vec()).unwrap_or_default();
        all(&c, "SELECT line, forgotten FROM line WHERE line > ?1 ORDER BY line LIMIT ?2", (after, limit), |row| {
            let bucket = BucketId(Digest(column(row, 0)?));
            Ok(BucketRow {
                bucket,
                pruned_before: UnixMillis(number(row, 1)?),
                named: bucket_names::bucket_name(&c, bucket)?,
            })
        })
    }

    fn list_names(&self, after: Option<&KeyName>, limit: u32) -> Read<Vec<KeyName>> {
        let sql = "SELECT name FROM key WHERE name > ?1 UNION SELECT name FROM hsm_key WHERE name > ?1
                   UNION SELECT name FROM told_name WHERE name > ?1 ORDER BY name LIMIT ?2";
        all(&self.reader(), sql, (after.map_or("", KeyName::as_str), limit), |row| name(row, 0))
    }
}
