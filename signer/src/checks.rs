//! Decides whether a session may check a peer's messages (S-3.16, `docs/runbooks/bans.md`).
//!
//! The outcome of an oblivious transfer (OT) check of threshold ECDSA depends on a secret that lasts for the key's epoch.
//! A failed check bans the peer, but a node that goes down before the ban is stored forgets it. So a session puts a *mark*
//! on the disk before its first check, and each start counts the marks that it finds as an *interruption*. After
//! [`INTERRUPTIONS_MAX`] of them the peer is *blocked* for the key until the key has new shares.

use crate::host::Host;
use crate::session::Members;
use tally_domain::key::KeyRecord;
use tally_domain::ports::store::{INTERRUPTIONS_MAX, Write};
use tally_domain::{KeyName, NodeName, Reason, Refusal, Scheme};

/// Refuses further checks of `peer`'s messages at `node` if they have been interrupted too many `times`.
///
/// # Errors
/// `SIGNERS`, so that a leader tries other signers and a client tries another node.
pub fn below_bound(times: u32, key: &KeyName, node: &NodeName, peer: &NodeName) -> Result<(), Refusal> {
    if times < INTERRUPTIONS_MAX {
        return Ok(());
    }
    let detail = format!(
        "{node} no longer signs with {peer} for key {key}, because {times} checks of its messages were interrupted; \
         run `tally key refresh {key}`"
    );
    Err(Refusal::new(Reason::Signers).with("detail", detail))
}

/// Refuses a peer with which this node may not make a presignature for the key now.
///
/// # Errors
/// As [`Host::may_check`].
pub fn allowed(host: &impl Host, record: &KeyRecord, peer: &NodeName) -> Result<(), Refusal> {
    if has_checks(record.scheme) { host.may_check(record, peer) } else { Ok(()) }
}

/// Returns the write that marks a session, if the key's scheme has OT checks. It must be durable before the session runs.
pub(crate) fn mark<H: Host>(
    host: &H,
    seat: &mut H::Seat,
    record: &KeyRecord,
    members: &Members,
) -> Result<Option<Write>, Refusal> {
    if !has_checks(record.scheme) {
        return Ok(None);
    }
    let peers: Vec<_> = members.others().map(|(_, peer)| peer.clone()).collect();
    peers.iter().try_for_each(|peer| host.may_check(record, peer))?;
    let session = host.mark(seat, record, &peers)?;
    Ok(Some(Write::CheckPending { session, key: record.name.clone(), epoch: record.epoch, peers }))
}

fn has_checks(scheme: Scheme) -> bool {
    match scheme {
        Scheme::EcdsaSecp256k1 => true,
        Scheme::Ed25519 | Scheme::Taproot => false,
    }
}
