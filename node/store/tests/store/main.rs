//! The store's tests, as one program: the port's contract, and what only SQLite has.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::print_stdout,
    reason = "tests fail loudly"
)]

#[path = "../support/helpers.rs"]
mod helpers;
#[path = "../support/vault.rs"]
mod vault_helpers;

mod contract;
mod durability;
mod groups;
mod migrations;
mod packing;
mod read_cache;
mod releases;
mod vault {
    mod backups;
    mod disk;
    mod keys;
    mod tokens;
}
