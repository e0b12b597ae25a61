//! Runs a node: accepts TLS connections, serves gRPC with reflection and health, does the background work, and stops
//! cleanly.

use crate::api::json_rpc::Endpoint;
use crate::api::{grpc, helper};
use crate::boot::log_check::UnverifiedLog;
use crate::boot::store::{WritableStore, needs_restart};
use crate::boot::{boot, follow, reload};
use crate::config::Config;
use crate::features::kek::maintain::KekMaintenance;
use crate::features::log::checkpoint;
use crate::features::sign::{approved, pending_checks, presign};
use crate::features::{
    archive, backup, bundle, events, freeze, heartbeat, hsm_backup, key, retirement, shares, state_sync, vault,
};
use crate::lifecycle::{self, TaskCrashed, stop_requested, supervised};
use crate::net::call_metrics::CallMetricsLayer;
use crate::net::connections::accept;
use crate::net::expiry::CertExpiryLayer;
use crate::net::forwarded_caller;
use crate::net::gate::StartupGateLayer;
use crate::net::helper::Port;
use crate::net::links::PEER_MESSAGE_MAX_BYTES;
use crate::net::load::LoadShedLayer;
use crate::net::stall::StallLayer;
use crate::net::typed_errors::TypedErrorsLayer;
use crate::node::Node;
use crate::pipeline::approval;
use crate::state::disk;
use crate::telemetry::traces::TraceLayer;
use crate::timings::{Task, timings};
use anyhow::Context as _;
use futures_util::FutureExt as _;
use futures_util::stream::select_all;
use std::sync::Arc;
use std::time::Duration;
use tally_ports::store::WriteBatch;
use tally_store_replica::{Ownership, ReplicaError};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;
use tonic::body::Body;
use tonic::transport::Server;
use tower::util::MapRequestLayer;

/// Maximum streams per connection. tonic's default would remove hyper's own limit.
const STREAMS_MAX: u32 = 100;

/// How many bytes a caller may send on one connection before the node reads them. It allows a peer about 5 MB a second
/// at a round-trip time of 150 ms. More would let callers take up memory.
const WINDOW_BYTES: u32 = 1024 * 1024;

/// Maximum header size per call. Our own clients send a few hundred bytes.
const HEADERS_MAX_BYTES: u32 = 16 * 1024;

/// Maximum streams that a caller may open and reset before the node handles them (CVE-2023-44487). Beyond that, the
/// connection is closed.
const RESETS_MAX: usize = 20;

/// How often the owner replica checks that it still holds the lease.
const LEASE_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Runs a node until it is told to stop. A replica starts as a follower, and returns if it later loses the lease.
///
/// # Errors
/// An error message for the operator.
pub async fn run(config: Config) -> anyhow::Result<()> {
    let result = follow_and_serve(config).await;
    lifecycle::crashed_task().map_or(result, |name| Err(TaskCrashed(name).into()))
}

async fn follow_and_serve(mut config: Config) -> anyhow::Result<()> {
    let Some(section) = config.store.clone() else { return serve(config, None).await };
    let mut stop = stop_requested().boxed();
    let Some(owned) = follow::until_owner(&mut config, &section, &mut stop).await? else { return Ok(()) };
    let ownership = owned.ownership.clone().context("the replica has no lease")?;
    let result = tokio::select! {
        result = serve(config, Some(owned)) => result.map_err(|error| ownership.check().err().map_or(error, Into::into)),
        () = lifecycle::startup_abandoned() => Ok(()),
        error = lease_lost(&ownership) => Err(error.into()),
    };
    ownership.release();
    // Dropping it could block on a hung database while callers wait here. The process is exiting anyway.
    std::mem::forget(ownership);
    // A node that was told to stop does not restart, even if its lease expired meanwhile.
    result.or_else(|error| if needs_restart(&error) && stop.now_or_never().is_some() { Ok(()) } else { Err(error) })
}

async fn lease_lost(ownership: &Ownership) -> ReplicaError {
    loop {
        if let Err(error) = ownership.check() {
            return error;
        }
        tokio::time::sleep(LEASE_CHECK_INTERVAL).await;
    }
}

