//! Human-readable names of limit buckets.
//!
//! A name consists of the limit's ID and the values of the fields in the limit's `by` list. In the SQL, `line` is a
//! limit bucket and `claim` is a reservation.

use crate::SqliteStore;
use crate::read::number;
use crate::sql::{all, column, damaged, first, run};
use rusqlite::{Connection, params};
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::{BucketId, Digest, LimitId, UnixMillis};
use tally_ports::store::{NamedBucket, StoreError};

/// Buckets per read of a scan. Requests use the same connection, and wait for at most one such read.
const SCAN_PAGE: u32 = 500;

/// Maximum buckets of one limit that a scan returns. A limit that counts by destination can have any number.
const SCAN_RESULTS_MAX: usize = 256;

impl SqliteStore {
    /// Returns the named buckets whose limit ID and pruning cutoff satisfy `select`, with their cutoffs. If a limit has
    /// very many, those with the latest cutoffs are returned.
    ///
    /// # Errors
    /// [`StoreError`].
    pub fn buckets_by_cutoff(
        &self,
        select: &dyn Fn(&str, UnixMillis) -> bool,
    ) -> Result<Vec<(NamedBucket, UnixMillis)>, StoreError> {
        let sql = "SELECT line, forgotten, limit_id FROM line JOIN line_name USING (line)
                   WHERE line > ?1 ORDER BY line LIMIT ?2";
        let mut after = Vec::<u8>::new();
        let mut selected = BTreeMap::<String, BTreeSet<_>>::new();
        loop {
            let page = all(&self.reader(), sql, params![after, SCAN_PAGE], |row| {
                Ok((BucketId(Digest(column(row, 0)?)), UnixMillis(number(row, 1)?), column::<String>(row, 2)?))
            })?;
            let Some((last, ..)) = page.last() else { break };
            after = last.0.0.to_vec();
            for (bucket, cutoff, limit) in page.into_iter().filter(|(_, cutoff, limit)| select(limit, *cutoff)) {
                let latest = selected.entry(limit).or_default();
                latest.insert((cutoff, bucket));
                if latest.len() > SCAN_RESULTS_MAX {
                    latest.pop_first();
                }
            }
        }
        let mut found = Vec::new();
        for (cutoff, bucket) in selected.into_values().flatten() {
            found.extend(bucket_name(&self.reader(), bucket)?.map(|named| (named, cutoff)));
        }
        Ok(found)
    }
}

/// Stores a bucket's name, which never changes.
pub fn put_name(c: &Connection, named: &NamedBucket) -> Result<(), StoreError> {
    let bucket = named.bucket.0.0;
    run(
        c,
        "INSERT INTO line_name (line, limit_id) VALUES (?1, ?2) ON CONFLICT DO NOTHING",
        params![bucket, named.limit.as_str()],
    )?;
    for (nth, (field, value)) in (0_i64..).zip(&named.by) {
        let sql = "INSERT INTO line_field (line, nth, field, value) VALUES (?1, ?2, ?3, ?4) ON CONFLICT DO NOTHING";
        run(c, sql, params![bucket, nth, field, value])?;
    }
    Ok(())
}

/// Returns up to `limit` named buckets that have a stored reservation. The limits take turns, so that a limit with one
/// bucket for each card does not crowd out the others.
pub fn named(c: &Connection, limit: u32) -> Result<Vec<NamedBucket>, StoreError> {
    let sql = "SELECT line FROM line_name n
               WHERE EXISTS (SELECT 1 FROM claim WHERE claim.line = n.line)
               ORDER BY row_number() OVER (PARTITION BY limit_id ORDER BY line), limit_id LIMIT ?1";
    let mut buckets = all(c, sql, [limit], |row| Ok(BucketId(Digest(column(row, 0)?))))?;
    buckets.sort();
    buckets.into_iter().filter_map(|bucket| bucket_name(c, bucket).transpose()).collect()
}

pub fn bucket_name(c: &Connection, bucket: BucketId) -> Result<Option<NamedBucket>, StoreError> {
    first(c, "SELECT limit_id FROM line_name WHERE line = ?1", [bucket.0.0], |row| {
        let limit = LimitId::parse(&column::<String>(row, 0)?).map_err(|e| damaged(e.to_string()))?;
        let sql = "SELECT field, value FROM line_field WHERE line = ?1 ORDER BY nth";
        Ok(NamedBucket { bucket, limit, by: all(c, sql, [bucket.0.0], |row| Ok((column(row, 0)?, column(row, 1)?)))? })
    })
}
