//! `tallyd`, the node daemon. It reads its configuration, opens its HSM, store and bundle, and serves requests.
//!
//! This crate terminates mTLS, identifies the caller, converts wire types and maintains the audit log's checkpoints. It
//! drives the sessions of `tally-signer` with real I/O (tokio, SQLite, PKCS#11, peer links). It does not decide
//! requests: `tally-signer` does that, with `tally-policy`. It never trusts another node's claims about a request.
//!
//! The modules are layered. `cargo xtask tidy` defines their order, and checks that each uses only those below it.

mod api;
mod blocking;
mod boot;
mod clock;
pub mod config;
mod features;
pub mod lifecycle;
mod net;
mod node;
mod pipeline;
mod randomness;
mod state;
mod telemetry;
#[cfg(feature = "testing")]
pub mod testing;
pub mod timings;

pub use boot::debug_build::debug_build_warning;
pub use boot::memory::{prevent_swapping, swap_risk};
pub use boot::restore::{RestoreReport, accept_loss, request_restore, restore};
pub use boot::store_move::{Destination, MoveReport, move_store};
pub use boot::traces::trace_exporter;
pub use boot::upgrade::downgrade_store;
pub use boot::{
    accept_restore, allow_new_store, check_config, init_identity, lift_ban, load_bundle, needs_restart, run,
};
pub use features::archive::allow_new_archive;
pub use features::backup::recovery_key::reuse_recovery_key;
pub use features::bundle::consents::{accept_change, withdraw_change};
pub use features::bundle::revote::{accept_revote, withdraw_revote};
pub use features::shares::repair::{accept_repair, withdraw_repair};
pub use net::helper::launch::{LAUNCH_FLAG, helper_path, launch_helper};
pub use net::helper::stop_helpers;
pub use telemetry::scrub::scrubbed_stderr;
pub use telemetry::{metrics, traces};
