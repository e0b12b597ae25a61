//! [Packs](crate::packed) a request's votes, certificates, approvals and result against its log entries.
//!
//! Every reference to the log is recorded in `log_reference`. A trigger then keeps the entry until [`detach_before`]
//! has made the rows independent of it.

use crate::packed::codec::{self, Loaded, Source};
use crate::packed::hints::{self, RequestKey};
use crate::packed::{Unpacker, store_boot_certificates};
use crate::sql::{all, column, first, run};
use rusqlite::{Connection, Row, ToSql, params};
use std::collections::BTreeMap;
use tally_domain::{RequestId, Tenant};
use tally_ports::store::StoreError;

/// The unit of `log_reference`, as in its trigger. The entries of most requests lie in one block, and need one row.
const BLOCK_ENTRIES: u64 = 256;

/// The most log entries that are searched for one value. A request has about five, unless it is sent again and again.
const ENTRIES_MAX: usize = 16;

/// A shorter result is not worth reading the request's earlier entries.
const RESULT_MIN_BYTES: usize = 256;

/// A voter that is not a member has no attempt. It usually logs the intent, its decision and its vote in one batch.
const VOTE_AFTER_INTENT: u64 = 2;

/// A table with columns that may be packed.
#[derive(PartialEq, Eq)]
struct Table {
    name: &'static str,
    columns: &'static [&'static str],
}

const REQUEST: Table = Table { name: "request", columns: &["result"] };

/// The tables that may refer to the log. A partial signature is not in the log, and is never packed.
const RECORD_TABLES: [Table; 3] = [
    REQUEST,
    Table { name: "attempt", columns: &["statement", "body", "certificate", "abandoned"] },
    Table { name: "approval", columns: &["envelope"] },
];

/// The cells of one row that may be packed.
struct Cells {
    rowid: i64,
    cells: Vec<Option<Vec<u8>>>,
}

impl Table {
    /// A query whose rows [`Self::cells`] reads.
    fn select(&self, condition: &str) -> String {
        format!("SELECT rowid, {} FROM {} WHERE {condition}", self.columns.join(", "), self.name)
    }

    fn cells(&self, row: &Row<'_>) -> Result<Cells, StoreError> {
        let cells = (1..=self.columns.len()).map(|index| column(row, index)).collect::<Result<_, _>>()?;
        Ok(Cells { rowid: column(row, 0)?, cells })
    }

    /// Replaces each cell of a row by what `convert` returns for it.
    fn rewrite(
        &self,
        c: &Connection,
        row: &Cells,
        mut convert: impl FnMut(&[u8]) -> Result<Vec<u8>, StoreError>,
    ) -> Result<(), StoreError> {
        let cells = row.cells.iter().map(|cell| cell.as_deref().map(&mut convert).transpose());
        let cells = cells.collect::<Result<Vec<_>, _>>()?;
        if cells == row.cells {
            return Ok(());
        }
        // Assigning the row ID makes SQLite delete and insert the row, which merges pages that have become nearly empty.
        // A row that shrinks in place frees no page.
        let sql =
            format!("UPDATE {} SET rowid = rowid, {} = ? WHERE rowid = ?", self.name, self.columns.join(" = ?, "));
        let mut values: Vec<_> = cells.iter().map(|cell| cell as &dyn ToSql).collect();
        values.push(&row.rowid);
        run(c, &sql, &values).map(drop)
    }

    fn rows_of(&self, c: &Connection, request: RequestKey<'_>) -> Result<Vec<Cells>, StoreError> {
        all(c, &self.select("tenant = ?1 AND request = ?2"), params![request.tenant, request.id], |row| self.cells(row))
    }
}

/// Consecutive entries that are in the log, grouped by request.
pub struct LoggedEntries<'a> {
    /// The index of the first entry.
    pub first: u64,
    by_request: BTreeMap<RequestKey<'a>, RequestEntries<'a>>,
}

/// The entries of one request by index.
#[derive(Default)]
struct RequestEntries<'a>(BTreeMap<u64, &'a [u8]>);

