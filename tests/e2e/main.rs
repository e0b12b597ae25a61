//! Real clusters: `tallyd` processes with SoftHSM tokens, mTLS and SQLite, called from outside.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::print_stdout,
    missing_docs,
    reason = "tests fail loudly"
)]

mod approvals;
mod attempts;
mod backups;
mod bad_approvals;
mod bad_freezes;
mod bad_input;
mod bans;
mod bundles;
mod canaries;
mod cancelled;
mod cards;
mod cards_bad;
mod cards_import;
mod cards_keys;
mod cards_limits;
mod cards_others;
mod check_config;
mod children;
mod console;
mod demo;
mod devices;
mod editions;
mod events;
mod evil;
mod evm;
mod freezes;
mod frozen_keks;
mod full_disk;
mod install;
mod interrupted_checks;
mod key_ends;
mod harness {
    pub mod admins;
    pub mod anvil;
    pub mod cards;
    pub mod certs;
    pub mod cluster;
    pub mod control;
    pub mod custody;
    pub mod json_rpc;
    pub mod machines;
    pub mod orders;
    pub mod people;
    pub mod ports;
    pub mod programs;
    pub mod raw;
    pub mod released;
    pub mod replicas;
    pub mod secrets;
    pub mod sinks;
    pub mod states;
    pub mod stock;
    pub mod vault;
    pub mod wait;
    pub mod watch;
}
mod hand_over;
mod home_backups;
mod home_limits;
mod kills;
mod limits;
mod limits_votes;
mod lists;
mod main_job;
mod new_shares;
mod nodes;
mod outages;
mod overload;
mod packages;
mod payments;
mod peers;
mod policies;
mod policy_crashes;
mod policy_questions;
mod policy_refusals;
mod presignatures;
mod processes;
mod reads;
mod releases;
mod releases_folder;
mod releases_output;
mod reloads;
mod replicas;
mod resident;
mod rollback;
mod rpc;
mod sdk_release;
mod shares;
mod sources;
mod standby;
mod starts;
mod stock_clients;
mod stolen;
mod storm;
mod streams;
mod tenants;
mod tokens;
mod tutorials;
mod wallets;
mod watched;
mod wrap;
mod wrap_life;