/// Renews the lease with an empty write batch, so that it expires if the runtime, the writer or the disk hangs.
async fn renew_lease(node: Arc<Node>) {
    let Some(ownership) = node.replication.ownership() else { return };
    ownership.end_startup();
    loop {
        // The store's writer thread logs any failure.
        let _failed = disk::commit_direct(&*node.store, WriteBatch::default()).await;
        tokio::time::sleep(timings().housekeeping).await;
    }
}

async fn serve(config: Config, owned: Option<WritableStore>) -> anyhow::Result<()> {
    let (node, tls, unverified) = boot(config, owned).await?;
    hsm_backup::restore::check_finished(&node.hsm_backup)?;
    // The store is locked, so no earlier release uses its files. After a failure, the helper's start tries again.
    drop(crate::net::helper::folder::prepare(&node.config.data_dir));
    let listener = follow::bind(node.config.listen).await?;
    let direct = follow::bind_if(node.config.store.as_ref().and_then(|store| store.direct_listen)).await?;
    node.disk.start().context("cannot start the thread that watches the disk")?;
    lifecycle::spawn("lease renewal", renew_lease(node.clone()));
    let rpc = Endpoint::open(&node).await?;
    archive::open(&node.archiver).await;
    events::start(&node.events).await?;
    lifecycle::spawn("peer certificates", reload::on_peer_renewal(node.clone(), tls.clone()));
    lifecycle::spawn("reload", reload::on_hangup(node.clone(), tls.clone()));
    let slots = node.connections.clone();
    let connections = select_all([listener].into_iter().chain(direct).map(|listener| {
        let own = tls.clone();
        accept(listener, move || own.server(), slots.clone())
    }));
    let own = node.clone();
    let forwarded = move |call: http::Request<Body>| {
        forwarded_caller::replace_caller(call, own.name(), own.replication.journal_key())
    };
    helper::console::register(&node, node.config.bundle_dir.as_deref().map(super::bundle_dir::read).transpose()?);
    helper::search::register(&node);
    helper::inventory::register(&node);
    open_helper_ports(&node)?;
    let (health, health_service) = tonic_health::server::health_reporter();
    let reflection_builder = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(tally_proto::FILE_DESCRIPTOR_SET)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
            // Errors and intents hold these messages as bytes, so the API does not import them.
            .register_encoded_file_descriptor_set(tonic_types::pb::FILE_DESCRIPTOR_SET)
            .register_encoded_file_descriptor_set(include_bytes!("generated/formats.bin"))
    };
    let reflection = reflection_builder().build_v1().context("cannot load the gRPC API descriptors")?;
    // Older tools know only the alpha of the same protocol.
    let reflection_alpha = reflection_builder().build_v1alpha().context("cannot load the gRPC API descriptors")?;
    let limit = PEER_MESSAGE_MAX_BYTES;
    let (gate_sender, gate) = watch::channel(false);
    let server = bounded_server()
        .layer(MapRequestLayer::new(forwarded))
        .layer(CallMetricsLayer(node.metrics.clone()))
        .layer(TraceLayer)
        .layer(CertExpiryLayer)
        .layer(StallLayer(node.disk.subscribe()))
        .layer(LoadShedLayer(node.load.clone()))
        .layer(StartupGateLayer(gate))
        .layer(TypedErrorsLayer)
        .add_service(health_service)
        .add_service(reflection)
        .add_service(reflection_alpha)
        .add_service(grpc::signing(node.clone(), limit))
        .add_service(grpc::content(node.clone()))
        .add_service(grpc::key(node.clone(), limit))
        .add_service(grpc::wrap(node.clone()))
        .add_service(grpc::token(node.clone()))
        .add_service(grpc::export(node.clone()))
        .add_service(grpc::forward(node.clone()))
        .add_service(grpc::freeze(node.clone(), limit))
        .add_service(grpc::approval(node.clone(), limit))
        .add_service(grpc::activity(node.clone(), limit))
        .add_service(grpc::policy(node.clone()))
        .add_service(grpc::limits(node.clone(), limit))
        .add_service(grpc::audit(node.clone(), limit))
        .add_service(grpc::node(node.clone(), limit))
        .add_service(grpc::peer(node.clone(), limit))
        .add_service(grpc::replica(node.clone()))
        .serve_with_incoming_shutdown(connections, ready_to_close(node.clone()));
    let server = tokio::spawn(server);
    catch_up_with_peers(&node).await;
    hsm_backup::loss_log::flush(&node.hsm_backup).await.context("cannot log an accepted loss")?;
    hsm_backup::compare::at_startup(&node.hsm_backup).await;
    helper::console::start(&node)?;
    // Health checks wait at the startup gate like other calls, so their status must be set before it opens.
    grpc::health::report(&node, &health).await;
    lifecycle::note_serving();
    gate_sender.send_replace(true);
    tracing::info!(node = %node.name(), address = %node.config.listen, incarnation = node.boot.incarnation.0,
        bundle = %node.bundle().digest(), "serving");
    let background = start_background_tasks(&node, health);
    let rpc = rpc.map(|(rpc, listener)| (rpc.clone(), lifecycle::spawn("JSON-RPC", rpc.serve(listener, tls, slots))));
    let (log_failure, mut log_outcome) = oneshot::channel();
    lifecycle::spawn("audit log verification", verify_log(node.clone(), unverified, log_failure));
    server.await.context("the server crashed")?.context("the server failed")?;
    drop(background);
    if let Some((rpc, serving)) = rpc {
        rpc.stop(&serving).await;
    }
    events::stop(&node.events).await;
    if let Err(refusal) = checkpoint::note(&node.log).await {
        tracing::warn!(%refusal, "cannot sign the final audit log checkpoint");
    }
    tracing::info!("stopped");
    log_outcome.try_recv().map_or(Ok(()), Err)
}

