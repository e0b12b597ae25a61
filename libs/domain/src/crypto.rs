//! Signed envelopes and public keys.

pub mod dsse;
pub mod spki;
