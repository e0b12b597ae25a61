//! Decides whether a session may check a peer's messages (S-3.16, `docs/operate/upgrades.md`).
//!
//! The outcome of an oblivious transfer (OT) check of the legacy ECDSA engine depends on a secret that lasts for the
//! key's epoch. A failed check bans the peer, but a node that goes down before the ban is stored forgets it. So a
//! session writes a *pending-check marker* to disk before its first check. When the node starts, it counts leftover
//! markers as an *interruption*. After [`INTERRUPTIONS_MAX`] interruptions, the peer is *blocked* for the key until the
//! key has new shares.
//!
//! The native engine needs none of this, because its OT secrets end with the process.

use crate::host::Host;
use crate::session::Members;
use tally_domain::key::KeyRecord;
use tally_domain::{EcdsaEngine, KeyName, NodeName, Reason, Refusal};
use tally_ports::store::{INTERRUPTIONS_MAX, Write};

/// Refuses further checks of `peer`'s messages at `node` if they have been interrupted too many `interruptions`.
///
/// # Errors
/// `SIGNERS`, so that a leader tries other signers and a client tries another node.
pub fn check_interruptions(interruptions: u32, key: &KeyName, node: &NodeName, peer: &NodeName) -> Result<(), Refusal> {
    if interruptions < INTERRUPTIONS_MAX {
        return Ok(());
    }
    let detail = format!(
        "{node} no longer signs with {peer} for key {key}, because {interruptions} checks of its messages were \
         interrupted; run `tally key refresh {key}`"
    );
    Err(Refusal::new(Reason::Signers).with("detail", detail))
}

/// Refuses a peer with which this node may not make a presignature for the key now.
///
/// # Errors
/// As [`Host::check_not_blocked`].
pub fn check_not_blocked(host: &impl Host, record: &KeyRecord, peer: &NodeName) -> Result<(), Refusal> {
    if has_stored_ot_secrets(record, host.bundle().ecdsa_engine()) {
        host.check_not_blocked(record, peer)
    } else {
        Ok(())
    }
}

/// Returns the write of a session's pending-check marker, if the session's `engine` checks messages with stored OT
/// secrets. It must be durable before the session runs.
pub(crate) fn mark_check_pending<H: Host>(
    host: &H,
    inbox: &mut H::Inbox,
    (record, engine): (&KeyRecord, EcdsaEngine),
    members: &Members,
) -> Result<Option<Write>, Refusal> {
    if !has_stored_ot_secrets(record, engine) {
        return Ok(None);
    }
    let peers: Vec<_> = members.others().map(|(_, peer)| peer.clone()).collect();
    peers.iter().try_for_each(|peer| host.check_not_blocked(record, peer))?;
    let session = host.mark_check_pending(inbox, record, &peers)?;
    Ok(Some(Write::CheckPending { session, key: record.name.clone(), epoch: record.epoch, peers }))
}

fn has_stored_ot_secrets(record: &KeyRecord, engine: EcdsaEngine) -> bool {
    engine.for_scheme(record.scheme) == Some(EcdsaEngine::Legacy)
}
