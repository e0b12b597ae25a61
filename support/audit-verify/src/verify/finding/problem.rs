//! All faults that verification can find. Topics with many faults have their own nested enums.

use super::{
    ApprovalProblem, BundleProblem, EntryRef, FreezeProblem, HomeProblem, KekProblem, RestoreProblem, TokenProblem,
};
use tally_audit::event::BadLogEntry;
use tally_audit::note::BadNote;
use tally_domain::boot::BadSignedMessage;
use tally_domain::cancel::BadCancellation;
use tally_domain::intent::BadIntent;
use tally_domain::vote::BadCertificate;
use tally_domain::{Attempt, ClientId, Digest, Incarnation, KeyName, NodeName, RequestId};

/// A fault of a log.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Problem {
    /// A finding from an earlier run of a resumed audit, of which only the text is saved.
    #[error("{0}")]
    Saved(String),
    /// The verifier could not read its own state, so the log was not verified.
    #[error("the verifier's state cannot be read: {0}")]
    State(crate::verify::StateError),
    /// Decoding the entry would take too much memory.
    #[error("the audit log entry has more than {limit} fields, which no node writes")]
    TooManyFields {
        /// The largest number allowed.
        limit: usize,
    },
    /// An `archived` entry does not describe an earlier segment of its log.
    #[error(
        "the archived segment from entry {start} up to {end} is not an earlier part of this log with that root hash"
    )]
    Archived {
        /// The index of the segment's first entry.
        start: u64,
        /// The index after its last entry.
        end: u64,
    },
    #[error("the node is not in the roster; verify with the roster that was active when the log was written")]
    UnknownNode,
    /// Two logs are said to be the same node's.
    #[error(
        "two logs were specified for this node; verify them one at a time, then find out which one belongs to the \
         node"
    )]
    TwoLogs,
    /// The roster names the node, but its log was not given.
    #[error("the log is missing; export it, or pass `--partial` to verify without it")]
    LogMissing,
    /// The checkpoint fails verification.
    #[error("{0}")]
    Checkpoint(#[from] BadNote),
    /// The checkpoint's size differs from the number of entries.
    #[error("the checkpoint covers {checkpoint} entries, but the log has {entries}; entries are missing or were added")]
    Size {
        /// The size in the checkpoint.
        checkpoint: u64,
        /// The number of entries.
        entries: u64,
    },
    /// The entries do not match the checkpoint's root.
    #[error(
        "the log entries have root hash {found}, but the checkpoint has {checkpoint}; an entry was changed or moved"
    )]
    Root {
        /// The root in the checkpoint.
        checkpoint: Digest,
        /// The root of the entries.
        found: Digest,
    },
    #[error("{0}")]
    Entry(#[from] BadLogEntry),
    #[error("the entry belongs to the audit log of {claimed}")]
    OtherNode {
        /// The node that it names.
        claimed: NodeName,
    },
    #[error("the boot certificate fails verification: {0}")]
    BootCert(BadSignedMessage),
    #[error("the boot certificate is for another node or another start of this node")]
    OtherBoot,
    /// A start that is not newer than the one before.
    #[error("the node's start counter did not increase: start {} does not follow start {}; the node was restored or \
         cloned", .now.0, .before.0)]
    BootNotNewer {
        /// The incarnation of the previous logged start.
        before: Incarnation,
        /// The incarnation of this start.
        now: Incarnation,
    },
    /// The entry's incarnation is not that of the last logged start.
    #[error("the entry belongs to node start {}, which is not the last start logged before it", .claimed.0)]
    NotBooted {
        /// The start that it names.
        claimed: Incarnation,
    },
    /// The recorded digest is not that of the envelope.
    #[error("the recorded digest does not match the intent")]
    IntentDigest,
    /// An intent names detached content that the log does not have.
    #[error("request {request} refers to its content by hash, but the log has no earlier content with that hash")]
    NoContent { request: RequestId },
    /// A request was permitted, but its intent is not in the log.
    #[error("request {request} was permitted, but the log has no earlier intent with that digest")]
    PermitWithoutIntent { request: RequestId },
    #[error("the log records that the node permitted a request whose signed intent fails verification: {0}")]
    Intent(#[from] BadIntent),
    /// The node permitted a request from a client that is not in the roster.
    #[error("a permitted intent is from {client}, who is not in the roster")]
    UnknownClient {
        /// The client that it names.
        client: ClientId,
    },
    /// The node permitted a request for a tenant that the client may not act for.
    #[error("a permitted intent of {client} is for a tenant that it may not act for")]
    OtherTenant { client: ClientId },
    /// The record and the intent of its digest do not agree.
    #[error("the record of request {request} differs from its intent in `{field}`")]
    IntentMismatch {
        request: RequestId,
        /// The field that differs.
        field: &'static str,
    },
    #[error("the cancellation fails verification: {0}")]
    Cancellation(BadCancellation),
    /// The reported outcome fails verification.
    #[error("the reported outcome of a transaction is not signed by a client of the request's tenant")]
    Outcome,
    #[error("the node proceeded with request {request} after its client had cancelled it")]
    AfterCancellation { request: RequestId },
    /// The risk provider attestations in an intent contradict the decision to permit it.
    #[error("request {request} was permitted, but its risk provider attestations contradict that decision: {detail}")]
    ContradictsAttestations {
        request: RequestId,
        /// The rule, and what it needs.
        detail: String,
    },
    #[error("the vote fails verification: {0}")]
    Vote(BadSignedMessage),
    /// The node logged a vote as its own, but another node or another incarnation signed it.
    #[error("the vote was signed by {voter}, not by this node since its last logged start")]
    OtherVoter { voter: NodeName },
    /// The node voted for a request that it had not permitted.
    #[error("the node voted for request {request} without having permitted that intent under that bundle")]
    VoteNotPermitted { request: RequestId },
    /// A node signed two different votes for one attempt.
    #[error("{voter} signed two different votes for request {request}, attempt {}: keep both logs as evidence", .attempt.0)]
    TwoVotes { voter: NodeName, request: RequestId, attempt: Attempt },
    /// Two requests were certified with overlapping reservations in a limit bucket.
    #[error(
        "requests {request} and {other} were certified with overlapping reservations in limit bucket {bucket}: the \
         limit was exceeded"
    )]
    ReservationsOverlap { bucket: Digest, request: RequestId, other: RequestId },
    /// One node voted for overlapping reservations of two requests.
    #[error(
        "{voter} voted for overlapping reservations on a limit for requests {request} and {other}: it is malicious \
         or was restored from an older copy; keep its votes as evidence"
    )]
    ReservedTwice { voter: NodeName, request: RequestId, other: RequestId },
    #[error("the quorum certificate fails verification: {0}")]
    Certificate(#[from] BadCertificate),
    /// The quorum certificate is for a different request or attempt than the entry names.
    #[error("the quorum certificate is not for request {request}, attempt {}", .attempt.0)]
    OtherCertificate {
        /// The request that the entry names.
        request: RequestId,
        /// The attempt that the entry names.
        attempt: Attempt,
    },
    /// A node outside the signer set S released a partial signature.
    #[error("the node released a partial signature, but the quorum certificate does not list it as a signer")]
    NotASigner,
    /// The node released a partial signature without first logging its own vote.
    #[error("the node released a partial signature for request {request} without a record of its own matching vote")]
    ReleaseWithoutVote { request: RequestId },
    #[error("request {request} was certified for two different digests; see also the log of {other}")]
    TwoDigests {
        request: RequestId,
        /// The node whose log has the other certificate.
        other: NodeName,
    },
    /// Two different certificates use the same nonce.
    #[error(
        "the nonce of request {request} is also used by request {other}: freeze the key and move its funds to a new \
         one; two ECDSA signatures with the same nonce reveal the private key"
    )]
    NonceReused { request: RequestId, other: RequestId },
    /// Two partial signatures with one nonce.
    #[error(
        "two different partial signatures were released for request {request} with one nonce: freeze the key and \
         move its funds to a new one"
    )]
    TwoPartials { request: RequestId },
    #[error("a node's promise to abandon a signing attempt fails verification: {0}")]
    Abandonment(BadSignedMessage),
    #[error("{node} released a partial signature for request {request}, attempt {}, which it had promised to abandon", .attempt.0)]
    ReleasedAndAbandoned { node: NodeName, request: RequestId, attempt: Attempt },
    #[error("the signature of request {request} does not verify under the recorded public key")]
    Signature { request: RequestId },
    #[error("request {request} has two different signatures; see also the log of {other}")]
    TwoSignatures {
        request: RequestId,
        /// The node whose log has the other signature.
        other: NodeName,
    },
    /// The signature is not over what was certified.
    #[error("the signature of request {request} does not cover the digest in its quorum certificate")]
    NotCertified { request: RequestId },
    /// A key in an HSM signed what its node had not permitted.
    #[error("the node signed request {request} with a key in its HSM without first permitting that intent")]
    SignatureNotPermitted { request: RequestId },
    /// An HSM key signed on a node other than its home node.
    #[error("request {request} is signed with key {key}, whose home node is {home}")]
    NotHome { request: RequestId, key: KeyName, home: NodeName },
    /// One node assigned the same name to two different keys.
    #[error("{voter} gave the name {key} to two different keys: keep both logs as evidence")]
    NameAssignedTwice { voter: NodeName, key: KeyName },
    #[error("the signature of request {request} has no quorum certificate in any log")]
    NoCertificate { request: RequestId },
    /// Two signatures of a key share r (ECDSA) or R (Ed25519).
    #[error("key {key} signed requests {request} and {other} with the same nonce: the key is exposed, move the funds")]
    SameNonce { key: KeyName, request: RequestId, other: RequestId },
    /// A fault concerning a restore from an older copy.
    #[error("{0}")]
    Restore(#[from] RestoreProblem),
    #[error("the key record fails verification: {0}")]
    Key(BadSignedMessage),
    #[error("the record of key {key} belongs to another cluster")]
    OtherCluster { key: KeyName },
    /// A share of a key that the node takes no part in.
    #[error("the record of key {key} does not name this node")]
    NotAParticipant { key: KeyName },
    /// The node made a key, or a share of one, that it had not permitted.
    #[error("the node made key {key}, or a share of it, without first permitting a matching intent")]
    KeyNotPermitted { key: KeyName },
    /// A key's record differs from the import that the node permitted, or is marked as imported without one.
    #[error("the record of key {key} does not match an import that this node has permitted")]
    ImportMismatch { key: KeyName },
    /// Two different certified key records have the same name.
    #[error("key {key} has two different certified records; see also the log of {other}")]
    TwoKeys {
        key: KeyName,
        /// The node whose log has the other record.
        other: NodeName,
    },
    /// The signature's public key is not the certified key's child.
    #[error("request {request} is signed under a public key that is not the certified key {key} at its path")]
    OtherKey { request: RequestId, key: KeyName },
    /// The node voted, and its own log continues past that time but lacks the vote.
    #[error(
        "{voter} voted for request {request}, attempt {}, as {evidence_at} shows, but its own log does not contain \
         the vote; entries were removed",
        .attempt.0
    )]
    VoteRemoved {
        voter: NodeName,
        request: RequestId,
        attempt: Attempt,
        /// Where its vote is.
        evidence_at: EntryRef,
    },
    /// The node released a partial signature, and its own log continues past that time but lacks the release.
    #[error(
        "request {request} has a signature, as {evidence_at} shows, but the log does not record that {signer} released \
         its partial signature for attempt {}; entries were removed",
        .attempt.0
    )]
    ReleaseRemoved {
        signer: NodeName,
        request: RequestId,
        attempt: Attempt,
        /// Where the signature is.
        evidence_at: EntryRef,
    },
    /// The log ends before an action of its node, while other logs continue long after it.
    #[error(
        "the log ends before {node} took part in request {request}, attempt {}, as {evidence_at} shows; the log was \
         truncated, or it is an older export (see `--end-tolerance`)",
        .attempt.0
    )]
    EndsEarly { node: NodeName, request: RequestId, attempt: Attempt, evidence_at: EntryRef },
    /// A fault concerning a KEK.
    #[error("{0}")]
    Kek(#[from] KekProblem),
    /// A fault concerning a token domain.
    #[error("{0}")]
    Token(#[from] TokenProblem),
    /// A fault concerning freezes.
    #[error("{0}")]
    Freeze(#[from] FreezeProblem),
    /// A fault concerning a key's retirement or destruction.
    #[error(transparent)]
    Retirement(#[from] super::RetirementProblem),
    /// A fault concerning approvals.
    #[error("{0}")]
    Approval(#[from] ApprovalProblem),
    /// A fault concerning policy bundles.
    #[error("{0}")]
    Bundle(#[from] BundleProblem),
    /// A fault in an operation that a home node performs alone under a limit.
    #[error("{0}")]
    Home(#[from] HomeProblem),
    #[error("request {request} is signed with key {key}, but no log contains that key's quorum certificate")]
    NoKey { request: RequestId, key: KeyName },
}
