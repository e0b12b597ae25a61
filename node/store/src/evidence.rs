//! Cosigned checkpoints, alarms of log witnesses, and time stamps. They are read on the sinks' connection.

use crate::SqliteStore;
use crate::read::{name, number};
use crate::sql::{all, column, first, run};
use rusqlite::{Connection, Row, params};
use tally_domain::{SinkName, UnixMillis};
use tally_ports::store::{Evidence, EvidenceWrite, StoreError, TIMESTAMPS_KEPT, TimestampRow, WitnessAlarm};

/// Applies a change.
pub fn put(c: &Connection, write: &EvidenceWrite) -> Result<(), StoreError> {
    match write {
        EvidenceWrite::Cosigned(notes) => {
            run(c, "DELETE FROM cosigned_checkpoint", params![])?;
            for (position, note) in (0_i64..).zip(notes) {
                run(c, "INSERT INTO cosigned_checkpoint (position, note) VALUES (?1, ?2)", params![position, note])?;
            }
        }
        EvidenceWrite::Alarm(sink, None) => {
            run(c, "DELETE FROM witness_alarm WHERE sink = ?1", params![sink.as_str()])?;
        }
        EvidenceWrite::Alarm(sink, Some(alarm)) => {
            let sql = "INSERT OR REPLACE INTO witness_alarm (sink, origin, since, witnessed_size, own_size)
                       VALUES (?1, ?2, ?3, ?4, ?5)";
            let [since, witnessed, own] = [alarm.since.0, alarm.witnessed_size, alarm.own_size].map(u64::cast_signed);
            run(c, sql, params![sink.as_str(), alarm.origin, since, witnessed, own])?;
        }
        EvidenceWrite::RestoreMark(mark) => {
            run(c, "INSERT OR REPLACE INTO restore_mark (id, mark) VALUES (0, ?1)", params![mark])?;
        }
        EvidenceWrite::Timestamp(row) => {
            let sql = "INSERT INTO time_stamp (sink, received_at, size, note, response) VALUES (?1, ?2, ?3, ?4, ?5)";
            let [at, size] = [row.received_at.0, row.size].map(u64::cast_signed);
            run(c, sql, params![row.sink.as_str(), at, size, row.checkpoint, row.response])?;
            let sql = "DELETE FROM time_stamp WHERE number <= (SELECT MAX(number) FROM time_stamp) - ?1";
            run(c, sql, params![TIMESTAMPS_KEPT])?;
        }
    }
    Ok(())
}

fn timestamp(row: &Row<'_>) -> Result<TimestampRow, StoreError> {
    Ok(TimestampRow {
        sink: name(row, 0)?,
        received_at: UnixMillis(number(row, 1)?),
        size: number(row, 2)?,
        checkpoint: column(row, 3)?,
        response: column(row, 4)?,
    })
}

impl Evidence for SqliteStore {
    fn cosigned_checkpoints(&self) -> Result<Vec<String>, StoreError> {
        all(&self.outbox.lock(), "SELECT note FROM cosigned_checkpoint ORDER BY position", [], |row| column(row, 0))
    }

    fn restore_mark(&self) -> Result<Option<String>, StoreError> {
        first(&self.outbox.lock(), "SELECT mark FROM restore_mark", [], |row| column(row, 0))
    }

    fn witness_alarm(&self, sink: &SinkName) -> Result<Option<WitnessAlarm>, StoreError> {
        let sql = "SELECT origin, since, witnessed_size, own_size FROM witness_alarm WHERE sink = ?1";
        first(&self.outbox.lock(), sql, [sink.as_str()], |row| {
            Ok(WitnessAlarm {
                origin: column(row, 0)?,
                since: UnixMillis(number(row, 1)?),
                // A log witness may claim any size, including one that is stored as a negative number.
                witnessed_size: column::<i64>(row, 2)?.cast_unsigned(),
                own_size: number(row, 3)?,
            })
        })
    }

    fn timestamps(&self, from: u64, limit: u32) -> Result<Vec<(u64, TimestampRow)>, StoreError> {
        let sql = "SELECT sink, received_at, size, note, response, number FROM time_stamp
                   WHERE number >= ?1 ORDER BY number LIMIT ?2";
        let from = i64::try_from(from).unwrap_or(i64::MAX);
        all(&self.outbox.lock(), sql, params![from, limit], |row| Ok((number(row, 5)?, timestamp(row)?)))
    }

    fn timestamp_before(&self, size: u64) -> Result<Option<u64>, StoreError> {
        let sql = "SELECT number FROM time_stamp WHERE size < ?1 ORDER BY number DESC LIMIT 1";
        first(&self.outbox.lock(), sql, [size.cast_signed()], |row| number(row, 0))
    }

    fn last_timestamp(&self, sink: &SinkName) -> Result<Option<TimestampRow>, StoreError> {
        let sql = "SELECT sink, received_at, size, note, response FROM time_stamp
                   WHERE sink = ?1 ORDER BY number DESC LIMIT 1";
        first(&self.outbox.lock(), sql, [sink.as_str()], timestamp)
    }
}
