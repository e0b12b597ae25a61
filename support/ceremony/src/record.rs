//! The bodies of the four kinds of record. A body is compact JSON with its members in the order of these types, so a
//! change to a type is a change of the format.

mod facts;
mod values;

pub use values::{HexBytes, HexDigest, KeyText, PersonKey};

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use tally_domain::{ApproverName, ClusterId, KeyName, NodeName, Tenant};

/// The first record of a run. All participants sign it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Opening {
    /// The run's random ID.
    pub run: HexDigest,
    /// The administrator's clock.
    pub time_ms: u64,
    pub title: String,
    pub cluster: ClusterId,
    /// The digest of the active policy bundle.
    pub bundle: HexDigest,
    /// The tenant that owns the key.
    pub tenant: Tenant,
    pub key: KeyName,
    /// The nodes that hold its shares.
    pub nodes: Vec<NodeName>,
    pub people: Vec<Person>,
    /// Their roles.
    pub seats: Vec<Seat>,
    /// The consoles at which passkeys sign, if the bundle has any.
    pub console: Option<Console>,
    /// The text of the script.
    pub script: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Person {
    /// A short name, for commands and file names.
    pub name: ApproverName,
    /// The name and position, for the printed record.
    pub full_name: String,
    pub key: PersonKey,
}

/// One role of one person.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Seat {
    /// The role's name in the script.
    pub role: String,
    /// The node, if the role is per node.
    pub node: Option<NodeName>,
    pub person: ApproverName,
}

impl Seat {
    /// The role in words, such as `operator of node-1`.
    pub fn title(&self) -> String {
        self.node.as_ref().map_or_else(|| self.role.clone(), |node| format!("{} of {node}", self.role))
    }
}

impl fmt::Display for Seat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, {}", self.person, self.title())
    }
}

/// A copy of the relying party in the bundle's `console.toml`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Console {
    /// The domain that passkeys are made for.
    pub rp_id: String,
    /// The origin of each node's console.
    pub pages: BTreeMap<NodeName, String>,
    /// The number of consoles at which a passkey must sign.
    pub pages_needed: usize,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StepRecord {
    pub opening: HexDigest,
    /// The step's ID in the script.
    pub step: String,
    /// The role and its first holder, from the opening record. It stays the same if that person is replaced.
    pub seat: Seat,
    /// The participant's clock.
    pub time_ms: u64,
    /// The records that this one depends on, in ascending order.
    pub after: Vec<HexDigest>,
    /// The values that the participant typed.
    pub fields: BTreeMap<String, String>,
    pub outcome: Outcome,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum Outcome {
    /// A request is about to be sent. A second record gives the result.
    Started {
        /// The signed intent.
        intent: HexBytes,
    },
    Failed {
        reason: String,
    },
    /// The participant confirms the step's text.
    Attested,
    /// The operator hashed the node's `tallyd`.
    Program {
        /// SHA-256 of the file.
        sha256: HexDigest,
    },
    /// The node's HSM passed `tally hsm doctor`.
    Hsm {
        /// The serial number of the PKCS#11 token.
        serial: String,
        /// SHA-256 of the report.
        report: HexDigest,
    },
    RecoveryKey {
        id: HexDigest,
        /// The number of recovery shares that unlock it. `None` if it is in an HSM.
        shares_needed: Option<u8>,
    },
    /// The custodian's recovery share passed `tally-recover check-share`.
    RecoveryShare {
        /// The ID of its recovery key.
        recovery_key: HexDigest,
        number: u8,
    },
    /// The nodes have made one-time keys for an import.
    ImportRequest {
        /// Their IDs.
        one_time_keys: BTreeMap<NodeName, HexDigest>,
    },
    /// The operator read the ID of the one-time key at their own node.
    OneTimeKey {
        id: HexDigest,
    },
    /// The wallet's key was split.
    Split {
        /// The wallet's public key.
        public_key: HexBytes,
        chain_code: HexDigest,
        /// The one-time keys that the shares are encrypted to.
        one_time_keys: BTreeMap<NodeName, HexDigest>,
    },
    /// The key is active.
    Key {
        record: KeyText,
    },
    /// The nodes report that they have backed up the key.
    BackedUp,
    /// The node's backups passed `tally-recover drill`.
    Drill {
        /// The ID of the recovery key that decrypted them.
        recovery_key: HexDigest,
        /// SHA-256 of the report.
        report: HexDigest,
        /// The digests of the key's backup files that passed.
        files: Vec<HexDigest>,
    },
    /// The key signed its trial message.
    Trial {
        signature: HexBytes,
    },
}

/// A deviation from the script. A witness and [its proposer](crate::Run::may_propose) sign it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Exception {
    /// The digest of the opening record.
    pub opening: HexDigest,
    /// Its number, from 1. Exceptions apply in this order.
    pub number: u32,
    /// The proposer's clock.
    pub time_ms: u64,
    pub reason: String,
    /// The deviation itself.
    pub action: Action,
}

