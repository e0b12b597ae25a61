//! Calls for approvals, rules and signed messages in the console.

use crate::Proto;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;
use tally_domain::dsse::Envelope;
use tally_domain::{ApproverName, ClientId, KeyName, LimitId, NodeName, Tenant, Text};
use tally_proto::v1;

/// A little more than the largest envelope that a node passes on to its peers.
const SUBMIT_MAX_BYTES: usize = 260 * 1024;

// The node serves these. Only the last two act, and only on the signatures that they carry.
crate::call::calls! {
    GetActiveBundle -> ActiveBundle;
    GetBundle -> BundleContent;
    ListBundles -> Vec<KnownBundle>;
    ListKeyTenants -> BTreeMap<KeyName, Tenant>;
    CheckEdition -> ();
    ListOpenRequests -> Vec<OpenRequest>;
    GetPending -> Proto<v1::PendingRequest>;
    GetForApprover -> ForApprover;
    GetDenial -> Option<Denial>;
    GetSigned -> Signed;
    GetProof -> String;
    Replay -> Replayed;
    Submit -> Submitted, SUBMIT_MAX_BYTES;
    Propose -> Proto<v1::ProposeResponse>;
}

// The helper serves this.
crate::call::calls! {
    ServeConsole -> ();
}

/// Starts the console. Without settings, it closes the console's port instead.
#[derive(Clone, Serialize, Deserialize)]
pub struct ServeConsole(pub Option<Settings>);

/// The node's name, and its `[console]` section.
#[derive(Clone, Serialize, Deserialize)]
pub struct Settings {
    pub name: NodeName,
    pub cert: Option<PathBuf>,
    pub key: Option<PathBuf>,
    pub rp_id: Option<String>,
    pub trial_keys: Option<PathBuf>,
}

/// Names the active bundle. The node answers from memory.
#[derive(Serialize, Deserialize)]
pub struct GetActiveBundle;

#[derive(Serialize, Deserialize)]
pub struct ActiveBundle {
    pub digest: [u8; 32],
    /// The start of the next scheduled renewal.
    pub renews_at_ms: Option<u64>,
}

/// Reads the bundle with this digest.
#[derive(Serialize, Deserialize)]
pub struct GetBundle(pub [u8; 32]);

#[derive(Serialize, Deserialize)]
pub enum BundleContent {
    Signed(Proto<Vec<u8>>),
    /// The files of a development node's only bundle.
    Directory(BTreeMap<String, Vec<u8>>),
}

/// Lists the stored bundles by version.
#[derive(Serialize, Deserialize)]
pub struct ListBundles;

