//! The state that all features share, and the only path for writing to the store (`disk`).

pub mod archive;
pub mod audit_log;
pub mod backoff;
pub mod buckets;
pub mod consent;
pub mod disk;
pub mod disk_monitor;
pub mod fences;
pub mod freezes;
pub mod hsm_keys;
pub mod inbox;
pub mod keys;
pub mod last_written;
pub mod old_state;
pub mod past_epochs;
mod peer_calls;
pub mod replicas;
pub mod restore_fence;
pub mod retirements;
pub mod state_sync;

use crate::clock::now;
use crate::config::Config;
use crate::net::helper::Helpers;
use crate::net::links::Peers;
use crate::telemetry::metrics::Metrics;
use anyhow::Context as _;
use buckets::BucketCache;
use fences::Fences;
use freezes::Freezes;
use hsm_keys::HsmKeys;
use keys::Keys;
use last_written::LastWritten;
use parking_lot::RwLock;
use past_epochs::PastEpochs;
use replicas::{ForwardToOwner, Replication};
use retirements::KeyRetirements;
use state_sync::StateSyncStatus;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tally_audit::event::EventBody;
use tally_domain::{KeyName, NodeName, Reason, Refusal};
use tally_outbound::Outbound;
use tally_policy::Bundle;
use tally_ports::hsm::Hsm;
use tally_ports::store::Store;
use tally_proto::v1;
use tally_signer::boot::BootIdentity;
use tally_signer::evaluate::KeyView;
use tally_signer::member;
use tally_signer::vouchers::Vouchers;

/// Makes a context dereference to the one that it is built on. A feature can then write `ctx.store`, and pass `ctx` to
/// the functions of the pipeline and the core.
macro_rules! extends {
    ($context:ty, $field:ident: $base:ty) => {
        impl std::ops::Deref for $context {
            type Target = std::sync::Arc<$base>;

            fn deref(&self) -> &Self::Target {
                &self.$field
            }
        }
    };
}
pub(crate) use extends;

/// The node's handles to its store, HSM and peers, and the cached state that requests and write batches are checked
/// against. Any other state belongs to a feature.
pub struct Core {
    pub config: Config,
    /// The node's identity since this start: its number of starts and its certified boot key.
    pub boot: Arc<BootIdentity>,
    /// The digest of this program, if the `boot` entry has it.
    pub program: Option<tally_domain::Digest>,
    /// The result of the command for a TPM quote, if the `boot` entry has it.
    pub quote: Option<tally_audit::event::BootQuote>,
    /// Durable state.
    pub store: Arc<dyn Store>,
    /// The archive of the audit log, once it is open.
    pub archive: Arc<archive::ArchiveHandle>,
    /// Reads the audit log from the store and the archive.
    pub audit_log: Arc<audit_log::AuditLog>,
    /// The state of the disk that holds the store.
    pub disk: Arc<disk_monitor::DiskMonitor>,
    /// This process's role among the node's replicas.
    pub replication: Replication,
    pub hsm: Arc<dyn Hsm>,
    /// Links to the other nodes.
    pub peers: Peers,
    /// The payment processors, and the process that calls them. A follower has none.
    pub outbound: Arc<Outbound>,
    pub helpers: Helpers,
    pub metrics: Arc<Metrics>,
    active_bundle: RwLock<Arc<Bundle>>,
    /// Keys and the shares that are in memory.
    pub keys: Keys,
    /// Keys in HSMs, this node's own and those of others.
    pub hsm_keys: HsmKeys,
    pub retirements: KeyRetirements,
    /// The former holders of reshared keys.
    pub past_epochs: PastEpochs,
    /// Freezes, this node's own and those of others.
    pub freezes: Freezes,
    /// Cache of the reservations in limit buckets.
    pub buckets: BucketCache,
    /// Tracks which peers have sent each quorum certificate that was signed under an earlier roster. Such a certificate
    /// is accepted once enough current nodes vouch for it.
    pub vouchers: Vouchers,
    /// Each peer's signed reports of its starts and audit log, and any peer's proof that this node was restored from an
    /// older copy.
    pub fences: Fences,
    /// Decides for which forwards this node's store is certain to be complete.
    pub restore_fence: restore_fence::RestoreFence,
    /// Decides whether the store may serve this node's own keys, and destroy anything.
    pub old_state: old_state::OldState,
    /// This node was restored from an older copy, and its peers' operators have not accepted it.
    pub is_fenced: AtomicBool,
    /// Whether this machine is new, and does not vote yet.
    pub state_sync: StateSyncStatus,
    last_written: LastWritten,
}