/// The kinds of deviation from a script.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum Action {
    /// These seats perform a step again.
    Repeat {
        step: String,
        /// The seats, as the opening record names them.
        seats: Vec<Seat>,
        /// The records that no longer count: those of the step, and those that depend on them.
        sets_aside: Vec<HexDigest>,
    },
    /// These seats omit a step.
    Skip {
        step: String,
        /// The seats, as the opening record names them.
        seats: Vec<Seat>,
    },
    /// A newcomer, who also signs the exception, takes all roles of a participant.
    Replace {
        /// The participant who leaves.
        person: ApproverName,
        /// The newcomer.
        with: Box<Person>,
        /// The leaving participant's step records that still count.
        keeps: Vec<HexDigest>,
    },
    /// The run ends without success.
    Abort,
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |seats: &[Seat]| seats.iter().map(Seat::to_string).collect::<Vec<_>>().join("; ");
        match self {
            Self::Repeat { step, seats, .. } => write!(f, "repeat step {step} ({})", list(seats)),
            Self::Skip { step, seats } => write!(f, "skip step {step} ({})", list(seats)),
            Self::Replace { person, with, .. } => write!(f, "replace {person} with {} ({})", with.name, with.full_name),
            Self::Abort => f.write_str("abort the run"),
        }
    }
}

/// The last record of a run. All participants sign it, and its digest identifies the transcript.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Closing {
    /// The digest of the opening record.
    pub opening: HexDigest,
    /// The administrator's clock.
    pub time_ms: u64,
    /// Whether an exception aborted the run.
    pub aborted: bool,
    /// The key, unless the run was aborted before its key step.
    pub key: Option<KeySummary>,
    /// The exceptions that took effect.
    pub exceptions: Vec<Exception>,
    /// The roles whose duties the participants accept by signing.
    pub acceptances: Vec<Acceptance>,
    /// The audit log of each node that holds a share.
    pub checkpoints: Vec<LogHead>,
    /// All other files of the transcript, sorted by name.
    pub files: Vec<FileDigest>,
}

/// The public facts of a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeySummary {
    pub name: KeyName,
    /// [`tally_domain::key::KeyRecord::identity`].
    pub identity: HexDigest,
    /// The root public key.
    pub public_key: HexBytes,
    /// Whether it once existed in one piece outside the cluster.
    pub imported: bool,
    /// The root key's address on each main network that its scheme suits: `bitcoin`, `evm` or `solana`.
    pub addresses: BTreeMap<String, String>,
}

/// A role whose duties a participant accepts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Acceptance {
    /// The role, and the person who has it at the end of the run.
    pub seat: Seat,
    /// The ID of the recovery key whose share the person keeps, if a step checked one.
    pub recovery_key: Option<HexDigest>,
    /// The number of that recovery share.
    pub recovery_share: Option<u8>,
}

/// The size and Merkle root of a node's audit log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LogHead {
    pub node: NodeName,
    /// The number of entries.
    pub size: u64,
    pub root: HexDigest,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FileDigest {
    pub name: String,
    /// SHA-256 of its bytes.
    pub sha256: HexDigest,
}
