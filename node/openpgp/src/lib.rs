//! Writes OpenPGP messages that are encrypted to an RSA key, in constant memory.
//!
//! A message has the packets that every OpenPGP program reads (RFC 9580, sections 5.1, 5.9 and 5.13.1):
//!
//! ```text
//! session key packet, version 3      a random AES-256 key, encrypted to the recipient's RSA key
//! encrypted data packet, version 1   AES-256-CFB of:
//!     random prefix
//!     literal data packet            the plaintext
//!     integrity trailer              the SHA-1 of all of the above
//! ```
//!
//! Does: encrypts. The caller supplies the session key and the prefix; the RSA padding is random inside AWS-LC.
//!
//! Does not: parse keys or messages, decrypt, sign or compress.

mod packets;

use aws_lc_rs::cipher::{AES_256, EncryptionContext, StreamingEncryptingKey, UnboundCipherKey};
use aws_lc_rs::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY};
use aws_lc_rs::error::Unspecified;
use aws_lc_rs::rsa::{Pkcs1PublicEncryptingKey, PublicEncryptingKey, PublicKeyComponents};
pub use packets::PART_BYTES;
use packets::{PartialBody, Tag};
use zeroize::Zeroizing;

/// The length of an AES-256 key.
const KEY_BYTES: usize = 32;

/// The length of an AES block, and of the random prefix.
const BLOCK_BYTES: usize = 16;

/// The number of random bytes that a message needs: its session key and its prefix.
pub const RANDOM_BYTES: usize = KEY_BYTES + BLOCK_BYTES;

/// OpenPGP's numbers for the algorithms.
const ALGORITHM_RSA: u8 = 1;
const ALGORITHM_AES_256: u8 = 9;

/// The versions of the two outer packets.
const SESSION_KEY_VERSION: u8 = 3;
const ENCRYPTED_DATA_VERSION: u8 = 1;

/// The fields of the literal data packet before its content: binary data, no file name, and no date.
const LITERAL_FIELDS: [u8; 6] = [b'b', 0, 0, 0, 0, 0];

/// The two bytes that precede the SHA-1 in the integrity trailer. The hash covers them.
const TRAILER_START: [u8; 2] = [0xd3, 0x14];

/// The RSA key to which a message is encrypted.
#[derive(Debug, Clone, Copy)]
pub struct RecipientKey<'a> {
    /// The fingerprint of the version 4 key or subkey.
    pub fingerprint: &'a [u8; 20],
    /// The modulus, big-endian.
    pub modulus: &'a [u8],
    /// The public exponent, big-endian.
    pub exponent: &'a [u8],
}

/// Why a message cannot be written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum EncryptError {
    /// The modulus and the exponent are not an RSA key of 2048 to 8192 bits.
    #[error("the recipient's key is not a usable RSA key")]
    Key,
    /// The cryptographic library failed.
    #[error("the encryption failed")]
    Cipher,
}

impl From<Unspecified> for EncryptError {
    fn from(_: Unspecified) -> Self {
        Self::Cipher
    }
}

/// A message that is being written. Plaintext that it still holds is zeroized on drop.
pub struct Encryptor {
    literal: PartialBody,
    encrypted: EncryptedData,
}

struct EncryptedData {
    cipher: StreamingEncryptingKey,
    /// The format prescribes SHA-1. The hash is itself encrypted, so its use does not rely on collision resistance.
    integrity: Context,
    body: PartialBody,
    /// The bytes of the message that are complete, and that the caller has not taken yet.
    output: Vec<u8>,
}

