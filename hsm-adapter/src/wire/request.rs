//! The requests of a node to the module's process: the port's operations, by name.
//!
//! Each operation is documented at its method in the HSM traits of `tally_ports`, or in `pairing::Partner`. The
//! transfer key is an AES key that a node's primary and standby HSMs share. Other keys are wrapped under it to be
//! copied from the primary to the standby. A key's backup is wrapped under a single-use AES key, the carrier key. The
//! carrier key is in turn encrypted to the RSA recovery key.

use super::Bytes;
use super::values::{
    WireHomeKey, WireRowCiphertext, WireSealParams, WireStrictKey, WireVaultKey, WireWrappedSigningKey,
};
use crate::config::{Level, Mode, Role};
use crate::pin::PinSource;
use crate::profile::Profile;
use crate::worker_session::Proof;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// The first frame, which names the HSM and the task. It holds no secret, because `hsmd` reads the PIN itself.
#[derive(Serialize, Deserialize)]
pub struct Hello {
    /// The version of the calling program. Both sides are built together.
    pub version: String,
    pub task: ProcessTask,
    /// A filter for the log.
    pub log_level: String,
    pub log_json: bool,
}

/// The task that a [`Hello`] gives the process.
#[derive(Serialize, Deserialize)]
pub enum ProcessTask {
    /// Connect and serve.
    Serve(HsmSettings),
    /// Generate the identity key if there is none, return its public key, and exit.
    Provision(HsmSettings),
    /// Generate the identity key if there is none, describe the HSM, and then serve pairing requests.
    Pair(HsmSettings),
}

/// An HSM's settings: a [`crate::Config`] without its PIN.
#[derive(Serialize, Deserialize)]
pub struct HsmSettings {
    /// The PKCS#11 library.
    pub module: PathBuf,
    /// The PKCS#11 token label.
    pub token_label: String,
    /// The PKCS#11 token's serial number.
    pub token_serial: Option<String>,
    /// Where the PIN comes from.
    pub pin: PinSource,
    /// The number of concurrent sessions.
    pub workers: u32,
    /// How long one operation may take, in milliseconds.
    pub deadline_ms: u64,
    pub role: Role,
    /// Whether the node has a recovery key.
    pub recoverable: bool,
    /// Whether modules that record calls are refused.
    pub mode: Mode,
    /// What the node asks of the HSM.
    pub level: Level,
    /// Whether the operator accepts keys whose attributes can be changed, as AWS CloudHSM may require.
    pub modifiable_keys: bool,
    /// The operator's capability profile for the HSM.
    pub profile: Option<Profile>,
}

/// A request, named after the method that serves it. It borrows secrets from the caller, so that they are not copied.
#[derive(Serialize, Deserialize)]
#[serde(bound(deserialize = "'de: 'a"))]
pub enum Request<'a> {
    // Valid only after `ProcessTask::Serve`.
    SignIdentity { message: Bytes<'a> },
    CreateSealingKey { id: [u8; 16] },
    Seal { id: [u8; 16], aad: Bytes<'a>, plaintext: Bytes<'a> },
    Unseal { id: [u8; 16], aad: Bytes<'a>, sealed: Bytes<'a> },
    DestroySealingKey { id: [u8; 16] },
    CreateSigningKey { id: [u8; 16], scheme: u32 },
    Sign { id: [u8; 16], scheme: u32, to_sign: Bytes<'a> },
    DestroySigningKey { id: [u8; 16], scheme: u32 },
    CreateKek { id: [u8; 16] },
    ReplicateKek { id: [u8; 16], transfer: Bytes<'a> },
    GenerateDataKey { bytes: u64, params: WireSealParams<'a> },
    Wrap { params: WireSealParams<'a>, plaintext: Bytes<'a> },
    Unwrap { params: WireSealParams<'a>, sealed: Bytes<'a> },
    Rewrap { from: WireSealParams<'a>, sealed: Bytes<'a>, to: WireSealParams<'a> },
    DestroyKek { id: [u8; 16] },
    CreateVaultKey(WireVaultKey),
    ReplicateVaultKey { key: WireVaultKey, transfer: Bytes<'a> },
    DestroyVaultKey(WireVaultKey),
    Fingerprints { key: [u8; 16], inputs: Vec<Bytes<'a>> },
    CreateStrictKey { kek: [u8; 16] },
    RewrapStrictKey { key: WireStrictKey<'a>, to: [u8; 16] },
    SealRows { key: WireStrictKey<'a>, rows: Vec<(Bytes<'a>, Bytes<'a>)> },
    UnsealRows { key: WireStrictKey<'a>, rows: Vec<(Bytes<'a>, WireRowCiphertext<'a>)> },
    EvictStrictKeys,
    CreateRecoverable { key: WireHomeKey, modulus: Bytes<'a> },
    RestoreKey { key: WireHomeKey, carrier: Bytes<'a>, wrapped: Bytes<'a> },
    Status,
    Liveness,
    CreateOneTimeKey { id: [u8; 32], scheme: u32 },
    OneTimeKeys,
    DestroyOneTimeKey { id: [u8; 32] },
    CheckWrappedKey(WireWrappedSigningKey),
    ImportSigningKey { id: [u8; 16], key: WireWrappedSigningKey, modulus: Bytes<'a> },

    // Valid only after `ProcessTask::Pair`.
    GenerateTransportKey,
    GenerateTransferKey { moduli: [Bytes<'a>; 2] },
    ImportTransferKey { wrapped: Bytes<'a> },
    DestroyTransferKey,
    CreateProof,
    VerifyProof(Proof),
}
