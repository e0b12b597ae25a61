//! `libtally_pkcs11.so`, a PKCS#11 2.40 module that signs with the HSM keys that `tally agent` serves.
//!
//! Does: presents the agent's keys and their certificates in one slot, hashes data, and sends each digest or Ed25519
//! message to the agent's transit API over a Unix socket.
//!
//! Does not: hold a secret, decide what may be signed, start a thread, or keep a connection open. The *host*, the
//! program that loads the module, may therefore fork at any time. Only `ffi` has unsafe code.

mod agent;
mod failure;
#[expect(unsafe_code, reason = "this module offers the C interface")]
mod ffi;
mod http;
mod info;
mod key;
mod mechanism;
mod objects;
mod process;
mod token;
