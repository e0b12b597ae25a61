//! The row `tally_owner`: who may write, until when, and where the journal ends.
//!
//! Here, the store is a replica's local SQLite file, and the database is the PostgreSQL database that all replicas of a
//! node share. The journal is the ordered log of the store's changes in that database. The lease is the time-limited
//! right to be the owner. The listeners are opaque bytes that tell followers where the owner accepts connections. The
//! head is the journal's last entry.

use crate::database::Session;
use crate::{Replica, ReplicaError, Settings};
use std::ops::RangeInclusive;
use std::time::Duration;
use tally_store::replica::{Position, ReplicationStatus, Term};
use tokio_postgres::Row;

/// How long the lease lasts after the owner's last write. Including node startup, a takeover fits within 15 s.
pub const DEFAULT_LEASE: Duration = Duration::from_secs(10);

/// The leases that an operator may choose. The shortest survives one late renewal of an idle node. The longest is five
/// times a slow database failover.
pub const LEASE_RANGE: RangeInclusive<Duration> = Duration::from_secs(5)..=Duration::from_secs(600);

/// How long nobody takes over on a new server instance. Every running replica reconnects and reports within this time,
/// whatever its lease is.
pub const NEW_SERVER_WAIT: Duration = Duration::from_secs(10);

/// The version of `tables.sql`.
pub const LAYOUT: i32 = 1;

/// A condition that the only row of `tally_owner` always meets. It leads through the index to the row's newest
/// versions (see `tables.sql`). With `>=`, it still holds if a concurrent update has raised the key.
macro_rules! current_row {
    () => {
        "one >= (SELECT one FROM tally_owner ORDER BY one DESC LIMIT 1)"
    };
}
pub(crate) use current_row;

/// The server's timeline: the first eight digits of a WAL file's name. Sessions replace it with an empty text on a
/// server that withholds these functions.
macro_rules! timeline {
    () => {
        "left(pg_walfile_name(pg_current_wal_lsn()), 8)"
    };
}
pub(crate) use timeline;

/// Identifies a server instance. The value changes after a restart, a failover or a restore. It is compared as a
/// prefix, so that sessions with and without the timeline agree.
macro_rules! server {
    () => {
        concat!("(extract(epoch FROM pg_postmaster_start_time()) || ' ' || ", timeline!(), ")")
    };
}
pub(crate) use server;

/// Whether the row was written into another table, and so comes from a dump. The column `server` has four words: the
/// two of `server!`, the table's OID, and `owned`, `changed` or `restored@TIME`. 0.4.0 writes only the first two.
macro_rules! is_restored {
    () => {
        "(split_part(server, ' ', 3) NOT IN ('', tableoid::text))"
    };
}

macro_rules! is_new_server {
    () => {
        concat!("(NOT starts_with(server, ", server!(), ") OR ", is_restored!(), ")")
    };
}

/// Whether the store is in this database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// The store is being moved into the database.
    Moving,
    Ready,
    /// The store has been moved out.
    Moved,
}

/// The contents of the `tally_owner` row.
pub struct Lease {
    pub node: String,
    pub sealed_key: Vec<u8>,
    pub state: State,
    pub term: Option<Term>,
    pub holder: String,
    pub listeners: Vec<u8>,
    pub is_expired: bool,
    /// The time until it expires. The owner sets the end by the database's clock.
    pub left: Duration,
    /// The server has changed or restarted since [`record_server`].
    pub is_new_server: bool,
    /// No owner has reported to this database since it changed.
    pub awaits_owner: bool,
    pub head: Position,
}

impl Lease {
    pub fn check_node(&self, node: &str) -> Result<(), ReplicaError> {
        if self.node == node { Ok(()) } else { Err(ReplicaError::OtherNode { node: self.node.clone() }) }
    }

    /// Checks that this is the journal of `replica`, and in use.
    pub fn check(&self, replica: &Replica) -> Result<(), ReplicaError> {
        self.check_node(&replica.settings.node)?;
        match self.state {
            State::Moving => Err(ReplicaError::Moving { by: self.holder.clone() }),
            State::Moved
                if self.holder == replica.settings.address
                    || replica.store.replication_status()? == ReplicationStatus::Standalone =>
            {
                Err(ReplicaError::MovedHere)
            }
            State::Moved => Err(ReplicaError::MovedOut { to: self.holder.clone() }),
            State::Ready if self.sealed_key != replica.key.sealed => Err(ReplicaError::OtherKey),
            State::Ready => Ok(()),
        }
    }
}

