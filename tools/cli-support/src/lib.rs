//! Code that `tally` shares with its development tools and the card import.
//!
//! Does: reads input, prints output, and handles the files of keys, TLS certificates and policy bundles. Submits
//! approvals, and verifies signatures and audit logs.
//!
//! Does not: run in a node, or offer a stable API. Applications use `tally-client`.

pub mod approve;
pub mod audit;
pub mod authority;
pub mod bundle;
pub mod ceremony;
pub mod clock;
pub mod crosscheck;
pub mod disk;
pub mod ecdsa_der;
pub mod every_node;
pub mod evm_tx;
pub mod formatting;
pub mod input;
pub mod keyfile;
pub mod output;
pub mod pem;
pub mod profile;
pub mod programs;
pub mod proof;
pub mod public_key;
pub mod risk_provider;
pub mod rotation;
pub mod wallet;
pub mod witness;
