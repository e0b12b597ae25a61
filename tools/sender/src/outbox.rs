//! The SQLite file. Any process queues and cancels payments. Only the holder of the lock changes anything else.

use crate::failpoint;
use crate::payment::{Payment, Progress, State, Terms, Transfer};
use crate::slot::{Slot, Version};
use alloy_primitives::{Address, B256};
use anyhow::Context as _;
use rusqlite::types::Type;
use rusqlite::{Connection, ErrorCode, OptionalExtension as _, Params, Row, Transaction, TransactionBehavior, params};
use serde::de::DeserializeOwned;
use serde_json::to_string;
use std::collections::BTreeMap;
use std::fs::{File, TryLockError};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::time::{Duration, Instant};
use tally_cli_support::clock::now;
use tally_cli_support::disk;
use tally_cli_support::output::UsageError;
use tally_domain::outcome::Progress as Outcome;
use tally_domain::{RequestId, UnixMillis};

/// Marks the file as an outbox of this format: "TSO1".
const APPLICATION_ID: i32 = 0x5453_4f31;

/// "TSO2" marks an outbox with rows that 0.3.0 would misread: it would pay a sweep from the treasury.
const EXTENDED_ID: i32 = 0x5453_4f32;

/// Such an outbox's identity ends with this, which stops a process of 0.3.0 that already has the file open.
const EXTENDED_OWNER: &str = " under release 0.4.0 or later";

/// Hundreds of processes may queue for one write each.
const BUSY_TIMEOUT: Duration = Duration::from_secs(60);

/// The pause before another try to set up a new file. SQLite does not wait for that lock by itself.
const SETUP_PAUSE: Duration = Duration::from_millis(20);

const SCHEMA: &str = "
    CREATE TABLE sender (identity TEXT NOT NULL, problem TEXT);
    CREATE TABLE payments (
        row INTEGER PRIMARY KEY, id TEXT NOT NULL UNIQUE, terms TEXT NOT NULL, transfer TEXT NOT NULL,
        is_cancelled INTEGER NOT NULL DEFAULT 0, stage TEXT NOT NULL, state TEXT NOT NULL, progress TEXT NOT NULL);
    CREATE INDEX payments_by_stage ON payments (stage, is_cancelled);
    CREATE TABLE slots (
        address TEXT NOT NULL, nonce INTEGER NOT NULL, is_open INTEGER NOT NULL, slot TEXT NOT NULL,
        PRIMARY KEY (address, nonce));
    CREATE INDEX open_slots ON slots (address) WHERE is_open;
    CREATE TABLE reports (
        request TEXT PRIMARY KEY, payment INTEGER, outcome TEXT NOT NULL, hash TEXT NOT NULL,
        at_ms INTEGER NOT NULL, due_ms INTEGER NOT NULL);";

pub(crate) struct Outbox {
    db: Connection,
    identity: String,
}

pub(crate) struct Write<'a>(Transaction<'a>);

/// What the driver needs to choose the next payments from a long queue.
pub(crate) struct Queued {
    pub(crate) row: i64,
    /// Whether it needs approval, or is about to end.
    pub(crate) is_aside: bool,
    pub(crate) is_cancelled: bool,
    pub(crate) from_path: Option<String>,
    pub(crate) is_for_sweep: bool,
    pub(crate) reason: Option<String>,
}

/// The unpaid payments with one kind, state and reason.
pub(crate) struct Unpaid {
    pub(crate) kind: String,
    pub(crate) state: String,
    pub(crate) reason: String,
    pub(crate) count: u32,
    pub(crate) open_since_ms: Option<i64>,
}

/// An outcome that not every node has received yet.
pub(crate) struct Report {
    pub(crate) request: RequestId,
    pub(crate) outcome: Outcome,
    pub(crate) hash: String,
    pub(crate) at: UnixMillis,
}

