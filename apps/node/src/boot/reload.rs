//! `SIGHUP` reloads the `[tls]` files, the event sinks and the payment processors. If one of these is invalid, its
//! previous settings stay in use. The error is reported until a reload succeeds. The node also reconnects when a peer
//! has reloaded.

use crate::api::health::certificates::peer_expiries;
use crate::boot::{follow, load_bundle, processors};
use crate::clock::now;
use crate::config::Config;
use crate::features::events;
use crate::net::links::Peers;
use crate::net::tls::Tls;
use crate::node::Node;
use crate::node::reload::ReloadOutcome;
use crate::telemetry::metrics::names::RELOAD_FAILED;
use crate::timings::timings;
use crate::{blocking, lifecycle};
use anyhow::Context as _;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Reloads at each `SIGHUP`, including one that arrived during startup.
pub async fn on_hangup(node: Arc<Node>, tls: Tls) {
    loop {
        lifecycle::reload_requested().await;
        reload(&node, &tls, reload_tables(&node).await).await;
    }
}

/// Reconnects to the peers whenever one of them presents a renewed certificate, until the node stops. This node's own
/// connection to that peer would otherwise break when the old certificate expires, and fail the calls in progress.
pub async fn on_peer_renewal(node: Arc<Node>, tls: Tls) {
    let mut known = BTreeMap::new();
    loop {
        let mut is_renewed = false;
        for (peer, expiry) in peer_expiries(&node) {
            let latest = known.entry(peer).or_insert(expiry);
            is_renewed |= *latest < expiry;
            *latest = expiry.max(*latest);
        }
        if is_renewed {
            // The lock prevents a roster change meanwhile.
            let _lock = node.bundles.proposals().write_lock().await;
            match Peers::dial(node.name(), node.bundle().roster(), &tls) {
                Ok(channels) => node.peers.replace_channels(channels, &BTreeSet::new()),
                Err(error) => tracing::warn!(%error, "cannot reconnect to a peer that has renewed its certificate"),
            }
        }
        tokio::time::sleep(timings().housekeeping).await;
    }
}

/// Reloads `[[sink]]` and `[[processor]]`, independently: a faulty sink must not keep a leaked API key in use.
async fn reload_tables(node: &Arc<Node>) -> anyhow::Result<()> {
    let file = node.config.file.clone();
    let read = move || Config::load(&file).map(|config| (processors::read_all(&config.processors), config));
    let read = tokio::task::spawn_blocking(read).await.context("the task that reads the configuration file crashed")?;
    let (processors, config) =
        read.context("the certificates were reloaded, but the event sinks were not, nor the processors")?;
    let processors = processors.map(|processors| node.outbound.configure(processors));
    let sinks = events::reload(&node.events, config.sinks.clone()).await;
    processors.context("the certificates were reloaded, but the processors were not")?;
    sinks.context("the certificates were reloaded, but the event sinks were not")?;
    if let Some(ownership) = node.replication.ownership() {
        let in_use = Config { tls: node.config.tls.clone(), ..config };
        blocking::run(|| follow::settings::report_reloadable(ownership.replica(), &in_use));
    }
    Ok(())
}

async fn reload(node: &Node, tls: &Tls, tables: anyhow::Result<()>) {
    let outcome =
        reload_tls(node, tls).await.and_then(|()| blocking::run(|| check_bundle_dir_unchanged(node))).and(tables);
    let fault = outcome.err().map(|error| format!("{error:#}"));
    match &fault {
        None => tracing::info!("reloaded: new connections use the new certificates"),
        Some(fault) => tracing::error!(fault, "reload refused: the previous settings stay in use"),
    }
    node.metrics.set(&RELOAD_FAILED, &[], f64::from(u8::from(fault.is_some())));
    node.reload.record(ReloadOutcome { at: now(), fault });
}

/// Reloads TLS, and reconnects to peers if the key or the expiry date changed. Peers reject the old connections once a
/// bundle drops the old key, and warn about the old certificate's expiry for as long as a connection uses it.
async fn reload_tls(node: &Node, tls: &Tls) -> anyhow::Result<()> {
    let new = blocking::run(|| tls.read_files())?;
    // The lock prevents a roster change meanwhile. The files are read first, so that they cannot block a policy change.
    let _lock = node.bundles.proposals().write_lock().await;
    let bundle = node.bundle();
    let old_key = tls.spki_sha256()?;
    let old_expiry = tls.expiry().own;
    tls.replace_with(&new, bundle.roster(), node.name())?;
    if tls.spki_sha256()? != old_key || tls.expiry().own != old_expiry {
        node.peers.replace_channels(Peers::dial(node.name(), bundle.roster(), tls)?, &BTreeSet::new());
    }
    Ok(())
}

/// Reports a changed `bundle_dir`, which a reload does not apply. Only signed bundles change the policy and roster of a
/// running node; a directory is for development.
fn check_bundle_dir_unchanged(node: &Node) -> anyhow::Result<()> {
    let Some(dir) = &node.config.bundle_dir else { return Ok(()) };
    if load_bundle(dir)?.digest() != node.bundle().digest() {
        anyhow::bail!(
            "the certificates were reloaded, but the changes in {} were not: a policy directory is read only at \
             startup. Signed bundles can change clients, approvers and rules while nodes are running (`tally policy \
             propose`)",
            dir.display()
        );
    }
    Ok(())
}
