//! Runs a replica as a follower until it becomes the owner. A follower keeps its copy of the store up to date and
//! relays connections to the owner. At its direct address, it handles calls itself where it can.
//!
//! The direct address is `direct_listen` under `[store]`. The owner is the replica that holds the lease in PostgreSQL.

mod direct;
mod poller;
mod readiness;
pub(super) mod settings;

use super::store::{self, WritableStore};
use super::{hsm, processors};
use crate::blocking;
use crate::config::{self, Config};
use crate::lifecycle::{reload_requested, supervised};
use crate::net::helper::{Helper, Port, Role};
use crate::net::tls::Tls;
use anyhow::Context as _;
use futures_util::future::BoxFuture;
use poller::{JournalPoller, Owner};
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tally_channel::telemetry::RelayTo;
use tally_net::relay::relay;
use tally_ports::hsm::Hsm;
use tally_store_replica::{Follower, Replica, ReplicaError};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// The retry interval for a database that is unreachable at startup.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Where the other replicas reach an owner.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Listeners {
    grpc: String,
    rpc: Option<String>,
    console: Option<String>,
    metrics: Option<String>,
}

impl Listeners {
    /// Builds the advertised addresses. Loopback listeners are not advertised to replicas on other machines.
    fn from_config(config: &Config, section: &config::Store) -> Self {
        let host = section.host();
        let is_local =
            host == "localhost" || host.trim_matches(['[', ']']).parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        let advertised = |address: SocketAddr| {
            (address.port() != 0 && (is_local || !address.ip().is_loopback()))
                .then(|| format!("{host}:{}", address.port()))
        };
        Self {
            grpc: section.advertise.clone(),
            rpc: config.rpc.as_ref().and_then(|rpc| advertised(rpc.listen)),
            console: config.console.as_ref().and_then(|console| advertised(console.listen)),
            metrics: config.metrics.as_ref().and_then(|metrics| advertised(metrics.listen)),
        }
    }
}

/// Follows until this replica becomes the owner. Returns `None` if `stop` completes first. A reload in the meantime
/// updates `config`.
///
/// # Errors
/// An error message for the operator.
pub async fn until_owner(
    config: &mut Config,
    section: &config::Store,
    stop: &mut BoxFuture<'static, ()>,
) -> anyhow::Result<Option<WritableStore>> {
    // Reap exited child processes left from before this program re-executed itself.
    while let Ok(Some(_)) = rustix::process::wait(rustix::process::WaitOptions::NOHANG) {}
    // A takeover is the worst time to find a fault in these files.
    processors::read_all(&config.processors)?;
    let tls = Tls::load(&config.tls)?;
    let hsm = hsm::connect(config).context("cannot use the HSM")?;
    let file = store::open_file(config)?;
    let replica = tokio::select! {
        replica = open_replica(config, section, &file, &*hsm) => replica?,
        Some(never) = super::ask_replica::answer(config, &file) => match never {},
        () = &mut *stop => return Ok(None),
    };
    let own_listeners = Listeners::from_config(config, section);
    let follower = Follower::new(
        replica.clone(),
        serde_json::to_vec(&own_listeners).context("cannot encode the listener addresses")?,
    );
    // Bind before polling PostgreSQL, because a replica that cannot listen must not become the owner.
    let grpc = bind(config.listen).await?;
    let direct = bind_if(section.direct_listen).await?;
    let rpc = bind_if(config.rpc.as_ref().map(|rpc| rpc.listen)).await?;
    let helper = Helper::new(Role::Relay, config);
    let listen = |port, address| helper.listen(port, address).with_context(|| format!("cannot listen on {address}"));
    let console = config.console.as_ref().map(|console| listen(Port::Console, console.listen)).transpose()?;
    let metrics = config.metrics.as_ref().map(|metrics| listen(Port::Metrics, metrics.listen)).transpose()?;
    let (poller, mut owned) = JournalPoller::start(follower, own_listeners.grpc)?;
    let mut serving = JoinSet::new();
    serving.spawn(supervised("relay", relay(grpc, poller.owner(), |owner| Some(owner.as_ref()?.1.grpc.clone()))));
    rpc.map(|rpc| {
        serving.spawn(supervised("relay", relay(rpc, poller.owner(), |owner| owner.as_ref()?.1.rpc.clone())))
    });
    if console.or(metrics).is_some() {
        serving.spawn(supervised("relay process", announce_owner(helper.clone(), poller.owner())));
    }
    let parts =
        direct::FollowerParts { config: config.clone(), replica: replica.clone(), hsm: hsm.clone(), tls: tls.clone() };
    direct.map(|direct| serving.spawn(supervised("direct address", direct::serve(direct, parts, poller.clone()))));
    let ownership = loop {
        tokio::select! {
            () = &mut *stop => return Ok(None),
            () = reload_requested() => match blocking::run(|| reload(config, &replica, &tls)) {
                Ok(()) => tracing::info!("reloaded: new connections use the new certificates"),
                Err(fault) => tracing::error!(fault = format!("{fault:#}"), "reload refused: the previous settings stay in use"),
            },
            () = readiness::check_and_wait(config.clone(), &replica, &*hsm) => {}
            owned = &mut owned => break owned.context("the follower thread crashed")??,
        }
    };
    // Release the listeners, because the node will bind the same addresses.
    serving.shutdown().await;
    helper.stop().await;
    blocking::run(|| settings::report(&replica, config));
    tracing::info!("this replica is the owner now");
    Ok(Some(WritableStore::for_owner(ownership, hsm)))
}

