//! The log and its offline check, through the public interface. One program, because each further one is compiled and
//! linked by itself.
#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "tests fail loudly"
)]

mod support {
    pub mod approvals;
    pub mod freezes;
    pub mod hsm_keys;
    pub mod keks;
    pub mod resumed;
    pub mod world;
}

mod approvals;
mod bundles;
mod checkpoint;
mod child_keys;
mod cross_log;
mod event;
mod freezes;
mod home_limits;
mod hsm_keys;
mod hsm_level;
mod id_reuse;
mod keks;
mod limits;
mod merkle;
mod omissions;
mod permits;
mod proof;
mod stored_tree;
mod streaming;
mod verify;
mod witness;
