//! Ports for servers that tests start.

pub use tally_replica::testing::free_port as free;
