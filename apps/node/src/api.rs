//! The interfaces that the node serves. Each identifies the caller, and then calls the module in `features` that
//! implements the operation.

pub mod grpc;
pub(crate) mod health;
pub mod helper;
pub mod json_rpc;
mod visibility;
