//! The state file. It is an SQLite database that is always inside a transaction, so whatever was not committed is
//! discarded when the audit ends or is killed.

use crate::error::{AuditError, storage_error};
use crate::{Observer, TrustedBundle};
use rusqlite::{Connection, ErrorCode, OpenFlags, OptionalExtension as _, params};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use tally_audit_verify::verify::{Row, STATE_VERSION, StateError, Storage};
use tally_domain::Digest;
use tally_domain::digest::TaggedHash;

/// Marks the file as a state of `tally audit verify`.
const APPLICATION_ID: i32 = i32::from_be_bytes(*b"TAUD");

/// SQLite's page cache. It holds the upper levels of the index, and the operating system caches the rest.
const PAGE_CACHE_KIB: i32 = 16 * 1024;

/// The file system types of tmpfs and ramfs on Linux. A file there would take as much memory as it has bytes.
const MEMORY_FILE_SYSTEMS: [i128; 2] = [0x0102_1994, 0x8584_58f6];

/// `item` has row IDs, so that new values are appended and only the small index is written at random places.
/// Later versions read `head`, `audit.verifier` and `audit.trusted`, so those must keep their form.
const SCHEMA: &str = "
    CREATE TABLE audit (verifier TEXT NOT NULL, trusted TEXT NOT NULL, first BLOB, is_trusted_active INTEGER NOT NULL);
    CREATE TABLE head (node TEXT NOT NULL, identity TEXT NOT NULL, size INTEGER NOT NULL, root BLOB NOT NULL);
    CREATE TABLE item (key BLOB NOT NULL UNIQUE, value BLOB NOT NULL, checksum BLOB NOT NULL);
    CREATE TABLE envelope (hash BLOB NOT NULL UNIQUE, bytes BLOB NOT NULL);
    CREATE TABLE candidate (hash BLOB NOT NULL UNIQUE, digest BLOB NOT NULL, previous BLOB, version BLOB NOT NULL,
        size INTEGER NOT NULL, is_checked INTEGER NOT NULL);
    CREATE INDEX candidate_digest ON candidate (digest);
    CREATE INDEX candidate_order ON candidate (is_checked, version, hash);
    CREATE TABLE bundle (digest BLOB NOT NULL UNIQUE, hash BLOB NOT NULL, is_restrictive INTEGER NOT NULL);
";

pub(crate) struct Database(pub(crate) Connection);

/// The longest log of a machine for which the state has seen a valid checkpoint.
pub(crate) struct Head {
    pub(crate) node: String,
    pub(crate) identity: String,
    pub(crate) size: u64,
    pub(crate) root: Digest,
}

impl Database {
    /// Opens or creates the auditor's state file, and locks it.
    pub(crate) fn open(path: &Path, trusted: &TrustedBundle) -> Result<Self, AuditError> {
        let refused = |why: String| AuditError::Refused { path: path.to_owned(), why };
        // The state is as confidential as the logs. An existing file is not opened here, because closing it would
        // release the process's locks on it.
        if let Err(error) = std::fs::File::options().write(true).create_new(true).mode(0o600).open(path)
            && error.kind() != std::io::ErrorKind::AlreadyExists
        {
            return Err(refused(error.to_string()));
        }
        let foreign = || refused("it is another kind of file; pass the name of a new file".into());
        let db = Self::connect(path, "PRAGMA synchronous = FULL").map_err(|error| match error.sqlite_error_code() {
            Some(ErrorCode::DatabaseBusy) => refused("another audit is using it".into()),
            Some(ErrorCode::NotADatabase) => foreign(),
            Some(ErrorCode::DatabaseCorrupt) => StateError::Damaged.into(),
            _ => refused(error.to_string()),
        })?;
        let number = |sql| db.0.query_row(sql, [], |row| row.get::<_, i32>(0));
        match (number("PRAGMA application_id")?, number("SELECT count(*) FROM sqlite_schema")?) {
            (0, 0) => db.create(trusted)?,
            (APPLICATION_ID, _) => {}
            _ => return Err(foreign()),
        }
        let text = |sql| db.0.query_row(sql, [], |row| row.get::<_, String>(0));
        let current = verifier_version();
        // A later version may remember more than this one knows to keep.
        if let Some(saved) = db.other_version()?.filter(|saved| !is_earlier(saved, &current)) {
            return Err(refused(format!(
                "it was written by version {saved:?}, and this is {current:?}; use that version or a later one, or \
                 pass a new file to run a full audit"
            )));
        }
        let saved = text("SELECT trusted FROM audit")?;
        let current = trusted.to_string();
        if saved != current {
            return Err(refused(format!(
                "it was made with {saved:?}, but --bundle is {current:?}; pass the same bundle as before, or a new file"
            )));
        }
        Ok(db)
    }

