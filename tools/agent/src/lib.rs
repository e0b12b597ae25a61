//! `tally agent`: a sidecar that holds one client profile, and turns HTTP calls into signed intents.
//!
//! Does: serves a JSON API, part of Vault's transit API, and JSON Web Key Sets. Verifies each result before it returns
//! it. If the configuration has a `[send]` table, it also sends payments with `tally-sender`.
//!
//! Does not: make decisions, offer administration, or store anything on disk except the outbox of those payments. To the
//! nodes it is an ordinary client.

mod api;
mod config;
mod guard;
mod http;
mod jwks;
mod keys;
mod log;
mod problem;
mod router;
mod secrets;
mod server;
mod socket;
#[cfg(feature = "testing")]
pub mod testing;
mod transit;
mod verify;

use anyhow::Context as _;
use config::Config;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tally_client::{Client, ClientError, Profile};
use tally_sender::Sender;
use tokio::task::LocalSet;

/// The pause before the sender starts again after a fault, such as a full disk, that an operator has to repair.
const SENDER_RESTART_PAUSE: Duration = Duration::from_secs(10);

/// The state that all calls share.
pub(crate) struct Agent {
    config: Config,
    client: Client,
    guard: guard::Guard,
    keys: keys::KeyCache,
    ledger: api::Ledger,
    transit: transit::Transit,
    jwks: jwks::Jwks,
    sender: Option<Sender>,
}

impl Agent {
    /// Reads the configuration and all files that it names, without contacting a node.
    fn load(path: &Path) -> anyhow::Result<(Self, Option<tokio_rustls::TlsAcceptor>)> {
        let config = Config::load(path)?;
        let tls = config.tls.as_ref().map(secrets::tls_acceptor).transpose()?;
        let agent = Self {
            client: Client::new(Profile::load(&config.profile).map_err(ClientError::from)?)?,
            guard: guard::Guard::new(&config)?,
            keys: keys::KeyCache::default(),
            ledger: api::Ledger::default(),
            transit: transit::Transit::new(&config)?,
            jwks: jwks::Jwks::default(),
            sender: config.send.as_ref().map(|send| Sender::open(&send.config)).transpose()?,
            config,
        };
        Ok((agent, tls))
    }
}

/// Serves on the calling thread until SIGTERM or SIGINT. The nodes need not be running yet.
///
/// # Errors
/// If the configuration or one of its files is invalid, or an address is in use.
pub fn serve(config: &Path) -> anyhow::Result<()> {
    secrets::forbid_memory_dumps()?;
    // One thread avoids a handover between threads in each call, and keeps memory use independent of the CPU count.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    LocalSet::new().block_on(&runtime, async {
        let (agent, tls) = Agent::load(config)?;
        if !agent.config.domains.is_empty() {
            secrets::lock_memory();
        }
        let agent = Arc::new(agent);
        tokio::task::spawn_local(load_key_sets(agent.clone()));
        tokio::task::spawn_local(send_payments(agent.clone()));
        server::run(agent, tls).await
    })
}

/// Keeps the sender's thread running. It ends with the process, which is safe at any step.
async fn send_payments(agent: Arc<Agent>) {
    let Some(sender) = &agent.sender else { return };
    loop {
        let error = match sender.start(|problem| log::line(format_args!("[send]: {problem}"))) {
            Ok(mut running) => running.failure().await,
            Err(error) => error.into(),
        };
        log::line(format_args!("[send]: {error:#}"));
        tokio::time::sleep(SENDER_RESTART_PAUSE).await;
    }
}

/// Fetches the published keys early, so that they can be served through an outage of the nodes.
async fn load_key_sets(agent: Arc<Agent>) {
    if let Err(error) = jwks::check(&agent).await {
        log::line(format_args!("{error:#}"));
    }
}

/// Checks the configuration and its files, and compares its keys and token domains with those of the nodes.
///
/// # Errors
/// The first fault.
pub async fn check(config: &Path) -> anyhow::Result<()> {
    let (agent, _) = Agent::load(config)?;
    for name in agent.config.keys.keys() {
        let key = agent.key(name).await;
        key.map_err(|problem| anyhow::anyhow!("[keys.{name}]: {}: {}", problem.reason, problem.detail))?;
    }
    for name in agent.config.domains.keys() {
        agent.client.domain(name).await.with_context(|| format!("[domains.{name}]"))?;
    }
    transit::check(&agent).await?;
    jwks::check(&agent).await
}
