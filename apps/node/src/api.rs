//! The interfaces that the node serves. Each identifies the caller, and then calls the module in `features` that
//! implements the operation.

pub mod console;
pub mod grpc;
pub(crate) mod health;
pub mod json_rpc;
pub mod metrics_page;
mod visibility;