impl Outbox {
    /// Opens or creates the file. `identity` names the cluster, the key and the chain, which must be those of the
    /// file unless it is [unused](Self::is_unused).
    pub(crate) fn open(path: &Path, identity: &str) -> anyhow::Result<Self> {
        // Whoever reads a signed transaction can broadcast it. SQLite reports any other reason for a failure here.
        if File::options().write(true).create_new(true).mode(0o600).open(path).is_ok() {
            disk::sync_parent_dir(path)?;
        }
        let started = Instant::now();
        let opened = loop {
            match Self::set_up(path, identity) {
                Err(e)
                    if e.sqlite_error_code() == Some(ErrorCode::DatabaseBusy) && started.elapsed() < BUSY_TIMEOUT =>
                {
                    std::thread::sleep(SETUP_PAUSE);
                }
                opened => break opened,
            }
        };
        let unusable = |cause: String| UsageError(format!("cannot use {} as the outbox: {cause}", path.display()));
        let outbox = opened.map_err(|error| unusable(format!("{error}; check `state` in the configuration")))?;
        let outbox = outbox.ok_or_else(|| unusable("another program or version has written it".into()))?;
        outbox.check_owner()?;
        Ok(outbox)
    }

    /// Whether the outbox has never held a nonce, and has no open payment. Nothing then ties it to a key or a chain.
    pub(crate) fn is_unused(&self) -> anyhow::Result<bool> {
        let sql =
            "SELECT NOT EXISTS (SELECT 1 FROM slots) AND NOT EXISTS (SELECT 1 FROM payments WHERE stage != 'final')";
        Ok(self.db.query_row(sql, [], |row| row.get(0))?)
    }

    fn check_owner(&self) -> anyhow::Result<()> {
        let owner: String = self.db.query_row("SELECT identity FROM sender", [], |row| row.get(0))?;
        if owner.trim_end_matches(EXTENDED_OWNER) == self.identity || self.is_unused()? {
            return Ok(());
        }
        let path = self.db.path().unwrap_or_default();
        let identity = &self.identity;
        Err(UsageError(format!("the outbox {path} belongs to {owner}; give {identity} a `state` of its own")).into())
    }

    fn set_up(path: &Path, identity: &str) -> rusqlite::Result<Option<Self>> {
        let db = Connection::open(path)?;
        db.busy_timeout(BUSY_TIMEOUT)?;
        db.pragma_update(None, "synchronous", "FULL")?;
        let is_empty = || db.query_row("SELECT count(*) = 0 FROM sqlite_schema", [], |row| row.get::<_, bool>(0));
        if is_empty()? {
            db.pragma_update(None, "journal_mode", "WAL")?;
            let transaction = Transaction::new_unchecked(&db, TransactionBehavior::Immediate)?;
            if is_empty()? {
                db.execute_batch(SCHEMA)?;
                db.execute("INSERT INTO sender (identity) VALUES (?)", [identity])?;
                db.pragma_update(None, "application_id", APPLICATION_ID)?;
            }
            transaction.commit()?;
        }
        let application: i32 = db.pragma_query_value(None, "application_id", |row| row.get(0))?;
        Ok(matches!(application, APPLICATION_ID | EXTENDED_ID).then(|| Self { db, identity: identity.into() }))
    }

    /// Takes the lock that elects the driver, unless another process has it. Dropping the file releases it.
    pub(crate) fn try_lock(path: &Path) -> anyhow::Result<Option<File>> {
        Self::try_lock_file(path, ".lock")
    }

    /// Like [`Self::try_lock`], for the lock under which a sweeper plans and adds steps.
    pub(crate) fn try_lock_sweeps(path: &Path) -> anyhow::Result<Option<File>> {
        Self::try_lock_file(path, ".sweep.lock")
    }

    fn try_lock_file(path: &Path, suffix: &str) -> anyhow::Result<Option<File>> {
        let lock = || {
            // Two names of one outbox must lead to one lock.
            let path = disk::with_suffix(&path.canonicalize()?, suffix);
            let file = File::options().append(true).create(true).mode(0o600).open(path)?;
            match file.try_lock() {
                Ok(()) => Ok(Some(file)),
                Err(TryLockError::WouldBlock) => Ok(None),
                Err(TryLockError::Error(error)) => Err(error),
            }
        };
        lock().with_context(|| format!("cannot lock the outbox {}", path.display()))
    }

    /// Makes changes that are on disk together, or not at all. `name` is their failpoint.
    pub(crate) fn write(&self, name: &str, change: impl FnOnce(&Write) -> anyhow::Result<()>) -> anyhow::Result<()> {
        let advice = "cannot write to the outbox; check its disk";
        let write = Write(Transaction::new_unchecked(&self.db, TransactionBehavior::Immediate).context(advice)?);
        // Another process may have taken an unused outbox since it was opened.
        self.check_owner()?;
        let sql = "UPDATE sender SET identity = ?1 WHERE identity NOT IN (?1, ?1 || ?2)";
        write.execute(sql, [self.identity.as_str(), EXTENDED_OWNER]).context(advice)?;
        change(&write).context(advice)?;
        failpoint::crash_if_set(name, "before");
        write.0.commit().context(advice)?;
        failpoint::crash_if_set(name, "after");
        Ok(())
    }

