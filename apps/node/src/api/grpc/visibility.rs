//! Finds out what a gRPC caller may see.

use super::client;
pub use crate::api::visibility::{Visibility, tenant_for_field};
use crate::node::Node;
use tonic::{Request, Status};

pub fn visibility<T>(node: &Node, request: &Request<T>) -> Result<Visibility, Status> {
    Ok(Visibility::for_client(&client(node, request)?, node.bundle().roster()))
}
