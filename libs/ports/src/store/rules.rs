//! The store's rules: pure functions that check each write's preconditions and compute its changes. The SQLite engine
//! and the simulator's journal call them inside a write batch's transaction, and otherwise only read and write rows.
//!
//! [`edits`] validates a write against the rows that [`Tables`] reads. Limit buckets and the card vault are too large
//! to pass in whole. For those, the engine selects the relevant rows while it stores the write, and passes them to
//! [`check_reservation`] or [`vault`].

mod approvals;
mod archive;
mod attempts;
mod bundles;
mod counters;
mod epochs;
mod expiry;
mod freezes;
mod keys;
mod requests;
mod state_sync;
mod tables;
pub mod vault;

pub use archive::{UNFINISHED_KEPT_MS, tombstone_for};
pub use expiry::ExpiryEdit;
pub use state_sync::merge_synced_reservation;
pub use tables::*;

use super::{Conflict, EpochRow, InterruptedCheck, KeyRow, ReserveId, StoreError, Tombstone, Write};
use tally_domain::ids::{Epoch, KeyName, RequestId, Tenant};
use tally_domain::inherited::InheritedRequest;
use tally_domain::reservation::{BucketLedger, BucketReservation, Claimant, VotedReservation};
use tally_domain::time::UnixMillis;

/// The number of audit log entries between stored Merkle frontiers. Rereading that many takes a tenth of a second.
pub const FRONTIER_INTERVAL: u64 = 1 << 14;

/// A change of rows that the rules have allowed.
#[derive(Debug)]
pub enum Edit<'a> {
    /// Store the rows that the write itself carries, or delete those that it names.
    Store,
    /// Bind a reserved request ID to another intent, and clear its error. The request keeps its position.
    ReplaceIntent(&'a ReserveId),
    /// Set or clear the reason for which a request is refused.
    SetRefusal {
        request: RequestRef<'a>,
        /// The reason code.
        reason: Option<&'a str>,
        at: UnixMillis,
    },
    /// Delete a request's pending-approval row, if there is one. Approvers' verdicts are retained.
    ClearPending(RequestRef<'a>),
    /// Store the merged constraints on a request that a new machine received in state sync.
    PutInherited(InheritedRequest),
    /// Store a tombstone, in place of any earlier one for the request.
    PutTombstone(Box<Tombstone>),
    /// Delete a request with its attempts, verdicts, cancellation and ended wait for approval.
    DeleteRequest(RequestRef<'a>),
    /// Change the rows about the expiry of tombstones.
    Expiry(ExpiryEdit<'a>),
    /// Store the new count of a peer's interrupted checks.
    CountInterrupted(InterruptedCheck),
    /// Delete all counts of a key's interrupted checks.
    ResetInterrupted(&'a KeyName),
    /// Store this row of a threshold key.
    PutKey(&'a KeyName, KeyRow),
    /// Store this row of an epoch.
    PutEpoch(Box<EpochRow>),
    /// Delete the row of an epoch.
    DeleteEpoch(&'a KeyName, Epoch),
}

pub type RequestRef<'a> = (&'a Tenant, &'a RequestId);

type Edits<'a> = Result<Vec<Edit<'a>>, StoreError>;

/// Validates a write, and returns the edits to apply in order. There are none if the write repeats stored data or is
/// only a precondition.
///
/// # Errors
/// The [`Conflict`] that refuses the write, or the error of a read.
pub fn edits<'a>(tables: &dyn Tables, write: &'a Write) -> Result<Vec<Edit<'a>>, StoreError> {
    state_sync::check_against_synced_state(tables, write)?;
    archive::check_not_tombstoned(tables, write)?;
    match write {
        Write::Archive(write) => archive::edits(tables, write),
        Write::ReserveId(id) => requests::reserve(tables, id),
        Write::FreeId { tenant, request } => requests::free(tables, (tenant, request)),
        Write::Refuse { tenant, request, reason, at } => requests::refuse(tables, (tenant, request), reason, *at),
        Write::Complete { tenant, request, result, .. } => requests::complete(tables, (tenant, request), result),
        Write::Finalize { tenant, request, provisional, result, .. } => {
            requests::finalize(tables, (tenant, request), provisional, result)
        }
        Write::Vote { attempt, message, .. } => attempts::vote(tables, attempt, message),
        Write::SpendPresignature(presignature) => attempts::spend(tables, presignature),
        Write::Release { attempt, partial, .. } => attempts::release(tables, attempt, partial),
        Write::Abandon { attempt, .. } => attempts::abandon(tables, attempt),
        Write::PutPendingKey { name, request, record, .. } => keys::put_pending(tables, name, request, record),
        Write::KeepPendingKey { name, record } | Write::ActivateKey { name, record, .. } => {
            keys::activate(tables, name, record)
        }
        Write::PutKey { name, request, record, certificate, sealed_share, at } => {
            keys::put_active(tables, name, KeyRow::active(record.clone(), *request, certificate, sealed_share, *at))
        }
        Write::Epoch(record, write) => epochs::edits(tables, record, write),
        Write::PutHsmKey { name, record, .. } => keys::put_hsm_key(tables, name, record),
        Write::ActivateHsmKey { name, record, .. } => keys::activate_hsm_key(tables, name, record),
        Write::Retirement(name, write) => keys::retirement(tables, name, write),
        Write::Kek(write) => keys::kek(tables, write),
        Write::Freeze(write) => freezes::edits(tables, write),
        Write::StateSync(write) => state_sync::edits(tables, write),
        Write::Approval(write) => approvals::edits(tables, write),
        Write::Bundle(write) => bundles::edits(tables, write),
        Write::CheckInterrupted { key, peer, at } => counters::count_interruption(tables, key, peer, *at),
        Write::Incarnation(next) => counters::own_incarnation(tables, *next),
        Write::PeerIncarnation { node, incarnation } => counters::peer_incarnation(tables, node, *incarnation),
        Write::PeerHead { node, size, root } => counters::peer_head(tables, node, *size, root),
        Write::Checkpoint { size, .. } => counters::checkpoint(tables, *size),
        // The engine validates these row by row, with `check_reservation` and the `vault` module.
        Write::ReserveBudget { .. } | Write::Vault(_) => store_as_given(),
        Write::NameBucket(_)
        | Write::IndexContent(_)
        | Write::Ban { .. }
        | Write::LiftBan { .. }
        | Write::CheckPending { .. }
        | Write::CheckDone { .. }
        | Write::PeerState { .. }
        | Write::Sink(_)
        | Write::TreeHashes(_)
        | Write::Evidence(_)
        | Write::FencePeer { .. }
        | Write::AcceptPeer { .. } => store_as_given(),
    }
}

/// Validates a [`Write::ReserveBudget`] for one limit bucket, and returns the record to store. `ledger` may be a
/// [partial view](BucketLedger::partial).
///
/// # Errors
/// [`Conflict::Reservation`].
pub fn check_reservation(
    ledger: &BucketLedger,
    claimant: &Claimant,
    reservation: &BucketReservation,
    issued_at: UnixMillis,
) -> Result<VotedReservation, Conflict> {
    ledger
        .evaluate(claimant, reservation, issued_at)
        .map_err(|cause| Conflict::Reservation { bucket: reservation.bucket(), cause })
}

fn store_as_given<'a>() -> Edits<'a> {
    Ok(vec![Edit::Store])
}

fn unchanged<'a>() -> Edits<'a> {
    Ok(Vec::new())
}

fn require<E>(condition: bool, error: E) -> Result<(), E> {
    if condition { Ok(()) } else { Err(error) }
}
