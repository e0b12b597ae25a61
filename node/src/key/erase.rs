//! Erases this node's part of a key whose destruction is certified: the share and its sealing key, or the key on the token.
//! Every step can be repeated, and the key counts as destroyed only after the last. So a crash leaves nothing behind.

use crate::disk::commit;
use crate::node::Node;
use crate::node::key_ends::Ended;
use crate::wire::reply;
use std::sync::Arc;
use std::time::Duration;
use tally_audit::event::What;
use tally_domain::key::end::{EndState, KeyEndVote};
use tally_domain::ports::hsm::{HsmError, SealingKeyId};
use tally_domain::ports::store::{KeyEndWrite, Step, Write};
use tally_domain::{Digest, KeyName, Reason, Refusal};

/// How often the node looks for destructions that it has learned of, or that a freeze has held up.
const TICK: Duration = Duration::from_secs(2);

/// The pause after the token or the disk has failed: repairs take people minutes, and each try is a line in the log.
const AFTER_FAILURE: Duration = Duration::from_secs(30);

/// Finishes certified destructions, until the runtime ends.
pub async fn maintain(node: Arc<Node>) {
    loop {
        let mut pause = TICK;
        for ended in node.key_ends.all() {
            if let Err(refusal) = erase(&node, &ended.vote.key).await
                && refusal.reason != Reason::Frozen
            {
                tracing::warn!(key = %ended.vote.key, %refusal, "a key that is to be destroyed is not erased yet");
                pause = AFTER_FAILURE;
            }
        }
        tokio::time::sleep(pause).await;
    }
}

/// Erases what this node holds of a key, if that is certified and not done yet.
///
/// # Errors
/// `FROZEN`, `HSM`, `STORAGE`.
pub async fn erase(node: &Node, key: &KeyName) -> Result<(), Refusal> {
    let due = || node.key_ends.get(key).filter(|ended| ended.state == EndState::Destroying);
    if due().is_none() {
        return Ok(());
    }
    let _erasing = node.key_ends.erasing.lock().await;
    let Some(ended) = due() else { return Ok(()) };
    // The certificate may come from the disk, where it must not be enough to change a row.
    let vote = ended.certificate.open(node.bundle().roster()).map_err(|_| Reason::Tampered)?;
    let step = |write, leaves| Step { writes: vec![Write::KeyEnd(key.clone(), write)], leaves };
    // The store refuses this step during a freeze, so it also guards the token.
    commit(node, step(KeyEndWrite::EraseShare, Vec::new())).await?;
    destroy_on_token(node, &vote).await.map_err(|error| reply::of_hsm(&error))?;
    let store = node.vaults.store.clone();
    tokio::task::spawn_blocking(move || store.forget()).await.map_err(|_| Reason::Bug)??;
    commit(node, step(KeyEndWrite::Erased, vec![node.leaf(What::KeyErased { key: key.clone() })])).await?;
    tracing::warn!(%key, "this node holds nothing of the key any more");
    node.key_ends.put(Ended { state: EndState::Destroyed, ..Ended::clone(&ended) });
    Ok(())
}

async fn destroy_on_token(node: &Node, vote: &KeyEndVote) -> Result<(), HsmError> {
    let is_meant = |record: Vec<u8>| Digest::of(&record) == vote.record;
    if let Some(key) = node.keys.get(&vote.key).map(|held| held.record)
        && key.participants.contains(node.name())
        && is_meant(key.to_bytes())
    {
        // Without its sealing key the share opens from no copy of the database either.
        return match node.hsm.destroy_sealing_key(SealingKeyId::of(&key.name, key.epoch, &key.request_id)).await {
            Err(HsmError::KeyNotFound { .. }) => Ok(()),
            outcome => outcome,
        };
    }
    if let Some(key) = node.hsm_keys.get(&vote.key).map(|held| held.record)
        && let Some(public) = key.public_key()
        && key.home == *node.name()
        && is_meant(key.to_bytes())
    {
        return node.hsm.destroy_signing_key(key.object(), public.scheme()).await;
    }
    Ok(())
}
