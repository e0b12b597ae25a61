//! The verifier's state: everything that grows with the logs. It is kept in a [`Storage`], behind a bounded cache.

mod codec;
mod storage;
mod tables;

pub(super) use codec::{Blob, Codec, Raw, codec, encode};
pub use storage::{MemoryStorage, Row, StateError, Storage};
pub(super) use tables::{Field, List, Table, Tables};

/// The version of the state. Increase it whenever a check or a stored type changes, because a resumed audit does not
/// check earlier entries again.
pub const STATE_VERSION: u32 = 8;

/// The first byte of a key. Listing all of them here keeps them distinct.
#[derive(Clone, Copy)]
pub(super) enum Tag {
    Overflow,
    Group,
    Machines,
    Walks,
    UnknownBundles,
    BundlesSearched,
    // One log.
    Intent,
    IntentStatus,
    Permit,
    LastPermit,
    OwnVote,
    Request,
    Approval,
    ApprovalEnvelopes,
    ApprovalEnvelopeSeen,
    IntentApprovals,
    Text,
    Carried,
    ContentHash,
    ContentPrefix,
    Key,
    ActiveRecord,
    Retirement,
    KekVersion,
    KekLast,
    KekId,
    KekUsed,
    FreezeScope,
    FreezesInForce,
    FirstFreeze,
    Lifted,
    OwnMessage,
    Proposals,
    Vetoes,
    FormerHeads,
    Boots,
    LostPeriods,
    Blocks,
    OwnSignatures,
    LastSigned,
    PermitLines,
    RefusalLines,
    ApprovalLines,
    RetirementLines,
    Warnings,
    // Across logs.
    Claim,
    Conflicts,
    Questions,
    Certified,
    KeyRecords,
    HsmKeyRecords,
    RecordSeen,
    Participation,
    Attempts,
    AttemptSeen,
    SignedAt,
    RetiredAt,
    Activated,
    Reservations,
    Sweep,
    Unswept,
    Units,
    Overlaps,
    LateWarnings,
    // One log. Saved states hold the numbers of the tags, so new tags go last.
    CardActionStarted,
    StartLines,
    Superseded,
}
