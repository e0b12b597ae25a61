//! The events of a node's log. A node writes each one before its effect leaves the node (S-3.3, S-5.1).
//!
//! An audit log entry (a Merkle leaf) is canonical protobuf that starts with a version field. [`Event::from_entry`]
//! accepts exactly the output of [`Event::to_entry`], so entries and events map one to one. No field can hold a share,
//! a nonce, a partial signature or wrapped data. Only their digests are stored (S-5.5).

mod approval;
mod boot;
mod bundle;
mod kek;
mod limit;
mod loss;
mod request;
mod token;
mod wire;

pub use approval::ApprovalPending;
pub use boot::{BootMachine, BootQuote};
pub use bundle::BundleEvent;
pub use kek::{CausingRequest, HsmKeyRestored, KekChanged, KekCreated, KekUsed};
pub use limit::BucketSnapshot;
pub use loss::{LossAccepted, Lost};
pub use token::{CardActionTaken, CardStep, DomainChanged, TokensUsed, card_tokens_digest};

use crate::schema::Entry;
use prost::Message as _;
use tally_domain::boot::SignedMessage;
use tally_domain::detached::ContentId;
use tally_domain::dsse::Envelope;
use tally_domain::freeze::UnfreezeCertificate;
use tally_domain::hsm_key::HsmKeyCertificate;
use tally_domain::intent::decode_canonical;
use tally_domain::key::KeyCertificate;
use tally_domain::key::end::RetirementCertificate;
use tally_domain::key::epoch::EpochCertificate;
use tally_domain::vote::QuorumCertificate;
use tally_domain::{
    Attempt, ClientId, DerivationPath, Digest, Epoch, Incarnation, KeyName, NodeName, RequestId, Tenant, UnixMillis,
};

/// Version of the audit log entry format. It is the first field of every entry.
pub const ENTRY_VERSION: u32 = 1;

/// Maximum size of an audit log entry. The largest entries carry a policy bundle of 16 MiB and its quorum certificate.
/// No other entry, and no entry before bundle edition 3, exceeds 1 MiB.
pub const ENTRY_MAX_BYTES: usize = 17 * 1024 * 1024;

/// Bytes of detached content per entry. This is no more than an intent's size, so it does not enlarge the batches in
/// which the log is read.
pub const CONTENT_CHUNK_BYTES: usize = 64 * 1024;

/// One audit log entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// The node whose log this is.
    pub node: NodeName,
    /// The number of times that the node had started when it wrote the entry.
    pub incarnation: Incarnation,
    /// The node's own clock.
    pub time: UnixMillis,
    /// The event's kind and data.
    pub body: EventBody,
}

