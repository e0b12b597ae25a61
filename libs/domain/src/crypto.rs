//! Signed envelopes, public keys and the verification of signatures.

pub mod dsse;
mod ecdsa_p256;
mod ecdsa_p384;
pub mod ed25519;
pub mod exact_key;
pub mod hsm_public_key;
pub mod jwk;
pub mod spki;
