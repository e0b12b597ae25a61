//! What a node writes: steps, and each write with its condition.

use super::{
    ApprovalWrite, AttemptId, BundleWrite, EpochWrite, FreezeWrite, HandOverWrite, KekWrite, KeyEndWrite, NamedLine,
    ReserveId, tokens,
};
#[cfg(doc)]
use super::{Conflict, RequestRow};
#[cfg(doc)]
use crate::claim::LineMemory;
use crate::claim::{Claimant, Claims};
use crate::detached::ContentId;
use crate::digest::Digest;
use crate::ids::{Epoch, Incarnation, KeyName, NodeName, RequestId, Tenant};
use crate::key::KeyRecord;
use crate::time::UnixMillis;

/// Writes that belong together, in order, and the log leaves that record them.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Step {
    /// Applied in order. The first write whose condition does not hold undoes the whole step.
    pub writes: Vec<Write>,
    /// Appended to the log in order.
    pub leaves: Vec<Vec<u8>>,
}

/// One write with the condition under which it is allowed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Write {
    /// Reserves (tenant, request id) for one intent digest, for ever.
    ///
    /// Written again with the same digest, it reopens a refused request, unless the request is completed, a person has
    /// rejected it or its client has cancelled it.
    ///
    /// With another digest: [`Conflict::RequestDigest`]. But if the request [yields](RequestRow::yields_to), and this
    /// node has neither voted nor claimed anything for it and knows no person's verdict on it, the new intent takes
    /// over the id.
    ReserveId(ReserveId),
    /// Frees a request id that this node reserved for one intent while other nodes reserved it for another. Does
    /// nothing once this node has voted for the request, in an attempt or outside one, has a result or knows a person's
    /// verdict on it.
    Unclaim {
        /// Tenant.
        tenant: Tenant,
        /// Request.
        request: RequestId,
    },
    /// Notes why a request was refused, unless it is completed, rejected or cancelled. The request must be claimed.
    Refuse {
        /// Tenant.
        tenant: Tenant,
        /// Request.
        request: RequestId,
        /// Reason word.
        reason: String,
        /// When.
        at: UnixMillis,
    },
    /// This node's one vote for an attempt. Writing the same statement again changes nothing. Another statement:
    /// [`Conflict::Voted`]. After an abandonment: [`Conflict::Abandoned`]; after a rejection: [`Conflict::Rejected`];
    /// after a cancellation: [`Conflict::Cancelled`].
    Vote {
        /// The attempt.
        attempt: AttemptId,
        /// Encoded statement.
        statement: Vec<u8>,
        /// Encoded vote body, for later reads.
        body: Vec<u8>,
    },
    /// The pieces of limits that a vote of the same step claims, on all its lines or on none. The store applies the
    /// rule, [`LineMemory::consider`], once more: two votes that were considered at the same time cannot both be
    /// written. If another claim excludes this one: [`Conflict::Claim`].
    Claim {
        /// Tenant of the request. From here on [`Write::Unclaim`] does not free the request's id.
        tenant: Tenant,
        /// The claimant.
        by: Claimant,
        /// The claims.
        claims: Claims,
    },
    /// Uses up a presignature that was made ahead of time, named by its binding; it goes with the vote. A second time,
    /// for whatever request: [`Conflict::Spent`].
    Spend(Digest),
    /// Stores a line's name, for people. Writing it again changes nothing.
    NameLine(NamedLine),
    /// The leaves of this step, from its first on, hold this detached content. An earlier place of it stays.
    IndexContent(ContentId),
    /// The partial signature that is about to leave. Needs this node's vote. Writing the same bytes again changes
    /// nothing. Other bytes: [`Conflict::Released`]. After an abandonment, a rejection or a cancellation: as for
    /// [`Write::Vote`].
    Release {
        /// The attempt.
        attempt: AttemptId,
        /// Encoded partial signature.
        partial: Vec<u8>,
        /// Encoded certificate that allowed it.
        certificate: Vec<u8>,
    },
    /// A promise never to release a partial signature for the attempt. After a release: [`Conflict::Released`]. Written
    /// again, the first statement stays.
    Abandon {
        /// The attempt.
        attempt: AttemptId,
        /// Encoded statement.
        statement: Vec<u8>,
    },
    /// The one result of a request. Writing the same bytes again changes nothing. Other bytes: [`Conflict::Completed`].
    Complete {
        /// Tenant.
        tenant: Tenant,
        /// Request.
        request: RequestId,
        /// Encoded result, returned byte for byte ever after.
        result: Vec<u8>,
        /// When.
        at: UnixMillis,
    },
    /// This node's share of a new key, sealed. The name must be free, or pending from the same request:
    /// otherwise [`Conflict::KeyExists`].
    PutPendingKey {
        /// Name.
        name: KeyName,
        /// Request that makes it.
        request: RequestId,
        /// Encoded record.
        record: Vec<u8>,
        /// Sealed share.
        sealed_share: Vec<u8>,
        /// When.
        at: UnixMillis,
    },
    /// All n nodes have signed the record. The key must be pending or active with this very record.
    ActivateKey {
        /// Name.
        name: KeyName,
        /// Encoded record.
        record: Vec<u8>,
        /// Encoded certificate.
        certificate: Vec<u8>,
        /// When.
        at: UnixMillis,
    },
    /// An active key that this node did not help to make. The name must be free, or have this very record: otherwise
    /// [`Conflict::KeyExists`], or [`Conflict::StaleEpoch`] for another epoch of the same key. An empty share replaces none.
    PutKey {
        /// Name.
        name: KeyName,
        /// Request that made it.
        request: RequestId,
        /// Encoded record.
        record: Vec<u8>,
        /// Encoded certificate.
        certificate: Vec<u8>,
        /// Sealed share from a backup; empty if this node has none.
        sealed_share: Vec<u8>,
        /// When.
        at: UnixMillis,
    },
    /// A write about the epoch of a key's shares that has this record.
    Epoch(Box<KeyRecord>, EpochWrite),
    /// Gives a name to a key of this or another node's HSM. The name must be free, or have this very record: otherwise
    /// [`Conflict::KeyExists`]. Writing it again changes nothing.
    PutHsmKey {
        /// Name.
        name: KeyName,
        /// Encoded record.
        record: Vec<u8>,
        /// Encoded envelope of the client's intent to make it.
        intent: Vec<u8>,
        /// When.
        at: UnixMillis,
    },
    /// A majority of nodes has signed an HSM key's record. The name must have this very record: otherwise
    /// [`Conflict::NoKey`].
    ActivateHsmKey {
        /// Name.
        name: KeyName,
        /// Encoded record.
        record: Vec<u8>,
        /// Encoded certificate.
        certificate: Vec<u8>,
        /// When.
        at: UnixMillis,
    },
    /// A write about the end of this key.
    KeyEnd(KeyName, KeyEndWrite),
    /// A write about a version of a KEK.
    Kek(KekWrite),
    /// A write to the vault of card numbers.
    Vault(tokens::VaultWrite),
    /// A write about freezes.
    Freeze(FreezeWrite),
    /// A write of a new machine about what other nodes tell it.
    HandOver(HandOverWrite),
    /// A write about approvals.
    Approval(ApprovalWrite),
    /// A write about policy bundles.
    Bundle(BundleWrite),
    /// Bans a peer for a key, until [`Write::LiftBan`].
    Ban {
        /// Key.
        key: KeyName,
        /// Epoch of its shares.
        epoch: Epoch,
        /// The peer.
        peer: NodeName,
        /// Which check failed.
        what: String,
    },
    /// This node is about to check a peer's messages in a session (S-3.16). If this record is still there at the next
    /// start, the check has crashed the node.
    CheckPending {
        /// Names the record. This node chooses it, so that no peer can make another session remove the record.
        session: Digest,
        /// Key.
        key: KeyName,
        /// Epoch.
        epoch: Epoch,
        /// The peers whose messages are checked.
        peers: Vec<NodeName>,
    },
    /// A check of a peer's messages was cut off, and the cause is unknown. The store counts it, once for each start,
    /// and bans nobody.
    CheckInterrupted {
        /// Key.
        key: KeyName,
        /// The peer whose messages were checked.
        peer: NodeName,
        /// When it was noticed.
        at: UnixMillis,
    },
    /// Lifts a ban, whatever its epoch.
    LiftBan {
        /// Key.
        key: KeyName,
        /// The peer.
        peer: NodeName,
    },
    /// The session's checks have ended, whatever their outcome.
    CheckDone {
        /// Session id.
        session: Digest,
    },
    /// Number of this node's new start. Must be the last one plus one.
    Incarnation(Incarnation),
    /// The highest start number that a peer has shown. Never goes back.
    PeerIncarnation {
        /// Peer.
        node: NodeName,
        /// Its start.
        incarnation: Incarnation,
    },
    /// The longest log that a peer has shown with a signed checkpoint. Never goes back, and never changes at one size.
    PeerHead {
        /// Peer.
        node: NodeName,
        /// Leaves.
        size: u64,
        /// Root over them.
        root: Digest,
    },
    /// How far a sink of events has come. Replaces the former row.
    Sink(super::SinkRow),
    /// Everything else that this node remembers of a peer. Replaces the former value.
    PeerKept {
        /// Peer.
        node: NodeName,
        /// Encoded.
        kept: Vec<u8>,
    },
    /// A peer has shown less than it had shown before: it was restored from an older copy, and has forgotten votes. It
    /// stays fenced until an operator of this node accepts it.
    FencePeer {
        /// Peer.
        node: NodeName,
    },
    /// An operator of this node accepts a peer as it is now. The store forgets what the peer had shown before.
    AcceptPeer {
        /// Peer.
        node: NodeName,
    },
    /// A signed checkpoint of the log and the Merkle frontier at its size.
    Checkpoint {
        /// Leaves covered.
        size: u64,
        /// Signed note.
        note: String,
        /// Encoded frontier.
        frontier: Vec<u8>,
    },
}
