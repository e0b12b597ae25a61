//! An in-memory database whose cells can be tampered with, as someone with access to the file could do.

use crate::SqliteStore;
use crate::apply::apply;
use crate::migrate::{MIGRATIONS, migrate};
use crate::packed::codec::{self, Loaded, Source};
use crate::packed::hints;
use crate::read_cache::ReadCache;
use crate::replica::{Journal, Term, history};
use crate::sql::{all, column, first, run, sqlite_error};
use crate::tables::Memo;
use crate::vault::{keks, read as vault};
use crate::{approvals, bucket_names, bundle, checks, freeze, kek, read, reservations, retirement};
use rusqlite::types::Value;
use rusqlite::{Connection, params};
use std::fmt::Write as _;
use tally_domain::token::{Fingerprint, IndexKeyNumber, TokenDomain};
use tally_domain::{BucketId, Digest, NodeName, RequestId, Subject, Tenant};
use tally_ports::store::tokens::RotationKind;
use tally_ports::store::{StoreError, WriteBatch};

/// The identifiers of the rows to read.
pub struct RowIds {
    /// The tenant that owns the requests.
    pub tenant: Tenant,
    pub requests: Vec<RequestId>,
    pub buckets: Vec<BucketId>,
    pub peer: NodeName,
    /// The bundle's digest.
    pub bundle: Digest,
    pub domain: TokenDomain,
    /// The subject whose card tokens are read.
    pub subject: Subject,
    /// The fingerprint of the card whose tokens are read.
    pub card: (IndexKeyNumber, Fingerprint),
    /// The import's ID.
    pub import: RequestId,
}

#[derive(Debug, Clone)]
pub enum Cell {
    /// The old value.
    Same,
    Null,
    Number(i64),
    /// Text, which need not be UTF-8.
    Text(Vec<u8>),
    Bytes(Vec<u8>),
    /// The value of the same column in another row.
    CopyFromRow(u8),
}

/// A change of one cell. Table, column and row are numbers; a number beyond the last wraps around.
#[derive(Debug, Clone)]
pub struct Change {
    /// The table's index.
    pub table: u8,
    /// The column's index.
    pub column: u8,
    /// The row's index.
    pub row: u8,
    pub to: Cell,
}

/// The store's reaction to changed cells.
#[derive(Debug)]
pub struct TamperOutcome {
    /// The cells whose values differ now: `table.column`.
    pub changed: Vec<String>,
    /// Everything that was read from the changed state, as text.
    pub read: Result<String, StoreError>,
    /// The outcome of the write batch that followed.
    pub next_write: Result<(), StoreError>,
}

struct Table {
    name: String,
    columns: Vec<String>,
    key: String,
}

/// The in-memory database.
pub struct TamperableDb {
    connection: Connection,
    tables: Vec<Table>,
}

impl TamperableDb {
    /// Applies these write batches, then disables the schema's triggers, foreign keys and check constraints.
    ///
    /// # Errors
    /// The error of the first batch that fails.
    pub fn from_batches(batches: &[WriteBatch]) -> Result<Self, StoreError> {
        let mut connection = Connection::open_in_memory().map_err(sqlite_error)?;
        connection.set_prepared_statement_cache_capacity(1_000);
        migrate(&mut connection)?;
        for batch in batches {
            apply(&connection, &ReadCache::default(), &mut Memo::default(), batch)?;
        }
        let names = |kind: &str| {
            let sql = "SELECT name FROM sqlite_schema WHERE type = ?1 AND name NOT LIKE 'sqlite_%' ORDER BY name";
            all(&connection, sql, [kind], |row| column::<String>(row, 0))
        };
        for trigger in names("trigger")? {
            run(&connection, &format!("DROP TRIGGER {trigger}"), params![])?;
        }
        let tables = names("table")?.into_iter().filter(|name| !history::TABLES.contains(&name.as_str()));
        let tables = tables.map(|name| Table::read_schema(&connection, name)).collect::<Result<_, _>>()?;
        connection.pragma_update(None, "foreign_keys", false).map_err(sqlite_error)?;
        connection.pragma_update(None, "ignore_check_constraints", true).map_err(sqlite_error)?;
        Ok(Self { connection, tables })
    }

