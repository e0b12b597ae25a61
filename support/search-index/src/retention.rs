//! Applies the node's retention to the index. The rows of a request are deleted when its log entries have been dropped.
//! The daily totals stay, as do the known payees and the events of keys, policies and backups. `pruned_day` lists the
//! days on which a deleted request had an event.
//!
//! A drop never waits for the index. Entries that were dropped before they were indexed form a *gap*. The index
//! continues after the gap, so that searches work, and fills it from the archive separately.

use crate::error::ActivityError;
use crate::event::IndexEvent;
use crate::index::{Cursor, Index, clear, index_page};
use crate::schema::REQUEST_TABLES;
use crate::totals::DAY_MS;
use crate::{coverage, outflow};
use rusqlite::{Connection, params};
use std::ops::Range;
use tally_domain::UnixMillis;
use tally_events::Kind;
use tally_events::{IndexPage, Unread};

/// Requests that are deleted in one transaction, which takes tens of milliseconds.
const PRUNE_REQUESTS: usize = 1_000;

/// Entries that are only in the archive, and have not been indexed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Gap {
    /// Their indexes.
    pub entries: Range<u64>,
    /// The time of the entry that follows them.
    pub until: UnixMillis,
    last_hash: Option<[u8; 32]>,
}

impl Gap {
    /// What to read for [`Index::fill`].
    pub fn unread(&self) -> Unread {
        Unread { entries: self.entries.clone(), last_hash: self.last_hash }
    }

    /// The earliest start of a report that does not depend on these entries.
    pub fn next_day(&self) -> UnixMillis {
        UnixMillis(self.until.0 - self.until.0 % DAY_MS).plus(DAY_MS)
    }
}

#[expect(clippy::missing_errors_doc, reason = "all methods fail with an `ActivityError`")]
impl Index {
    /// Notes that the node has dropped the entries before `first_stored`, which was written at `time`.
    pub fn set_first_stored(&mut self, first_stored: u64, time: UnixMillis) -> Result<(), ActivityError> {
        self.complete_since = Some(time);
        self.first_stored = first_stored;
        let transaction = self.connection.transaction()?;
        let Cursor { next, last_hash } = Cursor::load(&transaction)?;
        // Checking the last indexed entry must not need the archive either, so that check moves into the gap.
        if next < first_stored || next == first_stored && last_hash.is_some() {
            let [next, end, time] = [next, first_stored, time.0].map(u64::cast_signed);
            transaction.execute("INSERT INTO gap VALUES (?1, ?2, ?3, ?4)", params![end, time, next, last_hash])?;
            Cursor { next: first_stored, last_hash: None }.store(&transaction)?;
        }
        Ok(transaction.commit()?)
    }

    /// The gaps, oldest first.
    pub fn gaps(&self) -> Result<Vec<Gap>, ActivityError> {
        let mut query =
            self.connection.prepare_cached("SELECT next, end_leaf, end_time, hash FROM gap ORDER BY end_leaf")?;
        let gaps = query.query_map([], |row| {
            let [next, end, time] = [row.get(0)?, row.get(1)?, row.get(2)?].map(i64::cast_unsigned);
            Ok(Gap { entries: next..end, until: UnixMillis(time), last_hash: row.get(3)? })
        })?;
        Ok(gaps.collect::<Result<_, _>>()?)
    }

    /// Indexes the next page of a gap. Empties the index if the log differs from the one indexed before the gap.
    pub fn fill(&mut self, gap: &Gap, page: Option<IndexPage>) -> Result<(), ActivityError> {
        // Another caller may have indexed this page while it was being read.
        if !self.gaps()?.contains(gap) {
            return Ok(());
        }
        let transaction = self.connection.transaction()?;
        let end = gap.entries.end.cast_signed();
        match page.map(|page| index_page(&transaction, &page, self.first_stored)).transpose()? {
            None => clear(&transaction)?,
            Some(Cursor { next, last_hash }) => {
                let sql = "UPDATE gap SET next = ?2, hash = ?3 WHERE end_leaf = ?1";
                transaction.execute(sql, params![end, next.cast_signed(), last_hash])?;
                transaction.execute("DELETE FROM gap WHERE end_leaf = ?1 AND next >= end_leaf", [end])?;
                transaction.execute("DELETE FROM early_outcome WHERE NOT EXISTS (SELECT 1 FROM gap)", [])?;
                coverage::narrow_downtimes(&transaction, next..i64::MAX.cast_unsigned())?;
            }
        }
        Ok(transaction.commit()?)
    }