    /// Creates a state that has no name, and so disappears with the process. It goes into the first of `directories`
    /// that is writable and on a disk.
    pub(crate) fn temporary(
        mut directories: Vec<PathBuf>,
        trusted: &TrustedBundle,
        observer: &dyn Observer,
    ) -> Result<Self, AuditError> {
        directories.sort_by_key(|directory| is_in_memory(directory));
        let create = |directory| tempfile::Builder::new().prefix(".tally-audit-").tempfile_in(directory).ok();
        let path = directories.iter().find_map(create).map(tempfile::NamedTempFile::into_temp_path);
        let path = path.ok_or_else(|| storage_error("no directory for temporary files is writable"))?;
        if is_in_memory(&path) {
            observer.note("temporary files are kept in memory here; for long logs, set TMPDIR to a directory on disk");
        }
        let db = Self::connect(&path, "PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF")?;
        db.create(trusted)?;
        Ok(db)
    }

    fn connect(path: &Path, durability: &str) -> rusqlite::Result<Self> {
        // With the prefix, names such as `:memory:` and `file:x` are ordinary files.
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let connection = Connection::open_with_flags(Path::new(".").join(path), flags)?;
        connection.busy_timeout(std::time::Duration::ZERO)?;
        connection.execute_batch(&format!("PRAGMA locking_mode = EXCLUSIVE; {durability}; BEGIN EXCLUSIVE"))?;
        Ok(Self(connection))
    }

    fn create(&self, trusted: &TrustedBundle) -> rusqlite::Result<()> {
        self.0.execute_batch(&format!("PRAGMA application_id = {APPLICATION_ID}; {SCHEMA}"))?;
        self.0.execute("INSERT INTO audit VALUES (?, ?, NULL, 0)", [verifier_version(), trusted.to_string()]).map(drop)
    }

    /// The version that wrote the state, unless it is this one.
    pub(crate) fn other_version(&self) -> rusqlite::Result<Option<String>> {
        let saved: String = self.0.query_row("SELECT verifier FROM audit", [], |row| row.get(0))?;
        Ok((saved != verifier_version()).then_some(saved))
    }

    /// Replaces the state of an earlier version with one that has only its heads. The next commit must come after the
    /// bundles of all entries were collected, because a resumed audit looks for bundles only beyond the heads.
    pub(crate) fn keep_only_heads(&self, trusted: &TrustedBundle) -> rusqlite::Result<()> {
        const TABLE: &str = r#"SELECT format('"%w"', name) FROM sqlite_schema
                               WHERE type = 'table' AND name NOT GLOB 'sqlite_*'"#;
        let heads = self.heads()?;
        while let Some(table) = self.0.query_row(TABLE, [], |row| row.get::<_, String>(0)).optional()? {
            self.0.execute_batch(&format!("DROP TABLE {table}"))?;
        }
        self.create(trusted)?;
        self.set_heads(&heads)
    }

    /// Enlarges the page cache. It is small until the bundles are verified, which takes the most memory.
    pub(crate) fn enlarge_cache(&self) -> rusqlite::Result<()> {
        self.0.pragma_update(None, "cache_size", -PAGE_CACHE_KIB)
    }

