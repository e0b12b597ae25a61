//! The values that the log follower, the chains, the bank statements and the triggers exchange.

use tally_domain::digest::TaggedHash;
use tally_domain::{DerivationPath, Digest, KeyName, UnixMillis};
pub(crate) use tally_log_follower::{Completeness, Doubt, RequestRow, SignedRequest, WatchedKey};

/// What a chain or a bank shows about a signed request. A request without one is outstanding.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Settlement {
    pub(crate) status: Status,
    /// The transaction's hash, or the bank's reference. For a replaced request, that of its replacement.
    pub(crate) transaction: String,
    pub(crate) block: Option<u64>,
    /// The cause of a failure or of a doubt, in words. On a chain, a pending request has one only if `transaction` is
    /// about to replace it.
    pub(crate) detail: String,
}

impl Settlement {
    /// The details of a request that another has replaced, as after a fee increase.
    pub(crate) const NONCE_USED: &str = "another transaction has used its nonce";
    pub(crate) const COIN_SPENT: &str = "another transaction has spent one of its coins";
}

/// The state of a signed request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Status {
    /// It is in a block that is not final, or it is a payment file of which only a part is booked.
    Pending,
    /// It is final and has succeeded.
    Paid,
    /// It has reverted, or another transaction has used its nonce or coin, and that is final.
    Failed,
    /// The evidence is ambiguous or contradictory.
    Unknown,
    /// It was settled at or before the key's starting block, or it moves nothing.
    NotCovered,
}

impl Status {
    const ALL: [Self; 5] = [Self::Pending, Self::Paid, Self::Failed, Self::Unknown, Self::NotCovered];

    /// The name in the state file.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Paid => "paid",
            Self::Failed => "failed",
            Self::Unknown => "unknown",
            Self::NotCovered => "not_covered",
        }
    }

    pub(crate) fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|status| status.as_str() == name)
    }
}

/// A signature by a watched key that a chain shows after the key's starting block. It has been verified over a digest
/// that was recomputed from the transaction. It remains evidence after a reorganisation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Sighting {
    pub(crate) key: KeyName,
    /// The child that signed. An EVM digest does not name its sender, so another child could sign the same one.
    pub(crate) path: DerivationPath,
    pub(crate) chain: String,
    pub(crate) digest: Digest,
    pub(crate) address: String,
    pub(crate) transaction: String,
    pub(crate) block: u64,
    /// The time of the key's starting block. Every set of holders since then must have complete logs.
    pub(crate) start_time: UnixMillis,
    /// Whether it signs a permit or an EIP-3009 authorization. That can be much older than the block that uses it.
    pub(crate) is_permit: bool,
    /// What the transaction does, in words.
    pub(crate) detail: String,
}

/// Something that a person must look at.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Finding {
    pub(crate) kind: FindingKind,
    /// Identifies the finding within its kind. It must be the same after a restart, a reorganisation or a rebuild.
    pub(crate) subject: String,
    /// The keys that a freeze would stop.
    pub(crate) keys: Vec<KeyName>,
    /// The chain, or empty.
    pub(crate) chain: String,
    /// The transaction's hash or the bank's reference, or empty.
    pub(crate) transaction: String,
    pub(crate) detail: String,
}

/// The length of a finding's ID, in letters. With 96 bits, a thief cannot make a transaction that has the ID of an
/// accepted finding.
const FINDING_ID_LETTERS: usize = 24;

impl Finding {
    /// The finding's ID. It has only letters, so that a node never mistakes it for a card number.
    pub(crate) fn id(&self) -> String {
        let hash = TaggedHash::new("tally/v1/finding").field(self.kind.as_str().as_bytes());
        let nibbles =
            hash.field(self.subject.as_bytes()).finish().0.into_iter().flat_map(|byte| [byte >> 4, byte & 15]);
        nibbles.take(FINDING_ID_LETTERS).map(|nibble| char::from(b'k' + nibble)).collect()
    }
}

/// The kinds of finding. The first five are triggers, which the configuration can set to freeze.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FindingKind {
    /// A sighting that is missing from complete logs. Only the judge of sightings creates it.
    UnexplainedTransaction,
    /// Such a sighting of a permit, by a key whose logs do not reach back to its creation.
    UnexplainedPermit,
    /// A listed token left a watched address, and nothing that the cluster signed explains it.
    TokenOutflow,
    /// A log fails a check.
    Audit,
    /// One client was denied too often within the window.
    Denials,
    /// A nonce, a coin or an allowance was used or changed, but no signature by the key could be verified.
    UnverifiedActivity,
    /// A statement has a debit that is in no log, a payment that was booked twice, or a return.
    Bank,
    /// A balance is lower than the blocks explain.
    BalanceShortfall,
    /// The requests of two payments have signed the same transaction, which pays only once.
    SharedTransaction,
    /// A reorganisation has removed a deposit that was final.
    RemovedDeposit,
    /// Blocks were skipped, or old balances are gone, so it is unknown what customers have deposited.
    UncertainDeposits,
}

impl FindingKind {
    const ALL: [Self; 11] = [
        Self::UnexplainedTransaction,
        Self::TokenOutflow,
        Self::Audit,
        Self::Denials,
        Self::UnverifiedActivity,
        Self::Bank,
        Self::UnexplainedPermit,
        Self::BalanceShortfall,
        Self::SharedTransaction,
        Self::RemovedDeposit,
        Self::UncertainDeposits,
    ];

    /// The name in the configuration, the report and the state file.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::UnexplainedTransaction => "unexplained_transaction",
            Self::TokenOutflow => "token_outflow",
            Self::Audit => "audit_finding",
            Self::Denials => "denials",
            Self::UnverifiedActivity => "unverified_activity",
            Self::Bank => "bank",
            Self::UnexplainedPermit => "unexplained_permit",
            Self::BalanceShortfall => "balance_shortfall",
            Self::SharedTransaction => "shared_transaction",
            Self::RemovedDeposit => "removed_deposit",
            Self::UncertainDeposits => "uncertain_deposits",
        }
    }

    pub(crate) fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.as_str() == name)
    }
}

/// Something that the verdict says nothing about. The report names it.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub(crate) struct Unwatched {
    pub(crate) subject: String,
    pub(crate) detail: String,
}