    /// The number of columns in each table.
    pub fn shape(&self) -> Vec<usize> {
        self.tables.iter().map(|table| table.columns.len()).collect()
    }

    /// Changes cells, reads everything, applies a write batch, and rolls it all back. Returns `None` if SQLite refuses
    /// a value.
    ///
    /// # Errors
    /// An error of SQLite that no changed cell has caused.
    pub fn tamper(
        &mut self,
        changes: &[Change],
        names: &RowIds,
        next: &WriteBatch,
    ) -> Result<Option<TamperOutcome>, StoreError> {
        let tx = self.connection.transaction().map_err(sqlite_error)?;
        let mut changed = Vec::new();
        for change in changes {
            let Some(table) = self.tables.get(usize::from(change.table) % self.tables.len().max(1)) else { continue };
            match table.change(&tx, change) {
                Ok(Some(cell)) => changed.push(cell),
                Ok(None) => {}
                Err(_) => return Ok(None),
            }
        }
        let read = read_all(&tx, names);
        let next_write = apply(&tx, &ReadCache::default(), &mut Memo::default(), next).map(drop);
        tx.rollback().map_err(sqlite_error)?;
        Ok(Some(TamperOutcome { changed, read, next_write }))
    }
}

impl Table {
    fn read_schema(c: &Connection, name: String) -> Result<Self, StoreError> {
        let sql = "SELECT name, pk FROM pragma_table_info(?1) ORDER BY cid";
        let columns = all(c, sql, [&name], |row| Ok((column::<String>(row, 0)?, column::<i64>(row, 1)?)))?;
        let key: Vec<_> = columns.iter().filter(|(_, pk)| *pk > 0).map(|(name, _)| name.as_str()).collect();
        let key = key.join(", ");
        Ok(Self { name, columns: columns.into_iter().map(|(name, _)| name).collect(), key })
    }

    /// Changes a cell; returns its name if its value differs now.
    fn change(&self, c: &Connection, change: &Change) -> Result<Option<String>, StoreError> {
        let Self { name, key, columns } = self;
        let rows = first(c, &format!("SELECT COUNT(*) FROM {name}"), [], |row| column::<i64>(row, 0))?.unwrap_or(0);
        let Some(cell) = columns.get(usize::from(change.column) % columns.len().max(1)) else { return Ok(None) };
        let Some(row) = i64::from(change.row).checked_rem(rows) else { return Ok(None) };
        let quoted_cell = |row| {
            let sql = format!("SELECT quote({cell}) FROM {name} ORDER BY {key} LIMIT 1 OFFSET ?1");
            first(c, &sql, [row], |row| column::<String>(row, 0))
        };
        let value = |row: i64| {
            let sql = format!("SELECT {cell} FROM {name} ORDER BY {key} LIMIT 1 OFFSET ?1");
            first(c, &sql, [row], |row| column::<Value>(row, 0)).map(|value| value.unwrap_or(Value::Null))
        };
        let (to, text) = match &change.to {
            Cell::Same => return Ok(None),
            Cell::Null => (Value::Null, false),
            Cell::Number(number) => (Value::Integer(*number), false),
            Cell::Text(bytes) => (Value::Blob(bytes.clone()), true),
            Cell::Bytes(bytes) => (Value::Blob(bytes.clone()), false),
            Cell::CopyFromRow(other) => (value(i64::from(*other) % rows)?, false),
        };
        let expression = if text { "CAST(?1 AS TEXT)" } else { "?1" };
        let quoted_value =
            first(c, &format!("SELECT quote({expression})"), params![to], |row| column::<String>(row, 0))?;
        let before = quoted_cell(row)?;
        let row_condition = format!("({key}) = (SELECT {key} FROM {name} ORDER BY {key} LIMIT 1 OFFSET ?2)");
        run(c, &format!("UPDATE {name} SET {cell} = {expression} WHERE {row_condition}"), params![to, row])?;
        // A text column stores a number as text.
        let unquote = |quoted: Option<String>| quoted.unwrap_or_default().trim_matches('\'').to_owned();
        Ok((unquote(before) != unquote(quoted_value)).then(|| format!("{name}.{cell}")))
    }
}