/// The kinds of events, each with its data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EventBody {
    /// The node started. This is the first entry of every incarnation.
    Boot {
        /// The identity key's certificate for the boot key of this start.
        boot_cert: Envelope,
        /// The policy bundle that is active.
        bundle: Digest,
        version: String,
        /// Absent if the bundle's edition is below 3.
        machine: Option<BootMachine>,
    },
    /// A signed intent was received. It has not been verified yet.
    IntentReceived {
        /// The envelope, as received.
        envelope: Envelope,
        /// The client or peer that sent it.
        sender: IntentSender,
        /// [`tally_domain::dsse::content_digest`] of the envelope.
        digest: Digest,
    },
    /// A chunk of detached content, which was sent alongside an intent. The chunks are logged once, consecutively,
    /// before the first intent that refers to the content.
    Content {
        id: ContentId,
        /// The chunk: [`CONTENT_CHUNK_BYTES`] bytes, or fewer for the last one.
        chunk: Vec<u8>,
    },
    /// This node made a policy decision on an intent.
    Decided {
        tenant: Tenant,
        request_id: RequestId,
        /// Digest of the intent that was decided about.
        intent_digest: Digest,
        /// The decision, with its rule or reason.
        verdict: Verdict,
        /// The policy bundle that decided.
        bundle: Digest,
        /// Human-readable summary of the request as this node decoded it.
        summary: String,
        /// The limit buckets that the request is charged to. Empty if no limit applies.
        limits: Vec<BucketSnapshot>,
    },
    Voted {
        /// The vote, as it goes to the leader.
        vote: SignedMessage,
    },
    /// This node released its partial signature.
    Released {
        tenant: Tenant,
        request_id: RequestId,
        attempt: Attempt,
        /// The quorum certificate that required the release: the votes of the whole signer set S.
        certificate: QuorumCertificate,
        /// Digest of the partial signature; never the partial itself.
        partial_digest: Digest,
    },
    /// A quorum has agreed that the limits have budget for an operation that this node performs alone. The operation
    /// runs after this entry is written.
    Certified {
        /// The votes, which identify the operation.
        certificate: QuorumCertificate,
    },
    /// A node promised never to release a partial signature for an attempt.
    Abandoned {
        /// The promise.
        message: SignedMessage,
    },
    /// The signatures of a request were made and have verified.
    Completed {
        tenant: Tenant,
        request_id: RequestId,
        intent_digest: Digest,
        key: KeyName,
        /// At least one, in the order of the request.
        signatures: Vec<LoggedSignature>,
    },
    /// This node's share of a new key is durable, and it has signed the record.
    KeyPending {
        /// [`tally_domain::key::KeyRecord::to_bytes`].
        record: Vec<u8>,
    },
    /// All participants have signed a key's record.
    KeyActive {
        /// Their signatures.
        certificate: KeyCertificate,
    },
    /// This node has reserved a name for an HSM key, its own or another node's, and will not assign it to any other
    /// key.
    HsmKeyPending {
        /// [`tally_domain::HsmKeyRecord::to_bytes`].
        record: Vec<u8>,
    },
    /// A majority of nodes, including the home node, has agreed on the name of an HSM key.
    HsmKeyActive {
        /// Their signatures.
        certificate: HsmKeyCertificate,
    },
    KekCreated(KekCreated),
    /// A KEK version changed state.
    KekChanged(KekChanged),
    /// A key that has a home node was restored from a backup.
    HsmKeyRestored(HsmKeyRestored),
    /// A KEK wrapped or unwrapped data.
    Wrapped(KekUsed),
    DomainChanged(DomainChanged),
    /// An operation on cards or card tokens was performed.
    TokensUsed(TokensUsed),
    /// A step of updating, forwarding or exporting cards.
    CardAction(CardActionTaken),
    /// This node or a peer has frozen a key or the cluster. From this entry on, this node uses no affected key.
    Frozen {
        /// The signed message of the node that imposed the freeze.
        message: SignedMessage,
    },
    /// This node has voted to lift freezes.
    UnfreezeVoted {
        /// Its vote.
        message: SignedMessage,
    },
    /// A majority of nodes has lifted freezes.
    Unfrozen {
        /// Their votes.
        certificate: UnfreezeCertificate,
    },
    /// This node votes for new shares of a key.
    EpochVoted {
        /// Its vote.
        vote: SignedMessage,
    },
    /// This node switches to new shares of a key.
    EpochActive {
        /// The holders' signatures and the votes.
        certificate: EpochCertificate,
    },
    /// This node's HSM can no longer decrypt a share that was replaced or never used.
    /// At the HSM level `shares`, the node has only deleted it from its store.
    EpochErased {
        /// Encoded record of that epoch.
        record: Vec<u8>,
    },
    /// This node votes to retire or to destroy a key.
    RetirementVoted {
        /// Its vote.
        vote: SignedMessage,
    },
    /// A majority of nodes has retired a key, or has ordered its destruction.
    RetirementCertified {
        /// Their votes.
        certificate: RetirementCertificate,
    },
    /// This node has erased all of its secret material for a destroyed key.
    /// At the HSM level `shares`, it has only deleted that from its store.
    KeyErased {
        key: KeyName,
    },
    /// This node has written its share to its backup directory and has read it back.
    BackedUp {
        key: KeyName,
        epoch: Epoch,
        /// SHA-256 of the file. The report of a recovery drill shows the same digest.
        file_digest: Digest,
        /// The recovery key whose custodians can decrypt the file.
        recovery_key: Digest,
    },
    ApprovalPending(ApprovalPending),
    /// An approval or rejection of a request, verified by this node.
    ApproverDecided {
        /// The approver's signed [`tally_domain::Approval`].
        approval: Envelope,
    },
    /// The client cancelled a request. This node has verified the cancellation.
    Cancelled {
        /// The client's signed [`tally_domain::cancel::Cancellation`].
        cancellation: Envelope,
    },
    /// A client reported the outcome of a signature. This node has verified the report.
    OutcomeReported {
        /// The client's signed [`tally_domain::outcome::Outcome`].
        outcome: Envelope,
    },
    Bundle(BundleEvent),
    /// The operator of another node accepts this node as it is, after it was restored from an older copy.
    RestoreAccepted {
        /// The [`tally_domain::restored::Acceptance`] signed by that operator's node.
        message: SignedMessage,
    },
    /// The operator of this node has accepted a loss.
    LossAccepted(LossAccepted),
    /// A peer failed a check that a correct peer cannot fail, and is banned for this key.
    Banned {
        key: KeyName,
        /// Generation of its shares.
        epoch: Epoch,
        peer: NodeName,
        /// The check that failed, in words.
        failed_check: String,
    },
    /// This new machine has completed state sync, and votes from this entry on.
    StateSynced {
        /// The sync sources that sent their complete state.
        sync_sources: Vec<NodeName>,
    },
    /// The operator of this node has lifted its ban of a peer for this key.
    BanLifted {
        key: KeyName,
        peer: NodeName,
    },
    /// This node has read a segment of this log back from its archive, and is about to drop it.
    Archived {
        /// The indexes of the segment's entries.
        entries: std::ops::Range<u64>,
        /// The Merkle root of those entries.
        root: Digest,
    },
    /// A session ended without a result.
    SessionFailed {
        /// The request, where there is one.
        request_id: Option<RequestId>,
        /// A [`tally_domain::Reason`] code.
        reason: String,
        /// The node at fault, if the protocol identifies one.
        culprit: Option<NodeName>,
        /// Nodes that timed out or gave up. They need not be at fault.
        missing: Vec<NodeName>,
    },
}