impl Encryptor {
    /// Starts a message. `random` must be secret, and must never be used again.
    ///
    /// # Errors
    /// [`EncryptError`].
    pub fn new(recipient: RecipientKey<'_>, random: &[u8; RANDOM_BYTES]) -> Result<Self, EncryptError> {
        let (session_key, prefix) = random.split_at(KEY_BYTES);
        // The random prefix takes the place of an initialization vector.
        let zero_iv = EncryptionContext::Iv128([0; BLOCK_BYTES].into());
        let mut encrypted = EncryptedData {
            cipher: StreamingEncryptingKey::less_safe_cfb128(UnboundCipherKey::new(&AES_256, session_key)?, zero_iv)?,
            integrity: Context::new(&SHA1_FOR_LEGACY_USE_ONLY),
            body: PartialBody::new(Tag::EncryptedData),
            output: session_key_packet(recipient, session_key)?,
        };
        encrypted.append(&[ENCRYPTED_DATA_VERSION])?;
        encrypted.write(prefix)?;
        encrypted.write(prefix.last_chunk::<2>().ok_or(EncryptError::Cipher)?)?;
        let mut encryptor = Self { literal: PartialBody::new(Tag::LiteralData), encrypted };
        encryptor.write(&LITERAL_FIELDS)?;
        Ok(encryptor)
    }

    /// Appends plaintext.
    ///
    /// # Errors
    /// [`EncryptError::Cipher`].
    pub fn write(&mut self, plaintext: &[u8]) -> Result<(), EncryptError> {
        self.literal.write(plaintext, |bytes| self.encrypted.write(bytes))
    }

    /// Removes and returns the bytes of the message that are complete.
    pub fn take_ciphertext(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.encrypted.output)
    }

    /// Ends the message, and returns its remaining bytes. They include the integrity trailer, without which a reader
    /// reports the message as damaged.
    ///
    /// # Errors
    /// [`EncryptError::Cipher`].
    pub fn finish(self) -> Result<Vec<u8>, EncryptError> {
        let Self { literal, mut encrypted } = self;
        literal.finish(|bytes| encrypted.write(bytes))?;
        encrypted.write(&TRAILER_START)?;
        let hash = encrypted.integrity.clone().finish();
        encrypted.write(hash.as_ref())?;
        let EncryptedData { body, mut output, .. } = encrypted;
        body.finish(append_to(&mut output))?;
        Ok(output)
    }
}

impl EncryptedData {
    /// Hashes and encrypts bytes. CFB is a stream mode, so the cipher holds nothing back.
    fn write(&mut self, plaintext: &[u8]) -> Result<(), EncryptError> {
        self.integrity.update(plaintext);
        let mut buffer = vec![0; plaintext.len() + BLOCK_BYTES];
        let ciphertext = self.cipher.update(plaintext, &mut buffer)?;
        self.append(ciphertext.written())
    }

    fn append(&mut self, bytes: &[u8]) -> Result<(), EncryptError> {
        self.body.write(bytes, append_to(&mut self.output))
    }
}

fn append_to(output: &mut Vec<u8>) -> impl FnMut(&[u8]) -> Result<(), EncryptError> {
    |bytes| {
        output.extend_from_slice(bytes);
        Ok(())
    }
}

/// Builds the packet that carries the session key to the recipient.
fn session_key_packet(recipient: RecipientKey<'_>, session_key: &[u8]) -> Result<Vec<u8>, EncryptError> {
    let n = packets::significant(recipient.modulus);
    let e = packets::significant(recipient.exponent);
    let key: PublicEncryptingKey = PublicKeyComponents { n, e }.try_into().map_err(|_| EncryptError::Key)?;
    let key = Pkcs1PublicEncryptingKey::new(key)?;
    let checksum = session_key.iter().fold(0_u16, |sum, byte| sum.wrapping_add(u16::from(*byte)));
    let plaintext = Zeroizing::new([&[ALGORITHM_AES_256], session_key, &checksum.to_be_bytes()].concat());
    let mut buffer = vec![0; key.ciphertext_size()];
    let ciphertext = key.encrypt(&plaintext, &mut buffer).map_err(|_| EncryptError::Key)?;
    // The ID of a version 4 key is the end of its fingerprint.
    let key_id = recipient.fingerprint.last_chunk::<8>().ok_or(EncryptError::Key)?;
    let body = [&[SESSION_KEY_VERSION], key_id.as_slice(), &[ALGORITHM_RSA], &packets::integer(ciphertext)].concat();
    Ok(packets::whole(Tag::SessionKey, &body))
}
