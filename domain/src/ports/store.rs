//! The store port. A node writes in steps: all writes of a step become durable, or none does. The log leaves that
//! record a step are in the same transaction.

mod approvals;
mod bundle;
mod epoch;
mod error;
mod freeze;
mod hand_over;
pub mod home_backup;
mod kek;
mod key_end;
mod lines;
mod outbox;
mod rows;
pub mod rules;
pub mod tokens;
mod write;

pub use approvals::*;
pub use bundle::*;
pub use epoch::*;
pub use error::*;
pub use freeze::*;
pub use hand_over::*;
pub use kek::*;
pub use key_end::*;
pub use lines::*;
pub use outbox::*;
pub use rows::*;
pub use write::*;

use super::Pending;
use crate::claim::LineMemory;
use crate::detached::ContentId;
use crate::ids::{Incarnation, KeyName, NodeName, RequestId, Tenant};
use crate::limit::LineId;

/// Durable state of one node. Reads see every step whose future was ready before they began.
pub trait Store: Approvals + Freezes + HandOvers + Bundles + Send + Sync {
    /// Applies a step. The future is ready when the step is on the disk or refused.
    fn commit(&self, step: Step) -> Pending<Result<Committed, StoreError>>;

    /// One request.
    ///
    /// # Errors
    /// [`StoreError`], here and in all reads below.
    fn request(&self, tenant: &Tenant, request: &RequestId) -> Result<Option<RequestRow>, StoreError>;

    /// A tenant's requests, newest first, those before a [place](RequestRow::place), at most `limit`.
    ///
    /// # Errors
    /// [`StoreError`].
    fn requests(&self, tenant: &Tenant, before: Option<u64>, limit: u32) -> Result<Vec<RequestRow>, StoreError>;

    /// All attempts at a request that this node has a record of, in order.
    ///
    /// # Errors
    /// [`StoreError`].
    fn attempts(&self, tenant: &Tenant, request: &RequestId) -> Result<Vec<AttemptRow>, StoreError>;

    /// The claims on a line that this node remembers.
    ///
    /// # Errors
    /// [`StoreError`].
    fn line(&self, line: &LineId) -> Result<LineMemory, StoreError>;

    /// Lines that have a name and remembered claims, at most `limit` of them.
    ///
    /// # Errors
    /// [`StoreError`].
    fn named_lines(&self, limit: u32) -> Result<Vec<NamedLine>, StoreError>;

    /// One key.
    ///
    /// # Errors
    /// [`StoreError`].
    fn key(&self, name: &KeyName) -> Result<Option<KeyRow>, StoreError>;

    /// All keys by name.
    ///
    /// # Errors
    /// [`StoreError`].
    fn keys(&self) -> Result<Vec<KeyRow>, StoreError>;

    /// The epochs of a key whose shares were ever to change, in order.
    ///
    /// # Errors
    /// [`StoreError`].
    fn key_epochs(&self, name: &KeyName) -> Result<Vec<EpochRow>, StoreError>;

    /// All HSM keys by name.
    ///
    /// # Errors
    /// [`StoreError`].
    fn hsm_keys(&self) -> Result<Vec<HsmKeyRow>, StoreError>;

    /// One HSM key.
    ///
    /// # Errors
    /// [`StoreError`].
    fn hsm_key(&self, name: &KeyName) -> Result<Option<HsmKeyRow>, StoreError>;

    /// All retired and destroyed keys by name.
    ///
    /// # Errors
    /// [`StoreError`].
    fn key_ends(&self) -> Result<Vec<KeyEndRow>, StoreError>;

    /// All versions of one KEK, or of all of them, by name and number.
    ///
    /// # Errors
    /// [`StoreError`].
    fn kek_versions(&self, kek: Option<&KeyName>) -> Result<Vec<KekVersionRow>, StoreError>;

    /// All bans.
    ///
    /// # Errors
    /// [`StoreError`].
    fn bans(&self) -> Result<Vec<BanRow>, StoreError>;

    /// Checks that were pending when the node last went down.
    ///
    /// # Errors
    /// [`StoreError`].
    fn pending_checks(&self) -> Result<Vec<PendingCheck>, StoreError>;

    /// The peers whose checks were cut off, for which key and how often, ordered by key and peer.
    ///
    /// # Errors
    /// [`StoreError`].
    fn interrupted_checks(&self) -> Result<Vec<InterruptedCheck>, StoreError>;

    /// Last recorded start of this node; 0 before the first.
    ///
    /// # Errors
    /// [`StoreError`].
    fn incarnation(&self) -> Result<Incarnation, StoreError>;

    /// Highest start of a peer that was seen.
    ///
    /// # Errors
    /// [`StoreError`].
    fn peer_incarnation(&self, node: &NodeName) -> Result<Option<Incarnation>, StoreError>;

    /// The longest log that a peer has shown, if any.
    ///
    /// # Errors
    /// [`StoreError`].
    fn peer_head(&self, node: &NodeName) -> Result<Option<PeerHead>, StoreError>;

    /// Everything else that this node remembers of a peer; see [`Write::PeerKept`].
    ///
    /// # Errors
    /// [`StoreError`].
    fn peer_kept(&self, node: &NodeName) -> Result<Option<Vec<u8>>, StoreError>;

    /// The first of the leaves that hold a detached content.
    ///
    /// # Errors
    /// [`StoreError`].
    fn content_leaf(&self, id: &ContentId) -> Result<Option<u64>, StoreError>;

    /// Number of leaves.
    ///
    /// # Errors
    /// [`StoreError`].
    fn log_size(&self) -> Result<u64, StoreError>;

    /// Leaves from index `from`, at most `limit`.
    ///
    /// # Errors
    /// [`StoreError`].
    fn leaves(&self, from: u64, limit: u32) -> Result<Vec<Vec<u8>>, StoreError>;

    /// A frontier of the log at no more than `size` leaves, and not many fewer; none if no checkpoint was so short.
    ///
    /// # Errors
    /// [`StoreError`].
    fn old_frontier(&self, size: u64) -> Result<Option<Vec<u8>>, StoreError>;

    /// Last checkpoint.
    ///
    /// # Errors
    /// [`StoreError`].
    fn checkpoint(&self) -> Result<Option<CheckpointRow>, StoreError>;
}
