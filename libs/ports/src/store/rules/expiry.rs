//! A tombstone expires only together with a rise of the expiry mark, which then refuses its intent whatever the clock
//! says (`docs/adr/0060-expiring-tombstones.md`).

use super::{Edit, Edits, Read, RequestRef, Tables, require};
use crate::store::{Conflict, EXPIRE_TOMBSTONES_MAX, ExpiryRow, ReserveId};
use tally_domain::time::{TOMBSTONE_EXPIRY_MIN_MS, UnixMillis};

/// A change of the rows about expiry.
#[derive(Debug)]
pub enum ExpiryEdit<'a> {
    /// Store the [`ReserveId::expirable_since`] of a request that has just been bound to its intent.
    PutRequestTime(RequestRef<'a>, UnixMillis),
    /// Record that a stored tombstone can expire.
    PutRow(ExpiryRow),
    /// Delete such a record, but not its tombstone.
    DeleteRow(ExpiryRow),
    /// Delete the tombstone that the record names.
    DeleteTombstone(ExpiryRow),
    /// Store a higher expiry mark.
    PutMark(UnixMillis),
}

/// Allows `edit`, which binds an ID to an intent that the store has no record of, unless it may have had one.
pub fn admit<'a>(tables: &dyn Tables, id: &'a ReserveId, edit: Edit<'a>) -> Edits<'a> {
    check_after_mark(tables, id)?;
    let Some(not_before) = id.expirable_since else { return Ok(vec![edit]) };
    Ok(vec![edit, Edit::Expiry(ExpiryEdit::PutRequestTime((&id.tenant, &id.request), not_before))])
}

/// Refuses an intent whose tombstone may have expired.
pub fn check_after_mark(tables: &dyn Tables, id: &ReserveId) -> Read<()> {
    let Some(not_before) = id.expirable_since else { return Ok(()) };
    Ok(require(tables.expiry_mark()? < Some(not_before), Conflict::Forgotten)?)
}

pub fn expire(tables: &dyn Tables, now: UnixMillis, period_ms: u64) -> Edits<'static> {
    let rows = tables.expirable(now.minus(period_ms.max(TOMBSTONE_EXPIRY_MIN_MS)), EXPIRE_TOMBSTONES_MAX)?;
    let Some(newest) = rows.last() else { return super::unchanged() };
    let mut edits = raise_mark(tables, newest.not_before)?;
    for row in rows {
        // If a peer has reported the same ID, this tombstone may also stand for a signature.
        if tables.inherited_request((&row.tenant, &row.request))?.is_none() {
            edits.push(Edit::Expiry(ExpiryEdit::DeleteTombstone(row.clone())));
        }
        edits.push(Edit::Expiry(ExpiryEdit::DeleteRow(row)));
    }
    Ok(edits)
}

pub fn raise_mark(tables: &dyn Tables, mark: UnixMillis) -> Edits<'static> {
    let is_higher = tables.expiry_mark()? < Some(mark);
    Ok(Vec::from_iter(is_higher.then_some(Edit::Expiry(ExpiryEdit::PutMark(mark)))))
}
