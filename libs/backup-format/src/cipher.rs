//! AES-256-GCM under a key that encrypts one message only, so that the nonce can be zero (NIST SP 800-38D, 8).

use crate::RecoveryError;
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use tally_domain::SecretBytes;
use zeroize::Zeroizing;

/// The ciphertext with its tag.
pub(crate) fn encrypt(key: &[u8], aad: &[u8], plaintext: &[u8]) -> Result<Vec<u8>, RecoveryError> {
    // Reserve space for the tag, because a reallocation would leave a copy of the plaintext behind.
    let mut bytes = Zeroizing::new(Vec::with_capacity(plaintext.len() + AES_256_GCM.tag_len()));
    bytes.extend_from_slice(plaintext);
    let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key)?);
    key.seal_in_place_append_tag(Nonce::assume_unique_for_key([0; 12]), Aad::from(aad), &mut *bytes)?;
    Ok(std::mem::take(&mut *bytes))
}

pub(crate) fn decrypt(key: &[u8], aad: &[u8], ciphertext: &[u8]) -> Option<SecretBytes> {
    let mut bytes = Zeroizing::new(ciphertext.to_vec());
    let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key).ok()?);
    let length = key.open_in_place(Nonce::assume_unique_for_key([0; 12]), Aad::from(aad), &mut bytes).ok()?.len();
    bytes.truncate(length);
    Some(SecretBytes::new(std::mem::take(&mut *bytes)))
}
