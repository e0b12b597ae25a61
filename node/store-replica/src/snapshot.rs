//! Snapshots: full copies of the store in the database. They initialize a replica with an empty disk, allow old journal
//! entries to be deleted, and restore data that the database has lost.
//!
//! Here, the store is a replica's local SQLite file, and the database is the PostgreSQL database that all replicas of a
//! node share. The journal is the ordered log of the store's changes in that database.

use crate::cipher::fresh_id;
use crate::database::Session;
use crate::lease::{self, current_row};
use crate::{Replica, ReplicaError, journal};
use std::fs::{DirBuilder, File};
use std::io::{Read as _, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use tally_store::replica::{Entry, Position, ReplicationStatus, Term};
use tally_store::{Options, SqliteStore};

/// The minimum journal size in bytes between two snapshots. A larger store waits until the journal reaches the store's
/// own size, so that the amortized cost per call stays constant.
pub const SNAPSHOT_AFTER_BYTES: u64 = 256 << 20;

/// The size of one snapshot chunk, stored as one row. It is small enough not to delay appends for long.
const CHUNK_BYTES: u64 = 1 << 20;

/// A callback that checks whether long-running work may continue.
pub type ContinueCheck<'a> = &'a dyn Fn() -> Result<(), ReplicaError>;

/// A row of `tally_snapshot`.
pub struct Snapshot {
    id: Vec<u8>,
    pub seq: u64,
    bytes: u64,
}

impl Snapshot {
    fn chunks(&self) -> u64 {
        self.bytes.div_ceil(CHUNK_BYTES)
    }

    fn context(&self, chunk: u64) -> Vec<u8> {
        [b"tally/v1/snapshot", &self.id[..], &self.seq.to_be_bytes(), &self.bytes.to_be_bytes(), &chunk.to_be_bytes()]
            .concat()
    }
}

/// A private directory for one copy of the store. It is deleted on drop. Leftovers from a crash are deleted on
/// creation.
pub struct ScratchDir(PathBuf);

impl ScratchDir {
    pub fn new(replica: &Replica, name: &str) -> Result<Self, ReplicaError> {
        let dir = replica.settings.dir.join(name);
        let _nothing_there = std::fs::remove_dir_all(&dir);
        DirBuilder::new().mode(0o700).create(&dir).map_err(file_error(&dir))?;
        Ok(Self(dir))
    }

    pub fn file(&self) -> PathBuf {
        self.0.join("copy.db")
    }

    pub fn open(&self) -> Result<SqliteStore, ReplicaError> {
        Ok(SqliteStore::open_with(&self.file(), &Options { replica: true, ..Options::default() })?)
    }
}

impl Drop for ScratchDir {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_dir_all(&self.0) {
            tracing::warn!(%error, dir = %self.0.display(), "cannot remove a temporary copy of the store; delete it manually");
        }
    }
}

pub fn file_error(path: &Path) -> impl Fn(std::io::Error) -> ReplicaError {
    |source| ReplicaError::File { path: path.to_owned(), source }
}

/// The journal position of a replica's copy.
pub fn position(store: &SqliteStore) -> Result<Position, ReplicaError> {
    match store.replication_status()? {
        ReplicationStatus::Replica(position) => Ok(position),
        ReplicationStatus::Empty | ReplicationStatus::Standalone => Err(ReplicaError::StandaloneStore),
    }
}

pub fn newest(session: &mut Session) -> Result<Option<Snapshot>, ReplicaError> {
    let row =
        session.rows("SELECT id, seq, bytes FROM tally_snapshot ORDER BY seq DESC, made DESC LIMIT 1", &[])?.pop();
    row.map(|row| Ok(Snapshot { id: row.try_get(0)?, seq: lease::number(&row, 1)?, bytes: lease::number(&row, 2)? }))
        .transpose()
}

/// Decides when to store a snapshot and to delete old entries.
///
/// A snapshot is due when the journal has grown enough. Erased secrets must also leave the database within two days. A
/// snapshot that is a day old is therefore replaced if a later entry has erased any, and the entries before it go.
#[derive(Default)]
pub struct Schedule {
    /// The entries up to this one are deleted.
    pruned: u64,
    /// No entry between the snapshot and this one erases a secret.
    examined: u64,
}

impl Schedule {
    /// Deletes the entries that have expired, and returns whether a snapshot is due.
    pub fn advance(
        &mut self,
        session: &mut Session,
        replica: &Replica,
        term: Term,
        may_continue: ContinueCheck<'_>,
    ) -> Result<bool, ReplicaError> {
        let sql = concat!(
            "SELECT s.made > clock_timestamp() - interval '1 day', s.seq, o.head FROM tally_snapshot s, tally_owner o
             WHERE o.written - s.written < greatest(s.bytes, $1) AND ",
            current_row!()
        );
        let Some(row) = session.rows(sql, &[&replica.settings.snapshot_after.cast_signed()])?.pop() else {
            return Ok(true);
        };
        let is_recent = row.try_get::<_, bool>(0)?;
        let seq = lease::number(&row, 1)?;
        let head = lease::number(&row, 2)?;
        if is_recent {
            return Ok(false);
        }
        self.examined = self.examined.max(seq);
        if self.pruned < seq {
            journal::prune(session, term, seq, may_continue)?;
            self.pruned = seq;
        }
        while self.examined < head {
            may_continue()?;
            let entries = match journal::read(session, &replica.key, self.examined, head) {
                Err(ReplicaError::Damaged { .. }) => Vec::new(),
                entries => entries?,
            };
            // A snapshot also repairs a journal in which an entry is missing or damaged.
            if entries.is_empty() || entries.iter().any(Entry::may_erase_secrets) {
                return Ok(true);
            }
            self.examined += entries.len() as u64;
        }
        Ok(false)
    }
}

