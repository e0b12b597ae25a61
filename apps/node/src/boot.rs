//! Starts a node: opens its store, policy bundle and HSM, and certifies a new boot key. `serve` then runs the node.

mod ask_replica;
mod bundle_dir;
mod check;
pub mod debug_build;
mod first_start;
mod follow;
mod hsm;
mod log_check;
mod machine;
pub mod memory;
mod offline;
mod outbound_files;
mod processors;
mod quote;
mod reload;
pub mod restore;
mod serve;
mod startup_bundle;
mod store;
pub mod store_move;
pub mod traces;
pub mod upgrade;

pub use bundle_dir::load_bundle;
pub use check::check_config;
pub use first_start::allow_new_store;
pub use hsm::init_identity;
pub use offline::{accept_restore, lift_ban};
pub use serve::run;
pub use store::needs_restart;

use crate::clock::now;
use crate::config::Config;
use crate::features::backup::state::Backups;
use crate::features::log::checkpoint;
use crate::features::sign;
use crate::net::links::Peers;
use crate::net::owner::OwnerLink;
use crate::net::tls::Tls;
use crate::node::Node;
use crate::randomness::fresh_rng;
use crate::state::replicas::Replication;
use crate::state::{CoreParts, disk};
use crate::telemetry::metrics::Metrics;
use crate::telemetry::metrics::hsm::MeteredHsm;
use anyhow::{Context as _, bail};
use log_check::UnverifiedLog;
use prost::Message as _;
use rand::Rng as _;
use startup_bundle::StartupBundle;
use std::sync::Arc;
use store::WritableStore;
use tally_audit::event::{BootMachine, BundleEvent, EventBody};
use tally_domain::restored::Start;
use tally_domain::{Incarnation, NodeName};
use tally_policy::Bundle;
use tally_ports::hsm::Hsm;
use tally_ports::store::{Store, Write, WriteBatch};
use tally_signer::boot::{BootIdentity, UncertifiedBootKey};
use tally_signer::fence::PeerRecord;
use tally_signer::state_sync;
use tally_store_replica::Replica;

/// Runs the startup checks and builds the node's state. Also returns the older part of the audit log, which is verified
/// while the node serves. `owner_store` is the store of a replica that has taken over.
///
/// # Errors
/// An error message for the operator.
pub async fn boot(
    config: Config,
    owner_store: Option<WritableStore>,
) -> anyhow::Result<(Arc<Node>, Tls, UnverifiedLog)> {
    let backups = Backups::new(&config)?;
    let processors = processors::read_all(&config.processors)?;
    let writable = match owner_store {
        Some(owner_store) => owner_store,
        None => WritableStore::open(&config).await?,
    };
    let store = writable.store.clone();
    let StartupBundle { bundle, initial_write: begin } = startup_bundle::find(&config, &*store)?;
    let bundle = Arc::new(bundle);
    let roster = Arc::new(bundle.roster().clone());
    let roster_entry = startup_bundle::own_roster_node(&config, &bundle)?.clone();
    startup_bundle::check_cluster(&config, &bundle)?;
    let tls = Tls::load(&config.tls)?;
    if !roster_entry.has_tls_key(&tls.spki_sha256()?) {
        bail!(
            "the key of {} is not the one that the roster names for `{}` in bundle {}: put that key in place. If the \
             TLS key was renewed since, restore a copy of the disk from after the renewal, or replace the node \
             (docs/runbooks/restore.md)",
            config.tls.cert.display(),
            config.name,
            bundle.version()
        );
    }
    // Start even if the check fails. The clock may be wrong, and a reload can replace a certificate.
    if let Err(fault) = tls.check(&roster, &roster_entry) {
        tracing::error!(fault = format!("{fault:#}"), "peers and clients will refuse this node");
    }
    let metrics = Arc::new(Metrics::default());
    let hsm: Arc<dyn Hsm> = Arc::new(MeteredHsm::new(writable.connect_hsm(&config)?, metrics.clone()));
    if hsm.identity() != roster_entry.identity {
        bail!(
            "the identity key in the HSM is not the one that the roster names for `{}`; check that [hsm] selects \
             this node's HSM. If `level` was edited, set it back: replace the node to change its level",
            config.name
        );
    }
    let unverified = log_check::verify_tail(&store, &config, &hsm.identity())?;
    let boot = certify_boot_key(&config, &*store, &*hsm).await?;
    let machine = machine::describe(&config, &bundle, &*hsm, boot.cert()).await?;
    let program = machine.as_ref().map(|machine| machine.program);
    let quote = machine.as_ref().and_then(|machine| machine.quote.clone());
    let earlier_starts = start_incarnation(&config, &*store, &boot, &bundle, machine, begin).await?;
    sign::pending_checks::count_interrupted(&*store, &boot).await?;
    let peers = Peers::new(&config.name, &roster, &tls)?;
    let owner = |ownership| Replication::Owner { ownership, follower_batches: 0.into() };
    let replication = writable.ownership.map_or(Replication::Standalone, owner);
    let parts = CoreParts { config, boot, program, quote, replication, hsm, peers, metrics, bundle };
    let node = Node::load(store, parts, tls.clone(), backups, earlier_starts)?;
    node.outbound.configure(processors);
    checkpoint::note(&node.log).await.context("cannot sign a checkpoint of the audit log")?;
    node.peers.load_fences(&*node.store).context("cannot read the stored fencing state of peers")?;
    Ok((Arc::new(node), tls, unverified))
}

