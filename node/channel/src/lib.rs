//! The channel between a node and one of its helper processes, and every call that can travel on it.
//!
//! Either side can call the other. The node does not trust a helper: it serves only the calls that it has registered for
//! that process, and a malformed frame ends the channel.

mod call;
mod connection;
mod frame;
mod handlers;
#[cfg(test)]
mod tests;

pub mod console;
pub mod inventory;
pub mod process;
pub mod s3;
pub mod search;
pub mod sinks;
pub mod telemetry;

pub use call::{Call, FileContent, Payload, Proto};
pub use connection::{Channel, Driver, is_unavailable, unavailable};
pub use frame::MESSAGE_MAX_BYTES;
pub use handlers::Handlers;
