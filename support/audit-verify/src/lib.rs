//! Verification of audit logs, for auditors and clients. `tallyd` does not link this crate.
//!
//! Does: verifies one log or several together ([`verify`]) and proofs of a signature ([`proof`]). It also has the
//! protocols of log witnesses ([`witness`]) and time-stamp authorities ([`timestamp`]), and checks TPM quotes ([`tpm`]).
//!
//! Does not: read or write files, read clocks, or re-evaluate policy. It trusts only the roster that it is given.

pub mod proof;
pub mod timestamp;
pub mod tpm;
pub mod verify;
pub mod witness;
