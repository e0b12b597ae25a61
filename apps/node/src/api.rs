//! The interfaces that the node serves. Each identifies the caller, and then calls a feature.

pub mod console;
pub mod grpc;
pub mod json_rpc;
pub mod metrics_page;
