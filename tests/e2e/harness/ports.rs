//! Ports for servers that tests start.

pub use tally_store_replica::testing::free_port as free;
