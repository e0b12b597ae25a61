//! Envelope encryption for shares that are too large for one HSM call. The HSM encrypts a fresh data key, and this
//! process encrypts the share under that key.
//!
//! With lengths in bytes, and 4 as the format byte, the layout is `4 (1) || length (2) || encrypted data key ||
//! ciphertext || tag (16)`.
//!
//! The data key decrypts only this share, which passes through this process anyway. Destroying the sealing key makes
//! both unrecoverable.

use super::{TAG_BYTES, open_in_hsm, seal_in_hsm};
use crate::fault::Fault;
use crate::iv::IV_BYTES;
use crate::keys::Key;
use crate::worker_session::WorkerSession;
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use tally_domain::SecretBytes;
use tally_domain::digest::TaggedHash;
use tally_ports::hsm::HsmError;
use zeroize::Zeroizing;

/// First byte of such a blob.
pub const FORMAT: u8 = 4;

/// Encrypts, and checks that the result decrypts before returning it.
pub fn seal(worker: &WorkerSession, key: Key, aad: &[u8], plaintext: &[u8]) -> Result<Vec<u8>, Fault> {
    let (data_key, body) = encrypt_body(aad, plaintext)?;
    let sealed_key = seal_in_hsm(worker, key, &key_aad(aad), data_key.expose())?;
    let length = u16::try_from(sealed_key.len()).map_err(|_| cipher_fault())?;
    decrypt_body(&data_key, aad, &body).filter(|opened| opened.expose() == plaintext).ok_or_else(cipher_fault)?;
    Ok([&[FORMAT], length.to_be_bytes().as_slice(), &sealed_key, &body].concat())
}

/// Decrypts the output of [`seal`], without its first byte.
pub fn open(worker: &WorkerSession, key: Key, aad: &[u8], sealed: &[u8]) -> Result<SecretBytes, Fault> {
    let (length, rest) = sealed.split_first_chunk().ok_or(HsmError::Integrity)?;
    let length = usize::from(u16::from_be_bytes(*length));
    // A tampered length must not send the HSM more than it accepts, because the error would count as an HSM fault.
    let parts = rest.split_at_checked(length).filter(|_| length <= super::IN_HSM_MAX_BYTES);
    let (sealed_key, body) = parts.ok_or(HsmError::Integrity)?;
    let data_key = open_in_hsm(worker, key, &key_aad(aad), sealed_key)?;
    Ok(decrypt_body(&data_key, aad, body).ok_or(HsmError::Integrity)?)
}

/// Encrypts under a fresh data key. Returns that key, and the ciphertext with its tag.
pub fn encrypt_body(aad: &[u8], plaintext: &[u8]) -> Result<(SecretBytes, Vec<u8>), Fault> {
    let mut data_key = Zeroizing::new([0; 32]);
    aws_lc_rs::rand::fill(data_key.as_mut_slice()).map_err(|_| cipher_fault())?;
    let cipher = cipher(data_key.as_slice()).ok_or_else(cipher_fault)?;
    // Reserve space for the tag up front, because a growing buffer leaves a copy in freed memory.
    let mut body = Zeroizing::new(Vec::with_capacity(plaintext.len() + TAG_BYTES));
    body.extend_from_slice(plaintext);
    cipher.seal_in_place_append_tag(zero_nonce(), Aad::from(aad), &mut *body).map_err(|_| cipher_fault())?;
    Ok((SecretBytes::new(data_key.to_vec()), body.to_vec()))
}

pub fn decrypt_body(data_key: &SecretBytes, aad: &[u8], body: &[u8]) -> Option<SecretBytes> {
    let mut body = Zeroizing::new(body.to_vec());
    let plaintext = cipher(data_key.expose())?.open_in_place(zero_nonce(), Aad::from(aad), &mut body).ok()?;
    Some(SecretBytes::new(plaintext.to_vec()))
}

fn cipher_fault() -> Fault {
    Fault::bad_result("sealing", "a fault of AES-GCM in software")
}

fn cipher(data_key: &[u8]) -> Option<LessSafeKey> {
    UnboundKey::new(&AES_256_GCM, data_key).ok().map(LessSafeKey::new)
}

/// A data key encrypts once, so a constant IV is unique under it (NIST SP 800-38D, section 8).
fn zero_nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; IV_BYTES])
}

/// The data key's AAD differs from the share's, so that an encrypted data key cut out of its blob does not decrypt as a
/// share.
fn key_aad(aad: &[u8]) -> [u8; 32] {
    TaggedHash::new("tally/v1/sealed-data-key").field(aad).finish().0
}
