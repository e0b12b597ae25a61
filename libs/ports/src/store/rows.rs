//! The rows that the store returns, as one node knows them.
//!
//! A pending or interrupted "check" is a consistency check of a peer's messages in threshold ECDSA. A failed check can
//! leak secret bits to that peer, so the node records each check beforehand, and counts those that a crash interrupts.

use tally_domain::Edition;
use tally_domain::digest::Digest;
use tally_domain::ids::{Attempt, ClientId, Epoch, KeyName, NodeName, RequestId, Tenant};
use tally_domain::intent::{Action, ActionKind};
use tally_domain::key::KeyState;
use tally_domain::reason::Reason;
use tally_domain::time::UnixMillis;

/// The result of a committed write batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Committed {
    /// The index of the batch's first audit log entry, or the log's size if the batch had none.
    pub first_entry: u64,
}

/// Names an attempt at a request. A node has one vote for it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct AttemptId {
    pub tenant: Tenant,
    pub request: RequestId,
    pub attempt: Attempt,
}

/// The request and intent that an id is reserved for; see [`super::Write::ReserveId`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReserveId {
    pub tenant: Tenant,
    pub request: RequestId,
    pub intent_digest: Digest,
    pub client: ClientId,
    pub key: KeyName,
    pub action: Action,
    /// When it was first seen here.
    pub at: UnixMillis,
    /// As [`tally_domain::Intent::expirable_since`], if the node reserved the ID for an intent that it had verified.
    /// When the request shrinks, the value moves from here to an [`ExpiryRow`](super::ExpiryRow).
    pub expirable_since: Option<UnixMillis>,
}

impl ReserveId {
    /// Whether no tombstone in the request's category can expire, under any edition.
    pub fn is_kept_for_ever(&self) -> bool {
        let can_expire = |action: &ActionKind| action.tombstone_can_expire(Edition::NEWEST);
        !ActionKind::ALL.iter().filter(|action| action.category() == self.action).any(can_expire)
    }

    /// Whether the request is a signature that never expires. Only a whole request shows this, and not a tombstone.
    pub fn is_lasting_signature(&self) -> bool {
        self.action == Action::Sign && self.expirable_since.is_none()
    }

    /// Whether this record can stand in for a peer's report that the ID belongs to the intent `reported`.
    ///
    /// A stored signature may be a JWT, whose record can expire. That loses nothing if the peer means the same JWT.
    pub fn covers_report_of(&self, reported: Digest) -> bool {
        self.is_kept_for_ever() || (self.action == Action::Sign && self.intent_digest == reported)
    }
}

/// A request as one node knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestRow {
    /// The intent that its ID is reserved for.
    pub reserved_id: ReserveId,
    pub state: RequestState,
    /// The time of the last change.
    pub updated_at: UnixMillis,
    /// Its position in the order in which this node first saw its requests.
    pub position: u64,
}

impl RequestRow {
    /// Whether another intent of this client may reuse the request ID. This is allowed only if the request was refused
    /// because its validity period was too long. That is not a decision on the content, and the client signs again with
    /// a shorter period.
    pub fn is_reusable_by(&self, client: &ClientId) -> bool {
        let too_long = |code: &String| code == Reason::ValidityTooLong.as_str();
        self.reserved_id.client == *client && matches!(&self.state, RequestState::Refused(code) if too_long(code))
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RequestState {
    /// The request ID is reserved, and there is no result yet.
    Received,
    /// Denied or failed, with the reason code. This is not final: the same intent may be permitted later.
    Refused(String),
    /// Done, with the encoded result.
    Completed(Vec<u8>),
}

/// An attempt as one node knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AttemptRow {
    pub attempt: Attempt,
    /// Encoded vote body, if this node voted.
    pub vote_body: Option<Vec<u8>>,
    /// This node's latest action in the attempt.
    pub state: AttemptState,
}

/// A node's latest action in an attempt. `Released` and `Abandoned` are permanent and mutually exclusive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AttemptState {
    /// The node voted. Contains the encoded signed vote.
    Voted(Vec<u8>),
    /// The node released a partial signature under a quorum certificate.
    Released {
        /// Encoded partial signature.
        partial: Vec<u8>,
        /// The encoded quorum certificate.
        certificate: Vec<u8>,
    },
    /// The node promised never to release a partial signature. Contains the encoded signed promise.
    Abandoned(Vec<u8>),
}

/// A key as one node holds it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyRow {
    /// The encoded key record.
    pub record: Vec<u8>,
    /// The ID of the request that created the key.
    pub request: RequestId,
    /// The encrypted share. Empty if this node has none, or has erased it.
    pub sealed_share: Vec<u8>,
    /// Pending or active.
    pub state: KeyState,
    /// The encoded certificate, once the key is active. Every participant of the key has signed it.
    pub certificate: Option<Vec<u8>>,
    /// The time of the last change.
    pub updated_at: UnixMillis,
}

impl KeyRow {
    pub(super) fn active(
        record: Vec<u8>,
        request: RequestId,
        certificate: &[u8],
        share: &[u8],
        at: UnixMillis,
    ) -> Self {
        let state = KeyState::Active;
        let certificate = Some(certificate.to_vec());
        Self { record, request, sealed_share: share.to_vec(), state, certificate, updated_at: at }
    }
}

/// An HSM key as one node knows it, its own or another's.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HsmKeyRow {
    /// The encoded key record.
    pub record: Vec<u8>,
    /// The client's signed intent to create the key, as an encoded envelope.
    pub intent: Vec<u8>,
    /// The encoded quorum certificate, once the key is active.
    pub certificate: Option<Vec<u8>>,
}

/// A ban as one node recorded it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BanRow {
    pub key: KeyName,
    /// The epoch of the key's shares.
    pub epoch: Epoch,
    pub peer: NodeName,
    /// The check that failed.
    pub check: String,
}

/// A check that was pending when the node went down (S-3.16).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingCheck {
    /// Session id.
    pub session: Digest,
    pub key: KeyName,
    /// The epoch of the key's shares.
    pub epoch: Epoch,
    /// The peers whose messages were being checked.
    pub peers: Vec<NodeName>,
}

/// After this many interruptions in one epoch of a key, a node checks no more messages of that peer for that key. Each
/// interruption may hide one failed check, which gives the peer two of 256 secret bits on average. An honest crash
/// counts too, so the bound leaves room for many of them between two refreshes.
pub const INTERRUPTIONS_MAX: u32 = 16;

/// Checks of one peer's messages that were interrupted by a crash of the node or of the check itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InterruptedCheck {
    pub key: KeyName,
    /// The peer whose messages were checked.
    pub peer: NodeName,
    /// The number of interruptions since the key last got new shares.
    pub count: u32,
    /// When it was last noticed.
    pub last_at: UnixMillis,
}

/// The furthest audit log position that a peer has reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PeerHead {
    /// The number of audit log entries.
    pub size: u64,
    /// The Merkle root of those entries.
    pub root: Digest,
    pub fenced: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CheckpointRow {
    /// The number of audit log entries covered.
    pub size: u64,
    /// Signed note.
    pub note: String,
    /// The encoded Merkle frontier.
    pub frontier: Vec<u8>,
}
