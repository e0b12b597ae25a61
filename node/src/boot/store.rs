//! Opens the node's store: a file of its own, or a replica's copy with the journal in PostgreSQL.

use super::token;
use crate::config::{self, Config};
use crate::events::settings::{secret, trusting};
use anyhow::Context as _;
use std::os::unix::fs::DirBuilderExt as _;
use std::sync::Arc;
use tally_domain::ports::hsm::{Hsm, SealingKeyId};
use tally_replica::{
    Database, Durability, Follower, JournalKey, Ownership, Replica, ReplicaError, SNAPSHOT_AFTER_BYTES, Settings,
};
use tally_store::{Options, SqliteStore};

/// The token's key that seals the journal's. Those of shares are hashes, so none has this id.
const SEALING_KEY: SealingKeyId = SealingKeyId(*b"tally/v1/journal");

/// A store that takes steps.
pub struct Writable {
    /// The store.
    pub store: Arc<SqliteStore>,
    /// The lease, if the node has replicas.
    pub ownership: Option<Arc<Ownership>>,
    /// The token, if it was needed to get this far. A PIN from a descriptor can be read only once.
    hsm: Option<Arc<dyn Hsm>>,
}

impl Writable {
    /// Opens the store of a node that does not run, on any of its replicas.
    ///
    /// # Errors
    /// A sentence for the operator.
    pub async fn open(config: &Config) -> anyhow::Result<Self> {
        let Some(section) = &config.store else {
            return Ok(Self { store: file(config)?, ownership: None, hsm: None });
        };
        let (store, hsm) = (file(config)?, token::connect(config).context("cannot use the token")?);
        let replica = replica(settings(config, section)?, store, &*hsm).await?;
        Ok(Self::owned(blocking(move || Follower::new(replica, Vec::new()).take_over()).await??, hsm))
    }

    /// The store of a replica that has become the owner.
    pub fn owned(ownership: Ownership, hsm: Arc<dyn Hsm>) -> Self {
        Self { store: ownership.replica().store.clone(), ownership: Some(Arc::new(ownership)), hsm: Some(hsm) }
    }

    /// The node's token.
    ///
    /// # Errors
    /// A sentence for the operator.
    pub fn token(&self, config: &Config) -> anyhow::Result<Arc<dyn Hsm>> {
        self.hsm.clone().map_or_else(|| token::connect(config).context("cannot use the token"), Ok)
    }
}

/// Opens the file in the data directory; as a replica's if the node has `[store]`.
pub fn file(config: &Config) -> anyhow::Result<Arc<SqliteStore>> {
    std::fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&config.data_dir)
        .with_context(|| format!("cannot make the data directory {}", config.data_dir.display()))?;
    let (path, options) =
        (config.data_dir.join("tally.db"), Options { replica: config.store.is_some(), ..Options::default() });
    let store =
        SqliteStore::open_with(&path, &options).with_context(|| format!("cannot open the store {}", path.display()))?;
    Ok(Arc::new(store))
}

/// Reads the files of `[store]`. Connects to nobody.
pub fn settings(config: &Config, section: &config::Store) -> anyhow::Result<Settings> {
    let tls = section.ca.as_deref().map(|ca| trusting(Some(ca))).transpose().context("[store]")?;
    let durability = Durability { commit: section.synchronous_commit, standby: section.synchronous_standby };
    let database = Database::new(&secret(&section.url_file, "url_file").context("[store]")?, tls, durability);
    Ok(Settings {
        database: database.with_context(|| format!("[store]: {}", section.url_file.display()))?,
        node: format!("{}/{}", config.cluster, config.name),
        address: section.advertise.clone(),
        dir: config.data_dir.clone(),
        snapshot_after: SNAPSHOT_AFTER_BYTES,
    })
}

/// Has the token open the journal's key. So a replica whose token is not the node's knows it at its start, not when it
/// has to take over.
pub async fn replica(settings: Settings, store: Arc<SqliteStore>, hsm: &dyn Hsm) -> anyhow::Result<Arc<Replica>> {
    let (sealed, settings) = blocking(move || settings.sealed_key().map(|sealed| (sealed, settings))).await??;
    let key = hsm.open(SEALING_KEY, settings.node.clone().into_bytes(), sealed.clone()).await.context(
        "the token does not open the journal's key: every replica needs the node's own token, or a copy that was made after \
         `--store-to postgres`",
    )?;
    Ok(Arc::new(Replica { settings, store, key: Arc::new(JournalKey::new(&key, sealed)) }))
}

/// A key for a new journal, which the token has sealed and opened again.
pub async fn new_key(settings: &Settings, hsm: &dyn Hsm) -> anyhow::Result<Arc<JournalKey>> {
    token::create_sealing_key(hsm, SEALING_KEY).await?;
    let node = || settings.node.clone().into_bytes();
    let sealed = hsm.seal(SEALING_KEY, node(), JournalKey::draw()?).await?;
    Ok(Arc::new(JournalKey::new(&hsm.open(SEALING_KEY, node(), sealed.clone()).await?, sealed)))
}

/// Does what waits for the database, on a thread for that.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> anyhow::Result<T> {
    tokio::task::spawn_blocking(work).await.context("the work on the database has crashed")
}

/// Whether the node has ended for a reason that a new start mends: it then follows whoever is the owner.
pub fn must_start_again(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(ReplicaError::Lost(_) | ReplicaError::OtherKey))
}
