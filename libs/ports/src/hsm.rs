//! The HSM port: the node's identity key, share encryption, signing keys and key-encryption keys. Operations on card
//! numbers are in `hsm/vault.rs`.
//!
//! To "seal" is to encrypt with authenticated encryption. A node may have a standby HSM besides its primary one. Keys
//! are copied to the standby wrapped under a "transfer key" that the two share.

mod backup;
mod import;
mod kek;
mod vault;

pub use backup::*;
pub use import::*;
pub use kek::*;
pub use tally_domain::hsm_object::*;
pub use vault::*;

use super::Pending;
use tally_domain::digest::TaggedHash;
use tally_domain::dsse::VerifyingKey;
use tally_domain::ids::{Epoch, KeyName, RequestId};
use tally_domain::secret::SecretBytes;
use tally_domain::{ExactHsmScheme, HsmPublicKey};

/// The `CKA_ID` of a sealing key: the HSM key that encrypts a node's share for one key and epoch. Destroying it
/// crypto-shreds that share.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct SealingKeyId(pub [u8; 16]);

impl SealingKeyId {
    /// Derives the ID for one key creation. It includes the request ID, so a later creation cannot collide with the
    /// leftovers of a failed one.
    pub fn derive(key: &KeyName, epoch: Epoch, request: &RequestId) -> Self {
        let d = TaggedHash::new("tally/v1/sealing-key")
            .field(key.as_str().as_bytes())
            .number(u64::from(epoch.0))
            .field(&request.0)
            .finish();
        let mut id = [0; 16];
        id.iter_mut().zip(d.0).for_each(|(to, from)| *to = from);
        Self(id)
    }
}

/// A node's own HSM.
pub trait Hsm: VaultHsm + BackupHsm + ImportHsm + Send + Sync {
    /// Public half of the identity key.
    fn identity(&self) -> VerifyingKey;

    /// Signs with the identity key (Ed25519, or ECDSA over P-256 with SHA-256).
    fn sign_identity(&self, message: Vec<u8>) -> Pending<Result<Vec<u8>, HsmError>>;

    /// Creates a sealing key that never leaves the HSM. Fails if the ID exists.
    fn create_sealing_key(&self, id: SealingKeyId) -> Pending<Result<(), HsmError>>;

    /// Encrypts the plaintext and binds it to `aad`.
    fn seal(&self, id: SealingKeyId, aad: Vec<u8>, plaintext: SecretBytes) -> Pending<Result<Vec<u8>, HsmError>>;

    /// Decrypts the output of [`Hsm::seal`]. Fails if `aad` differs or the ciphertext was modified.
    fn unseal(&self, id: SealingKeyId, aad: Vec<u8>, sealed: Vec<u8>) -> Pending<Result<SecretBytes, HsmError>>;

    /// Destroys a sealing key, which makes everything encrypted under it unrecoverable.
    fn destroy_sealing_key(&self, id: SealingKeyId) -> Pending<Result<(), HsmError>>;

    /// Creates a signing key that never leaves the HSM, or finds the one that an earlier attempt created under this ID.
    /// Returns the public key after a test signature.
    fn create_signing_key(&self, id: ObjectId, scheme: ExactHsmScheme) -> Pending<Result<HsmPublicKey, HsmError>>;

    /// Destroys both halves of a signing key. Succeeds if the key is not there. A standby never has a signing key.
    fn destroy_signing_key(&self, id: ObjectId, scheme: ExactHsmScheme) -> Pending<Result<(), HsmError>>;

    /// Signs the digest (ECDSA and RSA) or the message (Ed25519). ECDSA returns r and s in 64 bytes, with low s.
    /// Ed25519 returns 64 bytes. RSA uses the padding of its scheme. The caller verifies the signature before any
    /// further use.
    fn sign(&self, id: ObjectId, scheme: ExactHsmScheme, to_sign: Vec<u8>) -> Pending<Result<Vec<u8>, HsmError>>;

    /// Creates an AES-256 KEK that never leaves the node's HSMs and is restricted to GCM. Only the primary HSM creates
    /// KEKs. If the outcome of a call is unknown, the caller retries with a new ID.
    fn create_kek(&self, id: KekId) -> Pending<Result<GeneratedKek, HsmError>>;

    /// Copies a KEK from the primary to the standby HSM. The call is idempotent. Returns the standby's check value, for
    /// the caller to compare.
    fn replicate_kek(&self, id: KekId, wrapped_for_standby: Vec<u8>) -> Pending<Result<KeyCheckValue, HsmError>>;

    /// Generates a data key of `bytes` bytes in the HSM and encrypts it under a KEK.
    fn generate_data_key(&self, bytes: usize, params: SealParams) -> Pending<Result<DataKey, HsmError>>;

    /// Encrypts under a KEK and binds to the AAD.
    fn wrap(&self, params: SealParams, plaintext: SecretBytes) -> Pending<Result<Vec<u8>, HsmError>>;

    /// Decrypts the output of [`Hsm::wrap`] or [`Hsm::generate_data_key`] from either of the node's HSMs. Fails with
    /// [`HsmError::Integrity`] if the AAD differs or the ciphertext was modified.
    fn unwrap(&self, params: SealParams, sealed: Vec<u8>) -> Pending<Result<SecretBytes, HsmError>>;

    /// Decrypts under one KEK and encrypts under another, without giving out the plaintext.
    fn rewrap(&self, from: SealParams, sealed: Vec<u8>, to: SealParams) -> Pending<Result<Vec<u8>, HsmError>>;

    /// Destroys a KEK in all of the node's HSMs, which makes everything encrypted under it unrecoverable. Succeeds if
    /// the KEK does not exist.
    fn destroy_kek(&self, id: KekId) -> Pending<Result<(), HsmError>>;