#[derive(Serialize, Deserialize)]
pub struct KnownBundle {
    pub version: u64,
    pub digest: [u8; 32],
    /// `None` unless the bundle can still be vetoed.
    pub state: Option<ProposalState>,
    /// The earliest time at which the node votes for it.
    pub due_ms: u64,
    pub vetoes: usize,
    /// Whether it can become active before it expires.
    pub is_pending: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProposalState {
    Waiting,
    Ready,
    Scheduled,
    Held,
}

/// Lists the owner of each key, KEK and token domain.
#[derive(Serialize, Deserialize)]
pub struct ListKeyTenants;

/// Fails unless every node supports the edition with this number.
#[derive(Serialize, Deserialize)]
pub struct CheckEdition(pub u32);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RequestName {
    pub tenant: Tenant,
    pub id: [u8; 16],
}

/// Lists the pending requests that are not expired, rejected or cancelled, earliest expiry first.
#[derive(Serialize, Deserialize)]
pub struct ListOpenRequests;

#[derive(Serialize, Deserialize)]
pub struct OpenRequest {
    pub name: RequestName,
    /// When each of its approvals arrived.
    pub verdict_times: Vec<u64>,
}

/// Evaluates a pending request.
#[derive(Serialize, Deserialize)]
pub struct GetPending(pub RequestName);

/// As [`GetPending`], with everything that a user needs for a decision.
#[derive(Serialize, Deserialize)]
pub struct GetForApprover {
    pub request: RequestName,
    pub user: ApproverName,
    /// Whether the simulation counts the limits that several tenants share.
    pub sees_shared_limits: bool,
}

#[derive(Serialize, Deserialize)]
pub struct ForApprover {
    pub pending: Proto<v1::PendingRequest>,
    pub action: u32,
    /// The expiry time that the user must sign.
    pub approval_expires_ms: u64,
    /// Whether the node has an approval of the user, which may no longer count.
    pub had_approved: bool,
    /// Whether the user is asked about the request, or was asked earlier.
    pub may_reject: bool,
    pub simulation: Option<Proto<v1::Judgement>>,
}

/// Explains the denial at an index of the audit log.
#[derive(Serialize, Deserialize)]
pub struct GetDenial {
    pub request: RequestName,
    pub index: u64,
}

#[derive(Serialize, Deserialize)]
pub struct Denial {
    pub bundle: [u8; 32],
    pub reason: String,
    pub rule: String,
    pub condition: String,
    /// The limits that had too little budget left.
    pub exhausted: Vec<LimitId>,
    pub recomputed: Recomputed,
}

/// What a second evaluation adds to the log's record of a denial.
#[derive(Default, Serialize, Deserialize)]
pub struct Recomputed {
    /// Faults of the request's content, which any client of the tenant can get from `Simulate`.
    pub messages: Vec<Text>,
    pub matches_no_rule: bool,
    /// The limit whose whole budget is smaller than the request.
    pub too_small: Option<LimitId>,
}

/// Describes a signed request, without its signature.
#[derive(Serialize, Deserialize)]
pub struct GetSigned(pub RequestName);

#[derive(Serialize, Deserialize)]
pub struct Signed {
    pub intent_digest: [u8; 32],
    pub client: ClientId,
    pub kind: SignedKind,
    /// The intent's envelope, if a console user may download it.
    pub intent: Option<Proto<Vec<u8>>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SignedKind {
    /// It becomes public on a chain.
    Transaction,
    /// It moves value, but never becomes public.
    PrivatePayment,
    /// It could be a credential, or the node cannot tell what was signed.
    Other,
}

/// Returns the proof of a signature that a console user may download.
#[derive(Serialize, Deserialize)]
pub struct GetProof(pub RequestName);

/// Replays under a draft the recent requests that a user's views cover.
#[derive(Serialize, Deserialize)]
pub struct Replay {
    pub draft: Proto<Vec<u8>>,
    pub user: ApproverName,
}

#[derive(Serialize, Deserialize)]
pub struct Replayed {
    pub counts: Proto<v1::ReplayCounts>,
    pub first_changes: Vec<Proto<v1::ReplayChange>>,
}

/// Carries out an approval, rejection, cancellation, freeze, unfreeze or veto that a passkey has signed.
#[derive(Serialize, Deserialize)]
pub struct Submit(pub Proto<Envelope>);

#[derive(Default, Serialize, Deserialize)]
pub struct Submitted {
    /// The nodes that have not acknowledged a freeze, unfreeze or veto.
    pub not_told: Vec<String>,
    /// Only for a freeze.
    pub unstopped: Option<Unstopped>,
}

/// What a freeze does not stop yet.
#[derive(Serialize, Deserialize)]
pub struct Unstopped {
    pub keys: Vec<UsableKey>,
    /// Whether enough nodes have answered that no key can be missing.
    pub complete: bool,
}

/// A key, KEK or token domain that can still be used.
#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct UsableKey {
    pub name: KeyName,
    pub tenant: Tenant,
}

/// Proposes a bundle that enough admins have signed.
#[derive(Serialize, Deserialize)]
pub struct Propose(pub Proto<Vec<u8>>);