    pub(crate) fn find(&self, id: &str) -> anyhow::Result<Option<Payment>> {
        Ok(self.payments("id = ?", [id])?.pop())
    }

    pub(crate) fn payment(&self, row: i64) -> anyhow::Result<Payment> {
        Ok(self.payments("row = ?", [row])?.pop().ok_or(rusqlite::Error::QueryReturnedNoRows)?)
    }

    /// The newest payments.
    pub(crate) fn list(&self, state: Option<State>, limit: u32) -> anyhow::Result<Vec<Payment>> {
        self.payments("?1 IS NULL OR state = ?1 ORDER BY row DESC LIMIT ?2", params![state.map(State::name), limit])
    }

    /// The number of payments in each state that has any.
    pub(crate) fn count_by_state(&self) -> anyhow::Result<BTreeMap<String, i64>> {
        let sql = "SELECT state, count(*) FROM payments GROUP BY state";
        Ok(self.rows(sql, [], |row| Ok((row.get(0)?, row.get(1)?)))?.into_iter().collect())
    }

    pub(crate) fn unpaid(&self) -> anyhow::Result<Vec<Unpaid>> {
        // A scrape must not read the whole history. Earlier releases can use a file with this index.
        self.db.execute_batch("CREATE INDEX IF NOT EXISTS unpaid ON payments (state) WHERE state != 'paid'")?;
        let sql = "SELECT ifnull(terms ->> 'kind', 'payment'), state, ifnull(progress ->> '$.notice.reason', ''),
            count(*), min(progress ->> 'added_ms') FILTER (WHERE stage != 'final')
            FROM payments INDEXED BY unpaid WHERE state != 'paid' GROUP BY 1, 2, 3";
        self.rows(sql, [], |row| {
            let (kind, state, reason, count, open_since_ms) = row.try_into()?;
            Ok(Unpaid { kind, state, reason, count, open_since_ms })
        })
    }

    /// The sweeps that are not final, and the gas that is not mined. A sweep need not wait until its gas is final.
    pub(crate) fn open_steps(&self) -> anyhow::Result<Vec<Payment>> {
        let is_step = "terms ->> 'kind' = 'sweep' OR (terms ->> 'kind' = 'gas' AND state != 'mined')";
        self.payments(&format!("stage IN ('main', 'aside', 'nonce') AND ({is_step})"), [])
    }

    /// The cancelled payments that hold a nonce.
    pub(crate) fn cancelled(&self) -> anyhow::Result<Vec<Payment>> {
        self.payments("stage = 'nonce' AND is_cancelled", [])
    }

    /// The open payments without a nonce.
    pub(crate) fn queue(&self) -> anyhow::Result<Vec<Queued>> {
        let sql = "SELECT row, stage = 'aside', is_cancelled, terms ->> 'from_path',
            ifnull(terms ->> 'kind' IN ('sweep', 'gas'), 0), progress ->> '$.notice.reason'
            FROM payments WHERE stage IN ('main', 'aside')";
        self.rows(sql, [], |row| {
            Ok(Queued {
                row: row.get(0)?,
                is_aside: row.get(1)?,
                is_cancelled: row.get(2)?,
                from_path: row.get(3)?,
                is_for_sweep: row.get(4)?,
                reason: row.get(5)?,
            })
        })
    }

    /// The payments whose IDs start with this text and a colon, oldest first.
    pub(crate) fn under(&self, prefix: &str) -> anyhow::Result<Vec<Payment>> {
        self.payments("id > ?1 || ':' AND id < ?1 || ';' ORDER BY row", [prefix])
    }

