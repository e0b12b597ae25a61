//! Findings about policy bundles.

use tally_domain::activation::BundleName;
use tally_domain::boot::BadSignedMessage;
use tally_domain::quorum::BadRosterChange;
use tally_domain::{Digest, NodeName, RequestId};

/// A fault in a log's policy bundles.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BundleProblem {
    #[error("the signed message about a policy bundle fails verification: {0}")]
    InvalidMessage(BadSignedMessage),
    /// A bundle was activated with too few votes, or with votes that disagree.
    #[error("a policy bundle became active without matching votes from a quorum of nodes: {0}")]
    NoQuorum(BadSignedMessage),
    /// The activated bundle is not the successor of the active one.
    #[error("policy bundle {bundle} became active after {active}, which is not the one that precedes it")]
    BrokenChain {
        /// The activated bundle.
        bundle: BundleName,
        /// The bundle that was active before.
        active: Digest,
    },
    /// The activated bundle changes the nodes in a way that is not safe.
    #[error("policy bundle {version} became active with a change of nodes that is not allowed: {cause}")]
    UnsafeNodeChange {
        /// Its number.
        version: u64,
        /// The rule that it breaks.
        cause: BadRosterChange,
    },
    /// A former machine's log is not the one that this node saw.
    #[error(
        "the first {size} audit log entries of {node}'s former machine differ from those that it presented to this \
         node"
    )]
    FormerLogDiffers {
        /// The former machine's name.
        node: NodeName,
        /// Number of log entries that it had presented.
        size: u64,
    },
    /// The version went back.
    #[error(
        "policy bundle {bundle} became active after version {previous_version}; a node never goes back to an earlier \
         version"
    )]
    Rollback {
        /// The activated bundle.
        bundle: BundleName,
        /// The version before.
        previous_version: u64,
    },
    /// The bundle is in no log, or its admins have not signed it.
    #[error(
        "policy bundle {digest} does not appear in any log with valid signatures from the previous bundle's admins"
    )]
    NotSigned { digest: Digest },
    /// The node started under another bundle than it had stopped under.
    #[error("the node started under policy bundle {at_start}, but {at_stop} was active when it stopped")]
    ChangedAtStart {
        /// The bundle that was active when the node stopped.
        at_stop: Digest,
        /// The bundle that it started with.
        at_start: Digest,
    },
    /// The log begins with another bundle than the one that is pinned.
    #[error(
        "the log begins with policy bundle {found}, not {pinned}, which was given as the cluster's first bundle; \
         pass the first bundle, not a later one, and check that both belong to the same cluster"
    )]
    NotPinned {
        /// The bundle that the auditor has pinned.
        pinned: Digest,
        /// The bundle that the log begins with.
        found: Digest,
    },
    /// A decision used a bundle that was not active at the time.
    #[error("request {request} was decided under policy bundle {bundle}, while {active} was active here")]
    DecidedUnderInactive {
        request: RequestId,
        /// The bundle that decided.
        bundle: Digest,
        /// The bundle that was active.
        active: Digest,
    },
    /// The node treated a permissive change as restrictive.
    #[error(
        "policy bundle {bundle} is a permissive change, but the node treated it as a restrictive change, which does \
         not wait for the time lock"
    )]
    FalselyRestrictive { bundle: BundleName },
    /// The node logged another node's vote as its own.
    #[error("the vote for a policy bundle was signed by {voter}, not by this node")]
    ForeignVote { voter: NodeName },
    /// The node voted for a bundle that it knew was vetoed.
    #[error("the node voted for policy bundle {bundle} after it had logged a veto of that bundle")]
    VotedVetoed { bundle: BundleName },
    /// The node signed for a bundle without a valid proof, in a past round, or against its own earlier vote.
    #[error("the node signed for policy bundle {bundle} against the rules of the voting rounds")]
    BrokeRound { bundle: BundleName },
    /// The node used permanent votes after it had annulled them, or voted again without annulling them.
    #[error("the node used both permanent and repeatable votes for policy bundle {bundle} or its rivals")]
    MixedVotes { bundle: BundleName },
    /// A certificate has permanent votes under edition 4, or is a revote without all remaining nodes.
    #[error("the node activated policy bundle {bundle} with votes that do not count under its predecessor's edition")]
    WrongKindOfVotes { bundle: BundleName },
    /// The node voted for a bundle, such as a scheduled renewal, before the start of its validity period.
    #[error("the node voted for policy bundle {bundle} before the start of its validity period")]
    VotedBeforeStart { bundle: BundleName },
    /// The node issued a veto without first permitting a matching intent.
    #[error("the node vetoed a policy bundle without first permitting a matching intent")]
    VetoNotPermitted,
    /// A node voted for two different successors of one bundle.
    #[error("{voter} voted for two different policy bundles as the successor of {previous}")]
    TwoVotes {
        voter: NodeName,
        /// The bundle before them.
        previous: Digest,
    },
    #[error("two different policy bundles became active as the successor of {previous}; see also the log of {other}")]
    TwoActive {
        /// The bundle before them.
        previous: Digest,
        /// Another log.
        other: NodeName,
    },
}
