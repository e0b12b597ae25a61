//! The framing of OpenPGP packets (RFC 9580, sections 3.2 and 4.2).

use crate::EncryptError;
use zeroize::Zeroizing;

/// A packet of unknown length is written in parts of 2 to the power of this many bytes. The format requires a power of
/// two, and at least 512 bytes in the first part.
const PART_BITS: u8 = 13;

/// The length of each part of a packet, except for its last.
pub const PART_BYTES: usize = 1 << PART_BITS;

/// The length byte of a part that is not the last.
const PARTIAL_LENGTH: u8 = 224 + PART_BITS;

#[derive(Clone, Copy)]
pub enum Tag {
    SessionKey = 1,
    LiteralData = 11,
    EncryptedData = 18,
}

impl Tag {
    /// The first byte of a packet.
    fn byte(self) -> u8 {
        0xc0 | self as u8
    }
}

/// A packet whose length is not known in advance.
pub struct PartialBody {
    /// The packet's type, until its first byte is written.
    tag: Option<Tag>,
    /// The current part. It never grows beyond its capacity, so no copy of it is freed without being zeroized.
    part: Zeroizing<Vec<u8>>,
}

impl PartialBody {
    pub fn new(tag: Tag) -> Self {
        Self { tag: Some(tag), part: Zeroizing::new(Vec::with_capacity(PART_BYTES)) }
    }

    /// Appends to the body, and passes each complete part to `emit`. A full part is held until more bytes follow, so
    /// that the last part is never empty.
    pub fn write(
        &mut self,
        mut bytes: &[u8],
        mut emit: impl FnMut(&[u8]) -> Result<(), EncryptError>,
    ) -> Result<(), EncryptError> {
        while !bytes.is_empty() {
            if self.part.len() == PART_BYTES {
                self.emit_part(&[PARTIAL_LENGTH], &mut emit)?;
            }
            let (now, later) = bytes.split_at(bytes.len().min(PART_BYTES - self.part.len()));
            self.part.extend_from_slice(now);
            bytes = later;
        }
        Ok(())
    }

    /// Passes the last part to `emit`.
    pub fn finish(mut self, mut emit: impl FnMut(&[u8]) -> Result<(), EncryptError>) -> Result<(), EncryptError> {
        self.emit_part(&length(self.part.len()), &mut emit)
    }

    fn emit_part(
        &mut self,
        length: &[u8],
        emit: &mut impl FnMut(&[u8]) -> Result<(), EncryptError>,
    ) -> Result<(), EncryptError> {
        if let Some(tag) = self.tag.take() {
            emit(&[tag.byte()])?;
        }
        emit(length)?;
        emit(&self.part)?;
        self.part.clear();
        Ok(())
    }
}

/// Frames a body of at most [`PART_BYTES`].
pub fn whole(tag: Tag, body: &[u8]) -> Vec<u8> {
    [&[tag.byte()], length(body.len()).as_slice(), body].concat()
}

/// Encodes the length of a whole body or of a last part. Two bytes suffice for up to 8,383, which exceeds
/// [`PART_BYTES`].
fn length(bytes: usize) -> Vec<u8> {
    const { assert!(PART_BYTES <= 8_383) };
    match bytes.checked_sub(192) {
        None => vec![bytes as u8],
        Some(rest) => vec![192 + (rest >> 8) as u8, rest as u8],
    }
}

/// A big-endian number without its leading zero bytes.
pub fn significant(number: &[u8]) -> &[u8] {
    number.get(number.iter().take_while(|byte| **byte == 0).count()..).unwrap_or_default()
}

/// Encodes a big-endian number of at most 8,192 bits: its length in bits, and then its significant bytes.
pub fn integer(number: &[u8]) -> Vec<u8> {
    let number = significant(number);
    let bits = 8 * number.len() - number.first().map_or(0, |byte| byte.leading_zeros() as usize);
    [&(bits as u16).to_be_bytes(), number].concat()
}
