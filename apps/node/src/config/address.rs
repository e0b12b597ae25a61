//! Reads an address to listen on from the configuration.

use serde::de::Error as _;
use serde::{Deserialize as _, Deserializer};
use std::net::SocketAddr;

/// Reads an IP address and port; for serde.
///
/// # Errors
/// A sentence for the operator.
pub fn read<'de, D: Deserializer<'de>>(from: D) -> Result<SocketAddr, D::Error> {
    let text = String::deserialize(from)?;
    text.parse().map_err(|_| {
        D::Error::custom(format!(
            "`{text}` is not a valid listen address: write an IP address of this machine and a port, such as \
             \"10.0.0.1:7101\" or \"[::1]:7101\"; host names are not resolved"
        ))
    })
}