/// Packs `value` as if `entry` were the first log entry.
pub fn pack(value: &[u8], entry: &[u8]) -> Vec<u8> {
    codec::pack(value, &[Loaded { source: Source::Entry(0), bytes: entry.into() }])
}

/// Unpacks a cell as if `entry` were the only log entry.
///
/// # Errors
/// [`StoreError::Damaged`] if the cell does not fit the entry.
pub fn unpack(cell: &[u8], entry: &[u8]) -> Result<Vec<u8>, StoreError> {
    codec::unpack(cell.to_vec(), |source| match source {
        Source::Entry(0) => Ok(entry.into()),
        _ => Err(StoreError::Damaged { detail: "no such source".into() }),
    })
}

/// Whether the store finds a request or boot certificates in these bytes, read as a log entry and as a result.
pub fn has_packing_hints(bytes: &[u8]) -> bool {
    let certificates = hints::boot_certificates_in_entry(bytes).len() + hints::boot_certificates_in_result(bytes).len();
    hints::request_of(bytes).is_some() || certificates > 0
}

/// All that a node reads of its state.
fn read_all(c: &Connection, names: &RowIds) -> Result<String, StoreError> {
    let mut all = String::new();
    macro_rules! add {
        ($($read:expr),+ $(,)?) => { $( let _ = writeln!(all, "{:?}", $read?); )+ };
    }
    let RowIds { tenant, domain, .. } = names;
    add!(read::requests(c, tenant, None, 100), approvals::pending_requests(c), approvals::ended(c, tenant));
    for request in &names.requests {
        add!(read::request(c, tenant, request), read::attempts(c, tenant, request));
        add!(read::request_if_known(c, tenant, request));
        add!(approvals::pending_request(c, tenant, request), approvals::approvals(c, tenant, request));
        add!(approvals::cancellation(c, tenant, request), approvals::rejection_and_cancellation(c, tenant, request));
    }
    for bucket in &names.buckets {
        add!(reservations::bucket(c, bucket));
    }
    add!(bucket_names::named(c, 100), read::keys(c), read::hsm_keys(c), kek::versions(c, None), checks::bans(c));
    add!(
        checks::pending_checks(c),
        checks::all_interrupted(c),
        read::incarnation(c, None),
        read::incarnation(c, Some(&names.peer))
    );
    add!(read::peer_record(c, &names.peer), read::old_frontier(c, u64::MAX));
    add!(read::peer_head(c, &names.peer), read::log_size(c), read::log_entries(c, 0, 100), read::checkpoint(c));
    add!(
        freeze::freezes(c),
        freeze::unfreezes(c),
        bundle::active(c),
        bundle::SettledBundles::default().all(c),
        bundle::vetoes(c)
    );
    add!(bundle::envelope(c, &names.bundle), retirement::rows(c));
    add!(vault::domain(c, domain), vault::domains(c), vault::data_keys(c, domain), vault::index_keys(c, domain));
    add!(keks::domain_keks(c, domain), keks::pending_destruction(c), vault::has_rows(c, domain));
    for token in vault::tokens(c, domain, None, 100)? {
        add!(vault::token(c, domain, &token.token));
    }
    add!(vault::tokens(c, domain, None, 100), vault::tokens_of_subject(c, domain, &names.subject, None, 100));
    add!(vault::tokens_of_card(c, domain, names.card, None, 100), vault::import(c, domain, &names.import));
    add!(vault::rotation(c, domain, RotationKind::DataKey), vault::rotation(c, domain, RotationKind::IndexKey));
    Ok(all)
}

impl SqliteStore {
    /// As [`SqliteStore::become_owner`], but simulates a later software version that has `script` as one more
    /// migration.
    ///
    /// # Errors
    /// As [`SqliteStore::become_owner`].
    pub fn become_owner_as_later_version(
        &self,
        term: Term,
        journal: Box<dyn Journal>,
        script: &str,
    ) -> Result<(), StoreError> {
        self.become_owner_with(term, journal, &[&MIGRATIONS[..], &[script]].concat())
    }

    /// Runs `work` on the store's write connection.
    pub fn with_writer<T>(&self, work: impl FnOnce(&mut Connection) -> T) -> T {
        work(&mut self.writer.handle().connection)
    }
}