/// Builds the node state for a follower replica. It has no peers. Its boot key is uncertified, and serves only to label
/// audit log entries with the owner's incarnation.
fn build_follower(
    config: Config,
    replica: &Replica,
    (hsm, tls): (&Arc<dyn Hsm>, &Tls),
    bundle: Arc<Bundle>,
    (owner, revision): (Arc<OwnerLink>, u64),
) -> anyhow::Result<Node> {
    let backups = Backups::new(&config)?;
    let parts = CoreParts {
        replication: Replication::Follower { owner, revision },
        hsm: hsm.clone(),
        bundle,
        boot: uncertified(&config, replica.store.incarnation()?).certify(String::new(), Vec::new()),
        program: None,
        quote: None,
        peers: Peers::default(),
        config,
        metrics: Arc::default(),
    };
    Node::load(replica.store.clone(), parts, tls.clone(), backups, Vec::new())
}

fn uncertified(config: &Config, incarnation: Incarnation) -> UncertifiedBootKey {
    let mut seed = [0; 32];
    fresh_rng().fill_bytes(&mut seed);
    UncertifiedBootKey::new(config.cluster.clone(), config.name.clone(), incarnation, &seed)
}

/// The stored boot history and signed messages of a node.
fn peer_record(store: &dyn Store, node: &NodeName) -> anyhow::Result<PeerRecord> {
    let record =
        store.peer_state(node)?.map_or(Ok(PeerRecord::default()), |bytes| PeerRecord::decode(bytes.as_slice()));
    record.with_context(|| format!("cannot decode the stored record of {node}: the store is damaged"))
}

/// Generates the boot key of this node's next incarnation, and certifies it with the identity key.
async fn certify_boot_key(config: &Config, store: &dyn Store, hsm: &dyn Hsm) -> anyhow::Result<BootIdentity> {
    let uncertified = uncertified(config, Incarnation(store.incarnation()?.0 + 1));
    let signature =
        hsm.sign_identity(uncertified.to_sign()).await.context("the HSM cannot sign with this node's identity key")?;
    Ok(uncertified.certify(hsm.identity().to_string(), signature))
}

/// Records the start of an incarnation, and returns the most recent earlier starts. The write that records the node's
/// first bundle, if any, goes into the same write batch.
async fn start_incarnation(
    config: &Config,
    store: &dyn Store,
    boot: &BootIdentity,
    bundle: &Bundle,
    machine: Option<BootMachine>,
    first_bundle: Option<(Write, Option<Vec<u8>>)>,
) -> anyhow::Result<Vec<Start>> {
    let entry = boot.log_entry(
        now(),
        EventBody::Boot {
            boot_cert: boot.cert().clone(),
            bundle: bundle.digest(),
            version: env!("CARGO_PKG_VERSION").into(),
            machine,
        },
    );
    let mut own_record = peer_record(store, &config.name)?;
    let earlier = own_record.starts();
    own_record.record_start(boot.start());
    let own_record = Write::PeerState { node: config.name.clone(), state: own_record.encode_to_vec() };
    let mut writes = vec![Write::Incarnation(boot.incarnation), own_record];
    let mut entries = vec![entry];
    writes.extend(state_sync::begin(bundle.roster(), &config.name));
    if let Some((first_bundle, envelope)) = first_bundle {
        writes.push(first_bundle);
        let first_bundle_entry = |envelope| boot.log_entry(now(), EventBody::Bundle(BundleEvent::Pinned { envelope }));
        entries.extend(envelope.map(first_bundle_entry));
    }
    disk::commit_direct(store, WriteBatch { writes, log_entries: entries }).await?;
    Ok(earlier)
}
