//! Commands by which an operator changes the store of a stopped node.

use super::kept;
use super::store::Writable;
use crate::config::Config;
use crate::disk;
use crate::node::now;
use anyhow::{Context as _, ensure};
use prost::Message as _;
use tally_audit::{Event, What};
use tally_domain::ports::store::{Step, Store as _, Write};
use tally_domain::{KeyName, NodeName};
use tally_signer::fence::{self, Kept};
use tally_store::SqliteStore;

/// Makes this node, which must be stopped, accept the present state of a peer that was restored from an older copy.
///
/// # Errors
/// When the store is in use or cannot be written.
pub fn accept_restore(config: &Config, peer: &NodeName) -> anyhow::Result<()> {
    commit(config, |store| {
        let known = kept(store, peer)?;
        let accepted = known.acceptance(peer, store.peer_head(peer)?.as_ref(), now()).to_bytes();
        // Forget what the peer has signed about itself, but keep what it knows about this node.
        let known = Kept { accepted, signed: fence::Signed::default(), starts: Vec::new(), ..known };
        let writes = vec![
            Write::AcceptPeer { node: peer.clone() },
            Write::PeerKept { node: peer.clone(), kept: known.encode_to_vec() },
        ];
        Ok(Step { writes, leaves: Vec::new() })
    })
}

/// Lifts this node's ban of a peer for a key. The node must be stopped.
///
/// # Errors
/// When there is no such ban, or the store is in use or cannot be written.
pub fn lift_ban(config: &Config, key: &KeyName, peer: &NodeName) -> anyhow::Result<()> {
    commit(config, |store| {
        let banned = store.bans()?.iter().any(|ban| ban.key == *key && ban.peer == *peer);
        ensure!(banned, "this node has not banned `{peer}` for key `{key}`; `tally node status` shows its bans");
        let what = What::BanLifted { key: key.clone(), peer: peer.clone() };
        let event = Event { node: config.name.clone(), incarnation: store.incarnation()?, time: now(), what };
        let write = Write::LiftBan { key: key.clone(), peer: peer.clone() };
        Ok(Step { writes: vec![write], leaves: vec![event.to_leaf()] })
    })
}

/// Changes the store of this node, which must be stopped.
///
/// # Errors
/// When the store is in use or cannot be written, or when `step` fails.
fn commit(config: &Config, step: impl FnOnce(&SqliteStore) -> anyhow::Result<Step>) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.context("cannot start the runtime")?.block_on(async {
        let writable = Writable::open(config).await?;
        Ok(disk::commit_at_rest(&*writable.store, step(&writable.store)?).await?)
    })
}