/// Starts the tasks that end with the server. Dropping the returned set aborts them.
fn start_background_tasks(node: &Arc<Node>, health: tonic_health::server::HealthReporter) -> JoinSet<()> {
    JoinSet::from_iter([
        supervised("health monitor", grpc::health::monitor(node.clone(), health.clone())),
        supervised("state sync", run_state_sync(node.clone(), health)),
        supervised("store compaction", super::upgrade::compact(node.sqlite.clone())),
        supervised("housekeeping", run_housekeeping(node.clone())),
        supervised("CVV expiry", vault::details::wipe_expired_cvvs(node.vault.clone())),
        supervised("vault maintenance", vault::run_maintenance(node.vault.clone())),
        supervised("epoch cleanup", shares::cleanup::maintain(node.shares.clone())),
        supervised("share monitoring", shares::maintain(node.shares.clone())),
        supervised("backup", backup::maintain(node.backup.clone())),
        supervised("HSM key backup", hsm_backup::maintain(node.hsm_backup.clone(), node.clone())),
        supervised("key erasure", retirement::erase::maintain(node.retirement.clone())),
        supervised("presigning", presign::maintain(node.sign.clone())),
        supervised("tree hashes", crate::features::log::tree_hashes::backfill(node.log.clone())),
        supervised("archive", archive::maintain(node.archiver.clone())),
        supervised("search index", helper::search::apply_retention(node.clone())),
    ])
}

/// Completes when the server may close: a shutdown has begun, and the verdicts of open checks are on the disk. The rest
/// of the shutdown stores nothing essential, so it does not wait for a hung disk.
async fn ready_to_close(node: Arc<Node>) {
    pending_checks::drain_after(stop_requested(), node.sign.clone()).await;
    let disk = node.disk.clone();
    tokio::spawn(async move {
        drop(disk.wait_until_hung().await);
        lifecycle::abandon_shutdown("the data disk does not respond");
    });
}

/// Runs a new machine's state sync, then marks the services that depend on it as serving.
async fn run_state_sync(node: Arc<Node>, health: tonic_health::server::HealthReporter) {
    state_sync::run(node.sync.clone()).await;
    grpc::health::report(&node, &health).await;
}

