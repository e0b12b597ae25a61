//! The Rust SDK of Tigertally. It signs intents, sends them, and retries where that is safe.
//!
//! The SDK loads a profile ([`Profile`]), builds and signs intents ([`RequestParams`]), and calls nodes over mutual TLS
//! ([`Client`]). It fails over when a node is unreachable, and routes calls for an HSM key to the key's home node. It
//! converts responses and errors into its own types. Responses that implement `serde::Serialize` produce the JSON that
//! `tally --json` prints for them.
//!
//! The SDK does not hold shares, decode transactions or make decisions. It verifies only the signatures of JWTs. If you
//! rely on another signature, check it with the chain's own library and the key's public key.
//!
//! A retry always sends the *same* envelope. Its request ID is an idempotency key that is permanently bound to one
//! intent. Sending it twice, to any nodes, produces at most one signature.
#![warn(missing_docs)]

mod activity;
mod approvals;
mod archive;
mod audit;
mod backups;
mod batch;
mod bip137;
mod cancel;
pub mod cards;
mod certificates;
mod channel;
mod client;
mod clock;
mod content;
mod dial;
mod error;
mod events;
mod evidence;
mod exact_key;
mod expiry;
pub mod export;
pub mod forward;
mod freezes;
mod health;
mod homes;
mod hsm_import;
mod import;
mod intent_key;
mod json;
mod jwt;
mod key_details;
mod key_retirement;
mod lanes;
mod limits;
mod liveness;
mod log_stream;
mod lookup;
mod params;
mod policy;
mod profile;
mod proofs;
pub mod purge;
mod renamed;
mod response;
mod retry;
mod shares;
mod streams;
#[cfg(feature = "testing")]
pub mod testing;
pub mod ticket;
mod timeouts;
mod tokens;
mod unstopped;
mod used_ids;
mod watch;
mod witnesses;
mod wrap;

pub use activity::{Coverage, Indexed, Report, ReportTable, RequestDetails, RequestFilter, RequestPayment, Tenants};
pub use archive::{ArchiveInfo, RetentionHold};
pub use audit::LogCheckpoint;
pub use backups::{BackupItem, BackupsInfo, OldBackup};
pub use bip137::Bip137Address;
pub use client::Client;
pub use error::{ClientError, Exit, Refused};
pub use events::{EventPage, EventQuery};
pub use evidence::{LogCosignatures, LogTimestamp};
pub use exact_key::{ExactBacking, ExactKeyDetails, ExactKeyInfo};
pub use health::{DiskInfo, NodeHealth, NodeStatus};
pub use import::ImportCheck;
pub use intent_key::IntentSigner;
pub use jwt::{Jwt, UnsignedJwt};
pub use key_details::KeyDetails;
pub use key_retirement::{RetiredKey, RetirementAtNode};
pub use lookup::RequestReport;
pub use params::{APPROVAL_TIME_MAX_MS, Draft, RequestParams, SignedIntent, VALIDITY_MS};
pub use policy::BundleDetails;
pub use profile::{ENDPOINTS_MAX, Profile, ProfileError, signing_key};
pub use proofs::{Proof, ProofOptions};
pub use renamed::*;
pub use response::{
    Acknowledgements, ActiveRule, ApprovalInfo, ApprovalReasons, ApprovalRule, BanInfo, BucketInfo, BucketUsage,
    CertificateInfo, ChangeInfo, ChangedKek, Child, CreatedKek, CreatedKey, DataKey, DecisionInfo, Deleted, DomainInfo,
    DomainKeyInfo, DoneBy, EvaluationInfo, ExplanationInfo, FollowerInfo, FoundTokens, FreezeInfo, Frozen, HsmInfo,
    InterruptedCheckInfo, KekInfo, KekVersionInfo, KeyBacking, KeyInfo, KeySigner, KeySigners, KeyUse, LatencyInfo,
    LimitChargeInfo, LimitInfo, LimitsInfo, ListedSignature, LoggedApproval, NodeInfo, NotActive, OutcomeInfo,
    PassedLimit, PathInfo, PeerInfo, PendingDetails, PendingInfo, PolicyInfo, PresignatureStock, ProposalInfo,
    Proposed, QuorumInfo, ReplayCounts, ReplayedChange, ReplicasInfo, ReportedBan, RequestInfo, RequestPage,
    RequestState, RequestValue, Revealed, RiskAnswer, RotationInfo, Signed, SinkInfo, StageInfo, StateSyncInfo,
    Suspicions, SyncSourceInfo, TokenInfo, Tokenized, Unfrozen, Unwrapped, VetoedBundle, WorkInfo, Wrapped, WrappedBy,
    together,
};
pub use retry::ATTEMPTS_MAX;
pub use shares::NewShares;
pub use streams::{CardRow, CardStream, GivenToken, MESSAGE_ROWS_MAX, Row, RowRefused, TokenStream};
pub use tally_domain::jwt::JwtHeader;
pub use tokens::BoundCard;
pub use tonic::Code;
pub use unstopped::Unstopped;
pub use used_ids::{HolderSet, UsedIds};
pub use watch::RequestUpdate;
pub use wrap::BoundPlaintext;