impl RequestEntries<'_> {
    /// Newest first, because the first source wins, and `released` contains all that `voted` does.
    fn sources(&self) -> Vec<Loaded> {
        let newest = self.0.iter().rev().take(ENTRIES_MAX);
        newest.map(|(&index, &entry)| Loaded { source: Source::Entry(index), bytes: entry.into() }).collect()
    }

    fn completed(&self) -> Option<u64> {
        self.0.iter().find_map(|(&index, entry)| hints::is_completed(entry).then_some(index))
    }

    /// Records where the intent is, which 0.1.0 did not.
    fn locate_intent(&self, c: &Connection, request: RequestKey<'_>) -> Result<(), StoreError> {
        let sql = "UPDATE request SET first_leaf = ?4
                   WHERE tenant = ?1 AND request = ?2 AND intent_digest = ?3 AND first_leaf IS NULL";
        for (index, entry) in &self.0 {
            if let Some(digest) = hints::received_intent(entry) {
                run(c, sql, params![request.tenant, request.id, digest, index.cast_signed()])?;
            }
        }
        Ok(())
    }
}

impl<'a> LoggedEntries<'a> {
    pub fn new(first: u64, entries: &'a [Vec<u8>]) -> Self {
        let mut by_request = BTreeMap::<_, RequestEntries<'a>>::new();
        for (index, entry) in (first..).zip(entries) {
            let Some(request) = hints::request_of(entry) else { continue };
            by_request.entry(request).or_default().0.insert(index, entry);
        }
        Self { first, by_request }
    }

    fn of(&self, request: RequestKey<'_>) -> Vec<Loaded> {
        self.by_request.get(&request).map(RequestEntries::sources).unwrap_or_default()
    }

    /// Returns the cell for a value that one of these entries contains.
    pub fn pack(&self, c: &Connection, request: RequestKey<'_>, value: &[u8]) -> Result<Vec<u8>, StoreError> {
        pack(c, request, value, &self.of(request))
    }

    /// Returns the cell for a result, which also repeats the intent and the votes of the last attempt.
    pub fn pack_result(&self, c: &Connection, request: RequestKey<'_>, result: &[u8]) -> Result<Vec<u8>, StoreError> {
        let mut sources = self.of(request);
        if result.len() >= RESULT_MIN_BYTES {
            add_entries(&mut Unpacker::new(c), request, &mut sources, earlier_entries(c, request)?)?;
            sources.extend(store_boot_certificates(c, &hints::boot_certificates_in_result(result))?);
        }
        let completed = self.by_request.get(&request).and_then(RequestEntries::completed);
        codec::with_result_entry(pack(c, request, result, &sources)?, completed)
    }

    /// Packs the existing rows of the requests that these entries belong to.
    pub fn compact_rows(&self, c: &Connection) -> Result<(), StoreError> {
        // Pages end up fuller if rows are rewritten in the order in which they are stored.
        let mut requests: Vec<_> = self.by_request.iter().collect();
        requests.sort_by_key(|(_, entries)| entries.0.keys().next().copied());
        for (&request, entries) in requests {
            entries.locate_intent(c, request)?;
            let mut unpacker = Unpacker::new(c);
            rewrite_request(c, request, |table, cell| {
                let value = unpacker.unpack(cell.to_vec())?;
                let mut sources = entries.sources();
                add_entries(&mut unpacker, request, &mut sources, codec::referenced_entries(cell)?)?;
                sources.extend(boot_certificates(c, table, &value)?);
                let packed = pack(c, request, &value, &sources)?;
                let completed = codec::result_entry(cell)?.or(entries.completed().filter(|_| *table == REQUEST));
                codec::with_result_entry(if packed.len() < cell.len() { packed } else { cell.to_vec() }, completed)
            })?;
        }
        Ok(())
    }
}

/// The index of a request's `completed` entry. A row of an earlier release has none until it is compacted.
pub fn result_entry(c: &Connection, tenant: &Tenant, request: &RequestId) -> Result<Option<u64>, StoreError> {
    let sql = "SELECT result FROM request WHERE tenant = ?1 AND request = ?2 AND result IS NOT NULL";
    let cell = first(c, sql, params![tenant.as_str(), request.0], |row| column::<Vec<u8>>(row, 0))?;
    codec::result_entry(&cell.unwrap_or_default())
}

