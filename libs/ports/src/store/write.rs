//! Write batches, and the individual writes with their preconditions.
//!
//! A pending or interrupted "check" is a consistency check of a peer's messages in threshold ECDSA. A failed check can
//! leak secret bits to that peer, so the node records each check beforehand, and counts those that a crash interrupts.

use super::{
    ApprovalWrite, AttemptId, BundleWrite, EpochWrite, FreezeWrite, KekWrite, NamedBucket, ReserveId, RetirementWrite,
    StateSyncWrite, tokens,
};
#[cfg(doc)]
use super::{Conflict, RequestRow};
use tally_domain::detached::ContentId;
use tally_domain::digest::Digest;
use tally_domain::ids::{Epoch, Incarnation, KeyName, NodeName, RequestId, Tenant};
use tally_domain::key::KeyRecord;
#[cfg(doc)]
use tally_domain::reservation::BucketLedger;
use tally_domain::reservation::{Claimant, Reservations};
use tally_domain::time::UnixMillis;

/// A write batch: an ordered group of writes, and the audit log entries that record them.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct WriteBatch {
    /// Applied in order. If any write's precondition fails, the whole batch is rolled back.
    pub writes: Vec<Write>,
    /// Audit log entries, appended in order.
    pub log_entries: Vec<Vec<u8>>,
}

