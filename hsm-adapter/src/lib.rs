//! Implements [`tally_ports::hsm::Hsm`] for a node's own PKCS#11 HSM.
//!
//! The adapter finds the HSM by label and serial number, logs in once, and signs with the node's identity key. It
//! creates sealing keys that never leave the HSM, and encrypts and decrypts with them. It creates signing keys for
//! clients and signs with them. It creates KEKs, and uses them to wrap data keys from the HSM or plaintext from
//! clients. A small device only signs and seals, with two keys that its operator created (`shares_level`).
//!
//! Every operation finishes by its deadline or reports a timeout. The adapter survives lost sessions, hung calls,
//! errors and incorrect results from the module, and reconnects when the HSM recovers.
//!
//! The adapter never stores a key in software or falls back to a software key. It never unloads a module, finalizes one
//! while a thread is inside it (which crashes), or retries a rejected PIN. The caller verifies signatures made with
//! client keys, because it has the key record.
//!
//! A node's two HSMs ([`HsmPair`]) hold the same KEKs. The primary generates them, and they are copied to the standby
//! under a transfer key. [`provision_pair`] installs that key in both HSMs, and neither exports it. While the primary
//! is unavailable, the standby wraps and serves token domains. Nothing else fails over.
//!
//! [`Pkcs11Hsm`] submits each operation to a pool of worker threads, each with its own session (`pool`,
//! `worker_session`). Every wait ends at the operation's deadline (`deadline`, `gate`). Errors are classified by
//! return code and function (`fault`). A lost session is replaced and the operation retried. A device failure counts
//! towards the circuit breaker (`health`, `breaker`). Differences between HSMs are described as data (`profile`,
//! `templates`, `profiles/*.toml`). Computations on which all HSMs must agree are tested before use (`selftest`). IVs
//! come from a counter (`iv`).
//!
//! A module should run in its own process, `hsmd`. [`RemoteHsm`] implements the port on the node's side (`remote`).
//! `bin/hsmd` has the process's main loop around a [`Pkcs11Hsm`], and `wire` is the protocol between the two. A process
//! that crashes, hangs or is stopped is killed and replaced. `hsmd doctor` examines an HSM before a node uses it.
//!
//! Observed quirks of the modules:
//!
//! - SoftHSM 2.6.1 occasionally fails when objects are searched for while others are created. Searching, creating and
//!   destroying therefore take an exclusive lock.
//! - SoftHSM reports a wrong tag as `CKR_GENERAL_ERROR`. A probe determines whether the data or the HSM is at fault
//!   (S-4.2).
//! - In a logged-out session, a SoftHSM search returns nothing instead of failing. An empty result is trusted only if
//!   the session is logged in and can find the identity key.
//! - SoftHSM applies an unwrapped key's attributes one by one, so `CKA_MODIFIABLE = false` comes last.
//! - SoftHSM does not see a PKCS#11 token that was created after the module was initialized.
//! - SoftHSM's token file is briefly empty during each login, so processes that share it take a lock (`softhsm_lock`).
//! - Kryoptic reports an unsupported curve as `CKR_GENERAL_ERROR`, so the adapter probes the supported key types when
//!   it connects (`schemes`).
//! - Both modules keep using the parent's sessions in a forked child, so calls from a forked child are rejected
//!   (`owner_process`).
//!
//! `cryptoki` logs an error for each mechanism that it has no name for; programs should filter its log target.

mod breaker;
mod config;
mod deadline;
pub mod doctor;
mod environment;
mod fault;
mod gate;
mod gcm;
mod health;
mod hsm;
pub mod internals;
mod iv;
mod keys;
pub mod log_queue;
pub mod memory;
mod module;
mod offline;
mod owner_process;
mod pair;
mod pairing;
mod pin;
mod pool;
mod probe;
mod profile;
mod raw_mechanism;
mod remote;
mod schemes;
mod selftest;
mod softhsm_lock;
mod spy;
mod templates;
mod wire;
mod worker_session;

#[cfg(feature = "testing")]
pub mod testing;

pub use config::{Config, IDENTITY_KEY_DEFAULT, Level, Mode, Role, SEALING_KEY_DEFAULT, WORKERS_MAX};
pub use hsm::{Pkcs11Hsm, provision};
pub use offline::OfflineHsm;
pub use pair::HsmPair;
pub use pairing::provision_pair;
pub use pin::{PinSource, read_pin_file};
pub use profile::Profile;
pub use remote::{RemoteConfig, RemoteHsm, hsmd_path, provision_pair_remote, provision_remote};

/// The threads that call the PKCS#11 module. If one panics, its operation fails and a new thread takes the next one.
pub const REPLACED_THREADS: [&str; 2] = ["tally-hsm", "tally-hsm-connect"];
