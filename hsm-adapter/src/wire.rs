//! The protocol between a node and the process that its PKCS#11 module runs in: frames, over a pair of connected
//! sockets.
//!
//! A frame is `length (4, little endian) || id (8, little endian) || body`, where the length covers the ID and the
//! body. Responses carry the ID of their request and arrive in any order. A malformed frame closes the connection.
//!
//! Frames are never stored, and `hsmd` serves only a node of its own version. Only the version in [`Hello`] and the
//! error that reports a mismatch must keep their encoding between releases.

mod error;
mod incoming;
mod outgoing;
mod request;
mod response;
mod status;
mod values;

pub use error::WireError;
pub use incoming::{Incoming, PolledSocket};
pub use outgoing::Outgoing;
pub use request::{Hello, HsmSettings, ProcessTask, Request};
pub use response::{Liveness, Response, WireResult, outcome};
pub use values::WireRowCiphertext;

use serde::{Deserialize, Serialize};
use std::io::{ErrorKind, Read};
use tally_domain::SecretBytes;
use zeroize::Zeroizing;

/// Maximum frame size: twice the largest message that a client may submit for signing (1 MiB, including Bitcoin's
/// previous transactions).
pub const FRAME_MAX_BYTES: usize = 2 * 1024 * 1024;

const LENGTH_BYTES: usize = 4;
const ID_BYTES: usize = 8;

/// A frame, or the body of one. May hold secrets.
pub type Frame = Zeroizing<Vec<u8>>;

/// The other side broke the protocol.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed frame on the connection between the node and hsmd")]
pub struct Malformed;

/// Bytes inside of a message. Borrowed, so that a secret is in the frame and nowhere else.
#[derive(Clone, Copy)]
pub struct Bytes<'a>(pub &'a [u8]);

impl Bytes<'_> {
    /// Copies bytes that are not secret out of the frame.
    pub fn to_vec(self) -> Vec<u8> {
        self.0.to_vec()
    }

    /// Copies a secret out of the frame, into memory that is wiped on drop.
    pub fn to_secret(self) -> SecretBytes {
        SecretBytes::new(self.0.to_vec())
    }
}

impl Serialize for Bytes<'_> {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

impl<'de: 'a, 'a> Deserialize<'de> for Bytes<'a> {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        <&[u8]>::deserialize(deserializer).map(Self)
    }
}

/// Encodes a frame with this body. Returns `None` if it would be too long.
pub fn frame(id: u64, body: &impl Serialize) -> Option<Frame> {
    let size = postcard::experimental::serialized_size(body).ok()?;
    let length = size.checked_add(ID_BYTES).filter(|length| *length <= FRAME_MAX_BYTES)?;
    // Allocate the full length up front, because a growing buffer leaves copies in freed memory.
    let mut frame = Zeroizing::new(vec![0; LENGTH_BYTES + length]);
    let (head, rest) = frame.split_first_chunk_mut::<LENGTH_BYTES>()?;
    *head = u32::try_from(length).ok()?.to_le_bytes();
    let (head, rest) = rest.split_first_chunk_mut::<ID_BYTES>()?;
    *head = id.to_le_bytes();
    postcard::to_slice(body, rest).ok()?;
    Some(frame)
}

/// Reads the next frame's ID and body. Returns `None` if the other side closed the connection between frames.
pub fn read(from: &mut impl Read) -> std::io::Result<Option<(u64, Frame)>> {
    let mut length = [0; LENGTH_BYTES];
    let mut id = [0; ID_BYTES];
    match from.read(&mut length) {
        Ok(0) => return Ok(None),
        Ok(n) => from.read_exact(length.get_mut(n..).unwrap_or_default())?,
        Err(e) if e.kind() == ErrorKind::Interrupted => return read(from),
        Err(e) => return Err(e),
    }
    let length = usize::try_from(u32::from_le_bytes(length)).unwrap_or(usize::MAX);
    let body = length.checked_sub(ID_BYTES).filter(|_| length <= FRAME_MAX_BYTES);
    let Some(body) = body else { return Err(std::io::Error::new(ErrorKind::InvalidData, Malformed)) };
    from.read_exact(&mut id)?;
    let mut frame = Zeroizing::new(vec![0; body]);
    from.read_exact(&mut frame)?;
    Ok(Some((u64::from_le_bytes(id), frame)))
}

/// Decodes a body, and rejects trailing bytes.
pub fn body<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, Malformed> {
    match postcard::take_from_bytes(bytes) {
        Ok((body, [])) => Ok(body),
        _ => Err(Malformed),
    }
}

/// The version at the start of a [`Hello`] of any release.
pub fn version(hello: &[u8]) -> Option<&str> {
    postcard::take_from_bytes(hello).ok().map(|(version, _)| version)
}

#[cfg(test)]
mod tests;
