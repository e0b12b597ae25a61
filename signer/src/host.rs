//! The interface between the logic in [`lead`](crate::lead) and [`member`](crate::member) and the node that runs it.
//! `tallyd` implements it with tokio, gRPC and SQLite, and `tally-sim` with a simulated network, a simulated disk and
//! seeded randomness (`docs/adr/0018-leader-and-member-over-a-port.md`).
//!
//! The voting rules depend on [`Host::commit`]. The store behind it refuses a second vote in an attempt, and a vote for
//! budget that this node has granted to another request (section 10.1 of the specification).

use crate::boot::BootIdentity;
use crate::freeze_ledger::Freezes;
use crate::intent::VerifiedIntent;
use crate::presign_pool::Pool;
use crate::reservations::buckets::LimitBuckets;
use crate::reservations::holds::Holds;
use crate::session::{Failure, Members};
use crate::sign_permit::{Permit, SignRequest};
use rand_core::Rng;
use std::sync::Arc;
use tally_audit::event::IntentSender;
use tally_domain::inherited::InheritedRequest;
use tally_domain::key::{KeyRecord, KeyState};
use tally_domain::{Charge, Digest, Intent, KeyName, NodeName, Refusal, UnixMillis};
use tally_mpc::{KeyShare, Pairings};
use tally_policy::Bundle;
use tally_ports::store::{AttemptRow, BanRow, Write, WriteBatch};

/// Names a session: 16 random bytes drawn by the proposer.
pub type SessionKey = [u8; 16];

/// A threshold key's record, and its state at this node.
pub type KeyWithState = (Arc<KeyRecord>, KeyState);

/// A node's clock, memory, disk and audit log. The host may drop a future at any `await`, so every node resource that
/// the future holds is released on drop.
#[expect(async_fn_in_trait, reason = "the node's futures are `Send`, the simulator's are not")]
pub trait Host {
    /// An exclusive lock on a request at this node.
    type Guard;
    /// The queue of incoming messages of an open session.
    type Inbox;

    /// This node's identity for the current start.
    fn boot(&self) -> &Arc<BootIdentity>;
    fn name(&self) -> &NodeName {
        &self.boot().node
    }
    fn now(&self) -> UnixMillis;
    /// The time at which a peer's call arrived, before the request's content was fetched and decoded. A host that does
    /// not record it returns the present time, so read it before any slow work.
    fn received_at(&self) -> UnixMillis {
        self.now()
    }
    /// A random number generator for one use.
    fn rng(&self) -> impl Rng;
    /// Refuses with `DEADLINE` if the caller no longer waits.
    fn check_deadline(&self) -> Result<(), Refusal>;

    /// The active bundle.
    fn bundle(&self) -> Arc<Bundle>;
    /// The freezes on this node's disk.
    fn freezes(&self) -> Arc<Freezes>;
    fn key(&self, name: &KeyName) -> Option<KeyWithState>;
    /// This node's share of a key.
    async fn share(&self, record: &KeyRecord) -> Result<Arc<KeyShare>, Refusal>;
    /// The presignatures that were made ahead of time.
    fn pool(&self) -> Arc<Pool>;
    /// The native ECDSA engine's pairings with the peers. They must not outlive the process.
    fn pairings(&self) -> Arc<Pairings>;
    /// Computes one partial signature, after yielding to other pending work. Fails with `BUG` if it panics.
    async fn compute<T>(&self, work: impl FnOnce() -> T) -> Result<T, Refusal>;
    /// Handles the failure of an attempt without a session. Enforces its ban, if any, and notifies operators.
    fn note_failure(&self, failure: &Failure);
    /// Retries the failed write of such an attempt's ban in the background, until it succeeds.
    fn retry_ban_write(&self, ban: BanRow);
    /// Whether this node has banned a peer for a key.
    fn is_banned(&self, key: &KeyName, peer: &NodeName) -> bool;
    /// Whether this node has fenced a peer that was restored from an older copy.
    fn is_fenced(&self, peer: &NodeName) -> bool;

    /// The charges of a signature on the limits.
    fn charges(&self, bundle: &Bundle, sign_request: &SignRequest) -> Result<Vec<Charge>, Refusal>;
    /// The reservations that this node has voted for.
    fn buckets(&self) -> &impl LimitBuckets;
    /// The reservations that its sessions are about to vote for.
    fn holds(&self) -> Arc<Holds>;

    /// Locks a request, unless another task holds the lock.
    fn try_lock(&self, intent: &Intent) -> Option<Self::Guard>;
    /// Opens a session's inbox.
    fn open_inbox(&self, session: SessionKey, members: &Members) -> Result<Self::Inbox, Refusal>;
    /// Refuses with `SIGNERS` if the peer is [blocked](crate::checks) for these shares, or this node is shutting down.
    fn check_not_blocked(&self, record: &KeyRecord, peer: &NodeName) -> Result<(), Refusal>;
    /// Makes the session remove its pending-check marker from disk once its checks have a verdict. Returns the marker's
    /// ID.
    fn mark_check_pending(
        &self,
        inbox: &mut Self::Inbox,
        record: &KeyRecord,
        peers: &[NodeName],
    ) -> Result<Digest, Refusal>;

    /// The request's result, if it is on the disk; `REQUEST_ID_CONFLICT` if the id names another intent. A request
    /// that has shrunk fails with the answer of its tombstone.
    fn stored_result(&self, verified: &VerifiedIntent) -> Result<Option<Vec<u8>>, Refusal>;
    /// This node's attempts at a request, in order.
    fn attempts(&self, intent: &Intent) -> Result<Vec<AttemptRow>, Refusal>;
    /// The intent and attempts that other nodes had recorded under this request ID, as received in state sync.
    fn inherited_request(&self, intent: &Intent) -> Result<Option<InheritedRequest>, Refusal>;
    /// Whether the holders before a reshare may have signed the request: this node has copied its ID from them, or has
    /// not finished copying.
    fn depends_on_former_holders(&self, _intent: &Intent) -> Result<bool, Refusal> {
        Ok(false)
    }
    /// Refuses with `CANCELLED` if the client has cancelled the request.
    fn check_not_cancelled(&self, intent: &Intent) -> Result<(), Refusal>;
    /// When this node last found that it had been restored from an older copy.
    fn restored_at(&self) -> Option<UnixMillis>;
    /// Makes a write batch durable. The store checks each write against [its rules](tally_ports::store::rules) in the
    /// same transaction, and stores all writes or none. After a storage error, the batch may still be on disk.
    async fn commit(&self, batch: WriteBatch) -> Result<(), Refusal>;

    /// Builds the write batch that registers the request ID, logs a permit, and writes `extra_writes`.
    fn permit_batch(&self, permit: &Permit, origin: &IntentSender, extra_writes: Vec<Write>) -> WriteBatch;
    /// Commits a write batch that contains a [`Host::permit_batch`]. Logs the conflict if the store rejects it.
    async fn commit_permit(&self, permit: &Permit, origin: &IntentSender, batch: WriteBatch) -> Result<(), Refusal>;
    /// Logs a refusal and returns it. If logging fails, returns that error instead.
    async fn log_refusal(&self, verified: &VerifiedIntent, origin: &IntentSender, refusal: Refusal) -> Refusal;
    /// Stores the approvals that a permit depends on. Fails with `REJECTED` if this node knows of a rejection.
    async fn store_approvals(&self, permit: &Permit) -> Result<(), Refusal>;
}
