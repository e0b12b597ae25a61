//! The interface of a chain. A pass calls the methods in their order here.
//!
//! The logs are read after `read_heads`, so that they name every path that the cluster has used up to those heads.
//! They are read again after `scan`, so that they contain every legitimate signature that the scan has seen.
//!
//! Each chain has its own thread and database connection. It must not keep a transaction open during a network call,
//! because that would block the other chains.

use crate::config::KeyOnChain;
use crate::declared::Plan;
use crate::deposits::Wait;
use crate::model::{Doubt, Unwatched, WatchedKey};
use rusqlite::Connection;
use std::collections::BTreeMap;
use tally_domain::balances::Balance;
use tally_domain::{DerivationPath, KeyName, UnixMillis};
use tally_policy::Bundle;

/// Whether a CAIP-2 name is that of an EVM chain. Only there can a balance fall without a transaction that shows it, so
/// only there does the verdict depend on the balances.
pub(crate) fn is_evm(chain: &str) -> bool {
    chain.starts_with("eip155:")
}

/// What a chain reads in one pass. It writes its results with the functions of [`crate::state`].
pub(crate) struct Pass<'a> {
    pub(crate) db: &'a Connection,
    /// The watched keys whose records the logs contain.
    pub(crate) keys: &'a [WatchedKey],
    /// The newest bundle that the logs have activated, for its assets.
    pub(crate) bundle: &'a Bundle,
}

/// One chain, with its endpoints. An error makes the chain's result unknown for this pass, and loses nothing.
pub(crate) trait Chain {
    /// The chain's CAIP-2 name.
    fn id(&self) -> &str;

    /// Checks which chain each endpoint serves, and reads its head.
    fn read_heads(&mut self) -> anyhow::Result<()>;

    /// Replaces the keys of the configuration, whose paths change with the bundle.
    fn set_keys(&mut self, keys: Vec<KeyOnChain>);

    /// Rewinds after a reorganisation, and scans a bounded number of blocks towards the heads. Records sightings.
    fn scan(&mut self, pass: &Pass<'_>) -> anyhow::Result<Scanned>;

    /// Records the settlements and findings that the scanned blocks and the logs now justify. `has_all_logs` says
    /// whether a key's logs are complete. Without them, a missing log entry justifies no finding.
    fn settle(&mut self, pass: &Pass<'_>, has_all_logs: &dyn Fn(&KeyName) -> bool) -> anyhow::Result<()>;

    /// The totals for each key and asset. `each` receives every address and asset with a balance above zero.
    ///
    /// This may be slow, so it is called on a second instance in another thread, after `set_keys` and `read_heads`
    /// only. The next scan checks the balances against the blocks.
    fn balances(&mut self, pass: &Pass<'_>, each: &mut dyn FnMut(AddressBalance)) -> anyhow::Result<Vec<Balance>>;

    /// Whether a scan has checked the balances that were read up to a block.
    fn are_balances_checked(&self, _db: &Connection, _block: u64) -> anyhow::Result<bool> {
        Ok(true)
    }

    /// What has been scanned. It makes no call, so it also works after an error.
    fn coverage(&self, pass: &Pass<'_>) -> anyhow::Result<Coverage>;
}

/// Whether a scan has reached the heads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scanned {
    All,
    /// It has, but earlier blocks are being scanned again.
    Heads {
        blocks_left: u64,
    },
    Part {
        blocks_left: u64,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AddressBalance {
    pub(crate) key: KeyName,
    pub(crate) path: DerivationPath,
    pub(crate) address: String,
    pub(crate) asset: String,
    /// In whole units.
    pub(crate) amount: String,
}

/// The addresses and blocks that a chain's results cover.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Coverage {
    pub(crate) keys: Vec<KeyCoverage>,
    /// The number and hash of the last scanned block.
    pub(crate) last_block: Option<(u64, String)>,
    /// The last scanned block that all endpoints agree is final.
    pub(crate) final_block: Option<u64>,
    /// The names of the endpoints that answered.
    pub(crate) endpoints: Vec<String>,
    /// Empty unless an endpoint is missing, lags or disagrees.
    pub(crate) doubts: Vec<Doubt>,
    pub(crate) unwatched: Vec<Unwatched>,
    /// Weaknesses that do not change the verdict.
    pub(crate) warnings: Vec<String>,
    /// For each endpoint, by how many blocks its head is behind the highest one. `None` if it has not answered.
    pub(crate) lags: BTreeMap<String, Option<u64>>,
    /// The numbers of deposits in final blocks whose events are held back. None is zero.
    pub(crate) waiting_deposits: BTreeMap<Wait, u64>,
    /// The watcher adds this.
    pub(crate) plan: Plan,
}

/// The addresses of one key that are watched.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KeyCoverage {
    pub(crate) key: KeyName,
    /// Blocks after this one are covered.
    pub(crate) starting_block: u64,
    /// The time of the starting block, or zero until it has been read.
    pub(crate) start_time: UnixMillis,
    pub(crate) configured_addresses: u64,
    /// Addresses outside the configured ranges that the logs name.
    pub(crate) logged_addresses: u64,
}
