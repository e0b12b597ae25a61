//! `tally-helper`, which does for a node everything that neither decides nor signs.
//!
//! The node starts one confined process for each role, and trusts none. `tally-channel` lists the calls between them.

mod blocking;
mod bundles;
mod clock;
mod console;
mod http;
mod logging;
mod metrics;
pub mod process;
mod relay;
mod s3;
mod search;
mod sinks;
mod traces;

use process::{Process, Role};
use std::sync::Arc;

/// Adds the handlers and starts the tasks of a role.
pub fn register(role: Role, process: &Arc<Process>) {
    match role {
        Role::Console => {
            let bundles = bundles::Bundles::new(process);
            let search = search::register(process, &bundles);
            console::register(process, &bundles, &search);
            metrics::register(process);
        }
        Role::Outgoing => {
            sinks::register(process);
            s3::register(process);
            traces::register(process);
        }
        Role::Relay => relay::register(process),
    }
}