/// One write with the condition under which it is allowed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Write {
    /// Reserves (tenant, request ID) for one intent digest. Only [`Write::FreeId`] and the exception below undo this.
    ///
    /// Repeating the write with the same digest reopens a failed request, unless it is completed, rejected by an
    /// approver or cancelled by its client.
    ///
    /// A different digest fails with [`Conflict::RequestDigest`], with one exception. The new intent takes over the ID
    /// if the request [was refused for an overlong validity period](RequestRow::is_reusable_by) and this node has no
    /// vote, limit reservation or approver's verdict for it.
    ReserveId(ReserveId),
    /// Frees a request ID that this node reserved for one intent while other nodes reserved it for another. Does
    /// nothing once this node has voted for the request (in an attempt or otherwise), or has a result or an approver's
    /// verdict for it.
    FreeId {
        tenant: Tenant,
        request: RequestId,
    },
    /// Records why a request was refused, unless it is completed, rejected or cancelled. The request ID must be
    /// reserved.
    Refuse {
        tenant: Tenant,
        request: RequestId,
        /// Error code.
        reason: String,
        at: UnixMillis,
    },
    /// Stores this node's only vote for an attempt. Writing the same vote again changes nothing. Fails with
    /// [`Conflict::Voted`] for a different vote, [`Conflict::Abandoned`] after an abandonment, [`Conflict::Rejected`]
    /// after a rejection and [`Conflict::Cancelled`] after a cancellation.
    Vote {
        attempt: AttemptId,
        /// The encoded signed vote.
        message: Vec<u8>,
        /// Encoded vote body, for later reads.
        body: Vec<u8>,
    },
    /// Reserves budget ranges for a vote in the same write batch, on all of its limit buckets or on none. The store
    /// applies [`BucketLedger::evaluate`] again, so that two conflicting votes that were checked concurrently cannot
    /// both be written. Fails with [`Conflict::Reservation`] if another reservation excludes this one.
    ReserveBudget {
        /// Tenant of the request. After this write, [`Write::FreeId`] no longer frees the request ID.
        tenant: Tenant,
        /// The holder of the reservations.
        claimant: Claimant,
        reservations: Reservations,
    },
    /// Consumes a precomputed presignature, identified by its binding. It is written together with the vote. A second
    /// use, for any request, fails with [`Conflict::Spent`].
    SpendPresignature(Digest),
    /// Stores a limit bucket's display name. Writing it again changes nothing.
    NameBucket(NamedBucket),
    /// Records that this batch's audit log entries, starting with the first, hold this detached content. If the content
    /// is already indexed, the earlier position is kept, unless that entry has been dropped.
    IndexContent(ContentId),
    /// Stores a partial signature before it is sent. Requires this node's vote. Writing the same bytes again changes
    /// nothing, and different bytes fail with [`Conflict::Released`]. After an abandonment, a rejection or a
    /// cancellation, it fails like [`Write::Vote`].
    Release {
        attempt: AttemptId,
        /// Encoded partial signature.
        partial: Vec<u8>,
        /// The encoded quorum certificate that allowed the release.
        certificate: Vec<u8>,
    },
    /// A promise never to release a partial signature for the attempt. Fails with [`Conflict::Released`] after a
    /// release. If the write is repeated, the first promise is kept.
    Abandon {
        attempt: AttemptId,
        /// The encoded signed promise.
        message: Vec<u8>,
    },
    /// Stores the only result of a request. Writing the same bytes again changes nothing, and different bytes fail with
    /// [`Conflict::Completed`].
    Complete {
        tenant: Tenant,
        request: RequestId,
        /// Encoded result, returned byte for byte ever after.
        result: Vec<u8>,
        at: UnixMillis,
    },
    /// Replaces a provisional result with the final one. A forward is completed before it is sent, and its response
    /// arrives later. Writing it again changes nothing. Fails with [`Conflict::Completed`] if another result or none is
    /// stored.
    Finalize {
        tenant: Tenant,
        request: RequestId,
        /// The result that [`Write::Complete`] has stored.
        provisional: Vec<u8>,
        result: Vec<u8>,
        at: UnixMillis,
    },
    /// Stores this node's encrypted share of a new key. Fails with [`Conflict::KeyExists`] unless the name is free, or
    /// pending for the same request or for another import of the same key.
    PutPendingKey {
        name: KeyName,
        /// The ID of the request that creates the key.
        request: RequestId,
        /// The encoded key record.
        record: Vec<u8>,
        sealed_share: Vec<u8>,
        at: UnixMillis,
    },
    /// This node is about to sign the record of a pending key, and starts no session that could replace it. Fails with
    /// [`Conflict::NoKey`] unless the key has this very record.
    KeepPendingKey {
        name: KeyName,
        /// The encoded key record.
        record: Vec<u8>,
    },
    /// All n nodes have signed the record. The key must be pending or active with this very record.
    ActivateKey {
        name: KeyName,
        /// The encoded key record.
        record: Vec<u8>,
        /// Encoded certificate, signed by every participant of the key.
        certificate: Vec<u8>,
        at: UnixMillis,
    },
    /// Stores an active key that this node did not help to generate. The name must be free or have exactly this record.
    /// Otherwise the write fails with [`Conflict::KeyExists`], or with [`Conflict::StaleEpoch`] for another epoch of
    /// the same key. An empty share never overwrites a stored one.
    PutKey {
        name: KeyName,
        /// The ID of the request that created the key.
        request: RequestId,
        /// The encoded key record.
        record: Vec<u8>,
        /// Encoded certificate, signed by every participant of the key.
        certificate: Vec<u8>,
        /// Encrypted share from a backup; empty if this node has none.
        sealed_share: Vec<u8>,
        at: UnixMillis,
    },
    /// A write about the key epoch that this record describes.
    Epoch(Box<KeyRecord>, EpochWrite),
    /// Gives a name to a key of this or another node's HSM. The name must be free, or have this very record: otherwise
    /// [`Conflict::KeyExists`]. Writing it again changes nothing.
    PutHsmKey {
        name: KeyName,
        /// The encoded key record.
        record: Vec<u8>,
        /// The client's signed intent to create the key, as an encoded envelope.
        intent: Vec<u8>,
        at: UnixMillis,
    },
    /// A majority of nodes has signed an HSM key's record. The name must have this very record: otherwise
    /// [`Conflict::NoKey`].
    ActivateHsmKey {
        name: KeyName,
        /// The encoded key record.
        record: Vec<u8>,
        /// Encoded quorum certificate.
        certificate: Vec<u8>,
        at: UnixMillis,
    },
    /// A write about the retirement or destruction of this key.
    Retirement(KeyName, RetirementWrite),
    /// A write about a version of a KEK.
    Kek(KekWrite),
    /// A write to the vault of card numbers.
    Vault(tokens::VaultWrite),
    /// A write about the archive and retention.
    Archive(super::ArchiveWrite),
    Freeze(FreezeWrite),
    StateSync(StateSyncWrite),
    Approval(ApprovalWrite),
    /// A write about policy bundles.
    Bundle(BundleWrite),
    /// Bans a peer for a key, until [`Write::LiftBan`].
    Ban {
        key: KeyName,
        epoch: Epoch,
        peer: NodeName,
        /// The check that failed.
        check: String,
    },
    /// This node is about to check a peer's messages in a session (S-3.16). If this record is still there at the next
    /// start, the node went down during the check.
    CheckPending {
        /// The ID of this record. It is chosen locally, so that no peer can make another session remove the record.
        session: Digest,
        key: KeyName,
        /// The epoch of the key's shares.
        epoch: Epoch,
        /// The peers whose messages are checked.
        peers: Vec<NodeName>,
    },
    /// A check of a peer's messages was interrupted for an unknown reason. The store counts it once per node start, and
    /// does not ban the peer.
    CheckInterrupted {
        key: KeyName,
        /// The peer whose messages were checked.
        peer: NodeName,
        /// When it was noticed.
        at: UnixMillis,
    },
    /// Lifts a ban, whatever its epoch.
    LiftBan {
        key: KeyName,
        peer: NodeName,
    },
    /// The session's checks have ended, whatever their outcome.
    CheckDone {
        /// Session id.
        session: Digest,
    },
    /// Number of this node's new start. Must be the last one plus one.
    Incarnation(Incarnation),
    /// The highest start number that a peer has reported. It never decreases.
    PeerIncarnation {
        node: NodeName,
        /// The peer's start number.
        incarnation: Incarnation,
    },
    /// The longest audit log that a peer has reported with a signed checkpoint. The size never decreases, and the root
    /// for a given size never changes.
    PeerHead {
        node: NodeName,
        /// Number of log entries.
        size: u64,
        /// Merkle root of those entries.
        root: Digest,
    },
    /// The progress of an event sink. Replaces the previous row.
    Sink(super::SinkRow),
    /// A response of a log witness or a time-stamp authority.
    Evidence(super::EvidenceWrite),
    /// Stores this node's encoded state about a peer, apart from its incarnation and log position. Replaces the former
    /// value.
    PeerState {
        node: NodeName,
        /// The encoded state.
        state: Vec<u8>,
    },
    /// Fences a peer that reports an older state than before: it was restored from an older copy and has lost votes. It
    /// stays fenced until an operator of this node accepts it.
    FencePeer {
        node: NodeName,
    },
    /// An operator of this node accepts a peer's current state. The store discards what the peer reported earlier.
    AcceptPeer {
        node: NodeName,
    },
    /// Hashes of the log's Merkle tree. Those that are already stored stay as they are.
    TreeHashes(Vec<super::TreeHash>),
    /// A signed checkpoint of the log and the Merkle frontier at its size.
    Checkpoint {
        /// Number of log entries covered.
        size: u64,
        /// Signed note.
        note: String,
        /// Encoded frontier.
        frontier: Vec<u8>,
    },
}
