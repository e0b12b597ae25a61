//! One fuzz target for each decoder of received, stored or configured data, and a driver that mutates examples at
//! random.
//!
//! Does: lists the targets ([`TARGETS`]), each with valid examples and with properties that accepted input must have.
//! It must re-encode to the same bytes, verify only if it was signed, and agree with a second decoder. The targets run
//! from a seed ([`run_target`]) in every test run, and with coverage guidance in `cargo xtask long fuzz`
//! (`src/bin/guided.rs`).
//!
//! Does not: read files outside `corpus/`, which holds regression inputs and inputs that this crate cannot generate.

#![expect(
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a fuzz target is a test: a violated property must panic"
)]

mod agent;
mod archive;
mod backups;
mod bank_statements;
mod batches;
mod bodies;
mod bundle;
mod callers;
mod cards;
mod ceremonies;
mod certificates;
mod chain_rpc;
mod channel;
mod config;
mod corpus;
mod driver;
mod ecdsa_rounds;
mod ecdsa_sessions;
mod edits;
mod evm;
mod fixture;
mod frames;
mod import_files;
mod intent;
mod jwts;
mod key_files;
mod late_rounds;
mod log;
mod mined_bitcoin;
mod mined_evm;
mod mutator;
mod paired;
mod payment;
mod proofs;
mod psbts;
mod reserves;
mod responses;
mod rounds;
mod routes;
mod rows;
mod rpc;
mod sealed;
mod sessions;
mod signed;
mod signing_files;
mod state;
mod strings;
mod target;
mod tpm;
mod tron;
mod typed_data;
mod wallets;
mod witness;
mod world;

pub use corpus::{examples, write_examples};
pub use driver::{Budget, Failure, RunStats, run_target, shrink};
pub use target::{TARGETS, Target, Verdict, find_target};