/// Makes all rows independent of the log entries before `end`. Call it in the transaction that deletes those entries.
pub fn detach_before(c: &Connection, end: u64) -> Result<(), StoreError> {
    let end_block = end.div_ceil(BLOCK_ENTRIES).cast_signed();
    let sql = "SELECT tenant, request FROM log_reference WHERE block < ?1";
    for (tenant, id) in all(c, sql, [end_block], |row| Ok((column::<String>(row, 0)?, column(row, 1)?)))? {
        let mut unpacker = Unpacker::new(c);
        rewrite_request(c, RequestKey { tenant: &tenant, id }, |table, cell| {
            if codec::referenced_entries(cell)?.is_empty() {
                return Ok(cell.to_vec());
            }
            let value = unpacker.unpack(cell.to_vec())?;
            codec::with_result_entry(
                codec::pack(&value, &boot_certificates(c, table, &value)?),
                codec::result_entry(cell)?,
            )
        })?;
    }
    run(c, "DELETE FROM log_reference WHERE block < ?1", params![end_block]).map(drop)
}

fn rewrite_request(
    c: &Connection,
    request: RequestKey<'_>,
    mut convert: impl FnMut(&Table, &[u8]) -> Result<Vec<u8>, StoreError>,
) -> Result<(), StoreError> {
    for table in &RECORD_TABLES {
        for row in table.rows_of(c, request)? {
            table.rewrite(c, &row, |cell| convert(table, cell))?;
        }
    }
    Ok(())
}

/// A node that was not a member has the signers' votes only in the result, and not in its log.
fn boot_certificates(c: &Connection, table: &Table, value: &[u8]) -> Result<Vec<Loaded>, StoreError> {
    match *table == REQUEST {
        true => store_boot_certificates(c, &hints::boot_certificates_in_result(value)),
        false => Ok(Vec::new()),
    }
}

/// Packs a value, and records the log entries that it then depends on.
fn pack(c: &Connection, request: RequestKey<'_>, value: &[u8], sources: &[Loaded]) -> Result<Vec<u8>, StoreError> {
    let cell = codec::pack(value, sources);
    let mut blocks: Vec<_> = codec::referenced_entries(&cell)?.iter().map(|index| index / BLOCK_ENTRIES).collect();
    blocks.dedup();
    for block in blocks {
        let sql = "INSERT INTO log_reference (block, tenant, request) VALUES (?1, ?2, ?3) ON CONFLICT DO NOTHING";
        run(c, sql, params![block.cast_signed(), request.tenant, request.id])?;
    }
    Ok(cell)
}

/// The entries that probably have a request's votes and its intent.
fn earlier_entries(c: &Connection, request: RequestKey<'_>) -> Result<Vec<u64>, StoreError> {
    let sql = "SELECT first_leaf, (SELECT COALESCE(certificate, statement) FROM attempt INDEXED BY attempt_by_request
                                   WHERE tenant = ?1 AND request = ?2 ORDER BY attempt DESC LIMIT 1), voted IS 1
               FROM request WHERE tenant = ?1 AND request = ?2";
    let found = first(c, sql, params![request.tenant, request.id], |row| {
        let mut entries = codec::referenced_entries(&column::<Option<Vec<u8>>>(row, 1)?.unwrap_or_default())?;
        let intent = column::<Option<i64>>(row, 0)?.map(i64::cast_unsigned);
        if entries.is_empty() && column::<bool>(row, 2)? {
            entries.extend(intent.map(|index| index.saturating_add(VOTE_AFTER_INTENT)));
        }
        entries.extend(intent);
        Ok(entries)
    })?;
    Ok(found.unwrap_or_default())
}

/// Adds those of `entries` that are still in the store and belong to the request.
fn add_entries(
    unpacker: &mut Unpacker<'_>,
    request: RequestKey<'_>,
    sources: &mut Vec<Loaded>,
    entries: Vec<u64>,
) -> Result<(), StoreError> {
    for source in entries.into_iter().take(ENTRIES_MAX).map(Source::Entry) {
        if sources.iter().all(|loaded| loaded.source != source) {
            sources.extend(unpacker.load(source)?.filter(|loaded| hints::request_of(&loaded.bytes) == Some(request)));
        }
    }
    Ok(())
}