pub fn read(session: &mut Session) -> Result<Lease, ReplicaError> {
    let sql = concat!(
        "SELECT layout, node, sealed_key, state, term, holder, listeners, until <= clock_timestamp(), ",
        is_new_server!(),
        ", head, head_term, greatest(extract(epoch FROM until - clock_timestamp()) * 1000, 0)::bigint,
         split_part(server, ' ', 4) NOT IN ('', 'owned')
         FROM tally_owner WHERE ",
        current_row!()
    );
    let row = session.rows(sql, &[])?.pop().ok_or(ReplicaError::NoJournal)?;
    let layout = row.try_get(0)?;
    if layout != LAYOUT {
        return Err(ReplicaError::Layout { layout });
    }
    Ok(Lease {
        node: row.try_get(1)?,
        sealed_key: row.try_get(2)?,
        state: match row.try_get(3)? {
            "ready" => State::Ready,
            "moved" => State::Moved,
            _ => State::Moving,
        },
        term: row.try_get::<_, Option<&[u8]>>(4)?.map(term).transpose()?,
        holder: row.try_get(5)?,
        listeners: row.try_get(6)?,
        is_expired: row.try_get(7)?,
        left: Duration::from_millis(number(&row, 11)?),
        is_new_server: row.try_get(8)?,
        awaits_owner: row.try_get(12)?,
        head: Position { seq: number(&row, 9)?, term: term(row.try_get(10)?)? },
    })
}

pub fn term(bytes: &[u8]) -> Result<Term, ReplicaError> {
    bytes.try_into().map(Term).map_err(|_| ReplicaError::Damaged { what: "a term".into() })
}

/// Reads a non-negative integer column.
pub fn number(row: &Row, column: usize) -> Result<u64, ReplicaError> {
    u64::try_from(row.try_get::<_, i64>(column)?).map_err(|_| ReplicaError::Damaged { what: "a number".into() })
}

/// Records a new server instance, which may have lost commits. Blocks takeover for [`NEW_SERVER_WAIT`], so that every
/// live replica can report the position of its copy. A running owner ends the search for the last owner.
pub fn record_server(session: &mut Session, is_owner: bool) -> Result<(), ReplicaError> {
    let sql = concat!(
        "UPDATE tally_owner SET server = ",
        server!(),
        " || ' ' || tableoid || ' ' || CASE WHEN $2 THEN 'owned' WHEN ",
        is_restored!(),
        " THEN 'restored@' || extract(epoch FROM (SELECT coalesce(max(seen), now()) FROM tally_replica))
         WHEN server LIKE '%@%' THEN split_part(server, ' ', 4) ELSE 'changed' END, until = CASE WHEN ",
        is_new_server!(),
        " THEN greatest(until, clock_timestamp() + make_interval(secs => $1)) ELSE until END WHERE (",
        is_new_server!(),
        " OR $2 AND server NOT LIKE '% owned') AND ",
        current_row!()
    );
    session.rows(sql, &[&NEW_SERVER_WAIT.as_secs_f64(), &is_owner]).map(drop)
}

/// Takes an expired lease, provided that the journal still ends at `head` and no replica is ahead of `local_position`.
pub fn take(
    session: &mut Session,
    settings: &Settings,
    (term, listeners): (Term, &[u8]),
    head: Position,
    local_position: Position,
) -> Result<bool, ReplicaError> {
    let sql = concat!(
        "UPDATE tally_owner SET term = $1, holder = $2, listeners = $3,
         until = clock_timestamp() + make_interval(secs => $7), server = ",
        server!(),
        " || ' ' || tableoid || ' owned' WHERE state = 'ready' AND until <= clock_timestamp() AND NOT ",
        is_new_server!(),
        " AND ",
        current_row!(),
        " AND head = $4 AND head_term = $5 AND NOT EXISTS (SELECT FROM tally_replica WHERE seq > $6) RETURNING one"
    );
    let holder = settings.address.as_str();
    let lease = settings.lease.as_secs_f64();
    let head_seq = head.seq.cast_signed();
    let local_position = local_position.seq.cast_signed();
    session
        .changes_rows(sql, &[&&term.0[..], &holder, &listeners, &head_seq, &&head.term.0[..], &local_position, &lease])
}

/// Renews the lease. If `head` is given, the journal must end there. A commit is confirmed only after all earlier ones,
/// so this also proves that the standby has `head`.
pub fn renew(session: &mut Session, term: Term, head: Option<u64>, lease: Duration) -> Result<bool, ReplicaError> {
    let sql = concat!(
        "UPDATE tally_owner SET until = clock_timestamp() + make_interval(secs => $3) WHERE ",
        current_row!(),
        " AND term = $1 AND head = coalesce($2, head) RETURNING one"
    );
    session.changes_rows(sql, &[&&term.0[..], &head.map(u64::cast_signed), &lease.as_secs_f64()])
}

/// Releases the lease, so that another replica can take over immediately.
pub fn release(session: &mut Session, term: Term) -> Result<(), ReplicaError> {
    let sql =
        concat!("UPDATE tally_owner SET term = NULL, until = clock_timestamp() WHERE term = $1 AND ", current_row!());
    session.rows(sql, &[&&term.0[..]]).map(drop)
}

/// The encryption context that binds the listeners to a term.
pub fn listeners_context(term: Term) -> Vec<u8> {
    [b"tally/v1/listeners", &term.0[..]].concat()
}