    /// Deletes some requests whose entries have been dropped. `stored` is the part of the log that the node has not dropped.
    /// Returns whether more requests may be due.
    pub fn prune(&mut self, stored: Range<u64>) -> Result<bool, ActivityError> {
        // A request may have later events, such as its reported outcome, in entries that are not indexed yet. It
        // therefore stays until the index is as far ahead of it as the log was when it was dropped.
        let mut due = Vec::new();
        let mut start = 0;
        let retained = stored.end.saturating_sub(stored.start);
        for Gap { entries, .. } in self.gaps()? {
            due.push(start..entries.start.saturating_sub(retained));
            start = entries.end;
        }
        due.push(start..Cursor::load(&self.connection)?.next.saturating_sub(retained).min(stored.start));
        if due == self.pruned {
            return Ok(false);
        }
        let transaction = self.connection.transaction()?;
        let mut has_more = false;
        for range in &due {
            let mut query = transaction.prepare_cached(
                "SELECT seq FROM request WHERE seq >= ?1 AND seq < ?2
                 AND NOT EXISTS (SELECT 1 FROM event WHERE event.seq = request.seq AND leaf >= ?2) ORDER BY seq",
            )?;
            let rows = query.query_map([range.start.cast_signed(), range.end.cast_signed()], |row| row.get(0))?;
            let requests: Vec<i64> = rows.take(PRUNE_REQUESTS).collect::<Result<_, _>>()?;
            has_more |= requests.len() == PRUNE_REQUESTS;
            requests.into_iter().try_for_each(|seq| delete_request(&transaction, seq))?;
        }
        // This reads both outflow tables, so it runs at most once for each day that the node drops.
        let day = self.complete_since.map(|time| UnixMillis(time.0 - time.0 % DAY_MS));
        if let Some(day) = day.filter(|_| !has_more && day != self.outflow_pruned) {
            outflow::prune(&transaction, day)?;
            self.outflow_pruned = Some(day);
        }
        transaction.commit()?;
        if !has_more {
            self.pruned = due;
        }
        Ok(has_more)
    }

    /// The start of the day that contains `time`, if some of that day's requests exist only in totals.
    pub(crate) fn pruned_day(&self, time: UnixMillis) -> Result<Option<UnixMillis>, ActivityError> {
        let day = time.0 - time.0 % DAY_MS;
        let mut query = self.connection.prepare_cached("SELECT 1 FROM pruned_day WHERE time = ?1")?;
        Ok(query.exists([day.cast_signed()])?.then_some(UnixMillis(day)))
    }
}

pub(crate) fn delete_request(c: &Connection, seq: i64) -> rusqlite::Result<()> {
    let sql = "INSERT OR IGNORE INTO pruned_day SELECT time / ?2 * ?2 FROM event WHERE seq = ?1";
    c.prepare_cached(sql)?.execute([seq, DAY_MS.cast_signed()])?;
    for table in REQUEST_TABLES {
        c.prepare_cached(&format!("DELETE FROM {table} WHERE seq = ?1"))?.execute([seq])?;
    }
    Ok(())
}

/// Keeps an outcome whose request may be in a gap. Stored entries are indexed before archived ones.
pub(crate) fn keep_outcome(c: &Connection, event: &IndexEvent) -> Result<(), ActivityError> {
    let sql = "INSERT OR IGNORE INTO early_outcome SELECT ?1, ?2, ?3, ?4, ?5 WHERE EXISTS (SELECT 1 FROM gap)";
    let [leaf, time] = [event.entry, event.time.0].map(u64::cast_signed);
    let row = params![event.text("tenant"), event.text("request"), leaf, time, event.data.to_string()];
    c.prepare_cached(sql)?.execute(row)?;
    Ok(())
}

/// Removes and returns the outcomes that were kept for this event's request, oldest first.
pub(crate) fn take_outcomes(c: &Connection, event: &IndexEvent) -> rusqlite::Result<Vec<IndexEvent>> {
    let read = |row: &rusqlite::Row<'_>| {
        let (leaf, time, data): (i64, i64, String) = row.try_into()?;
        Ok(IndexEvent {
            kind: Kind::Reported,
            entry: leaf.cast_unsigned(),
            time: UnixMillis(time.cast_unsigned()),
            data: serde_json::from_str(&data).unwrap_or_default(),
            reason: String::new(),
        })
    };
    let mut take =
        c.prepare_cached("DELETE FROM early_outcome WHERE (tenant, id) = (?1, ?2) RETURNING leaf, time, data")?;
    let mut outcomes: Vec<_> =
        take.query_map([event.text("tenant"), event.text("request")], read)?.collect::<Result<_, _>>()?;
    outcomes.sort_by_key(|outcome| outcome.entry);
    Ok(outcomes)
}
