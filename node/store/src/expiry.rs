//! Records which requests and tombstones can expire, and the expiry mark.

use crate::read::{name, number};
use crate::sql::{all, column, first, run};
use rusqlite::{Connection, Row, params};
use tally_domain::{RequestId, UnixMillis};
use tally_ports::store::rules::{ExpiryEdit, Read};
use tally_ports::store::{ExpiryRow, ReserveId, StoreError};

/// Selects the rows of the request `?2` that belong to the tenant `?1`.
const OF_REQUEST: &str = "request = ?2 AND (SELECT tenant FROM tombstone_kind WHERE id = kind) = ?1";

pub fn apply(c: &Connection, edit: &ExpiryEdit<'_>) -> Result<(), StoreError> {
    match edit {
        ExpiryEdit::PutRequestTime((tenant, request), not_before) => {
            let sql = "INSERT INTO request_expiry (seq, not_before)
                       VALUES ((SELECT seq FROM request WHERE tenant = ?1 AND request = ?2), ?3)";
            run(c, sql, params![tenant.as_str(), request.0, cell(*not_before)])
        }
        ExpiryEdit::PutRow(ExpiryRow { not_before, request, tenant }) => {
            let sql =
                format!("INSERT INTO tombstone_expiry SELECT ?3, request, kind FROM tombstone WHERE {OF_REQUEST}");
            run(c, &sql, params![tenant.as_str(), request.0, cell(*not_before)])
        }
        ExpiryEdit::DeleteRow(ExpiryRow { not_before, request, tenant }) => {
            let sql = format!("DELETE FROM tombstone_expiry WHERE not_before = ?3 AND {OF_REQUEST}");
            run(c, &sql, params![tenant.as_str(), request.0, cell(*not_before)])
        }
        ExpiryEdit::DeleteTombstone(ExpiryRow { request, tenant, .. }) => {
            run(c, &format!("DELETE FROM tombstone WHERE {OF_REQUEST}"), params![tenant.as_str(), request.0])
        }
        ExpiryEdit::PutMark(mark) => {
            run(c, "INSERT OR REPLACE INTO expiry_mark (one, not_before) VALUES (1, ?1)", params![cell(*mark)])
        }
    }
    .map(drop)
}

pub fn mark(c: &Connection) -> Read<Option<UnixMillis>> {
    first(c, "SELECT not_before FROM expiry_mark", [], time)
}

pub fn expirable(c: &Connection, until: UnixMillis, limit: u32) -> Read<Vec<ExpiryRow>> {
    let sql = "SELECT not_before, request, tenant FROM tombstone_expiry CROSS JOIN tombstone_kind ON id = kind
               WHERE not_before <= ?1 ORDER BY not_before, request LIMIT ?2";
    all(c, sql, params![cell(until), limit], |row| {
        Ok(ExpiryRow { not_before: time(row)?, request: RequestId(column(row, 1)?), tenant: name(row, 2)? })
    })
}

/// Fills in `expirable_since` for the request at a position.
pub fn with_time(c: &Connection, id: ReserveId, position: u64) -> Read<ReserveId> {
    if id.is_kept_for_ever() {
        return Ok(id);
    }
    let sql = "SELECT not_before FROM request_expiry WHERE seq = ?1";
    Ok(ReserveId { expirable_since: first(c, sql, [position.cast_signed()], time)?, ..id })
}

/// A client chooses `not_before`. A huge one must not turn negative, expire at once and become the mark.
fn cell(time: UnixMillis) -> i64 {
    i64::try_from(time.0).unwrap_or(i64::MAX)
}

fn time(row: &Row<'_>) -> Read<UnixMillis> {
    number(row, 0).map(UnixMillis)
}
