//! The values that the follower gives to its program.

use rusqlite::Connection;
use tally_chains::Wallet;
use tally_domain::{DerivationPath, Digest, Intent, KeyName, Tenant, UnixMillis};

/// A key that the configuration names, with its record from the logs.
#[derive(Debug, Clone)]
pub struct WatchedKey {
    pub name: KeyName,
    pub tenant: Tenant,
    /// The root public key, from which addresses are derived. `None` for a key that no chain can use.
    pub wallet: Option<Wallet>,
    /// Whether it was imported, or recovered from an earlier cluster. It may then have signed elsewhere.
    pub is_from_outside: bool,
}

/// The row of a request in the table `requests`. Later rows have higher numbers, so a reader can keep its position.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestRow(pub i64);

/// A request that the logs prove to be signed, or that a node has released a partial signature for.
#[derive(Debug, Clone)]
pub struct SignedRequest {
    /// Its place in the order of reading.
    pub row: RequestRow,
    /// The client's intent, with any detached content attached.
    pub intent: Intent,
    /// The time in the first log that showed it, on that node's word.
    pub signed_at: UnixMillis,
    /// Each digest that was signed, with the path of the child key that signed it.
    pub digests: Vec<(DerivationPath, Digest)>,
}

/// Whether the logs that were just read must contain every signature that the cluster has made with a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Completeness {
    /// They must.
    Complete,
    /// They may lack a signature.
    Incomplete {
        /// Names the nodes whose logs are missing.
        reason: String,
    },
}

/// A reason why a part of the result is unknown in this pass, such as an endpoint that lags.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Doubt {
    /// The chain, node or account. It stays the same while the cause lasts, so that one alert is sent.
    pub subject: String,
    /// The cause in words.
    pub detail: String,
}

/// Stores what its program needs of an observation. It runs in the follower's transaction, so a crash loses none.
pub type Observer = fn(&Connection, Observation) -> anyhow::Result<()>;

/// Something that the follower's own tables do not keep.
pub enum Observation {
    /// A request was signed under the bundle with this digest.
    Signed(RequestRow, Digest),
    /// A log fails a check. Later reads may repeat this.
    Fault {
        /// Identifies the fault, also after a restart.
        subject: String,
        /// The watched keys that it concerns.
        keys: Vec<KeyName>,
        /// The fault in words.
        detail: String,
    },
}