/// The parts of [`Core`] that are not loaded from the store.
pub struct CoreParts {
    pub config: Config,
    pub boot: BootIdentity,
    pub program: Option<tally_domain::Digest>,
    pub quote: Option<tally_audit::event::BootQuote>,
    pub replication: Replication,
    pub hsm: Arc<dyn Hsm>,
    pub peers: Peers,
    pub metrics: Arc<Metrics>,
    pub bundle: Arc<Bundle>,
}

impl Core {
    /// Loads the shared state from the store.
    pub fn load(store: Arc<tally_store::SqliteStore>, parts: CoreParts) -> anyhow::Result<Arc<Self>> {
        let CoreParts { config, boot, program, quote, replication, hsm, peers, metrics, bundle } = parts;
        let fences = Fences::load(&*store, &config.name, bundle.roster())
            .context("cannot read the stored audit log positions that peers have signed")?;
        let archive = Arc::<archive::ArchiveHandle>::default();
        disk::scheduler::attach(&store);
        Ok(Arc::new(Self {
            audit_log: audit_log::AuditLog::new(store.clone(), archive.clone()),
            archive,
            disk: disk_monitor::DiskMonitor::new(store.io_state().clone()),
            keys: Keys::load(&*store, config.hsm.level)?,
            hsm_keys: HsmKeys::load(&*store)?,
            freezes: Freezes::load(&*store)?,
            retirements: KeyRetirements::load(&*store)?,
            state_sync: StateSyncStatus::load(&*store)?,
            is_fenced: AtomicBool::new(!fences.may_resume()),
            fences,
            restore_fence: restore_fence::RestoreFence::load(&*store, &config.name)?,
            old_state: old_state::OldState::load(&*store, &config.name)?,
            outbound: Arc::default(),
            helpers: Helpers::new(&config),
            past_epochs: PastEpochs::default(),
            buckets: BucketCache::default(),
            vouchers: Vouchers::default(),
            last_written: LastWritten::default(),
            active_bundle: RwLock::new(bundle),
            boot: Arc::new(boot),
            config,
            store,
            replication,
            program,
            quote,
            hsm,
            peers,
            metrics,
        }))
    }

    /// Calls `read` with this node's record of a key, whether it is an HSM key or a threshold key.
    pub fn with_key<T>(&self, name: &KeyName, read: impl FnOnce(KeyView<'_>) -> T) -> T {
        match (self.hsm_keys.get(name), self.keys.get(name)) {
            (Some(entry), _) => read(KeyView::Hsm(&entry.record)),
            (None, Some(entry)) => read(KeyView::Threshold(&entry.record)),
            (None, None) => read(KeyView::None),
        }
    }

    /// The active policy bundle. A caller that decides by it must check again, in the transaction that stores the
    /// decision, that it is still active.
    pub fn bundle(&self) -> Arc<Bundle> {
        self.active_bundle.read().clone()
    }

    /// Makes another bundle the active one, after that is durable.
    pub fn set_bundle(&self, bundle: Arc<Bundle>) {
        *self.active_bundle.write() = bundle;
    }

    pub fn name(&self) -> &NodeName {
        &self.boot.node
    }

    /// Returns the last durable audit log entry, signed. It accompanies votes, partial signatures and results, so that
    /// peers can detect if this node is later restored from an older copy.
    pub fn last_log_entry(&self) -> Option<v1::Statement> {
        self.last_written.signed(self.audit_log.store(), &self.boot)
    }

    /// Refuses to take part in anything while this node is fenced: it was restored from an older copy, and its peers'
    /// operators have not accepted that yet.
    ///
    /// # Errors
    /// `RECOVERING`.
    pub fn check_not_fenced(&self) -> Result<(), Refusal> {
        if self.is_fenced.load(Ordering::Relaxed) { Err(Reason::Recovering.into()) } else { Ok(()) }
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
    pub fn check_not_follower(&self) -> Result<(), ForwardToOwner> {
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
