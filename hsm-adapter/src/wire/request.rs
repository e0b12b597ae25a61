//! The requests of a node to the module's process: the port's operations, by name.

use super::Bytes;
use super::backup::WireHomeKey;
use crate::config::{Mode, Role};
use crate::pin::PinSource;
use crate::profile::Profile;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use tally_domain::ports::hsm::SealParams;

/// The first frame, which names the HSM and the task. It holds no secret, because `hsmd` reads the PIN itself.
#[derive(Serialize, Deserialize)]
pub struct Hello {
    /// The version of the calling program. Both sides are built together.
    pub version: String,
    /// The task of the process.
    pub opening: ProcessTask,
    /// A filter for the log.
    pub log_level: String,
    /// Whether the log is written as JSON.
    pub log_json: bool,
}

/// The task that a [`Hello`] gives the process.
#[derive(Serialize, Deserialize)]
pub enum ProcessTask {
    /// Connect and serve.
    Serve(HsmSettings),
    /// Generate the identity key if there is none, return its public key, and exit.
    Provision(HsmSettings),
    /// Generate the identity key if there is none, describe the HSM, and then serve [`super::Part`] requests.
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
    /// The HSM's role in its node.
    pub role: Role,
    /// Whether the node has a recovery key.
    pub recoverable: bool,
    /// Whether modules that record calls are refused.
    pub mode: Mode,
    /// The operator's capability profile for the HSM.
    pub profile: Option<Profile>,
}

/// A request for one port operation. It borrows everything from the caller, so that no secret is copied.
#[derive(Serialize, Deserialize)]
#[serde(bound(deserialize = "'de: 'a"))]
pub enum Request<'a> {
    SignIdentity {
        message: Bytes<'a>,
    },
    CreateSealingKey {
        id: [u8; 16],
    },
    Seal {
        id: [u8; 16],
        aad: Bytes<'a>,
        plaintext: Bytes<'a>,
    },
    Open {
        id: [u8; 16],
        aad: Bytes<'a>,
        sealed: Bytes<'a>,
    },
    DestroySealingKey {
        id: [u8; 16],
    },
    CreateSigningKey {
        id: [u8; 16],
        scheme: u32,
    },
    Sign {
        id: [u8; 16],
        scheme: u32,
        to_sign: Bytes<'a>,
    },
    CreateKek {
        id: [u8; 16],
    },
    ReplicateKek {
        id: [u8; 16],
        transfer: Bytes<'a>,
    },
    GenerateDataKey {
        bytes: u64,
        under: WireSeal<'a>,
    },
    Wrap {
        under: WireSeal<'a>,
        plaintext: Bytes<'a>,
    },
    Unwrap {
        under: WireSeal<'a>,
        sealed: Bytes<'a>,
    },
    Rewrap {
        from: WireSeal<'a>,
        sealed: Bytes<'a>,
        to: WireSeal<'a>,
    },
    DestroyKek {
        id: [u8; 16],
    },
    /// A token domain operation.
    Vault(super::VaultRequest<'a>),
    Status,
    /// A liveness probe, which also reports hung workers. It does not involve the HSM.
    Pulse,
    DestroySigningKey {
        id: [u8; 16],
        scheme: u32,
    },
    CreateRecoverable {
        key: WireHomeKey,
        modulus: Bytes<'a>,
    },
    RestoreKey {
        key: WireHomeKey,
        carrier: Bytes<'a>,
        wrapped: Bytes<'a>,
    },
}

/// [`Seal`], borrowed.
#[derive(Serialize, Deserialize)]
#[serde(bound(deserialize = "'de: 'a"))]
pub struct WireSeal<'a> {
    kek: [u8; 16],
    aad: Bytes<'a>,
}

impl<'a> From<&'a SealParams> for WireSeal<'a> {
    fn from(seal: &'a SealParams) -> Self {
        Self { kek: seal.kek.0, aad: Bytes(&seal.aad) }
    }
}

impl From<WireSeal<'_>> for SealParams {
    fn from(under: WireSeal<'_>) -> Self {
        Self { kek: tally_domain::ports::hsm::KekId(under.kek), aad: under.aad.0.to_vec() }
    }
}