/// Checks the older part of the log. If it was changed, stops the node.
async fn verify_log(node: Arc<Node>, unverified: UnverifiedLog, failure: oneshot::Sender<anyhow::Error>) {
    if let Err(error) = unverified.verify(node).await {
        tracing::error!(%error, "stopping the node");
        drop(failure.send(error));
        lifecycle::request_stop();
    }
}

/// Asks peers for what this node may have missed, before it serves.
async fn catch_up_with_peers(node: &Arc<Node>) {
    // Peers may know that this node was restored from an older copy, and which freezes were imposed while it was down.
    let peers = node.peers.by_reachability();
    futures_util::future::join_all(peers.iter().map(|peer| async {
        heartbeat::send_heartbeat(&node.heartbeat, peer).await;
        freeze::gossip::fetch(&node.freeze, peer).await;
    }))
    .await;
    // Another bundle may have become active meanwhile.
    bundle::gossip::catch_up_with_all(&node.bundles).await;
}

/// A gRPC server with limits on each connection.
pub(super) fn bounded_server() -> Server {
    Server::builder()
        .max_concurrent_streams(STREAMS_MAX)
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
        .http2_max_header_list_size(HEADERS_MAX_BYTES)
        .http2_max_pending_accept_reset_streams(Some(RESETS_MAX))
        .http2_keepalive_interval(Some(Duration::from_secs(20)))
        .http2_keepalive_timeout(Some(Duration::from_secs(10)))
}

/// Binds the ports of the console process, which must not have started yet, and serves metrics if that is configured.
fn open_helper_ports(node: &Arc<Node>) -> anyhow::Result<()> {
    let process = node.helpers.console.clone();
    let listen = |port, address, section: &str| {
        process.listen(port, address).with_context(|| format!("cannot listen on {address} for `[{section}]`"))
    };
    if let Some(config) = &node.config.console {
        let address = listen(Port::Console, config.listen, "console")?;
        tracing::info!(%address, "serving the console");
    }
    if let Some(config) = &node.config.metrics {
        let address = listen(Port::Metrics, config.listen, "metrics")?;
        tracing::info!(%address, "shows metrics");
        helper::metrics::register(node);
        // The start does not wait for the process. Until it accepts connections, the kernel queues them.
        tokio::spawn(async move { drop(process.connected().await) });
    }
    Ok(())
}

async fn run_housekeeping(node: Arc<Node>) {
    let mut tick = tokio::time::interval(timings().housekeeping);
    // After the disk has blocked a round, do not run all the missed rounds in a burst.
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut kek_maintenance = KekMaintenance::default();
    let mut key_sync: Option<tokio::task::JoinHandle<()>> = None;
    loop {
        tick.tick().await;
        node.contents().expire(std::time::Instant::now());
        // Heartbeats would pile up behind the disk, or make this node look available.
        if node.disk.status().is_hung {
            continue;
        }
        for peer in node.peers.by_reachability() {
            let node = node.clone();
            tokio::spawn(async move { heartbeat::send_heartbeat(&node.heartbeat, &peer).await });
        }
        // Each pending key waits for every hung peer, which must not delay heartbeats and freezes.
        if key_sync.as_ref().is_none_or(tokio::task::JoinHandle::is_finished) {
            let keys = node.key.clone();
            key_sync = Some(tokio::spawn(async move {
                key::sync_pending(&keys).await;
                key::held::find_abandoned(&keys).await;
                key::hsm_import::one_time_keys::destroy_finished(&keys).await;
            }));
        }
        key::import::one_time_keys::erase_finished(&node.key);
        key::names::gossip_names(&node.key).await;
        freeze::gossip::gossip_freezes(&node.freeze);
        approved::maintain_pending(&node.sign).await;
        approval::gossip_pending(&node);
        bundle::gossip::gossip_bundles(&node.bundles);
        kek_maintenance.round(&node.kek).await;
        if let Err(refusal) = hsm_backup::loss_log::flush(&node.hsm_backup).await {
            tracing::warn!(%refusal, "cannot log an accepted loss");
        }
        if let Err(refusal) = checkpoint::recent_note(&node.log).await {
            tracing::warn!(%refusal, "cannot sign an audit log checkpoint");
        }
        node.metrics.count_round(Task::Housekeeping);
    }
}
