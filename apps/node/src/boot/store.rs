//! Opens the node's store: a file of its own, or a replica's copy with the journal in PostgreSQL.
//!
//! The store is always a local SQLite file. With replicas, the owner also appends every change to a journal in
//! PostgreSQL, encrypted with the journal key, and followers apply it to their own files.

use super::outbound_files::{read_pem, read_secret};
use super::{first_start, hsm};
use crate::config::{self, Config};
use anyhow::Context as _;
use std::sync::Arc;
use tally_outbound::OutboundTls;
use tally_ports::hsm::{Hsm, SealingKeyId};
use tally_store::{Options, SqliteStore};
use tally_store_replica::{
    Database, Durability, Follower, JournalKey, Ownership, Replica, ReplicaError, SNAPSHOT_AFTER_BYTES, Settings,
};

/// The ID of the sealing key in the HSM that encrypts the journal key. The sealing keys of shares use hashes as IDs, so
/// they cannot collide with it.
const SEALING_KEY: SealingKeyId = SealingKeyId(*b"tally/v1/journal");

/// A store that accepts write batches.
pub struct WritableStore {
    pub store: Arc<SqliteStore>,
    /// The lease, if the node has replicas.
    pub ownership: Option<Arc<Ownership>>,
    /// The HSM connection, if opening the store needed one. It is kept because a PIN from a file descriptor may be
    /// readable only once, as with a pipe.
    hsm: Option<Arc<dyn Hsm>>,
}

impl WritableStore {
    /// Opens the store of a node. If the node has replicas, none of them may currently be the owner.
    ///
    /// # Errors
    /// An error message for the operator.
    pub async fn open(config: &Config) -> anyhow::Result<Self> {
        let Some(section) = &config.store else {
            return Ok(Self { store: open_file(config)?, ownership: None, hsm: None });
        };
        let store = open_file(config)?;
        let hsm = hsm::connect(config).context("cannot use the HSM")?;
        let replica = replica(settings(config, section)?, store, &*hsm).await?;
        Ok(Self::for_owner(run_blocking(move || Follower::new(replica, Vec::new()).take_over()).await??, hsm))
    }

    /// The store of a replica that has become the owner.
    pub fn for_owner(ownership: Ownership, hsm: Arc<dyn Hsm>) -> Self {
        Self { store: ownership.replica().store.clone(), ownership: Some(Arc::new(ownership)), hsm: Some(hsm) }
    }

    /// Returns the node's HSM, connecting if necessary.
    ///
    /// # Errors
    /// An error message for the operator.
    pub fn connect_hsm(&self, config: &Config) -> anyhow::Result<Arc<dyn Hsm>> {
        self.hsm.clone().map_or_else(|| hsm::connect(config).context("cannot use the HSM"), Ok)
    }
}

/// Opens the database file in the data directory, in replica mode if the node has `[store]`.
pub fn open_file(config: &Config) -> anyhow::Result<Arc<SqliteStore>> {
    // A replica fills an empty directory from PostgreSQL.
    if config.store.is_none() {
        first_start::check(config)?;
    }
    first_start::create_data_dir(config)?;
    let path = config.data_dir.join("tally.db");
    let options = Options { replica: config.store.is_some(), ..Options::default() };
    let store =
        SqliteStore::open_with(&path, &options).with_context(|| format!("cannot open the store {}", path.display()))?;
    // A replica keeps the marker until the database has a store, because `--store-to postgres` needs it.
    if config.store.is_none() {
        first_start::finish(config)?;
    }
    Ok(Arc::new(store))
}

/// Reads the TLS files named in `[store]`, if there are any.
fn database_tls(section: &config::Store) -> anyhow::Result<Option<rustls::ClientConfig>> {
    let tls = OutboundTls {
        ca: section.ca.as_deref(),
        cert: section.cert.as_deref(),
        key: section.key.as_deref(),
        server_name: section.server_name.as_deref(),
        accepts_any_name: section.verify == config::TlsVerify::Ca,
    };
    tls.is_set().then(|| tls.client_config(&read_pem)).transpose().context("[store]")
}

/// Reads the files named in `[store]`. Opens no connection.
pub fn settings(config: &Config, section: &config::Store) -> anyhow::Result<Settings> {
    let tls = database_tls(section)?;
    let files = section.clone();
    let reload_tls = move || database_tls(&files).ok().flatten();
    let url_file = section.url_file.clone();
    let reload_url = move || read_secret(&url_file, "url_file").map_err(|error| format!("{error:#}"));
    let durability = Durability {
        commit: section.synchronous_commit,
        standby: section.synchronous_standby,
        full_page_writes: section.full_page_writes,
    };
    let database = Database::new(&read_secret(&section.url_file, "url_file").context("[store]")?, tls, durability);
    Ok(Settings {
        database: database
            .with_context(|| format!("[store]: {}", section.url_file.display()))?
            .with_tls_reload(reload_tls)
            .with_login_reload(reload_url),
        node: format!("{}/{}", config.cluster, config.name),
        address: section.advertise.clone(),
        dir: config.data_dir.clone(),
        snapshot_after: SNAPSHOT_AFTER_BYTES,
        lease: section.lease,
        replicas: section.replicas,
        ask: Some(super::ask_replica::asker(config.clone())),
    })
}

/// Builds the replica, decrypting the journal key with the HSM. A replica with the wrong HSM therefore fails at
/// startup, not at takeover.
pub async fn replica(settings: Settings, store: Arc<SqliteStore>, hsm: &dyn Hsm) -> anyhow::Result<Arc<Replica>> {
    let (sealed, settings) = run_blocking(move || settings.sealed_key().map(|sealed| (sealed, settings))).await??;
    let key = hsm.unseal(SEALING_KEY, settings.node.clone().into_bytes(), sealed.clone()).await.context(
        "the HSM cannot decrypt the journal key: every replica needs the node's own HSM, or a copy of it \
         made after `--store-to postgres`",
    )?;
    let key = Arc::new(JournalKey::new(&key, sealed));
    Ok(Arc::new(Replica { settings, store, key, is_failing: false.into(), fingerprints: Default::default() }))
}

/// Generates a key for a new journal, and checks that the HSM can encrypt and decrypt it.
pub async fn new_journal_key(settings: &Settings, hsm: &dyn Hsm) -> anyhow::Result<Arc<JournalKey>> {
    hsm::create_sealing_key(hsm, SEALING_KEY).await?;
    let node = || settings.node.clone().into_bytes();
    let sealed = hsm.seal(SEALING_KEY, node(), JournalKey::generate()?).await?;
    Ok(Arc::new(JournalKey::new(&hsm.unseal(SEALING_KEY, node(), sealed.clone()).await?, sealed)))
}

/// Runs database work on a blocking thread.
pub async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> anyhow::Result<T> {
    tokio::task::spawn_blocking(work).await.context("the database task crashed")
}

/// Whether a restart fixes the error that stopped the node. The restarted replica follows the current owner.
pub fn needs_restart(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(ReplicaError::LeaseLost(_) | ReplicaError::OtherKey))
}
