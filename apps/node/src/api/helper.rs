//! The calls that the node serves for its console process.

pub mod console;
mod freeze_origin;
pub mod inventory;
mod keys;
pub mod metrics;
pub mod search;
