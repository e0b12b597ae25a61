//! The body of a journal entry: SQL statements with their values, or a migration. A follower need not know either in
//! advance, so one that runs an older release also stays up to date.
//!
//! The journal is the ordered log of the store's changes, which a node's replicas share in PostgreSQL.

use super::compare::RangeDigest;
use crate::migrate;
use crate::sql::{damaged, sqlite_error};
use prost::Message;
use rusqlite::types::{ToSqlOutput, ValueRef};
use rusqlite::{Connection, Row, ToSql, params_from_iter};
use std::cell::RefCell;
use tally_ports::store::StoreError;

/// The statement whose value is a [`RangeDigest`]. It changes nothing. A follower of 0.2.0 runs it like any other,
/// whereas it would reject a new field.
const DIGEST_STATEMENT: &str = "UPDATE replica SET revision = revision WHERE ?1 IS NULL -- range digest v1";

#[derive(Clone, PartialEq, Message)]
pub struct Changes {
    /// The distinct SQL texts.
    #[prost(string, repeated, tag = "1")]
    statements: Vec<String>,
    #[prost(message, repeated, tag = "2")]
    executions: Vec<Execution>,
    #[prost(message, optional, tag = "3")]
    migration: Option<Migration>,
}

#[derive(Clone, PartialEq, Message)]
struct Execution {
    #[prost(uint64, tag = "1")]
    statement: u64,
    #[prost(message, repeated, tag = "2")]
    values: Vec<Value>,
    /// The number of rows that it changed on the owner.
    #[prost(uint64, tag = "3")]
    changed_rows: u64,
}

#[derive(Clone, PartialEq, Message)]
struct Migration {
    /// The schema that it leads to.
    #[prost(uint32, tag = "1")]
    schema: u32,
    #[prost(string, tag = "2")]
    script: String,
}

#[derive(Clone, PartialEq, Message)]
pub struct Value {
    /// None is NULL.
    #[prost(oneof = "Kind", tags = "1, 2, 3, 4")]
    kind: Option<Kind>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum Kind {
    #[prost(sint64, tag = "1")]
    Integer(i64),
    #[prost(double, tag = "2")]
    Real(f64),
    #[prost(bytes, tag = "3")]
    Text(Vec<u8>),
    #[prost(bytes, tag = "4")]
    Blob(Vec<u8>),
}

impl Value {
    fn from_param(value: &dyn ToSql) -> Result<Self, StoreError> {
        let value = value.to_sql().map_err(sqlite_error)?;
        let value = match &value {
            ToSqlOutput::Borrowed(value) => *value,
            ToSqlOutput::Owned(value) => value.into(),
            _ => {
                return Err(StoreError::Unavailable {
                    detail: "the journal does not support the type of an SQL value".into(),
                });
            }
        };
        Ok(Self::from_ref(value))
    }

    /// The first `count` columns of a row.
    pub fn leading_columns(row: &Row<'_>, count: usize) -> Result<Vec<Self>, StoreError> {
        (0..count).map(|index| row.get_ref(index).map(Self::from_ref).map_err(sqlite_error)).collect()
    }

    fn from_ref(value: ValueRef<'_>) -> Self {
        let kind = match value {
            ValueRef::Null => None,
            ValueRef::Integer(number) => Some(Kind::Integer(number)),
            ValueRef::Real(number) => Some(Kind::Real(number)),
            ValueRef::Text(bytes) => Some(Kind::Text(bytes.to_vec())),
            ValueRef::Blob(bytes) => Some(Kind::Blob(bytes.to_vec())),
        };
        Self { kind }
    }
}

impl ToSql for Value {
    fn to_sql(&self) -> rusqlite::Result<ToSqlOutput<'_>> {
        Ok(ToSqlOutput::Borrowed(match &self.kind {
            None => ValueRef::Null,
            Some(Kind::Integer(number)) => ValueRef::Integer(*number),
            Some(Kind::Real(number)) => ValueRef::Real(*number),
            Some(Kind::Text(bytes)) => ValueRef::Text(bytes),
            Some(Kind::Blob(bytes)) => ValueRef::Blob(bytes),
        }))
    }
}

