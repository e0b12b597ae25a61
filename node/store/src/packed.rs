//! Packed values, which refer to bytes that are stored elsewhere instead of repeating them (ADR 34).
//!
//! A request's rows may refer to its log entries and to boot certificates. A log entry may refer only to boot
//! certificates, which are never deleted. Callers of the store always get the bytes that they wrote.
//!
//! Unpack a cell while its query is still running, or in a transaction. The cell and its sources then come from one
//! state of the file, even if the writer drops log entries meanwhile.

pub mod codec;
pub mod hints;

use crate::sql::{column, damaged, first, run};
use codec::{Loaded, Source};
use rusqlite::{Connection, Row, params};
use std::collections::BTreeMap;
use std::rc::Rc;
use tally_ports::store::StoreError;

/// The most sources that an [`Unpacker`] keeps in memory. It is more than one value refers to.
const CACHED_SOURCES_MAX: usize = 64;

/// The value in a column that may be packed.
pub fn value(c: &Connection, row: &Row<'_>, index: usize) -> Result<Vec<u8>, StoreError> {
    Unpacker::new(c).unpack(column(row, index)?)
}

/// As [`value`], for a column that may be NULL.
pub fn optional(c: &Connection, row: &Row<'_>, index: usize) -> Result<Option<Vec<u8>>, StoreError> {
    Unpacker::new(c).optional(row, index)
}

/// Unpacks several cells, and reads their common sources only once.
pub struct Unpacker<'a> {
    connection: &'a Connection,
    cache: BTreeMap<Source, Rc<[u8]>>,
}

impl<'a> Unpacker<'a> {
    pub fn new(connection: &'a Connection) -> Self {
        Self { connection, cache: BTreeMap::new() }
    }

    pub fn optional(&mut self, row: &Row<'_>, index: usize) -> Result<Option<Vec<u8>>, StoreError> {
        column::<Option<Vec<u8>>>(row, index)?.map(|cell| self.unpack(cell)).transpose()
    }

    pub fn unpack(&mut self, cell: Vec<u8>) -> Result<Vec<u8>, StoreError> {
        codec::unpack(cell, |source| self.require(source))
    }

    /// Unpacks a cell of the table `log`.
    pub fn unpack_entry(&mut self, cell: Vec<u8>) -> Result<Vec<u8>, StoreError> {
        codec::unpack(cell, |source| match source {
            Source::BootCertificate(_) => self.require(source),
            Source::Entry(index) => Err(damaged(format!("table log: an entry refers to entry {index}"))),
        })
    }

    /// Reads a source, if the store has it.
    pub fn load(&mut self, source: Source) -> Result<Option<Loaded>, StoreError> {
        if let Some(bytes) = self.cache.get(&source) {
            return Ok(Some(Loaded { source, bytes: bytes.clone() }));
        }
        let c = self.connection;
        let read = |sql, key: u64| first(c, sql, [key.cast_signed()], |row| column::<Vec<u8>>(row, 0));
        let bytes = match source {
            Source::BootCertificate(id) => read("SELECT envelope FROM boot_certificate WHERE id = ?1", id)?,
            Source::Entry(index) => {
                read("SELECT leaf FROM log WHERE idx = ?1", index)?.map(|cell| self.unpack_entry(cell)).transpose()?
            }
        };
        let Some(bytes) = bytes.map(Rc::<[u8]>::from) else { return Ok(None) };
        if self.cache.len() == CACHED_SOURCES_MAX {
            self.cache.clear();
        }
        self.cache.insert(source, bytes.clone());
        Ok(Some(Loaded { source, bytes }))
    }

    fn require(&mut self, source: Source) -> Result<Rc<[u8]>, StoreError> {
        self.load(source)?.map(|loaded| loaded.bytes).ok_or_else(|| match source {
            Source::Entry(index) => damaged(format!("table log lacks entry {index}, to which a request refers")),
            Source::BootCertificate(id) => damaged(format!("table boot_certificate lacks row {id}")),
        })
    }
}

/// Returns the cell for a new log entry. Only entries with votes repeat enough to be packed.
pub fn pack_entry(c: &Connection, entry: &[u8]) -> Result<Vec<u8>, StoreError> {
    let sources = store_boot_certificates(c, &hints::boot_certificates_in_entry(entry))?;
    Ok(if sources.is_empty() { codec::verbatim(entry) } else { codec::pack(entry, &sources) })
}

/// Stores those boot certificates that are new, and returns all of them as sources.
pub fn store_boot_certificates(c: &Connection, envelopes: &[&[u8]]) -> Result<Vec<Loaded>, StoreError> {
    let store = |envelope: &[u8]| {
        let sql = "SELECT id FROM boot_certificate WHERE envelope = ?1";
        let id = match first(c, sql, [envelope], |row| column::<i64>(row, 0))? {
            Some(id) => id,
            None => {
                run(c, "INSERT INTO boot_certificate (envelope) VALUES (?1)", params![envelope])?;
                c.last_insert_rowid()
            }
        };
        Ok(Loaded { source: Source::BootCertificate(id.cast_unsigned()), bytes: envelope.into() })
    };
    envelopes.iter().copied().map(store).collect()
}
