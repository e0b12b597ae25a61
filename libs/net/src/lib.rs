//! Networking that a node and its helper share.

pub mod dns;
pub mod relay;
