//! `tally agent`: a sidecar that holds one client profile, and turns HTTP and gRPC calls into signed intents.
//!
//! Does: serves a JSON API, a gRPC service, part of Vault's transit API, and JSON Web Key Sets. Verifies each result
//! before it returns it. If the configuration has a `[send]` table, it also sends payments with `tally-sender`.
//!
//! Does not: make decisions, offer administration, or store anything on disk except the outbox of those payments. To the
//! nodes it is an ordinary client.

mod api;
mod bodies;
mod check;
mod config;
mod grpc;
mod guard;
mod health;
mod http;
mod jwks;
mod keys;
mod log;
mod problem;
mod reload;
mod router;
mod secrets;
mod server;
mod socket;
#[cfg(feature = "testing")]
pub mod testing;
mod transit;
mod verify;
mod versions;

pub use check::check;
pub use keys::can_be_a_version;

use config::Config;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tally_cli_support::output::UsageError;
use tally_client::{Client, ClientError, Profile};
use tally_domain::KeyName;
use tally_monitor::Monitor;
use tally_reload::{Live, Reloader, Status, Watched, tls};
use tally_sender::Sender;
use tokio::task::LocalSet;

/// The pause before the sender starts again after a fault, such as a full disk, that an operator has to repair.
const SENDER_RESTART_PAUSE: Duration = Duration::from_secs(10);

/// The state that all calls share. SIGHUP replaces it, and a call keeps the one that it began with.
pub(crate) struct Agent {
    config: Config,
    client: Client,
    guard: guard::Guard,
    keys: keys::KeyCache,
    homes: versions::Homes,
    ledger: Arc<api::Ledger>,
    transit: transit::Transit,
    jwks: jwks::Jwks,
    sender: Option<Arc<Sender>>,
    tls: Option<Watched<tls::Listener>>,
    reloads: Status,
    monitor: Monitor,
}

impl Agent {
    /// Reads the configuration and all files that it names, without contacting a node. What protects a request or a
    /// payment is shared with the `previous` state.
    fn load(path: &Path, previous: Option<&Self>) -> anyhow::Result<Self> {
        let config = Config::load(path)?;
        Ok(Self {
            tls: config.tls.as_ref().map(tally_service::secrets::listener).transpose()?,
            client: Client::new(Profile::load(&config.profile).map_err(ClientError::from)?)?,
            guard: guard::Guard::new(&config)?,
            keys: keys::KeyCache::default(),
            homes: versions::Homes::default(),
            ledger: previous.map(|agent| agent.ledger.clone()).unwrap_or_default(),
            transit: transit::Transit::new(&config, previous.map(|agent| &agent.transit))?,
            jwks: jwks::Jwks::default(),
            sender: match previous {
                Some(agent) => agent.sender.clone(),
                None => config.send.as_ref().map(|send| Sender::open(&send.config)).transpose()?.map(Arc::new),
            },
            reloads: previous.map(|agent| agent.reloads.clone()).unwrap_or_default(),
            monitor: previous.map_or_else(|| Monitor::new(log::PROGRAM), |agent| agent.monitor.clone()),
            config,
        })
    }
}

/// Serves on the calling thread until SIGTERM or SIGINT. The nodes need not be running yet.
///
/// # Errors
/// If the configuration or one of its files is invalid, or an address is in use.
pub fn serve(config: &Path) -> anyhow::Result<()> {
    tally_service::secrets::forbid_memory_dumps()?;
    // One thread avoids a handover between threads in each call, and keeps memory use independent of the CPU count.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    LocalSet::new().block_on(&runtime, async {
        let reloader = Reloader::with_sighup()?;
        let agent = Agent::load(config, None)?;
        if !agent.config.domains.is_empty() {
            secrets::lock_memory();
        }
        if let Some(sender) = &agent.sender {
            tokio::task::spawn_local(send_payments(sender.clone()));
        }
        let agent = Live::new(agent);
        tokio::task::spawn_local(load_key_sets(agent.get()));
        tokio::task::spawn_local(versions::warn(agent.get()));
        tokio::task::spawn_local(reload::keep_current(agent.clone(), reloader, config.into()));
        server::run(agent).await
    })
}

/// Returns the versions that a configuration file lists for a name, which may be none. It reads no other file.
///
/// # Errors
/// If the file is invalid, or does not serve the name.
pub fn key_versions(config: &Path, name: &KeyName) -> anyhow::Result<BTreeMap<u32, KeyName>> {
    let missing =
        || UsageError(format!("{} has no table [keys.{name}]; give the name that callers use", config.display()));
    let table = Config::load(config)?.keys.remove(name).ok_or_else(missing)?;
    Ok(table.versions.into_iter().map(|(number, version)| (number.0, version.key)).collect())
}

/// Keeps the sender's thread running. It ends with the process, which is safe at any step.
async fn send_payments(sender: Arc<Sender>) {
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
