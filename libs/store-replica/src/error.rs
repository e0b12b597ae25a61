//! Errors that stop a replica, with messages for its operator.

use crate::{Loss, Weakness};
use std::path::PathBuf;
use tally_domain::ports::store::StoreError;

/// Why a replica cannot continue.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages say it")]
pub enum ReplicaError {
    // The parser's own message may quote a part of the password.
    #[error(
        "it is no address of a database: expected postgresql://USER:PASSWORD@HOST:PORT/DATABASE, with special characters \
         written as %XX. `sslrootcert` and `sslmode=verify-full` do not belong in it: `ca` under [store] does both"
    )]
    Url,
    #[error(
        "the database is on another machine, or asks for TLS: name its authority's certificate as `ca` under [store]"
    )]
    NeedsTls,
    #[error("PostgreSQL does not answer: {cause}")]
    Unreachable { cause: String },
    #[error("PostgreSQL cannot be used: {cause}; check the database, and `url_file` and `ca` under [store]")]
    Refused { cause: String },
    #[error("PostgreSQL could lose what this node has signed: {0}")]
    Weak(Weakness),
    #[error("the database has no store; at one replica run: tallyd --config node.toml --store-to postgres")]
    NoJournal,
    #[error("the store's move to this database was cut off; at {by} run `tallyd --store-to postgres` again")]
    Moving { by: String },
    #[error(
        "the store has moved out of this database, and is now the one in `data_dir` of {to}; this replica's copy is outdated"
    )]
    MovedOut { to: String },
    #[error(
        "the store has moved out of the database, into this `data_dir`: remove [store] from the configuration. If that move was \
         cut off, run `tallyd --store-to sqlite` again first"
    )]
    MovedHere,
    #[error("the database has this node's store already; start the node, or name another database")]
    MovedIn,
    #[error("the database belongs to {node}; each node needs one of its own")]
    OtherNode { node: String },
    #[error("the database's tables have layout {layout}, which this program does not know; run a newer one")]
    Layout { layout: i32 },
    #[error("a newer program has migrated the store; update this replica")]
    TooOld,
    #[error("the journal was made anew, with another key; start this replica again")]
    OtherKey,
    #[error(
        "`data_dir` has a store of its own. Move it with `tallyd --store-to postgres`; if the node's store is in the database \
         already, give this replica an empty `data_dir`"
    )]
    OwnStore,
    #[error("`data_dir` has a store of its own, which is in no database; remove [store] from the configuration")]
    NotMoved,
    #[error(
        "this replica's copy has entry {seq}, and the database has gone on without it: there are two histories. Keep this data \
         directory, and read \"Two histories\" in docs/operate/replicas.md"
    )]
    TwoHistories { seq: u64 },
    #[error("{holder} is the node's owner; stop all replicas first")]
    Held { holder: String },
    #[error("the database has lost entries that {replica} has; start that replica, which gives them back")]
    Longer { replica: String },
    #[error("the database lacks {what}, or somebody has changed it")]
    Damaged { what: String },
    #[error("table {table} is not the same after the move; the store stays where it was")]
    Differs { table: String },
    #[error("this replica is no longer the owner: {0}")]
    Lost(Loss),
    #[error("{}: {source}", path.display())]
    File { path: PathBuf, source: std::io::Error },
    #[error("the system gives no {what}")]
    System { what: &'static str },
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl ReplicaError {
    /// Whether the cause is in the database, where it may be fixed while this replica waits.
    pub fn is_of_database(&self) -> bool {
        matches!(
            self,
            Self::Unreachable { .. } | Self::Refused { .. } | Self::Weak(_) | Self::NoJournal | Self::Moving { .. }
        )
    }
}
