//! The log and its offline check, through the public interface. One program, because each further one is compiled and linked by itself.
#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "tests fail loudly"
)]

mod support {
    pub mod approvals;
    pub mod frozen;
    pub mod keks;
    pub mod resident;
    pub mod world;
}

mod absent;
mod approvals;
mod bundles;
mod checkpoint;
mod children;
mod event;
mod frozen;
mod home_limits;
mod keks;
mod limits;
mod merkle;
mod resident;
mod together;
mod verify;
