//! The encryption of one object, in frames that can be read separately.
//!
//! The key depends on the object's name, and a frame is bound to its number, so neither can be moved. Nonces are
//! random, because two replicas or a restored node may write the same name. Only the last frame is short, which
//! reveals truncation.

use crate::{ArchiveError, ArchiveKey};
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use std::ops::Range;

/// The plaintext of a full frame. It is the size of one block's index records.
pub(crate) const FRAME_BYTES: usize = 16 * 1024;

/// A full frame with its nonce and its tag.
const STORED_FRAME_BYTES: usize = NONCE_LEN + FRAME_BYTES + 16;

pub(crate) struct ObjectKey(LessSafeKey);

impl ObjectKey {
    pub(crate) fn new(key: &ArchiveKey, name: &str) -> Result<Self, ArchiveError> {
        Ok(Self(LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key.derive("object", name.as_bytes()).as_ref())?)))
    }

    pub(crate) fn encrypt(&self, plaintext: &[u8]) -> Result<Vec<u8>, ArchiveError> {
        let (full, last) = plaintext.as_chunks::<FRAME_BYTES>();
        let mut stored = Vec::with_capacity((full.len() + 1) * STORED_FRAME_BYTES);
        for (number, frame) in (0_u64..).zip(full.iter().map(|frame| frame.as_slice()).chain([last])) {
            let mut nonce = [0; NONCE_LEN];
            aws_lc_rs::rand::fill(&mut nonce)?;
            stored.extend_from_slice(&nonce);
            let start = stored.len();
            stored.extend_from_slice(frame);
            let nonce = Nonce::assume_unique_for_key(nonce);
            let aad = Aad::from(number.to_be_bytes());
            let tag = self.0.seal_in_place_separate_tag(nonce, aad, stored.split_at_mut(start).1)?;
            stored.extend_from_slice(tag.as_ref());
        }
        Ok(stored)
    }

    /// Decrypts a whole object.
    pub(crate) fn decrypt(&self, stored: Vec<u8>) -> Option<Vec<u8>> {
        if stored.len().is_multiple_of(STORED_FRAME_BYTES) { None } else { self.decrypt_frames(stored, 0) }
    }

    /// Decrypts the bytes at [`stored_range`], and returns exactly the plaintext in `range`.
    pub(crate) fn decrypt_range(&self, stored: Vec<u8>, range: &Range<usize>) -> Option<Vec<u8>> {
        let plaintext = self.decrypt_frames(stored, (range.start / FRAME_BYTES) as u64)?;
        Some(plaintext.get(range.start % FRAME_BYTES..)?.get(..range.len())?.to_vec())
    }

    fn decrypt_frames(&self, mut stored: Vec<u8>, first: u64) -> Option<Vec<u8>> {
        let mut plaintext = Vec::with_capacity(stored.len());
        for (number, frame) in (first..).zip(stored.chunks_mut(STORED_FRAME_BYTES)) {
            let (nonce, ciphertext) = frame.split_first_chunk_mut::<NONCE_LEN>()?;
            let nonce = Nonce::assume_unique_for_key(*nonce);
            let aad = Aad::from(number.to_be_bytes());
            plaintext.extend_from_slice(self.0.open_in_place(nonce, aad, ciphertext).ok()?);
        }
        Some(plaintext)
    }
}

/// The stored bytes of the frames that contain a range of the plaintext.
pub(crate) fn stored_range(range: &Range<usize>) -> Range<u64> {
    let first = range.start / FRAME_BYTES;
    let end = range.end.div_ceil(FRAME_BYTES).max(first + 1);
    (first * STORED_FRAME_BYTES) as u64..(end * STORED_FRAME_BYTES) as u64
}

/// The stored bytes of a whole object with at most this much plaintext.
pub(crate) fn whole_range(max_bytes: usize) -> Range<u64> {
    stored_range(&(0..max_bytes + 1))
}
