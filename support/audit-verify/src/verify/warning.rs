//! Warnings: events that are allowed, but that an auditor should review.

use super::state::codec;
use std::fmt;
use tally_domain::time::format_duration;
use tally_domain::{Attempt, Digest, HsmLevel, KekNumber, KeyName, NodeName, RequestId, UnixMillis};

/// Something that is allowed but worth a look, and where.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Warning {
    /// The node that owns the log.
    pub node: NodeName,
    /// Index of the audit log entry.
    pub entry_index: u64,
    pub kind: WarningKind,
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "log of {}, entry {}: {}", self.node, self.entry_index, self.kind)
    }
}

/// An event that is worth a look.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum WarningKind {
    /// A former machine's log is missing, or was exported before its end.
    #[error(
        "{node}'s former machine had {entries_seen} audit log entries, but only {supplied} were supplied; \
         verification has not checked what it did on its own after those entries"
    )]
    FormerLogShort {
        /// The former machine's name.
        node: NodeName,
        /// Number of log entries that it had presented.
        entries_seen: u64,
        /// Number of its entries supplied for verification.
        supplied: u64,
    },
    /// The node accepted a certificate or a freeze from an earlier roster after the roster had changed.
    #[error(
        "the quorum certificate or freeze was signed under an earlier roster but logged after the roster changed; \
         other logs should have recorded it before the change"
    )]
    EarlierRoster,
    /// A bundle became active without a node that it still lists.
    #[error("policy bundle {version} became active without {node}, which the other operators had declared gone")]
    NodeExcluded {
        /// The bundle's number.
        version: u64,
        node: NodeName,
    },
    /// The node started under a policy that is not one of the trusted bundles.
    #[error(
        "the node started under policy {bundle}, which the admins have not signed, so no approvals were checked until \
         its next start; this is expected only in a development setup"
    )]
    UnsignedPolicy { bundle: Digest },
    /// The node started at the HSM level `shares`, so the erasures in its log are only deletions from its store.
    #[error("the node started at the HSM level shares, and {}", HsmLevel::CANNOT_ERASE)]
    CannotErase,
    #[error("the node's clock went back by {}", format_duration(*.ms))]
    ClockWentBack {
        /// The size of the jump, in milliseconds.
        ms: u64,
    },
    /// The node signed with a key that other nodes had retired, and its log does not have the retirement before.
    #[error(
        "the node signed request {request} with key {key} after other nodes had retired it; ask whether it was cut \
         off from them by a network fault"
    )]
    SignedAfterRetirement { key: KeyName, request: RequestId },
    #[error("{peer} was banned for key {key}")]
    Banned {
        peer: NodeName,
        /// The key that the ban applies to.
        key: KeyName,
    },
    #[error("the ban of {peer} for key {key} was lifted by the node's operator; ask why")]
    BanLifted {
        peer: NodeName,
        /// The key that the ban applied to.
        key: KeyName,
    },
    /// The node voted for a request and holds its signature, but no certificate.
    #[error(
        "the node voted for request {request}, but the quorum certificate of its signature is not in this log; \
         verify this log together with the other signers' logs"
    )]
    CertificateElsewhere { request: RequestId },
    /// The node was restored from an older copy, and another node's operator has accepted it.
    #[error(
        "the node was restored from an older copy: its log resumes at entry {resumes_at}; {accepted_by} had seen \
         {entries_seen} entries, and its operator has accepted the restore"
    )]
    Restored {
        /// Index of the first entry after the restore.
        resumes_at: u64,
        /// The node whose operator accepted the restore.
        accepted_by: NodeName,
        /// Number of entries that the accepting node had seen.
        entries_seen: u64,
    },
    /// The node's operator has given up a key that its machine lacks.
    #[error("the node's operator accepted the loss of key {key} at {accepted_at}")]
    KeyLost {
        /// The time of the acceptance, by the node's clock.
        accepted_at: UnixMillis,
        /// The KEK, token domain or HSM key.
        key: KeyName,
    },
    /// The node's operator has let it continue with an older copy of its store.
    #[error(
        "the node's operator accepted the loss of all changes after backup generation {store_generation} at \
         {accepted_at}; later cards and KEK versions are gone, and cards that were deleted or suspended since can be \
         used again"
    )]
    ChangesLost {
        /// The time of the acceptance, by the node's clock.
        accepted_at: UnixMillis,
        /// The backup generation of that copy.
        store_generation: u64,
    },
    /// A KEK version changed its state without a request.
    #[error("version {number} of KEK {kek} changed its state because of a restore; confirm that one took place")]
    KekChangedByRestore {
        kek: KeyName,
        /// The version.
        number: KekNumber,
    },
    /// The node did something that its log no longer has.
    #[error(
        "{node}'s log no longer records its participation in request {request}, attempt {}: it was restored from an \
         older copy, and operators have accepted the restore",
        .attempt.0
    )]
    LostInRestore { node: NodeName, request: RequestId, attempt: Attempt },
    /// The node's log lacks something from before an accepted restore, and the times do not show that the restore erased it.
    #[error(
        "{node}'s log lacks its part in this entry, which precedes a restore that operators have accepted; its time is \
         outside the period that the restore has erased, so either a clock was wrong or the copy had been altered"
    )]
    MissingBeforeRestore { node: NodeName },
    /// The nodes replaced their permanent votes for a bundle's successor.
    #[error("policy bundle {version} became active by a revote, which needs the consent of each voter's operator")]
    Revote { version: u64 },
    /// The node voted for a part of a limit again, because it had lost its first vote in a restore.
    #[error(
        "{node} voted for overlapping reservations for requests {request} and {other}: it lost the earlier vote in a \
         restore that operators have accepted"
    )]
    ReservedAgainAfterRestore {
        node: NodeName,
        /// The later request.
        request: RequestId,
        /// The request whose vote was lost.
        other: RequestId,
    },
    /// The node signed a message about a freeze, a veto or a change of a key, and lost it from its log in a
    /// restore.
    #[error(
        "{node}'s log no longer has a message that it signed about a freeze, a veto or a change of a key: \
         it was restored from an older copy, and operators have accepted the restore"
    )]
    MessageLostInRestore { node: NodeName },
    /// A node took part in something at the very end of these logs, and its own log ends before that.
    #[error(
        "{node}'s log ends just before it took part in request {request}, attempt {}; this is harmless if the nodes \
         were running during the export; export again to include it",
        .attempt.0
    )]
    NotYetInOwnLog { node: NodeName, request: RequestId, attempt: Attempt },
    /// A node signed a message about a freeze, a veto or a change of a key at the very end of these logs, and
    /// its own log ends before that.
    #[error(
        "{node} signed a message about a freeze, a veto or a change of a key, but the export of its own log \
         ends just before the entry that would record it; this is harmless if the nodes were running during the \
         export; export again to include it"
    )]
    MessageNotYetInOwnLog { node: NodeName },
    /// A node voted for a permissive change before its time lock had expired.
    #[error(
        "the node voted for policy version {version} before its time lock expired; this is expected only in a \
         development setup"
    )]
    VotedEarly { version: u64 },
    /// A node voted for a renewal while it knew of a pending change.
    #[error(
        "the node voted for renewal version {version} while version {pending} was pending; this is expected only if \
         other nodes had voted for the renewal before they saw version {pending}"
    )]
    RenewalDisplacedChange {
        /// The renewal's version.
        version: u64,
        /// The version of the change.
        pending: u64,
    },
    /// The key of a signature is certified in none of the logs that were given.
    #[error("key {key} is not certified in this log; verify the key with its participants' logs")]
    KeyElsewhere { key: KeyName },
}

codec!(struct Warning { node, entry_index, kind });
codec!(enum WarningKind {
    0 FormerLogShort { node, entries_seen, supplied },
    1 EarlierRoster {},
    2 NodeExcluded { version, node },
    3 ClockWentBack { ms },
    4 SignedAfterRetirement { key, request },
    5 Banned { peer, key },
    6 BanLifted { peer, key },
    7 CertificateElsewhere { request },
    8 Restored { resumes_at, accepted_by, entries_seen },
    9 LostInRestore { node, request, attempt },
    10 MessageLostInRestore { node },
    11 NotYetInOwnLog { node, request, attempt },
    12 MessageNotYetInOwnLog { node },
    13 VotedEarly { version },
    14 RenewalDisplacedChange { version, pending },
    15 KeyElsewhere { key },
    16 ReservedAgainAfterRestore { node, request, other },
    17 MissingBeforeRestore { node },
    18 Revote { version },
    19 UnsignedPolicy { bundle },
    20 KekChangedByRestore { kek, number },
    21 KeyLost { accepted_at, key },
    22 ChangesLost { accepted_at, store_generation },
    23 CannotErase {},
});
