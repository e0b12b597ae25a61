//! Encrypts and authenticates the data that goes to the database. Its administrators and backups see no requests, and
//! cannot make a replica run their SQL or forget a vote.
//!
//! Here, the store is a replica's local SQLite file, and the database is the PostgreSQL database that all replicas of a
//! node share. The journal is the ordered log of the store's changes in that database.

use crate::ReplicaError;
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hmac;
use tally_domain::SecretBytes;

/// The size of the random salt from which each message's own key is derived. With a single key and random nonces, a
/// busy journal would reach GCM's limit of 2^32 messages in weeks (NIST SP 800-38D, 8.3).
const SALT_BYTES: usize = 32;

const KEY_BYTES: usize = 32;

/// The key that a node's replicas share. The database stores it encrypted by the node's HSM.
pub struct JournalKey {
    key: hmac::Key,
    pub(crate) sealed: Vec<u8>,
}

impl JournalKey {
    /// Generates the bytes of a new key, for the HSM to encrypt.
    ///
    /// # Errors
    /// When there is no randomness.
    pub fn generate() -> Result<SecretBytes, ReplicaError> {
        let mut bytes = vec![0; KEY_BYTES];
        fill_random(&mut bytes).map(|()| SecretBytes::new(bytes))
    }

    /// Builds the key from its bytes. `sealed` is the same key encrypted by the HSM.
    pub fn new(bytes: &SecretBytes, sealed: Vec<u8>) -> Self {
        Self { key: hmac::Key::new(hmac::HMAC_SHA256, bytes.expose()), sealed }
    }

    /// Encrypts a message and binds it to `context`, which identifies its kind and position.
    ///
    /// # Errors
    /// When there is no randomness.
    pub fn seal(&self, context: &[u8], mut plain: Vec<u8>) -> Result<Vec<u8>, ReplicaError> {
        let mut salt = [0; SALT_BYTES];
        fill_random(&mut salt)?;
        let sealed = self
            .cipher(&salt)
            .and_then(|key| key.seal_in_place_append_tag(zero_nonce(), Aad::from(context), &mut plain).ok());
        sealed.ok_or_else(|| ReplicaError::System { what: "cipher".into() })?;
        plain.extend(salt);
        Ok(plain)
    }

    /// Decrypts the output of [`Self::seal`] with the same context. Returns `None` if any byte differs.
    pub fn open(&self, context: &[u8], mut sealed: Vec<u8>) -> Option<Vec<u8>> {
        let salt = sealed.split_off(sealed.len().checked_sub(SALT_BYTES)?);
        let length = self.cipher(&salt)?.open_in_place(zero_nonce(), Aad::from(context), &mut sealed).ok()?.len();
        sealed.truncate(length);
        Some(sealed)
    }

    /// A keyed hash of a setting. Its input is longer than a salt, so it reveals no part of a message's key.
    pub fn fingerprint(&self, name: &str, value: &str) -> String {
        let tag = hmac::sign(&self.key, format!("tally/v1/replica-setting-fingerprint {name} {value}").as_bytes());
        format!("{:08x}", u32::from_be_bytes(tag.as_ref().first_chunk().copied().unwrap_or_default()))
    }

    fn cipher(&self, salt: &[u8]) -> Option<LessSafeKey> {
        UnboundKey::new(&AES_256_GCM, hmac::sign(&self.key, salt).as_ref()).ok().map(LessSafeKey::new)
    }
}

/// A zero nonce is safe because each key is used only once.
fn zero_nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}

fn fill_random(bytes: &mut [u8]) -> Result<(), ReplicaError> {
    aws_lc_rs::rand::fill(bytes).map_err(|_| ReplicaError::System { what: "randomness".into() })
}

/// Returns a unique random ID.
pub(crate) fn fresh_id() -> Result<[u8; 16], ReplicaError> {
    let mut id = [0; 16];
    fill_random(&mut id).map(|()| id)
}
