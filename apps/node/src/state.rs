//! The state of one node: its in-memory data and its handles to the store, the HSM and its peers. The other folders
//! hold the operations on this state.

pub mod activity;
pub mod approvals;
pub mod backoff;
pub mod backups;
pub mod bans;
pub mod buckets;
pub mod bundles;
pub mod checkpoints;
pub mod checks;
pub mod consent;
pub mod contents;
pub mod data_keys;
pub mod epochs;
pub mod fences;
pub mod freezes;
pub mod hsm_backups;
pub mod hsm_keys;
pub mod inflight;
pub mod keks;
pub mod keys;
pub mod last_signed;
pub mod last_written;
pub mod logged_decisions;
pub mod named_buckets;
pub mod reload;
pub mod replicas;
pub mod retirements;
pub mod sessions;
pub mod shares;
pub mod sinks;
pub mod state_sync;
pub mod vaults;

pub use crate::clock::now;
use crate::config::Config;
use crate::net::connections::Connections;
use crate::net::links::Peers;
use crate::net::load::Load;
use crate::net::tls::Tls;
pub use crate::randomness::fresh_rng;
use crate::telemetry::metrics::{Metrics, names};
use approvals::Approvals;
use backups::Backups;
use bans::Bans;
use buckets::BucketCache;
use bundles::Bundles;
use checkpoints::Checkpoints;
use contents::Contents;
use fences::Fences;
use freezes::Freezes;
use hsm_backups::HsmBackups;
use hsm_keys::HsmKeys;
use inflight::Inflight;
use keks::Keks;
use keys::Keys;
use last_signed::{LastSigned, SigningRole};
use last_written::LastWritten;
use logged_decisions::LoggedDecisions;
use named_buckets::NamedBuckets;
use reload::LastReload;
use replicas::{ForwardToOwner, Replication};
use retirements::KeyRetirements;
use sessions::Sessions;
use shares::Shares;
use state_sync::StateSyncStatus;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tally_audit::event::EventBody;
use tally_domain::ports::hsm::Hsm;
use tally_domain::ports::store::Store;
use tally_domain::restored::Start;
use tally_domain::{KeyName, NodeName, Reason, Refusal, UnixMillis};
use tally_policy::Bundle;
use tally_proto::v1;
use tally_signer::boot::BootIdentity;
use tally_signer::evaluate::KeyView;
use tally_signer::member;
use tally_signer::presign::Pool;
use tally_signer::reservations::holds::Holds;
use tally_signer::vouchers::Vouchers;
use vaults::Vaults;

/// The state of one running node.
pub struct Node {
    /// Configuration.
    pub config: Config,
    /// The active policy bundle, and what this node remembers of proposed ones.
    pub bundles: Bundles,
    /// The node's identity since this start: its number of starts and its certified boot key.
    pub boot: Arc<BootIdentity>,
    /// Durable state.
    pub store: Arc<dyn Store>,
    /// This process's role among the node's replicas.
    pub replication: Replication,
    /// The HSM.
    pub hsm: Arc<dyn Hsm>,
    /// Keys and the shares that are in memory.
    pub keys: Keys,
    /// Refreshes, repairs and reshares of keys.
    pub epochs: epochs::Epochs,
    /// Presignatures that were made ahead of time.
    pub presignatures: Arc<Pool>,
    /// Peers that this node has banned, each for a key.
    pub bans: Bans,
    /// Checks of peers' messages: interrupted ones and open ones.
    pub checks: checks::Checks,
    /// Whether this node's and its peers' key shares can still be decrypted.
    pub shares: Shares,
    /// This node's backup directory, recovery key and backup status.
    pub backups: Backups,
    /// Keys in HSMs, this node's own and those of others.
    pub hsm_keys: HsmKeys,
    /// Versions of this node's own KEKs.
    pub keks: Keks,
    /// The vault of card numbers.
    pub vaults: Vaults,
    /// Requests that wait for the backup of a key in this node's HSM.
    pub hsm_backups: HsmBackups,
    /// Freezes, this node's own and those of others.
    pub freezes: Freezes,
    /// Retired and destroyed keys.
    pub retirements: KeyRetirements,
    /// Requests that wait for approvals.
    pub approvals: Approvals,
    /// This node's certificates.
    pub tls: Tls,
    /// Open connections of callers.
    pub connections: Arc<Connections>,
    /// Links to the other nodes.
    pub peers: Peers,
    /// What peers have signed about their own state. Also whether a peer has proof that this node was restored from an
    /// older copy.
    pub fences: Fences,
    /// Which peers have sent which certificates of earlier rosters.
    pub vouchers: Vouchers,
    /// Whether this machine is new, and does not vote yet.
    pub state_sync: StateSyncStatus,
    /// The last starts of this node before this one.
    pub earlier_starts: Vec<Start>,
    /// The last audit log entry.
    pub last_written: LastWritten,
    /// Sessions that this node takes part in.
    pub sessions: Arc<Sessions>,
    /// Detached content on its way into the log.
    pub contents: Contents,
    /// Requests that are being worked on.
    pub inflight: Arc<Inflight>,
    /// Serializes the searches for limit budget, for work that this node does alone.
    pub budget_search: tokio::sync::Mutex<()>,
    /// Limit budget that this node's sessions are about to vote for.
    pub holds: Arc<Holds>,
    /// Cache of the reservations in limit buckets.
    pub buckets: BucketCache,
    /// Limit buckets whose names are in the store.
    pub named_buckets: NamedBuckets,
    /// The latest decisions logged since startup, so that repeats are not logged again.
    pub logged_decisions: LoggedDecisions,
    /// The log's checkpoints.
    pub checkpoints: Checkpoints,
    /// Where events are sent.
    pub sinks: sinks::Sinks,
    /// The index of the log.
    pub activity: activity::Activity,
    /// Metrics.
    pub metrics: Arc<Metrics>,
    /// When each key last signed.
    pub last_signed: LastSigned,
    /// How the last reload ended.
    pub reload: LastReload,
    /// Bounds the calls that the node works on and those that wait.
    pub load: Arc<Load>,
    /// When this process started.
    pub started_at: UnixMillis,
    /// This node was restored from an older copy, and its peers' operators have not accepted it.
    pub recovering: AtomicBool,
}

