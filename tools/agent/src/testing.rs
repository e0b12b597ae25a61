//! Exposes the agent's parsers to the fuzz targets.

use crate::{api, transit};

/// Reads the body of a POST call as its handler does, as far as that needs no key. The error is the problem's detail.
///
/// # Errors
/// If the agent would refuse the call.
pub fn read_call(path: &str, body: &[u8]) -> Result<(), String> {
    let read = if path.starts_with("/v1/transit/") { transit::read_call } else { api::read_call };
    read(path, body).map_err(|problem| problem.detail)
}
