//! Keeps a node that was restored from an older copy from sending a forward again, or claiming that it never sent one.
//!
//! Such a node has lost the record of the forwards that it sent after the copy was made. It sent each of them after the
//! intent's `not_before`, whatever the client's clock said. An intent that becomes valid after the restore was therefore
//! not sent, and every earlier one is in doubt. However, a caller may have signed a new intent for an old request ID.
//!
//! The store keeps the time at which peers detected a rollback in each peer's record. The time at which this machine
//! restored a key from a backup, which holds no requests, is in the node's own record.

use super::Core;
use crate::clock::now;
use crate::telemetry::causes::tampered;
use prost::Message as _;
use std::collections::BTreeSet;
use tally_domain::time::CLOCK_TOLERANCE_MS;
use tally_domain::{ExactReason, NodeName, Refusal, UnixMillis};
use tally_ports::store::{Store, Write};
use tally_signer::fence::PeerRecord;
use tokio::sync::watch;

/// How long a caller is assumed to repeat a forward. Stripe keeps an idempotency key for this long.
const RETRY_PERIOD_MS: u64 = 24 * 60 * 60 * 1_000;

/// The times and peer confirmations that show whether this node's store may have lost forwards.
pub struct RestoreFence {
    started_at: UnixMillis,
    /// When this machine last restored a key from the backup directory. That needs a stopped node.
    backup_restored_at: Option<UnixMillis>,
    /// The peers that have accepted a heartbeat of this start.
    pub confirmed_by: watch::Sender<BTreeSet<NodeName>>,
}

impl RestoreFence {
    pub(super) fn load(store: &dyn Store, node: &NodeName) -> Result<Self, Refusal> {
        let backup_restored_at = own_record(store, node)?.restored_at_ms.map(UnixMillis);
        Ok(Self { started_at: now(), backup_restored_at, confirmed_by: watch::Sender::default() })
    }

    /// Whether an earlier start of this node could have accepted an intent that is valid from `not_before`.
    pub fn may_predate_start(&self, not_before: UnixMillis) -> bool {
        may_predate(not_before, self.started_at)
    }
}

/// Whether a majority of nodes, counting this one, has seen this start and found that the log has lost nothing.
pub fn is_confirmed(ctx: &Core) -> bool {
    is_majority(ctx, &ctx.restore_fence.confirmed_by.borrow())
}

/// Whether these peers and this node are a majority.
pub fn is_majority(ctx: &Core, peers: &BTreeSet<NodeName>) -> bool {
    2 * (peers.len() + 1) > ctx.bundle().roster().nodes.len()
}

/// Checks that no earlier copy of this node can have sent an intent that is valid from `not_before` without leaving a
/// result in this store.
///
/// # Errors
/// `FORWARD_IN_DOUBT`; `LOG_UNCONFIRMED` or `RECOVERING` while the node cannot tell.
pub fn check(ctx: &Core, not_before: UnixMillis) -> Result<(), Refusal> {
    // Only peers can tell a node that its disk is an older copy.
    if ctx.restore_fence.may_predate_start(not_before) && !is_confirmed(ctx) {
        return Err(ExactReason::LOG_UNCONFIRMED.into());
    }
    ctx.check_not_fenced()?;
    match restored_since(ctx, not_before) {
        Some(at) => Err(Refusal::from(ExactReason::FORWARD_IN_DOUBT).with(
            "detail",
            format!("the home node was restored at {at}, and cannot know whether it sent an earlier request"),
        )),
        None => Ok(()),
    }
}

/// As [`check`], for all intents under a forward's request ID. `first_attempt` is when the caller first used that ID.
///
/// # Errors
/// As [`check`].
pub fn check_never_sent(ctx: &Core, not_before: UnixMillis, first_attempt: Option<UnixMillis>) -> Result<(), Refusal> {
    let first_attempt = first_attempt.unwrap_or(not_before.minus(RETRY_PERIOD_MS));
    check(ctx, not_before.min(first_attempt))
}

/// The time of this home node's last restore, if an intent that is valid from `not_before` may predate it.
pub fn restored_since(ctx: &Core, not_before: UnixMillis) -> Option<UnixMillis> {
    ctx.fences.restored_at().max(ctx.restore_fence.backup_restored_at).filter(|at| may_predate(not_before, *at))
}

/// Identifies the last restore of the disk and the last one from a backup. Empty if there was neither.
pub fn last_restores(ctx: &Core) -> Vec<u64> {
    [ctx.fences.restored_at(), ctx.restore_fence.backup_restored_at].into_iter().flatten().map(|at| at.0).collect()
}

/// The write that records a restore from a backup.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub fn backup_restored(ctx: &Core) -> Result<Write, Refusal> {
    let record = PeerRecord { restored_at_ms: Some(now().0), ..own_record(&*ctx.store, ctx.name())? };
    Ok(Write::PeerState { node: ctx.name().clone(), state: record.encode_to_vec() })
}

pub(super) fn own_record(store: &dyn Store, node: &NodeName) -> Result<PeerRecord, Refusal> {
    Ok(PeerRecord::decode(store.peer_state(node)?.unwrap_or_default().as_slice())
        .map_err(tampered("a peer's record"))?)
}

fn may_predate(not_before: UnixMillis, moment: UnixMillis) -> bool {
    not_before <= moment.plus(CLOCK_TOLERANCE_MS)
}
