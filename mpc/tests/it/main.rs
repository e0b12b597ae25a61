//! Tests the protocols through their public API: key generation, signatures verified by independent libraries, and
//! malicious peers.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "tests fail loudly"
)]

mod base_ot;
mod batches;
mod blame;
mod checks;
mod derivation;
mod ed25519;
mod engines;
mod harness;
mod import;
mod keys;
mod legacy;
mod malicious;
mod pairings;
mod presigned;
mod reshare;
mod rfc9591;
mod sessions;
mod signing;
mod taproot;
mod types;
mod vectors;
mod wycheproof;
