//! The table `tally_journal`: encrypted entries by sequence number.
//!
//! Here, the store is a replica's local SQLite file, and the database is the PostgreSQL database that all replicas of a
//! node share. The journal is the ordered log of the store's changes in that database.

use crate::database::Session;
use crate::lease::{self, current_row};
use crate::snapshot::ContinueCheck;
use crate::{JournalKey, ReplicaError};
use std::time::Duration;
use tally_store::replica::{Entry, Position, Term};

/// The maximum number of entries, and the approximate maximum size, that a follower applies in one transaction.
const READ_ENTRIES_MAX: u64 = 1_000;
const READ_BYTES_MAX: usize = 4 << 20;

/// Entries that one statement deletes: few enough for its time limit.
const DELETE_ENTRIES_MAX: i64 = 500;

fn encryption_context(Position { seq, term }: Position) -> Vec<u8> {
    [b"tally/v1/entry", &seq.to_be_bytes()[..], &term.0].concat()
}

/// Encrypts an entry for the database. The previous entry's term is included, so that a follower can distinguish a
/// diverged history from corruption.
pub fn seal(key: &JournalKey, entry: &Entry) -> Result<Vec<u8>, ReplicaError> {
    key.seal(&encryption_context(entry.position()), [&entry.changes[..], &entry.after.term.0].concat())
}

/// Appends an entry. A single statement provides fencing, ordering, durability and, with `renewal`, a new lease.
///
/// It adds nothing if the term is over or the journal's head has moved, so it is safe to retry. Writers serialize on
/// the owner row, and READ COMMITTED then rechecks its new version ("Transaction Isolation" in PostgreSQL's manual).
pub fn append(
    session: &mut Session,
    position: Position,
    sealed: &[u8],
    renewal: Option<Duration>,
) -> Result<bool, ReplicaError> {
    let sql = concat!(
        "WITH owner AS (UPDATE tally_owner SET head = $2, head_term = $1, written = written + \
         octet_length($3::bytea), until = coalesce(clock_timestamp() + make_interval(secs => $4), until) WHERE ",
        current_row!(),
        " AND term = $1 AND head = $2::bigint - 1 RETURNING head)
         INSERT INTO tally_journal (seq, term, sealed) SELECT head, $1, $3 FROM owner RETURNING seq"
    );
    let seconds = renewal.map(|lease| lease.as_secs_f64());
    let added = session.rows_sized(
        sealed.len(),
        sql,
        &[&&position.term.0[..], &position.seq.cast_signed(), &sealed, &seconds],
    )?;
    Ok(!added.is_empty())
}

/// Reads the next entries after `after`, stopping at `head` or at the first gap.
pub fn read(session: &mut Session, key: &JournalKey, after: u64, head: u64) -> Result<Vec<Entry>, ReplicaError> {
    let sql = "SELECT seq, term, sealed FROM (
                   SELECT *, sum(octet_length(sealed)) OVER (ORDER BY seq) - octet_length(sealed) AS before
                   FROM tally_journal WHERE seq > $1 AND seq <= $2
               ) AS entries WHERE before < $3 ORDER BY seq";
    let last = head.min(after + READ_ENTRIES_MAX).cast_signed();
    let rows = session.rows_sized(2 * READ_BYTES_MAX, sql, &[&after.cast_signed(), &last, &(READ_BYTES_MAX as i64)])?;
    let mut entries = Vec::with_capacity(rows.len());
    for (previous_seq, row) in (after..).zip(rows) {
        let position = Position { seq: lease::number(&row, 0)?, term: lease::term(row.try_get(1)?)? };
        if position.seq != previous_seq + 1 {
            break;
        }
        let damaged = || ReplicaError::Damaged { what: format!("entry {}", position.seq) };
        let plain = key.open(&encryption_context(position), row.try_get(2)?).ok_or_else(damaged)?;
        let (changes, term) = plain.split_last_chunk().ok_or_else(damaged)?;
        entries.push(Entry {
            after: Position { seq: previous_seq, term: Term(*term) },
            term: position.term,
            changes: changes.to_vec(),
        });
    }
    Ok(entries)
}

/// Deletes the entries up to `last` in batches, unless the term is over.
pub fn prune(
    session: &mut Session,
    term: Term,
    last: u64,
    may_continue: ContinueCheck<'_>,
) -> Result<(), ReplicaError> {
    let sql = concat!(
        "DELETE FROM tally_journal WHERE seq > $4
         AND seq <= least($2, (SELECT seq FROM tally_journal WHERE seq > $4 ORDER BY seq LIMIT 1) + $3)
         AND EXISTS (SELECT FROM tally_owner WHERE term = $1 AND ",
        current_row!(),
        ") RETURNING seq"
    );
    // Each batch starts after the previous one, because an old database snapshot keeps the deleted rows in the index.
    let mut after = -1_i64;
    loop {
        let deleted = session.rows(sql, &[&&term.0[..], &last.cast_signed(), &DELETE_ENTRIES_MAX, &after])?;
        if deleted.is_empty() {
            return Ok(());
        }
        for row in deleted {
            after = after.max(row.try_get(0)?);
        }
        may_continue()?;
    }
}
