//! Calls to a scripted server on loopback. Waits pass on a simulated clock.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "test helpers fail by panicking")]

mod batches;
mod calls;
mod logs;
mod numbers;
mod quorum;
mod server;
mod settings;
mod tokens;
