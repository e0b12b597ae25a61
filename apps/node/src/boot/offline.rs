//! Commands by which an operator changes the store of a stopped node.

use super::store::WritableStore;
use super::{peer_record, startup_bundle};
use crate::clock::now;
use crate::config::Config;
use crate::state::disk;
use anyhow::{Context as _, ensure};
use prost::Message as _;
use tally_audit::{Event, EventBody};
use tally_domain::{KeyName, NodeName};
use tally_ports::store::{Store as _, Write, WriteBatch};
use tally_signer::fence::{self, PeerRecord};
use tally_signer::session::covers_all_ecdsa_keys;
use tally_store::SqliteStore;

/// Makes this node, which must be stopped, accept the present state of a peer that was restored from an older copy.
///
/// # Errors
/// When the roster has no such peer, or the store is in use or cannot be written.
pub fn accept_restore(config: &Config, peer: &NodeName) -> anyhow::Result<()> {
    ensure!(*peer != config.name, "{peer} cannot accept its own restore: the other operators must run this command");
    commit(config, |store| {
        let bundle = startup_bundle::find(config, store)?.bundle;
        let peers = bundle.roster().nodes.iter().filter(|node| node.name != config.name);
        let peers: Vec<_> = peers.map(|node| node.name.as_str()).collect();
        ensure!(
            peers.contains(&peer.as_str()),
            "nothing was accepted: the roster has no node `{peer}`; this node's peers are {}",
            peers.join(", ")
        );
        let record = peer_record(store, peer)?;
        let accepted = record.acceptance(peer, store.peer_head(peer)?.as_ref(), now()).to_bytes();
        // Forget what the peer has signed about itself, but keep what it knows about this node.
        let record = PeerRecord {
            pending_acceptance: accepted,
            signed: fence::SignedState::default(),
            starts: Vec::new(),
            unproven_size: 0,
            ..record
        };
        let writes = vec![
            Write::AcceptPeer { node: peer.clone() },
            Write::PeerState { node: peer.clone(), state: record.encode_to_vec() },
        ];
        Ok(WriteBatch { writes, log_entries: Vec::new() })
    })
}

/// Lifts this node's ban of a peer for a key. If that ban covers all ECDSA keys, it is lifted for all of them. The node
/// must be stopped.
///
/// # Errors
/// When there is no such ban, or the store is in use or cannot be written.
pub fn lift_ban(config: &Config, key: &KeyName, peer: &NodeName) -> anyhow::Result<()> {
    commit(config, |store| {
        let bans = store.bans()?.into_iter().filter(|ban| ban.peer == *peer);
        let (named, others): (Vec<_>, Vec<_>) = bans.partition(|ban| ban.key == *key);
        ensure!(
            !named.is_empty(),
            "this node has not banned `{peer}` for key `{key}`; use the key of a `BANNED` line of `tally node status`"
        );
        let mut keys = vec![key.clone()];
        if named.iter().any(covers_all_ecdsa_keys) {
            // Sessions of several keys can each have caused such a ban.
            keys.extend(others.into_iter().filter(covers_all_ecdsa_keys).map(|ban| ban.key));
        }
        let mut batch = WriteBatch::default();
        for key in keys {
            let body = EventBody::BanLifted { key: key.clone(), peer: peer.clone() };
            let event = Event { node: config.name.clone(), incarnation: store.incarnation()?, time: now(), body };
            batch.writes.push(Write::LiftBan { key, peer: peer.clone() });
            batch.log_entries.push(event.to_entry());
        }
        Ok(batch)
    })
}

/// Changes the store of this node, which must be stopped.
///
/// # Errors
/// When the store is in use or cannot be written, or when `build_batch` fails.
fn commit(config: &Config, build_batch: impl FnOnce(&SqliteStore) -> anyhow::Result<WriteBatch>) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.context("cannot start the runtime")?.block_on(async {
        let writable = WritableStore::open(config).await?;
        Ok(disk::commit_direct(&*writable.store, build_batch(&writable.store)?).await?)
    })
}
