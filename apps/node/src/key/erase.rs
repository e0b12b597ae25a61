//! Erases this node's material of a key whose destruction is certified: the share and its sealing key, or the HSM key.
//! Every step is idempotent, and the key counts as destroyed only after the last one, so a crash leaves nothing behind.

use crate::disk::commit;
use crate::node::Node;
use crate::node::key_ends::Ended;
use crate::peers::key_ends::own_record;
use crate::timings::{Task, timings};
use crate::wire::{self, reply};
use std::sync::Arc;
use tally_audit::event::What;
use tally_domain::key::KeyRecord;
use tally_domain::key::end::{EndState, KeyEndVote, key_digest};
use tally_domain::ports::hsm::{HsmError, SealingKeyId};
use tally_domain::ports::store::{KeyEndWrite, Step, Write};
use tally_domain::{HsmKeyRecord, KeyName, Reason, Refusal};
use tally_proto::v1;

/// Finishes certified destructions, until the runtime ends.
pub async fn maintain(node: Arc<Node>) {
    loop {
        let mut pause = timings().erase;
        for ended in node.key_ends.all() {
            if let Err(refusal) = erase(&node, &ended.vote.key).await
                && refusal.reason != Reason::Frozen
            {
                tracing::warn!(key = %ended.vote.key, %refusal, "a key that is to be destroyed is not erased yet");
                pause = timings().erase_retry;
            }
        }
        node.metrics.round_done(Task::Erase);
        tokio::time::sleep(pause).await;
    }
}

/// Erases this node's material of a key, if the destruction is certified and not yet complete.
///
/// # Errors
/// `FROZEN`, `HSM`, `STORAGE`; `KEY_EXISTS` when the name belongs to a different key on this node; `KEY_NOT_FOUND`
/// while no node supplies the key's record.
pub async fn erase(node: &Node, key: &KeyName) -> Result<(), Refusal> {
    let due = || node.key_ends.get(key).filter(|ended| ended.state == EndState::Destroying);
    if due().is_none() {
        return Ok(());
    }
    let _erasing = node.key_ends.erasing.lock().await;
    let Some(ended) = due() else { return Ok(()) };
    // Verify the quorum certificate again. It may come from disk, and editing a row must not be enough to destroy a
    // key.
    let vote = node.bundle().roster().open_past(|then| ended.certificate.open(then)).map_err(|_| Reason::Tampered)?;
    let record = match own_record(node, &vote)? {
        Some(record) => record,
        None => fetch_record(node, &vote).await.ok_or(Reason::KeyNotFound)?,
    };
    let step = |write, leaves| Step { writes: vec![Write::KeyEnd(key.clone(), write)], leaves };
    // The store rejects this write during a freeze, which also protects the key in the HSM.
    commit(node, step(KeyEndWrite::EraseShare, Vec::new())).await?;
    destroy_on_token(node, &record).await?;
    super::shares::after::erase_old(node, key).await?;
    let store = node.vaults.store.clone();
    tokio::task::spawn_blocking(move || store.forget()).await.map_err(|_| Reason::Bug)??;
    commit(node, step(KeyEndWrite::Erased, vec![node.leaf(What::KeyErased { key: key.clone() })])).await?;
    tracing::warn!(%key, "this node has erased its material of the key");
    node.key_ends.put(Ended { state: EndState::Destroyed, ..Ended::clone(&ended) });
    Ok(())
}

/// Fetches the key's record from any peer and checks it against the certified digest. A node restored from an older
/// database has no record, although its HSM may still hold the key.
async fn fetch_record(node: &Node, vote: &KeyEndVote) -> Option<Vec<u8>> {
    for peer in node.peers.by_reachability() {
        let request = v1::FetchKeyRequest { name: vote.key.to_string() };
        let answer = node.peers.ask(&peer, |mut p| async move { p.fetch_key(request).await }).await;
        let signed = answer.ok().and_then(|mut answer| wire::statement_in(answer.certificate.pop()?).signed);
        if let Some(signed) = signed.filter(|signed| key_digest(&signed.payload) == vote.record) {
            return Some(signed.payload);
        }
    }
    None
}

/// Destroys the key's objects in the HSM, unless the record shows that this HSM has none.
async fn destroy_on_token(node: &Node, record: &[u8]) -> Result<(), Refusal> {
    let outcome = match (KeyRecord::from_bytes(record), HsmKeyRecord::from_bytes(record)) {
        // Without its sealing key, the share cannot be decrypted from any copy of the database.
        (Ok(key), _) if key.participants.contains(node.name()) => {
            node.hsm.destroy_sealing_key(SealingKeyId::of(&key.name, key.epoch, &key.request_id)).await
        }
        (_, Ok(key)) if key.home == *node.name() => {
            node.hsm.destroy_signing_key(key.object(), key.public_key().ok_or(Reason::Tampered)?.scheme()).await
        }
        (Ok(_), _) | (_, Ok(_)) => Ok(()),
        (Err(_), Err(_)) => return Err(Reason::Tampered.into()),
    };
    match outcome {
        Ok(()) | Err(HsmError::KeyNotFound { .. }) => Ok(()),
        Err(error) => Err(reply::of_hsm(&error)),
    }
}
