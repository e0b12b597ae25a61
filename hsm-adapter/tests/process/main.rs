//! Tests of PKCS#11 modules in separate processes: the behavior that callers see, and the doctor's findings.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "tests fail loudly"
)]

mod doctor;
mod fixture;
mod pair;
mod remote;
mod shared_token;
mod shares_level;
mod startup;