impl Node {
    /// Calls `read` with this node's record of a key, whether it is an HSM key or a threshold key.
    pub fn with_key<T>(&self, name: &KeyName, read: impl FnOnce(KeyView<'_>) -> T) -> T {
        match (self.hsm_keys.get(name), self.keys.get(name)) {
            (Some(held), _) => read(KeyView::Hsm(&held.record)),
            (None, Some(held)) => read(KeyView::Threshold(&held.record)),
            (None, None) => read(KeyView::None),
        }
    }

    /// The active policy bundle.
    pub fn bundle(&self) -> Arc<Bundle> {
        self.bundles.active()
    }

    /// Discards the reports and acknowledgements of a peer's machine when it is replaced or removed.
    pub fn forget_machine(&self, peer: &NodeName) {
        self.vouchers.forget(peer);
        self.freezes.forget(peer);
        self.hsm_keys.forget(peer);
        self.shares.forget(peer);
    }

    /// This node's name.
    pub fn name(&self) -> &NodeName {
        &self.boot.node
    }

    /// Notes that a key has signed, and this node's part in the signature.
    pub fn record_signature(&self, key: &KeyName, role: SigningRole) {
        self.last_signed.record(key, now());
        self.metrics.count(&names::SIGNATURES, &[role.as_str()]);
    }

    /// Returns the last durable audit log entry, signed. It accompanies votes, partial signatures and results, so that
    /// peers can detect if this node is later restored from an older copy.
    pub fn last_log_entry(&self) -> Option<v1::Statement> {
        self.last_written.signed(&self.boot)
    }

    /// Refuses to take part in anything while this node is fenced: it was restored from an older copy, and its peers'
    /// operators have not accepted that yet.
    ///
    /// # Errors
    /// `RECOVERING`.
    pub fn check_not_fenced(&self) -> Result<(), Refusal> {
        if self.recovering.load(Ordering::Relaxed) { Err(Reason::Recovering.into()) } else { Ok(()) }
    }

    /// Refuses requests while this node is fenced, or is a new machine that has not finished state sync.
    ///
    /// # Errors
    /// `RECOVERING`, `LEARNING`.
    pub fn check_can_participate(&self) -> Result<(), Refusal> {
        self.check_not_fenced().and_then(|()| self.state_sync.check_finished())
    }

    /// Fails on a follower, so that the call goes to the owner replica. Call this before contacting peers or updating
    /// shared counters.
    pub fn check_owner(&self) -> Result<(), ForwardToOwner> {
        if self.replication.is_follower() { Err(ForwardToOwner) } else { Ok(()) }
    }

    /// Fails if this node is not a signer. The error names the nodes that are.
    ///
    /// # Errors
    /// `NOT_A_SIGNER`.
    pub fn check_signer(&self) -> Result<(), Refusal> {
        member::check_signer(self.bundle().roster(), self.name())
    }

    /// Encodes an event as an entry of this node's audit log, with the current time.
    pub fn log_entry(&self, body: EventBody) -> Vec<u8> {
        self.boot.log_entry(now(), body)
    }

    /// Checks that a peer has the same active bundle: nodes with different rules do not sign together.
    ///
    /// # Errors
    /// `BUNDLE_MISMATCH` with both digests.
    pub fn check_same_bundle(&self, peer: &NodeName, peer_digest: &[u8]) -> Result<(), Refusal> {
        member::check_same_bundle(self.name(), self.bundle().digest(), peer, peer_digest)
    }
}
