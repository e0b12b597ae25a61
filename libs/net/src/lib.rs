//! Networking that a node, its helper and the tools share.

pub mod dns;
pub mod relay;
pub mod tls;