    /// Whether one payment, or every payment, is final, and a report of each outcome has been attempted.
    pub(crate) fn is_finished(&self, payment: Option<i64>) -> anyhow::Result<bool> {
        let sql = "SELECT NOT EXISTS (
                SELECT 1 FROM payments WHERE stage IN ('main', 'aside', 'nonce') AND (?1 IS NULL OR row = ?1)
            ) AND NOT EXISTS (SELECT 1 FROM reports WHERE due_ms = 0 AND (?1 IS NULL OR payment = ?1))";
        Ok(self.db.query_row(sql, [payment], |row| row.get(0))?)
    }

    pub(crate) fn open_slots(&self) -> anyhow::Result<Vec<Slot>> {
        self.rows("SELECT slot FROM slots WHERE is_open", [], |row| document(row, 0))
    }

    pub(crate) fn slot(&self, from: Address, nonce: u64) -> anyhow::Result<Option<Slot>> {
        let sql = "SELECT slot FROM slots WHERE address = ? AND nonce = ?";
        let key = from.to_string();
        Ok(self.db.query_row(sql, params![key, nonce.cast_signed()], |row| document(row, 0)).optional()?)
    }

    /// Whether this nonce or a later one is used for good.
    pub(crate) fn has_settled_since(&self, from: Address, nonce: u64) -> anyhow::Result<bool> {
        let sql = "SELECT EXISTS (SELECT 1 FROM slots WHERE address = ? AND nonce >= ? AND NOT is_open)";
        Ok(self.db.query_row(sql, params![from.to_string(), nonce.cast_signed()], |row| row.get(0))?)
    }

    /// The nonce after the highest one that the outbox has ever assigned.
    pub(crate) fn next_nonce(&self, from: Address) -> anyhow::Result<u64> {
        let sql = "SELECT max(nonce) FROM slots WHERE address = ?";
        let highest: Option<i64> = self.db.query_row(sql, [from.to_string()], |row| row.get(0))?;
        Ok(highest.map_or(0, |nonce| nonce.cast_unsigned().saturating_add(1)))
    }

    pub(crate) fn due_reports(&self, limit: u32) -> anyhow::Result<Vec<Report>> {
        let sql = "SELECT request, outcome, hash, at_ms FROM reports WHERE due_ms <= ? ORDER BY due_ms LIMIT ?";
        self.rows(sql, params![now().0.cast_signed(), limit], |row| {
            let invalid = |column| rusqlite::Error::InvalidColumnType(column, "reports".into(), Type::Text);
            Ok(Report {
                request: RequestId::from_hex(&row.get::<_, String>(0)?).ok_or_else(|| invalid(0))?,
                outcome: Outcome::parse(&row.get::<_, String>(1)?).ok_or_else(|| invalid(1))?,
                hash: row.get(2)?,
                at: UnixMillis(row.get::<_, i64>(3)?.cast_unsigned()),
            })
        })
    }

    /// What has held up the driver's last pass.
    pub(crate) fn problem(&self) -> anyhow::Result<Option<String>> {
        Ok(self.db.query_row("SELECT problem FROM sender", [], |row| row.get(0))?)
    }

    fn payments(&self, filter: &str, values: impl Params) -> anyhow::Result<Vec<Payment>> {
        let sql = format!("SELECT row, terms, transfer, is_cancelled, progress FROM payments WHERE {filter}");
        self.rows(&sql, values, |row| {
            let terms = document(row, 1)?;
            let transfer = document(row, 2)?;
            let progress = document(row, 4)?;
            Ok(Payment { row: row.get(0)?, terms, transfer, is_cancelled: row.get(3)?, progress })
        })
    }

    fn rows<T>(
        &self,
        sql: &str,
        values: impl Params,
        read: impl FnMut(&Row) -> rusqlite::Result<T>,
    ) -> anyhow::Result<Vec<T>> {
        let rows = self.db.prepare(sql).and_then(|mut statement| statement.query_map(values, read)?.collect());
        rows.context("cannot read the outbox; check its disk")
    }
}