/// Stores the replica's copy as the newest snapshot, and deletes the data that this makes obsolete. If the copy is
/// ahead of the journal, the journal's head advances to it.
pub fn create(
    session: &mut Session,
    replica: &Replica,
    term: Term,
    may_continue: ContinueCheck<'_>,
) -> Result<(), ReplicaError> {
    let scratch = ScratchDir::new(replica, "snapshot-out")?;
    let path = scratch.file();
    replica.store.save_copy(&path)?;
    let position = position(&scratch.open()?)?;
    let mut file = File::open(&path).map_err(file_error(&path))?;
    let bytes = file.metadata().map_err(file_error(&path))?.len();
    let new = Snapshot { id: fresh_id()?.to_vec(), seq: position.seq, bytes };
    let previous = newest(session)?;
    delete_orphaned_chunks(session, term)?;
    for number in 0..new.chunks() {
        may_continue()?;
        let mut chunk = Vec::new();
        (&mut file).take(CHUNK_BYTES).read_to_end(&mut chunk).map_err(file_error(&path))?;
        let sealed = replica.key.seal(&new.context(number), chunk)?;
        let sql = "INSERT INTO tally_piece (snapshot, number, sealed) VALUES ($1, $2, $3)";
        session.rows_sized(sealed.len(), sql, &[&new.id, &number.cast_signed(), &sealed])?;
    }
    // Read the snapshot back before deleting anything that it replaces.
    (0..new.chunks())
        .try_for_each(|number| may_continue().and_then(|()| read_chunk(session, replica, &new, number).map(drop)))?;
    publish(session, &new, position, term)?;
    tracing::info!(entry = new.seq, bytes, "a snapshot of the store is in the database");
    // Keep the entries since the previous snapshot, for followers that are slightly behind.
    journal::prune(session, term, previous.map_or(0, |previous| previous.seq), may_continue)?;
    delete_orphaned_chunks(session, term)
}

fn publish(session: &mut Session, new: &Snapshot, position: Position, term: Term) -> Result<(), ReplicaError> {
    let sql = concat!(
        "WITH owner AS (
             UPDATE tally_owner SET head = greatest(head, $3),
                 head_term = CASE WHEN head < $3 THEN $4 ELSE head_term END
             WHERE term = $1 AND (SELECT count(*) FROM tally_piece WHERE snapshot = $2) = $6 AND ",
        current_row!(),
        " RETURNING written
         ), older AS (DELETE FROM tally_snapshot WHERE EXISTS (SELECT FROM owner))
         INSERT INTO tally_snapshot SELECT $2, $3, $5, written, clock_timestamp() FROM owner RETURNING seq"
    );
    let seq = new.seq.cast_signed();
    let bytes = new.bytes.cast_signed();
    let chunks = new.chunks().cast_signed();
    match session.changes_rows(sql, &[&&term.0[..], &new.id, &seq, &&position.term.0[..], &bytes, &chunks])? {
        true => Ok(()),
        false => {
            Err(ReplicaError::Unreachable { cause: "the lease or a part of the snapshot was lost meanwhile".into() })
        }
    }
}

/// Deletes the chunks of replaced or unfinished snapshots in batches, unless the term is over.
fn delete_orphaned_chunks(session: &mut Session, term: Term) -> Result<(), ReplicaError> {
    let sql = concat!(
        "DELETE FROM tally_piece WHERE (snapshot, number) IN (
             SELECT snapshot, number FROM tally_piece WHERE snapshot NOT IN (SELECT id FROM tally_snapshot) LIMIT 16
         ) AND EXISTS (SELECT FROM tally_owner WHERE term = $1 AND ",
        current_row!(),
        ") RETURNING number"
    );
    while session.changes_rows(sql, &[&&term.0[..]])? {}
    Ok(())
}

/// Writes a snapshot to the scratch folder's file.
pub fn fetch(
    session: &mut Session,
    replica: &Replica,
    snapshot: &Snapshot,
    to: &ScratchDir,
) -> Result<(), ReplicaError> {
    let path = to.file();
    let mut file = File::create(&path).map_err(file_error(&path))?;
    (0..snapshot.chunks())
        .try_for_each(|n| file.write_all(&read_chunk(session, replica, snapshot, n)?).map_err(file_error(&path)))
}

fn read_chunk(
    session: &mut Session,
    replica: &Replica,
    snapshot: &Snapshot,
    number: u64,
) -> Result<Vec<u8>, ReplicaError> {
    let sql = "SELECT sealed FROM tally_piece WHERE snapshot = $1 AND number = $2";
    let plain = match session.rows_sized(CHUNK_BYTES as usize, sql, &[&snapshot.id, &number.cast_signed()])?.pop() {
        Some(row) => replica.key.open(&snapshot.context(number), row.try_get(0)?),
        // Chunks are deleted only after their snapshot, so one that is still listed has lost this chunk.
        None if newest(session)?.is_some_and(|listed| listed.id == snapshot.id) => None,
        None => return Err(ReplicaError::Unreachable { cause: "a snapshot was replaced while it was read".into() }),
    };
    plain.ok_or_else(|| ReplicaError::Damaged { what: format!("chunk {number} of the snapshot") })
}
