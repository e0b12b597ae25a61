//! The native threshold ECDSA engine: key generation and presignatures of DKLs23 (ePrint 2023/765) on secp256k1.
//!
//! Section numbers in this crate refer to `docs/internals/protocol-specification.md`, which defines every byte.
//!
//! The crate computes and checks message bodies. `tally-mpc` frames them, collects them into rounds, and turns an
//! [`Opened`] presignature into a partial signature. Time and randomness are arguments, so a fixed random tape gives
//! fixed messages.
//!
//! The modules are best read in this order:
//!
//! | module | section | subject |
//! |---|---|---|
//! | `curve`, `wire`, `keyed_hash` | 3 | encodings, and the keyed hash F |
//! | `check` | 11.1 | the name of every check that can end a session |
//! | `keygen` | 5 | key generation |
//! | `base_ot`, `pairing` | 8.1 | the base oblivious transfers (OTs) of two nodes |
//! | `extension` | 8.2 | the extension of those OTs for one multiplication |
//! | `vole` | 8.3 | the multiplication |
//! | `presign` | 8.4 | the two rounds of a presignature |
//! | `opening` | 8.5 | the opening of its nonce point |
//!
//! Comments write formulas with the specification's symbols. The code spells out Greek letters, and gives a capital
//! letter the prefix `big_`: φ is `phi`, Φ is `big_phi`, and R is `big_r`.
//!
//! Two rules hold throughout:
//!
//! - No branch and no memory address depends on a secret. A value that is computed from secrets and then becomes public
//!   passes through `secrets::declassify`, so that a constant-time check can allow that one function.
//! - Secrets that outlive a call are on the heap, and are wiped when dropped. Each call that handles secrets overwrites
//!   the stack that it has used.

#![forbid(unsafe_code)]

mod base_ot;
mod block;
mod check;
mod curve;
mod extension;
mod keyed_hash;
pub mod keygen;
mod opening;
mod pairing;
pub mod presign;
mod scalar;
mod secrets;
mod share;
#[cfg(test)]
mod tests;
mod vole;
mod wire;

pub use check::{Abort, Check};
pub use opening::{Hidden, OPENING_BYTES, Opened};
pub use pairing::{Handshake, OFFER_BYTES, Paired, Pairings};
pub use secrets::{declassify, on_wiped_stack};
pub use share::Share;
pub use wire::{Body, Received, Sent};
