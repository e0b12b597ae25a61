//! Errors that stop a replica, with messages for its operator.
//!
//! Here, the store is a replica's local SQLite file, and the database is the PostgreSQL database that all replicas of a
//! node share. The journal is the ordered log of the store's changes in that database. The lease is the time-limited
//! right to be the owner.

use crate::{DurabilityRisk, LeaseLoss};
use std::path::PathBuf;
use tally_ports::store::StoreError;

/// Why a replica cannot continue.
#[derive(Debug, thiserror::Error)]
pub enum ReplicaError {
    // The parser's own message may quote a part of the password.
    #[error(
        "it is not a valid database URL: expected postgresql://USER:PASSWORD@HOST:PORT/DATABASE, with special \
         characters encoded as %XX. Omit `sslrootcert` and `sslmode=verify-full`: `ca` under [store] replaces both"
    )]
    Url,
    #[error(
        "the database is on another machine or requires TLS: set `ca` under [store] to the certificate of its \
         certificate authority"
    )]
    NeedsTls,
    #[error("PostgreSQL does not answer: {cause}")]
    Unreachable { cause: String },
    #[error("PostgreSQL cannot be used: {cause}; check the database, and `url_file` and `ca` under [store]")]
    Refused { cause: String },
    #[error(
        "the database URL leads to a connection pooler, such as PgBouncer, that shares server sessions between \
         connections; put PostgreSQL's own host and port into `url_file` under [store]"
    )]
    Pooler,
    #[error("PostgreSQL could lose data that this node has signed: {0}")]
    NotDurable(DurabilityRisk),
    #[error(
        "the database has no store. Check that `url_file` under [store] names the same database as on the other \
         replicas, and that any restore of it has finished. Only if the store was never moved there, run `tallyd \
         --store-to postgres` where the store is. For a lost database, see docs/operate/replicas.md"
    )]
    NoJournal,
    #[error(
        "the store was not moved: `data_dir` has a replica's copy, which ends at journal entry {seq}. Check that \
         `url_file` under [store] names the node's database: a second one would give the node two owners. If the \
         database is lost for good, stop all replicas, run this command on each, and add --database-lost on the one \
         with the highest entry, normally the last owner. Requests and cards after that entry are lost"
    )]
    ReplicaCopy { seq: u64 },
    #[error(
        "the store was not moved: --database-lost needs a replica's copy, and `data_dir` has none. Check `data_dir`, \
         or run the command on the last owner"
    )]
    NoReplicaCopy,
    #[error(
        "{by} has not finished moving the store to this database. Wait for it; if the move was interrupted, run \
         `tallyd --store-to postgres` again there"
    )]
    Moving { by: String },
    #[error(
        "the store was moved out of this database, so this replica's copy is outdated; the current store is the one \
         in `data_dir` of {to}"
    )]
    MovedOut { to: String },
    #[error(
        "the store was moved from the database into this `data_dir`: remove [store] from the configuration. If the \
         move was interrupted, first run `tallyd --store-to sqlite` again"
    )]
    MovedHere,
    #[error("the database already contains this node's store; start the node")]
    MovedIn,
    #[error("the database belongs to {node}; each node needs one of its own")]
    OtherNode { node: String },
    #[error("the database has schema version {layout}, which this program does not support; upgrade the program")]
    Layout { layout: i32 },
    #[error("a newer version of this program has migrated the store; upgrade this replica")]
    TooOld,
    #[error("the journal was recreated with another key; start this replica again")]
    OtherKey,
    #[error(
        "`data_dir` contains a standalone store, but the database has this node's store too. Check `data_dir`, and \
         `url_file` under [store]. If the database's store is the current one, keep this directory, and give this \
         replica an empty `data_dir`"
    )]
    StandaloneStore,
    #[error("`data_dir` contains a standalone store that is not in PostgreSQL; remove [store] from the configuration")]
    NotMoved,
    #[error(
        "this replica and the database have diverged: the replica has journal entry {seq}, but the database has \
         gone ahead without it. Keep this data directory, and read \"Two histories\" in docs/operate/replicas.md"
    )]
    Diverged { seq: u64 },
    #[error(
        "this replica's copy of the store differs from the owner's, so it does not take over. Keep this data \
         directory, and read \"Copies that differ\" in docs/operate/replicas.md"
    )]
    CopyDiffers,
    #[error("replica {holder} is currently the node's owner; stop all replicas first")]
    LeaseHeld { holder: String },
    #[error("the database has lost journal entries that {replica} still has; start that replica to restore them")]
    ReplicaAhead { replica: String },
    #[error(
        "the database is damaged: {what} is missing or was modified; keep every replica's data directory, and \
         see docs/operate/replicas.md"
    )]
    Damaged { what: String },
    #[error(
        "the store was not moved: table {table} differs between the SQLite file and its copy in PostgreSQL; the \
         store stays where it was, so leave the node's configuration as it was before the move"
    )]
    TableMismatch { table: String },
    #[error("this replica is no longer the owner: {0}")]
    LeaseLost(LeaseLoss),
    #[error("{}: {source}", path.display())]
    File { path: PathBuf, source: std::io::Error },
    #[error("a system resource is unavailable: {what}")]
    System { what: String },
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Waits(#[from] crate::TakeoverWait),
}

impl ReplicaError {
    /// Whether an outage or a failover of the database can cause this error, so that a starting replica should wait.
    pub fn may_be_outage(&self) -> bool {
        matches!(self, Self::Unreachable { .. } | Self::Refused { .. } | Self::NotDurable(DurabilityRisk::NoStandby))
    }

    /// Whether the cause is in the database, where it may be fixed while this replica waits.
    pub fn is_database_error(&self) -> bool {
        matches!(
            self,
            Self::Unreachable { .. }
                | Self::Refused { .. }
                | Self::NotDurable(_)
                | Self::NoJournal
                | Self::Moving { .. }
        )
    }
}
