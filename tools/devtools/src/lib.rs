//! The development tools of `tally`.
//!
//! Does: creates and runs clusters on one machine, runs the demo and rehearsals of ceremonies, and measures throughput and latency.
//!
//! Does not: set up production nodes.

pub mod bench;
pub mod demo;
pub mod dev;
pub mod rehearsal;