    /// Probes the HSM and returns its status. Completes even if the HSM does not respond.
    fn status(&self) -> Pending<HsmStatus>;
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HsmStatus {
    /// Path of the PKCS#11 module.
    pub module: String,
    /// Manufacturer and model, as the HSM reports them.
    pub model: String,
    /// The PKCS#11 token label.
    pub label: String,
    /// The PKCS#11 token serial number.
    pub serial: String,
    /// Hardware version, as the HSM reports it.
    pub hardware: String,
    /// Firmware version, as the HSM reports it.
    pub firmware: String,
    /// PKCS#11 version, as the module reports it.
    pub cryptoki: String,
    /// Where the module runs.
    pub isolation: Isolation,
    /// Process id of the module, if it runs in a process of its own.
    pub process: Option<u32>,
    /// How often the module's process has been replaced since the start of the node.
    pub restarts: u32,
    /// A one-line summary of the known capabilities of this kind of HSM.
    pub capabilities: String,
    /// Workers that can take work.
    pub sessions: u32,
    /// Workers whose call into the module has not returned.
    pub hung_workers: u32,
    /// Operations that wait for a worker.
    pub queued: u32,
    pub breaker: BreakerState,
    pub pin: PinState,
    /// The error from this probe's test signature with the identity key, or `None` if it succeeded.
    pub fault: Option<HsmError>,
    /// How long ago the identity key last signed, in milliseconds.
    pub last_signed_ms_ago: Option<u64>,
    /// Latencies of successful operations, for each operation that has been asked for.
    pub latencies: Vec<Latency>,
    /// Sentences for the operator, which change no state or exit code.
    pub warnings: Vec<String>,
    pub standby: Option<Box<HsmStatus>>,
}

/// Where a PKCS#11 module runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Isolation {
    /// In the node's own process. A crash of the module takes the node down.
    Thread,
    /// In a process of its own, which is killed and replaced when the module crashes or hangs.
    Process,
}

impl std::fmt::Display for Isolation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Thread => "thread",
            Self::Process => "process",
        })
    }
}

/// The state of an HSM's circuit breaker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BreakerState {
    /// Operations reach the HSM.
    Closed,
    /// Operations fail immediately, until the HSM is probed again.
    Open,
    /// The HSM is being probed.
    HalfOpen,
}

impl std::fmt::Display for BreakerState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Closed => "closed",
            Self::Open => "open",
            Self::HalfOpen => "half-open",
        })
    }
}

/// The state of an HSM's user PIN, from the PKCS#11 token flags. If several apply, the worst is reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PinState {
    /// The HSM reports no problem.
    Good,
    /// Somebody has tried a wrong PIN since the last right one (`CKF_USER_PIN_COUNT_LOW`).
    CountLow,
    /// One more wrong PIN locks the HSM (`CKF_USER_PIN_FINAL_TRY`).
    FinalTry,
    /// The HSM rejected the node's PIN. The node does not retry.
    Refused,
    /// The HSM is locked (`CKF_USER_PIN_LOCKED`).
    Locked,
}

impl std::fmt::Display for PinState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Good => "good",
            Self::CountLow => "count low",
            Self::FinalTry => "final try",
            Self::Refused => "refused",
            Self::Locked => "locked",
        })
    }
}

/// The latency of an HSM operation, over the most recent calls.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Latency {
    pub operation: &'static str,
    /// How often it has succeeded since the start.
    pub count: u64,
    /// Median, in microseconds.
    pub p50_us: u64,
    /// 99th percentile, in microseconds.
    pub p99_us: u64,
}

/// The error of an HSM call, classified by who has to act.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HsmError {
    /// The ciphertext was modified, or is bound to a different AAD.
    #[error("the encrypted data fails its integrity check: it was modified, or belongs to another key or context")]
    Integrity,
    /// The key does not exist in the HSM.
    #[error("the HSM has no {detail}; this may be the wrong HSM, or the key was destroyed")]
    KeyNotFound { detail: String },
    #[error("the HSM already has a {detail}")]
    KeyExists { detail: String },
    /// The HSM does not support this kind of key.
    #[error("the HSM does not support {detail}")]
    Unsupported {
        /// Description of the kind of key.
        detail: String,
    },
    /// The module, HSM or PIN does not match the configuration. This needs an operator and is not retried.
    #[error("{detail}")]
    Configuration {
        /// The problem and its remedy, without secrets.
        detail: String,
    },
    /// The HSM rejected the PIN. The adapter does not retry, because an HSM locks after a few failures.
    #[error("the HSM refused the PIN; check the PIN file and restart the node (it will not try again by itself)")]
    PinRefused,
    /// The HSM or its session is gone, or it returned a device error.
    #[error("the HSM returned an error: {operation} failed with {code}")]
    Device {
        operation: &'static str,
        /// The PKCS#11 return code's name.
        code: String,
    },
    /// The call timed out. An operation that had not started never will, and is safe to retry. The outcome of one that
    /// had started is unknown.
    #[error("the HSM did not respond to {operation} in time ({})", if *.started { "outcome unknown" } else { "not started" })]
    Deadline {
        operation: &'static str,
        /// Whether the operation had started in the HSM.
        started: bool,
    },
    /// The operation was not attempted, because the HSM has failed too often or too many calls are hung. The node
    /// probes the HSM in the background.
    #[error("the HSM is down: {detail}")]
    Down { detail: String },
    /// More operations are queued than allowed.
    #[error("the HSM's queue is full; retry later, or send fewer concurrent requests")]
    Busy,
}
