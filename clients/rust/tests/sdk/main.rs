//! The SDK through its public API: intents against the contract, profiles on a disk, calls against servers over mTLS.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "tests fail loudly"
)]

mod action_vectors;
mod calls;
mod cancelling;
mod card_vectors;
mod contract_enums;
mod files;
mod intent_signers;
mod intents;
mod newer_nodes;
mod profiles;
mod servers;
mod transactions;
mod unstopped;
mod vectors;
