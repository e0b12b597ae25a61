//! The port between the choices of [`lead`](crate::lead) and [`member`](crate::member) and the node that they run on.
//! `tallyd` implements it with tokio, gRPC and SQLite; `tally-sim` with packets, a journal and a seed
//! (`docs/adr/0018-leader-and-member-over-a-port.md`).

use crate::admit::{Opened, Permit, Subject};
use crate::boot::BootIdentity;
use crate::claims::holds::Holds;
use crate::claims::lines::Lines;
use crate::freeze::Freezes;
use crate::presign::Pool;
use crate::session::{Failure, Members};
use rand_core::Rng;
use std::sync::Arc;
use tally_audit::event::Origin;
use tally_domain::bound::BoundRequest;
use tally_domain::key::{KeyRecord, KeyState};
use tally_domain::ports::store::{AttemptRow, BanRow, Step, Write};
use tally_domain::{Charge, Digest, Intent, KeyName, NodeName, Refusal, UnixMillis};
use tally_mpc::KeyShare;
use tally_policy::Bundle;

/// Names a session: 16 random bytes drawn by the proposer.
pub type SessionKey = [u8; 16];

/// A threshold key's record, and its state at this node.
pub type KnownKey = (Arc<KeyRecord>, KeyState);

/// A node's clock, memory, disk and log. The host may drop a future that uses it at any `await`, so whatever that
/// future holds of the node is given back on drop.
#[expect(async_fn_in_trait, reason = "the node's futures are `Send`, the simulator's are not")]
pub trait Host {
    /// The right to work on a request at this node.
    type Guard;
    /// An open session's inbox.
    type Seat;

    /// This start of this node.
    fn boot(&self) -> &Arc<BootIdentity>;
    /// This node's name.
    fn name(&self) -> &NodeName {
        &self.boot().node
    }
    /// This node's clock.
    fn now(&self) -> UnixMillis;
    /// A generator for one use.
    fn rng(&self) -> impl Rng;
    /// Refuses with `DEADLINE` if the caller no longer waits.
    fn check_deadline(&self) -> Result<(), Refusal>;

    /// The active bundle.
    fn bundle(&self) -> Arc<Bundle>;
    /// The freezes on this node's disk.
    fn freezes(&self) -> Arc<Freezes>;
    /// A threshold key.
    fn key(&self, name: &KeyName) -> Option<KnownKey>;
    /// This node's share of a key.
    async fn share(&self, record: &KeyRecord) -> Result<Arc<KeyShare>, Refusal>;
    /// The presignatures that were made ahead of time.
    fn pool(&self) -> Arc<Pool>;
    /// Does the arithmetic of one partial signature, after other work that waits; `BUG` if it panics.
    async fn compute<T>(&self, work: impl FnOnce() -> T) -> Result<T, Refusal>;
    /// An attempt without a session has failed: puts its ban in force, if it has one, and tells operators.
    fn note_failure(&self, failure: &Failure);
    /// The ban of such an attempt could not be written: tries again in the background, for as long as it takes.
    fn keep_writing(&self, ban: BanRow);
    /// Whether this node has banned a peer for a key.
    fn is_banned(&self, key: &KeyName, peer: &NodeName) -> bool;
    /// Whether this node has fenced a peer that was restored from an older copy.
    fn is_fenced(&self, peer: &NodeName) -> bool;

    /// The charges of a signature on the limits.
    fn charges(&self, bundle: &Bundle, subject: &Subject) -> Result<Vec<Charge>, Refusal>;
    /// The claims that this node has voted for.
    fn lines(&self) -> &impl Lines;
    /// The claims that its sessions are about to vote for.
    fn holds(&self) -> Arc<Holds>;

    /// Takes a request, unless another task has it.
    fn try_take(&self, intent: &Intent) -> Option<Self::Guard>;
    /// Opens a session's inbox.
    fn open_seat(&self, session: SessionKey, members: &Members) -> Result<Self::Seat, Refusal>;
    /// Refuses with `SIGNERS` if the peer is [blocked](crate::checks) for these shares, or this node is shutting down.
    fn may_check(&self, record: &KeyRecord, peer: &NodeName) -> Result<(), Refusal>;
    /// Makes the session remove its mark from the disk once its checks have their verdict; returns the mark's id.
    fn mark(&self, seat: &mut Self::Seat, record: &KeyRecord, peers: &[NodeName]) -> Result<Digest, Refusal>;

    /// The request's result, if it is on the disk; `REQUEST_ID_CONFLICT` if the id names another intent.
    fn stored_result(&self, opened: &Opened) -> Result<Option<Vec<u8>>, Refusal>;
    /// This node's attempts at a request, in order.
    fn attempts(&self, intent: &Intent) -> Result<Vec<AttemptRow>, Refusal>;
    /// What other nodes had done for a request when this machine was new.
    fn bound(&self, intent: &Intent) -> Result<Option<BoundRequest>, Refusal>;
    /// Refuses with `CANCELLED` if the client has cancelled the request.
    fn check_not_cancelled(&self, intent: &Intent) -> Result<(), Refusal>;
    /// Makes a step durable.
    async fn commit(&self, step: Step) -> Result<(), Refusal>;

    /// The step that takes the request id, logs a permit, and writes `also`.
    fn permit_step(&self, permit: &Permit, origin: &Origin, also: Vec<Write>) -> Step;
    /// Makes a step durable that contains a [`Host::permit_step`]; logs the conflict if the store refuses it.
    async fn commit_permit(&self, permit: &Permit, origin: &Origin, step: Step) -> Result<(), Refusal>;
    /// Logs a refusal; gives it back, or the error that kept it from being logged.
    async fn log_refusal(&self, opened: &Opened, origin: &Origin, refusal: Refusal) -> Refusal;
    /// Writes down the approvals that a permit rests on; `REJECTED` if this node knows of a rejection.
    async fn store_approvals(&self, permit: &Permit) -> Result<(), Refusal>;
}
