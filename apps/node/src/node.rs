//! Assembles a node from its features. Only `boot` and `api` see the whole node.

pub mod health;
pub mod reload;

use crate::clock::now;
use crate::features::archive::ArchiveContext;
use crate::features::backup::BackupContext;
use crate::features::backup::state::Backups;
use crate::features::bans::state::Bans;
use crate::features::bundle::BundleContext;
use crate::features::events::EventsContext;
use crate::features::events::state::Sinks;
use crate::features::forward::ForwardContext;
use crate::features::freeze::FreezeContext;
use crate::features::heartbeat::HeartbeatContext;
use crate::features::hsm_backup::{DomainFacts, HsmBackupContext, KeyFacts};
use crate::features::kek::KekContext;
use crate::features::key::KeyContext;
use crate::features::log::LogContext;
use crate::features::reshare::ReshareContext;
use crate::features::retirement::RetirementContext;
use crate::features::shares::SharesContext;
use crate::features::sign::SignContext;
use crate::features::state_sync::StateSyncContext;
use crate::features::vault::VaultContext;
use crate::features::vault::state::Vaults;
use crate::net::connections::Connections;
use crate::net::load::Load;
use crate::net::tls::Tls;
use crate::pipeline::state::Pipeline;
use crate::state::{Core, CoreParts, extends};
use reload::LastReload;
use std::sync::Arc;
use tally_domain::KekNumber;
use tally_domain::restored::Start;
use tally_domain::token::TokenDomain;
use tally_domain::{KeyName, UnixMillis};
use tally_store::SqliteStore;

/// A running node: a handle to each feature, and the state of its listeners.
pub struct Node {
    pub pipeline: Arc<Pipeline>,
    pub bans: Arc<Bans>,
    pub backup: Arc<BackupContext>,
    pub hsm_backup: Arc<HsmBackupContext>,
    pub shares: Arc<SharesContext>,
    pub freeze: Arc<FreezeContext>,
    pub bundles: Arc<BundleContext>,
    pub log: Arc<LogContext>,
    pub kek: Arc<KekContext>,
    pub vault: Arc<VaultContext>,
    pub forward: Arc<ForwardContext>,
    pub retirement: Arc<RetirementContext>,
    pub heartbeat: Arc<HeartbeatContext>,
    pub sync: Arc<StateSyncContext>,
    pub sign: Arc<SignContext>,
    pub key: Arc<KeyContext>,
    pub reshare: Arc<ReshareContext>,
    pub events: Arc<EventsContext>,
    pub archiver: Arc<ArchiveContext>,
    /// The store, for maintenance that is not part of its port.
    pub sqlite: Arc<SqliteStore>,
    pub tls: Tls,
    /// Open connections of callers.
    pub connections: Arc<Connections>,
    /// Bounds the calls that the node works on and those that wait.
    pub load: Arc<Load>,
    /// How the last reload ended.
    pub reload: LastReload,
    /// The measurements behind the health model.
    pub health: health::Health,
    /// When this process started.
    pub started_at: UnixMillis,
}

extends!(Node, pipeline: Pipeline);

impl Node {
    /// Loads each feature's state from the store, and gives it the handles that it needs.
    pub fn load(
        store: Arc<SqliteStore>,
        parts: CoreParts,
        tls: Tls,
        backups: Backups,
        earlier_starts: Vec<Start>,
    ) -> anyhow::Result<Self> {
        let core = Core::load(store.clone(), parts)?;
        let load = Arc::new(Load::new(core.metrics.clone(), core.config.load.slots));
        let pipeline = Pipeline::load(&core)?;
        let bans = Arc::new(Bans::load(&core)?);
        let backup = BackupContext::new(&core, backups);
        let hsm_backup = HsmBackupContext::new(&core, &backup, store.clone());
        let shares = SharesContext::new(&core, &bans, &backup);
        let freeze = FreezeContext::load(&pipeline)?;
        let bundles = BundleContext::new(&pipeline, &shares, &freeze, tls.clone());
        let log = LogContext::new(&pipeline, &bundles, store.clone());
        let kek = KekContext::load(&pipeline, &hsm_backup)?;
        let vault = VaultContext::new(&pipeline, &hsm_backup, Vaults::new(store.clone()));
        let forward = ForwardContext::new(&pipeline, &vault, &hsm_backup, &log);
        let retirement = RetirementContext::new(&pipeline, &shares, &freeze, &bundles, store.clone());
        let heartbeat = HeartbeatContext::new(&core, &bans, &shares, &bundles, &log, &retirement, earlier_starts);
        let sync = StateSyncContext::new(&core, &shares, &freeze, &retirement, &heartbeat);
        let sign = SignContext::load(&pipeline, &bans, &backup, &shares, &bundles, &heartbeat, load.clone())?;
        let key = KeyContext::new(&pipeline, &backup, &hsm_backup, &bundles, &kek, &vault, &sign);
        let reshare = ReshareContext::new(&pipeline, &bans, &shares, &bundles, &sign, &key);
        let events = EventsContext::new(&pipeline, &bundles, &log, Sinks::new(store.clone()));
        let archiver = ArchiveContext::new(&pipeline, &backup, &log, &events);
        Ok(Self {
            sqlite: store.clone(),
            pipeline,
            bans,
            backup,
            hsm_backup,
            shares,
            freeze,
            bundles,
            log,
            kek,
            vault,
            forward,
            retirement,
            heartbeat,
            sync,
            sign,
            key,
            reshare,
            events,
            archiver,
            tls,
            connections: Connections::new(core.metrics.clone()),
            load,
            reload: LastReload::default(),
            health: health::Health::new(store),
            started_at: now(),
        })
    }
}

impl KeyFacts for Node {
    fn last_kek_version(&self, kek: &KeyName) -> Option<KekNumber> {
        self.kek.keks().versions(kek).last().map(|last| last.number)
    }

    fn domain(&self, domain: &TokenDomain) -> Option<DomainFacts> {
        let loaded = self.vault.vaults().load(domain).ok()?;
        Some(DomainFacts { state: loaded.state, can_rotate: loaded.mode().is_some() })
    }
}