/// One signature of a completed request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoggedSignature {
    /// Which child of the key signed.
    pub path: DerivationPath,
    /// ECDSA: r and s, low s, no recovery id. Ed25519: 64 bytes. RSA: as long as the modulus.
    pub signature: Vec<u8>,
    /// Public key of the child: secp256k1 33 bytes compressed, Ed25519 32 bytes. For an HSM key of any scheme, it is
    /// the SubjectPublicKeyInfo, which is longer than either.
    pub public_key: Vec<u8>,
    /// ECDSA and RSA: the 32-byte digest. Ed25519: the message.
    pub to_sign: Vec<u8>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum IntentSender {
    /// The client sent the intent directly, so this node is the request's leader.
    Client(ClientId),
    /// This peer forwarded the intent as the request's leader.
    Peer(NodeName),
}

/// This node's decision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// A policy rule permits the request.
    Permitted {
        /// Id of the rule.
        rule: String,
    },
    /// The policy denies the request, or the node refuses it for another reason.
    Refused {
        /// A [`tally_domain::Reason`] code.
        reason: String,
        /// The deciding rule or the nearest miss. Empty if no rule was evaluated.
        rule: String,
        /// The first condition of that rule that failed. Empty if there is none.
        condition: String,
    },
}

/// The reason that bytes are not a valid audit log entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadLogEntry {
    /// Larger than [`ENTRY_MAX_BYTES`].
    #[error("the audit log entry is larger than {} bytes", ENTRY_MAX_BYTES)]
    Oversized,
    /// Not protobuf, or not the canonical encoding. Unknown fields count as non-canonical.
    #[error("the audit log entry is not canonical protobuf, or has unknown fields")]
    NotCanonical,
    /// Written in a format that this version does not read.
    #[error("the audit log entry has format version {0}; this program reads version {ENTRY_VERSION}")]
    Version(u32),
    /// A field is missing or its value is not allowed.
    #[error("the field `{0}` of the audit log entry is not valid")]
    Field(&'static str),
}

