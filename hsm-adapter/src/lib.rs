//! A node's own PKCS#11 token behind [`tally_domain::ports::hsm::Hsm`].
//!
//! Does: finds the token by label and serial, logs in once, and signs with the node's identity key. Makes sealing keys
//! that never leave the token, and seals and opens under them. Makes signing keys for clients, and signs with them.
//! Makes KEKs, and wraps under them what the token draws or a client brings. Answers in time, or says that it did not.
//! Survives lost sessions, hanging calls, errors and wrong answers of the module, and reconnects to a token that has
//! come back.
//!
//! Does not: keep any key in software, fall back to one, unload a module, finalize one while a thread is inside (it
//! crashes), or try a refused PIN again. The caller verifies clients' signatures, because it has the record of the key.
//!
//! The two tokens of a node ([`TokenPair`]) hold the same KEKs. The primary makes them, and they are copied to the
//! standby under a transfer key, which both got by [`provision_pair`] and neither gives out. While the primary cannot,
//! the standby wraps and serves token domains; nothing else fails over.
//!
//! How: [`Pkcs11Hsm`] gives each operation to a pool of worker threads, each with a session of its own (`pool`,
//! `worker_session`). Every wait ends when the operation is due (`turn`, `gate`). An error is classed by its code and
//! the function that gave it (`fault`): a lost session is replaced and the operation begun again, a broken device
//! counts (`health`, `breaker`). Differences between tokens are data (`profile`, `templates`, `profiles/*.toml`).
//! What all tokens must compute alike is tested before a token is used (`selftest`). IVs are counted (`iv`).
//!
//! A module is best kept in a process of its own, `hsmd`. [`RemoteHsm`] is the port on the node's side (`remote`);
//! [`serve()`] is the main loop of the process, around a [`Pkcs11Hsm`]; `wire` is the protocol between them. A process
//! that crashes, hangs or is stopped is killed and replaced. [`doctor`] examines a token before a node is given it.
//!
//! Oddities of the modules, all of them measured:
//!
//! - SoftHSM 2.6.1 fails now and then when objects are found while others are made. So finding, making and destroying
//!   exclude everything else here.
//! - It answers a wrong tag with `CKR_GENERAL_ERROR`. So a probe decides whether the data or the token is bad (S-4.2).
//! - In a logged-out session it finds nothing instead of failing. So "nothing" is believed only while logged in and
//!   while the identity key is found.
//! - It applies the attributes of a key that it unwraps one by one. So `CKA_MODIFIABLE = false` comes last.
//! - It finds no token that was made after it was initialized.
//! - Its token file is empty for a moment during each login. So processes that share it take turns (`softhsm_lock`).
//! - Kryoptic answers a curve that it does not have with `CKR_GENERAL_ERROR`. So connecting tries which keys a token
//!   makes (`schemes`).
//! - Both go on with the parent's sessions in a forked child. So a forked child is refused (`owner_process`).
//!
//! `cryptoki` logs an error for each mechanism that it has no name for; programs should filter its log target.

mod breaker;
mod config;
pub mod doctor;
mod environment;
mod fault;
mod gate;
mod health;
mod hsm;
mod identity;
mod iv;
mod keys;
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
mod remote;
mod resident;
mod schemes;
mod seal;
mod selftest;
mod serve;
mod softhsm_lock;
mod spy;
mod templates;
mod token;
mod turn;
mod wire;
mod worker_session;

#[cfg(feature = "testing")]
pub mod testing;

pub use config::{Config, Mode, Role, WORKERS_MAX};
pub use hsm::{Pkcs11Hsm, provision};
pub use offline::OfflineToken;
pub use pair::TokenPair;
pub use pairing::provision_pair;
pub use pin::{PinSource, read_pin_file};
pub use profile::Profile;
pub use remote::{RemoteConfig, RemoteHsm, beside_this_program, provision_pair_remote, provision_remote};
pub use serve::serve;