thread_local! {
    /// The changes made on this thread while [`Changes::record`] runs. Only the writer's thread records. This lets the
    /// write functions take a plain connection and stay unaware of replicas.
    static RECORDING: RefCell<Option<Changes>> = const { RefCell::new(None) };
}

/// Adds a statement that has just changed rows, if this thread records.
pub fn record_statement(sql: &str, values: &[&dyn ToSql], changed: usize) -> Result<(), StoreError> {
    RECORDING.with_borrow_mut(|recording| {
        let Some(Changes { statements, executions, .. }) = recording else { return Ok(()) };
        let statement = statements.iter().position(|existing| existing == sql).unwrap_or(statements.len());
        if statement == statements.len() {
            statements.push(sql.to_owned());
        }
        let values = values.iter().map(|value| Value::from_param(*value)).collect::<Result<_, _>>()?;
        executions.push(Execution { statement: statement as u64, values, changed_rows: changed as u64 });
        Ok(())
    })
}

impl Changes {
    /// Runs the closure and records its changes. If it fails, nothing is recorded and the caller rolls it back.
    pub fn record<T>(&mut self, work: impl FnOnce() -> Result<T, StoreError>) -> Result<T, StoreError> {
        let before = self.executions.len();
        RECORDING.set(Some(std::mem::take(self)));
        let outcome = work();
        *self = RECORDING.take().unwrap_or_default();
        if outcome.is_err() {
            self.executions.truncate(before);
        }
        outcome
    }

    pub fn migration(schema: u32, script: &str) -> Self {
        Self { migration: Some(Migration { schema, script: script.into() }), ..Self::default() }
    }

    pub fn from_digest(range: &RangeDigest) -> Self {
        let values = vec![Value { kind: Some(Kind::Blob(range.encode_to_vec())) }];
        let executions = vec![Execution { statement: 0, values, changed_rows: 0 }];
        Self { statements: vec![DIGEST_STATEMENT.into()], executions, migration: None }
    }

    /// The digest that this entry carries, if it was made by [`Self::from_digest`].
    pub fn digest(&self) -> Result<Option<RangeDigest>, StoreError> {
        if self.statements != [DIGEST_STATEMENT] {
            return Ok(None);
        }
        let range = match self.executions.first().and_then(|run| run.values.first()?.kind.as_ref()) {
            Some(Kind::Blob(bytes)) => RangeDigest::decode(bytes.as_slice()).ok(),
            _ => None,
        };
        range.map(Some).ok_or_else(|| damaged("cannot decode a digest in the journal"))
    }

    /// Whether this is not a migration, and every statement passes `test`.
    pub fn has_only(&self, test: impl Fn(&str) -> bool) -> bool {
        self.migration.is_none() && self.statements.iter().all(|sql| test(sql))
    }

    pub fn is_empty(&self) -> bool {
        self.executions.is_empty() && self.migration.is_none()
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        self.encode_to_vec()
    }

    /// Decodes an entry. Rejects unknown fields from a later release, which would otherwise be missing from the copy.
    pub fn read(bytes: &[u8]) -> Result<Self, StoreError> {
        let read = Self::decode(bytes).ok().filter(|read| read.encoded_len() == bytes.len());
        read.ok_or_else(|| damaged("cannot decode a journal entry; run a newer program"))
    }

    /// Makes the changes, inside the caller's transaction.
    pub fn run(&self, c: &Connection) -> Result<(), StoreError> {
        if let Some(Migration { schema, script }) = &self.migration {
            migrate::run_migration(c, *schema, script)?;
        }
        for run in &self.executions {
            let sql = usize::try_from(run.statement).ok().and_then(|index| self.statements.get(index));
            let sql = sql.ok_or_else(|| damaged("an entry of the journal lacks a statement"))?;
            let changed =
                c.prepare_cached(sql).and_then(|mut statement| statement.execute(params_from_iter(&run.values)));
            if changed.map_err(sqlite_error)? as u64 != run.changed_rows {
                return Err(damaged(format!(
                    "this copy differs from the owner's: `{sql}` changed a different number of rows"
                )));
            }
        }
        Ok(())
    }
}
