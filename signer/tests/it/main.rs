//! Tests the use cases through their public interface. `tests/sim/` tests the sessions.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "tests fail loudly"
)]

mod abandoned;
mod admission;
mod approvals;
mod ballots;
mod ceremonies;
mod equivalent_votes;
mod fence;
mod frozen;
mod frozen_keks;
mod home;
mod hsm_keys;
mod import;
mod jwts;
mod keks;
mod limited;
mod recovery;
mod results;
mod session_end;
mod types;
mod vetoes;
mod vouchers;
mod world;
