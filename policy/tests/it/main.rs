//! Tests of bundles and decisions through the public interface. They form one binary, because each additional one is
//! compiled and linked separately.
#![allow(
    clippy::indexing_slicing,
    clippy::panic,
    clippy::string_slice,
    clippy::unwrap_used,
    reason = "tests fail loudly"
)]

mod common {
    pub mod bundle;
    pub mod content;
    pub mod exchange;
    pub mod treasury;
}

mod allowances;
mod approval_fields;
mod approval_texts;
mod approvals;
mod asking;
mod audiences;
mod batches;
mod bundles;
mod cards;
mod cases;
mod ceremonies;
mod console;
mod contracts;
mod coverage;
mod decide;
mod diff;
mod dual_control;
mod ecdsa_engine;
mod edition_five_texts;
mod editions;
mod freeze;
mod jwts;
mod large_lists;
mod limits;
mod load;
mod lockout;
mod mutated;
mod nodes;
mod own_addresses;
mod passkey_changes;
mod payments;
mod protection;
mod psbts;
mod reference;
mod renewals;
mod restrictive;
mod review;
mod revocations;
mod rights;
mod risk_providers;
mod routes;
mod spends;
mod split;
mod tokens;
mod tron;
mod values;
mod wrap;