    pub(crate) fn commit(&self) -> rusqlite::Result<()> {
        self.0.execute_batch("COMMIT; BEGIN EXCLUSIVE")
    }

    /// Forgets which entries have been verified. The heads and bundles stay.
    pub(crate) fn clear_items(&self) -> rusqlite::Result<()> {
        self.0.execute_batch("DELETE FROM item")
    }

    pub(crate) fn heads(&self) -> rusqlite::Result<Vec<Head>> {
        let mut select = self.0.prepare("SELECT node, identity, size, root FROM head ORDER BY rowid")?;
        let heads = select.query_map([], |row| {
            let size = row.get::<_, i64>(2)?.cast_unsigned();
            Ok(Head { node: row.get(0)?, identity: row.get(1)?, size, root: Digest(row.get(3)?) })
        })?;
        heads.collect()
    }

    pub(crate) fn set_heads(&self, heads: &[Head]) -> rusqlite::Result<()> {
        self.0.execute_batch("DELETE FROM head")?;
        for Head { node, identity, size, root } in heads.iter().filter(|head| head.size > 0) {
            self.0
                .execute("INSERT INTO head VALUES (?, ?, ?, ?)", params![node, identity, size.cast_signed(), root.0])?;
        }
        Ok(())
    }

    fn item(&self, sql: &str, key: &[u8]) -> Result<Option<Row>, StateError> {
        let mut select = self.0.prepare_cached(sql).map_err(storage_error)?;
        let found = select.query_row([key], |row| <(Vec<u8>, Vec<u8>, [u8; 4])>::try_from(row));
        match found.optional().map_err(storage_error)? {
            Some((key, value, stored)) if stored == checksum(&key, &value) => Ok(Some((key, value))),
            Some(_) => Err(StateError::Damaged),
            None => Ok(None),
        }
    }
}

impl Storage for Database {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StateError> {
        Ok(self.item("SELECT key, value, checksum FROM item WHERE key = ?", key)?.map(|(_, value)| value))
    }

    fn set(&self, key: &[u8], value: Option<&[u8]>) -> Result<(), StateError> {
        const UPSERT: &str = "INSERT INTO item VALUES (?1, ?2, ?3) ON CONFLICT DO UPDATE SET value = ?2, checksum = ?3";
        let run = || match value {
            Some(value) => self.0.prepare_cached(UPSERT)?.execute(params![key, value, checksum(key, value)]),
            None => self.0.prepare_cached("DELETE FROM item WHERE key = ?")?.execute([key]),
        };
        run().map(drop).map_err(storage_error)
    }

    fn first_from(&self, from: &[u8]) -> Result<Option<Row>, StateError> {
        self.item("SELECT key, value, checksum FROM item WHERE key >= ? ORDER BY key LIMIT 1", from)
    }
}

/// Detects accidental damage, which could otherwise accuse a node. It is no defence against a forged state.
fn checksum(key: &[u8], value: &[u8]) -> [u8; 4] {
    let [a, b, c, d, ..] = TaggedHash::new("item").field(key).field(value).finish().0;
    [a, b, c, d]
}

fn verifier_version() -> String {
    format!("{}/{STATE_VERSION}", env!("CARGO_PKG_VERSION"))
}

/// Compares two values of [`verifier_version`]. Text of another form is not earlier.
fn is_earlier(saved: &str, current: &str) -> bool {
    let numbers = |version: &str| -> Option<[u32; 4]> {
        let numbers: Option<Vec<u32>> = version.split(['.', '/']).map(|part| part.parse().ok()).collect();
        numbers?.try_into().ok()
    };
    numbers(saved).zip(numbers(current)).is_some_and(|(saved, current)| saved < current)
}

fn is_in_memory(path: &Path) -> bool {
    rustix::fs::statfs(path).is_ok_and(|status| MEMORY_FILE_SYSTEMS.contains(&i128::from(status.f_type)))
}