impl Event {
    /// The bytes that are hashed into the log.
    pub fn to_entry(&self) -> Vec<u8> {
        Entry::from(self).encode_to_vec()
    }

    /// Parses an audit log entry strictly.
    ///
    /// # Errors
    /// [`BadLogEntry`] for anything that [`Event::to_entry`] would not have written.
    pub fn from_entry(entry: &[u8]) -> Result<Self, BadLogEntry> {
        if entry.len() > ENTRY_MAX_BYTES {
            return Err(BadLogEntry::Oversized);
        }
        let wire: Entry = decode_canonical(entry).map_err(|_| BadLogEntry::NotCanonical)?;
        if wire.version != ENTRY_VERSION {
            return Err(BadLogEntry::Version(wire.version));
        }
        Self::try_from(wire)
    }

    /// The event's kind as one word, for lists.
    pub fn kind(&self) -> &'static str {
        match &self.body {
            EventBody::Bundle(event) => event.kind(),
            EventBody::Boot { .. } => "boot",
            EventBody::IntentReceived { .. } => "intent-received",
            EventBody::Content { .. } => "content",
            EventBody::Decided { .. } => "decided",
            EventBody::Voted { .. } => "voted",
            EventBody::Released { .. } => "released",
            EventBody::Certified { .. } => "certified",
            EventBody::Abandoned { .. } => "abandoned",
            EventBody::Completed { .. } => "completed",
            EventBody::KeyPending { .. } => "key-pending",
            EventBody::KeyActive { .. } => "key-active",
            EventBody::HsmKeyPending { .. } => "hsm-key-pending",
            EventBody::HsmKeyActive { .. } => "hsm-key-active",
            EventBody::KekCreated(_) => "kek-made",
            EventBody::KekChanged(_) => "kek-changed",
            EventBody::HsmKeyRestored(_) => "home-restored",
            EventBody::Wrapped(_) => "wrapped",
            EventBody::DomainChanged(_) => "domain-changed",
            EventBody::TokensUsed(_) => "tokens-used",
            EventBody::CardAction(_) => "card-action",
            EventBody::Frozen { .. } => "frozen",
            EventBody::UnfreezeVoted { .. } => "unfreezing",
            EventBody::Unfrozen { .. } => "unfrozen",
            EventBody::EpochVoted { .. } => "epoch-voted",
            EventBody::EpochActive { .. } => "epoch-active",
            EventBody::EpochErased { .. } => "epoch-erased",
            EventBody::RetirementVoted { .. } => "key-end-voted",
            EventBody::RetirementCertified { .. } => "key-end-certified",
            EventBody::KeyErased { .. } => "key-erased",
            EventBody::BackedUp { .. } => "backed-up",
            EventBody::ApprovalPending(_) => "waiting",
            EventBody::ApproverDecided { .. } => "said",
            EventBody::Cancelled { .. } => "cancelled",
            EventBody::OutcomeReported { .. } => "reported",
            EventBody::RestoreAccepted { .. } => "restore-accepted",
            EventBody::LossAccepted(_) => "loss-accepted",
            EventBody::Banned { .. } => "banned",
            EventBody::StateSynced { .. } => "handed-over",
            EventBody::BanLifted { .. } => "ban-lifted",
            EventBody::Archived { .. } => "archived",
            EventBody::SessionFailed { .. } => "session-failed",
        }
    }
}
