//! Sinks of events, and their reads of the log on a connection of their own.
//!
//! The audit log serves as a transactional outbox. A sink's position is an entry's index (`leaf`) and the number of an
//! event within that entry (`slot`).

use crate::read::{self, action, name, number};
use crate::sql::{all, column, first, run};
use crate::{SqliteStore, packed};
use parking_lot::MutexGuard;
use rusqlite::{Connection, params};
use tally_domain::{Digest, FreezeName, RequestId, Scope, SinkName, Tenant, UnixMillis};
use tally_ports::store::{Outbox, RequestOrigin, SinkRow, StoreError};

/// Stores a sink's delivery position.
pub fn put(c: &Connection, row: &SinkRow) -> Result<(), StoreError> {
    let sql = "INSERT OR REPLACE INTO sink (name, leaf, slot, since, failing_since) VALUES (?1, ?2, ?3, ?4, ?5)";
    let failing_since = row.failing_since.map(|since| since.0.cast_signed());
    run(c, sql, params![row.name.as_str(), row.entry_index.cast_signed(), row.slot, row.since, failing_since])
        .map(|_| ())
}

impl SqliteStore {
    fn outbox(&self) -> MutexGuard<'_, Connection> {
        self.outbox.lock()
    }
}

impl Outbox for SqliteStore {
    fn sink(&self, name: &SinkName) -> Result<Option<SinkRow>, StoreError> {
        let sql = "SELECT leaf, slot, since, failing_since FROM sink WHERE name = ?1";
        first(&self.outbox(), sql, [name.as_str()], |row| {
            let failing_since = column::<Option<i64>>(row, 3)?.map(|since| UnixMillis(since.cast_unsigned()));
            let entry = number(row, 0)?;
            let slot = column(row, 1)?;
            let since = column(row, 2)?;
            Ok(SinkRow { name: name.clone(), entry_index: entry, slot, since, failing_since })
        })
    }

    fn log_end(&self) -> Result<u64, StoreError> {
        read::log_size(&self.outbox())
    }

    fn log_page(&self, from: u64, limit: u32) -> Result<Vec<Vec<u8>>, StoreError> {
        read::log_entries(&self.outbox(), from, limit)
    }

    fn origin(&self, tenant: &Tenant, request: &RequestId) -> Result<Option<RequestOrigin>, StoreError> {
        let sql =
            "SELECT intent_digest, client, key, action, first_leaf FROM request WHERE tenant = ?1 AND request = ?2";
        let whole = first(&self.outbox(), sql, params![tenant.as_str(), request.0], |row| {
            Ok(RequestOrigin {
                intent_digest: Digest(column(row, 0)?),
                client: name(row, 1)?,
                key: name(row, 2)?,
                action: action(row, 3)?,
                first_entry: column::<Option<i64>>(row, 4)?.map(i64::cast_unsigned),
            })
        })?;
        if whole.is_some() { Ok(whole) } else { crate::tombstones::origin(&self.outbox(), (tenant, request)) }
    }

    fn result(&self, tenant: &Tenant, request: &RequestId) -> Result<Option<Vec<u8>>, StoreError> {
        let sql = "SELECT result FROM request WHERE tenant = ?1 AND request = ?2";
        let c = self.outbox();
        Ok(first(&c, sql, params![tenant.as_str(), request.0], |row| packed::optional(&c, row, 0))?.flatten())
    }

    fn freeze_scope(&self, freeze: &FreezeName) -> Result<Option<Scope>, StoreError> {
        let sql = "SELECT scope FROM freeze WHERE node = ?1 AND id = ?2 AND scope IS NOT NULL";
        first(&self.outbox(), sql, params![freeze.by.as_str(), freeze.id.0], |row| {
            if column::<String>(row, 0)?.is_empty() { Ok(Scope::All) } else { name(row, 0).map(Scope::Key) }
        })
    }

    fn tenants_with_request(&self, request: &RequestId) -> Result<Vec<Tenant>, StoreError> {
        // Skip-scan the (tenant, request) index by tenant, because there is no index on the request ID alone.
        let sql = "WITH RECURSIVE tenants (name) AS (
                       SELECT MIN(tenant) FROM request
                       UNION ALL
                       SELECT (SELECT MIN(tenant) FROM request WHERE tenant > name) FROM tenants WHERE name IS NOT NULL
                   )
                   SELECT name FROM tenants WHERE EXISTS (SELECT 1 FROM request WHERE tenant = name AND request = ?1)";
        let tenants = all(&self.outbox(), sql, [request.0], |row| name(row, 0))?;
        crate::tombstones::add_tenants(&self.outbox(), request, tenants)
    }
}