/// Tells the relay process where the owner listens, after each start of that process and each change of owner.
async fn announce_owner(helper: Arc<Helper>, mut owner: watch::Receiver<Owner>) {
    loop {
        let channel = helper.connected().await;
        let current = owner.borrow_and_update().clone();
        let targets = current.map(|(_, to)| RelayTo { console: to.console, metrics: to.metrics });
        // The call fails only if the process has ended or hangs. It is then replaced, which closes the channel.
        let _failed = channel.call(targets.unwrap_or_default()).await;
        tokio::select! {
            Ok(()) = owner.changed() => {}
            () = channel.closed() => {}
        }
    }
}

/// Opens the replica, retrying while the database is unreachable, rejects the login or lacks its standby. A failover
/// can cause each of these. Any other error aborts startup.
async fn open_replica(
    config: &Config,
    section: &config::Store,
    file: &Arc<tally_store::SqliteStore>,
    hsm: &dyn Hsm,
) -> anyhow::Result<Arc<Replica>> {
    let mut last_error = String::new();
    loop {
        match store::replica(store::settings(config, section)?, file.clone(), hsm).await {
            Err(error) if error.downcast_ref::<ReplicaError>().is_some_and(ReplicaError::may_be_outage) => {
                if std::mem::replace(&mut last_error, error.to_string()) != last_error {
                    tracing::warn!(%error, "waiting for the database");
                }
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            Err(error) => return Err(error),
            Ok(replica) => return super::first_start::finish(config).map(|()| replica),
        }
    }
}

fn reload(config: &mut Config, replica: &Replica, tls: &Tls) -> anyhow::Result<()> {
    tls.reload(super::startup_bundle::find(config, &*replica.store)?.bundle.roster(), &config.name)?;
    let new = Config::load(&config.file)?;
    processors::read_all(&new.processors)?;
    config.sinks = new.sinks;
    config.processors = new.processors;
    Ok(())
}

/// Binds a TCP listener.
///
/// # Errors
/// An error message for the operator.
pub async fn bind(address: SocketAddr) -> anyhow::Result<TcpListener> {
    TcpListener::bind(address).await.with_context(|| format!("cannot listen on {address}"))
}

pub async fn bind_if(address: Option<SocketAddr>) -> anyhow::Result<Option<TcpListener>> {
    let Some(address) = address else { return Ok(None) };
    bind(address).await.map(Some)
}
