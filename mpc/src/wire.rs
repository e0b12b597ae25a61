//! The form of messages between parties (section 4.2): version, round, a 32-byte binding, then the body. The binding is
//! a hash of the session, protocol, round, sender and receiver. All protocols use this format.

use crate::fault::{BadMessage, Fault};
use crate::session::SessionId;
use serde::{Deserialize, Serialize};
use tally_domain::digest::TaggedHash;
use tally_domain::{Digest, PartyIndex};
use zeroize::Zeroizing;

/// Maximum message size of any protocol here, which peer links must allow. A group of four ECDSA presignatures
/// needs 200 KiB.
pub const MESSAGE_MAX_BYTES: usize = 256 * 1024;
/// Version, round and binding in front of the body.
pub const HEADER_BYTES: usize = 2 + 32;

/// First byte of every message.
const VERSION: u8 = 1;

/// The protocol that a message belongs to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProtocolKind {
    KeygenLegacy,
    KeygenFrost,
    OfflineLegacy,
    OfflineFrost,
    ReshareLegacy,
    ReshareFrost,
    Pairing,
    KeygenEcdsa,
    OfflineEcdsa,
    ReshareEcdsa,
}

impl ProtocolKind {
    /// Rounds in which messages are sent.
    pub(crate) fn rounds(self) -> u8 {
        match self {
            Self::KeygenLegacy | Self::ReshareLegacy => 3,
            Self::KeygenFrost | Self::OfflineLegacy | Self::KeygenEcdsa | Self::OfflineEcdsa => 2,
            Self::OfflineFrost | Self::ReshareFrost | Self::Pairing | Self::ReshareEcdsa => 1,
        }
    }

    /// Maximum message size: the largest honest message, rounded up to a power of two.
    fn message_max_bytes(self) -> usize {
        match self {
            // 256 proofs of the base OT, about 520 bytes each.
            Self::KeygenLegacy | Self::ReshareLegacy => MESSAGE_MAX_BYTES,
            // The scalars of the multiplication in round 2: 4 * 416, or 3 * 512.
            Self::OfflineLegacy | Self::OfflineEcdsa => 64 * 1024,
            // 257 points.
            Self::Pairing => 16 * 1024,
            // 16 coefficient commitments, and a few scalars and hashes.
            Self::KeygenFrost | Self::ReshareFrost | Self::KeygenEcdsa | Self::ReshareEcdsa => 1024,
            // Two points, and two that prove their order.
            Self::OfflineFrost => 256,
        }
    }

    /// The `kind` of section 4.2.
    fn number(self) -> u64 {
        match self {
            Self::KeygenLegacy => 1,
            Self::KeygenFrost => 2,
            Self::OfflineLegacy => 3,
            Self::OfflineFrost => 4,
            Self::ReshareLegacy => 5,
            Self::ReshareFrost => 6,
            Self::Pairing => 7,
            Self::KeygenEcdsa => 8,
            Self::OfflineEcdsa => 9,
            Self::ReshareEcdsa => 10,
        }
    }
}

/// The context that a message is bound to: `sid ‖ round ‖ from ‖ to` of S-3.19.
#[derive(Clone, Copy)]
pub(crate) struct MessageAddress {
    pub(crate) kind: ProtocolKind,
    pub(crate) session: SessionId,
    pub(crate) round: u8,
    pub(crate) from: PartyIndex,
    pub(crate) to: PartyIndex,
}

impl MessageAddress {
    fn binding(&self) -> Digest {
        TaggedHash::new("tally/v1/message")
            .field(self.session.as_bytes())
            .number(self.kind.number())
            .number(u64::from(self.round))
            .field(&[self.from.get(), self.to.get()])
            .finish()
    }

    /// Prefixes `body` with the header for this address.
    pub(crate) fn frame(&self, body: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(HEADER_BYTES + body.len());
        bytes.extend_from_slice(&[VERSION, self.round]);
        bytes.extend_from_slice(self.binding().as_bytes());
        bytes.extend_from_slice(body);
        bytes
    }
}

/// Reads the round number, before anything else in the message is trusted.
pub(crate) fn read_round(kind: ProtocolKind, bytes: &[u8]) -> Result<u8, BadMessage> {
    if bytes.len() > kind.message_max_bytes() {
        return Err(BadMessage::Oversized);
    }

    match bytes {
        [VERSION, round, ..] if bytes.len() >= HEADER_BYTES => Ok(*round),
        [VERSION, ..] | [] => Err(BadMessage::Malformed),
        _ => Err(BadMessage::Version),
    }
}

/// Whether all these messages name the same round.
pub(crate) fn same_round(messages: &[&[u8]]) -> bool {
    messages.iter().zip(messages.iter().skip(1)).all(|(one, next)| one.get(1) == next.get(1))
}

/// The body of a message that is for exactly this address.
pub(crate) fn unframe(address: &MessageAddress, bytes: &[u8]) -> Result<Zeroizing<Vec<u8>>, BadMessage> {
    let (header, body) = bytes.split_at_checked(HEADER_BYTES).ok_or(BadMessage::Malformed)?;
    if header.ends_with(address.binding().as_bytes()) {
        Ok(Zeroizing::new(body.to_vec()))
    } else {
        Err(BadMessage::OtherSession)
    }
}

/// Encodes into memory that is zeroed when dropped and never grown, so no copy stays behind.
pub(crate) fn encode<T: Serialize + ?Sized>(value: &T) -> Result<Zeroizing<Vec<u8>>, Fault> {
    let bug = |_| Fault::Bug { what: "encoding" };
    let size = postcard::ser_flavors::Size::default();
    let size = postcard::serialize_with_flavor::<T, _, usize>(value, size).map_err(bug)?;

    let mut bytes = Zeroizing::new(vec![0; size]);
    postcard::to_slice(value, &mut bytes).map_err(bug)?;
    Ok(bytes)
}

/// Decodes the one canonical encoding of a value: no trailing bytes, no longer form of a number or point (S-3.21).
pub(crate) fn decode<'a, T: Serialize + Deserialize<'a>>(bytes: &'a [u8]) -> Option<T> {
    let (value, rest) = postcard::take_from_bytes::<T>(bytes).ok()?;

    // A re-encoding that does not fit is longer than the input, so it cannot be equal.
    let mut buffer = Zeroizing::new(vec![0; bytes.len()]);
    let canonical = postcard::to_slice(&value, &mut buffer).ok()?;
    (rest.is_empty() && canonical == bytes).then_some(value)
}
