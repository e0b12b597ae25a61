//! Calls for the console's views of keys, cards and the node.

use crate::Proto;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::dsse::Envelope;
use tally_domain::{ApproverName, ClientId, KeyName, LimitId, NodeName, Tenant, UnixMillis};
use tally_proto::v1;

// The node serves these, and all of them only read. The first four work without the store.
crate::call::calls! {
    ListKeys -> Keys;
    GetKey -> Key;
    GetHealth -> Health;
    GetMachine -> Machine;
    GetKeyHistory -> KeyHistory;
    GetDomain -> Proto<v1::TokenDomain>;
    ListBalances -> Vec<Proto<Envelope>>;
    ListBuckets -> Buckets;
    GetFreezeOrigin -> Option<FreezeOrigin>;
    ListUnfreezes -> Vec<Proto<Envelope>>;
}

/// Lists the keys, KEKs and token domains whose names contain this lowercase text.
#[derive(Serialize, Deserialize)]
pub struct ListKeys(pub String);

#[derive(Serialize, Deserialize)]
pub struct Keys {
    pub all: Vec<KeySummary>,
    /// A witness holds no threshold keys, and a new machine has yet to learn of them.
    pub may_lack_keys: bool,
}

#[derive(Serialize, Deserialize)]
pub struct KeySummary {
    pub name: KeyName,
    pub tenant: Tenant,
    pub kind: KeyKind,
    pub state: KeyState,
    /// The backup at each holder. A pending or retired key needs none.
    pub backups: Vec<(NodeName, BackupState)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyKind {
    Threshold,
    Hsm,
    Kek,
    Domain,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyState {
    Pending,
    Active,
    Frozen,
    Retired,
    Destroying,
    Destroyed,
}

/// The state of one holder's backup. The variants are ordered worst first, and a key has the worst of its holders'.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BackupState {
    /// The holder has a recovery key, but no complete backup of this key.
    Missing,
    /// The holder makes no backups at all.
    NoRecoveryKey,
    /// The HSM does not allow the key to be exported.
    NotExportable,
    /// The holder is about to write the backup.
    Due,
    /// The holder has not told this node.
    Unknown,
    BackedUp,
}

/// Reads the public record of a key, KEK or token domain.
#[derive(Serialize, Deserialize)]
pub struct GetKey(pub KeyName);

#[derive(Serialize, Deserialize)]
pub struct Key {
    /// An encoded `KeyRecord` or `HsmKeyRecord`.
    pub record: Vec<u8>,
    pub holders: Vec<Proto<v1::KeySigner>>,
}

/// Reads when the shares of a key, or the versions of a KEK, were made.
#[derive(Serialize, Deserialize)]
pub struct GetKeyHistory(pub KeyName);

#[derive(Serialize, Deserialize)]
pub struct KeyHistory {
    pub shares_since: Option<UnixMillis>,
    pub versions: Vec<KekVersion>,
}

#[derive(Serialize, Deserialize)]
pub struct KekVersion {
    pub number: u32,
    pub state: String,
    pub created_at: UnixMillis,
}

/// Reads the settings and counters of a token domain.
#[derive(Serialize, Deserialize)]
pub struct GetDomain(pub KeyName);

/// Lists the latest summaries of balances of these tenants, newest first.
#[derive(Serialize, Deserialize)]
pub struct ListBalances(pub BTreeSet<Tenant>);

/// Lists the buckets of the active bundle's limits.
#[derive(Serialize, Deserialize)]
pub struct ListBuckets;

#[derive(Serialize, Deserialize)]
pub struct Buckets {
    pub in_use: Vec<Bucket>,
    pub is_complete: bool,
}

#[derive(Serialize, Deserialize)]
pub struct Bucket {
    pub limit: LimitId,
    pub by: Vec<(String, String)>,
    pub used: u128,
}

/// Reads the state of the cluster, as the node last saw it.
#[derive(Serialize, Deserialize)]
pub struct GetHealth;

#[derive(Serialize, Deserialize)]
pub struct Health {
    pub state: NodeState,
    pub version: String,
    pub started_at: UnixMillis,
    pub peers: Vec<Proto<v1::Peer>>,
    /// The most urgent comes first.
    pub findings: Vec<Finding>,
    pub freezes: Vec<Proto<v1::Freeze>>,
    pub certificates: Vec<Proto<v1::CertificateEnd>>,
    pub drill_due_ms: Option<u64>,
    /// The setting `tenants` of each sink that the node started with.
    pub sink_tenants: BTreeMap<String, Vec<String>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeState {
    Well,
    Away,
    Fenced,
    #[serde(rename = "learning")]
    Syncing,
    #[serde(rename = "behind")]
    OtherBundle,
    #[serde(rename = "store")]
    StoreDown,
    #[serde(rename = "token")]
    HsmDown,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Finding {
    pub kind: String,
    pub severity: String,
    pub subject: Option<String>,
    pub date_ms: Option<UnixMillis>,
    /// Only if every client may read it. The others can name files and addresses of the node's machine.
    pub text: Option<String>,
}

/// Probes the HSM, and describes the node's machine with the backups of these keys.
#[derive(Serialize, Deserialize)]
pub struct GetMachine(pub BTreeSet<String>);

#[derive(Serialize, Deserialize)]
pub struct Machine {
    /// `None` if the HSM did not respond.
    pub hsm: Option<Proto<v1::HsmStatus>>,
    pub replicas: Option<Proto<v1::Replicas>>,
    pub backups: Proto<v1::GetBackupsResponse>,
    pub has_archive: bool,
    /// `None` also if the store cannot be read.
    pub archive: Option<Proto<v1::GetArchiveResponse>>,
    pub sinks: Vec<Proto<v1::SinkStatus>>,
}

/// Finds out who asked for a freeze that this node imposed, if the intent is still in the store.
#[derive(Serialize, Deserialize)]
pub struct GetFreezeOrigin(pub Proto<v1::Freeze>);

#[derive(Serialize, Deserialize)]
pub struct FreezeOrigin {
    pub tenant: Tenant,
    pub client: ClientId,
    /// The user whose passkey signed the intent.
    pub person: Option<ApproverName>,
    pub note: String,
}

/// Lists the intents of the open unfreeze requests. They lack their signatures, so the helper cannot submit them.
#[derive(Serialize, Deserialize)]
pub struct ListUnfreezes;