impl Write<'_> {
    /// Adds a payment, unless its ID exists.
    pub(crate) fn add(&self, terms: &Terms, transfer: &Transfer) -> anyhow::Result<()> {
        if terms.from_path.is_some() || terms.to_path.is_some() || terms.budget_deadline_ms.is_some() {
            self.mark_extended()?;
        }
        let progress = just_added();
        self.execute(
            "INSERT INTO payments (id, terms, transfer, stage, state, progress) VALUES (?, ?, ?, 'main', 'queued', ?)
             ON CONFLICT (id) DO NOTHING",
            params![terms.id, to_string(terms)?, to_string(transfer)?, to_string(&progress)?],
        )
    }

    /// Like [`Self::add`], but also replaces a refused payment, which holds no nonce and can never land. Its series of
    /// request IDs continues.
    pub(crate) fn add_again(&self, terms: &Terms, transfer: &Transfer) -> anyhow::Result<()> {
        self.add(terms, transfer)?;
        self.execute(
            "UPDATE payments SET terms = ?, transfer = ?, stage = 'main', state = 'queued',
             progress = json_set(?, '$.intents', progress -> 'intents') WHERE id = ? AND state = 'refused'",
            params![to_string(terms)?, to_string(transfer)?, to_string(&just_added())?, terms.id],
        )
    }

    pub(crate) fn cancel(&self, id: &str) -> anyhow::Result<()> {
        self.execute("UPDATE payments SET is_cancelled = 1 WHERE id = ? AND stage != 'final'", [id])
    }

    pub(crate) fn payment(&self, Payment { row, progress, .. }: &Payment) -> anyhow::Result<()> {
        let stage = match progress {
            Progress { holds_nonce: true, .. } => "nonce",
            _ if progress.state.is_final() => "final",
            Progress { needs_approval: false, ending: None, .. } => "main",
            _ => "aside",
        };
        let sql = "UPDATE payments SET stage = ?, state = ?, progress = ? WHERE row = ?";
        self.execute(sql, params![stage, progress.state.name(), to_string(progress)?, row])
    }

    pub(crate) fn slot(&self, slot: &Slot) -> anyhow::Result<()> {
        if slot.gets_funding {
            self.mark_extended()?;
        }
        let (from, nonce) = slot.key();
        let sql = "INSERT OR REPLACE INTO slots VALUES (?, ?, 1, ?)";
        self.execute(sql, params![from.to_string(), nonce.cast_signed(), to_string(slot)?])
    }

    fn mark_extended(&self) -> anyhow::Result<()> {
        self.0.pragma_update(None, "application_id", EXTENDED_ID)?;
        self.execute("UPDATE sender SET identity = identity || ?1 WHERE NOT instr(identity, ?1)", [EXTENDED_OWNER])
    }

    /// Removes the slot with an address's highest nonce, which is then assigned again.
    pub(crate) fn release(&self, (from, nonce): (Address, u64)) -> anyhow::Result<()> {
        let sql = "DELETE FROM slots WHERE address = ? AND nonce = ?";
        self.execute(sql, params![from.to_string(), nonce.cast_signed()])
    }

    /// Stores a slot whose nonce is used for good.
    pub(crate) fn close(&self, slot: &Slot) -> anyhow::Result<()> {
        self.slot(slot)?;
        let (from, nonce) = slot.key();
        let sql = "UPDATE slots SET is_open = 0 WHERE address = ? AND nonce = ?";
        self.execute(sql, params![from.to_string(), nonce.cast_signed()])
    }

    /// Queues a report, in place of an earlier one for the same request.
    pub(crate) fn report(&self, version: &Version, outcome: Outcome, hash: B256) -> anyhow::Result<()> {
        let request = version.request_id().to_string();
        let at = now().0.cast_signed();
        let sql = "INSERT OR REPLACE INTO reports VALUES (?, ?, ?, ?, ?, 0)";
        self.execute(sql, params![request, version.payment, outcome.as_str(), hash.to_string(), at])
    }

    /// Removes a report, or postpones it.
    pub(crate) fn reported(&self, request: RequestId, again_at: Option<UnixMillis>) -> anyhow::Result<()> {
        let request = request.to_string();
        match again_at {
            None => self.execute("DELETE FROM reports WHERE request = ?", [request]),
            Some(at) => {
                self.execute("UPDATE reports SET due_ms = ? WHERE request = ?", params![at.0.cast_signed(), request])
            }
        }
    }

    pub(crate) fn problem(&self, problem: Option<&str>) -> anyhow::Result<()> {
        self.execute("UPDATE sender SET problem = ?", [problem])
    }

    fn execute(&self, sql: &str, values: impl Params) -> anyhow::Result<()> {
        self.0.execute(sql, values)?;
        Ok(())
    }
}

fn just_added() -> Progress {
    Progress { added_ms: Some(now().0), ..Progress::default() }
}

fn document<T: DeserializeOwned>(row: &Row, column: usize) -> rusqlite::Result<T> {
    serde_json::from_str(&row.get::<_, String>(column)?)
        .map_err(|error| rusqlite::Error::FromSqlConversionFailure(column, Type::Text, error.into()))
}
