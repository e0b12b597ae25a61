//! A node's recovery key: RSA-OAEP (RFC 8017, 7.1) with SHA-1, MGF1-SHA-1 and an empty label. SoftHSM 2.6 takes no
//! other parameters, and OAEP does not rest on its hash's resistance to collisions.
//!
//! A key's "lock" is its private half, encrypted under a secret that is split among the custodians (see `split.rs`).

use crate::error::{RecoveryError, text};
use crate::split::LockedKey;
use aws_lc_rs::encoding::AsDer as _;
use aws_lc_rs::rsa::{
    KeySize, OAEP_SHA1_MGF1SHA1, OaepPrivateDecryptingKey, OaepPublicEncryptingKey, PrivateDecryptingKey,
    PublicEncryptingKey,
};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use rsa::pkcs8::{DecodePublicKey as _, EncodePublicKey as _};
use rsa::traits::PublicKeyParts as _;
use tally_domain::{Digest, SecretBytes};
use zeroize::Zeroizing;

/// Largest file of a recovery key. One with a locked private half has 5 KB, and four times that in UTF-32.
pub const KEY_FILE_MAX_BYTES: usize = 64 * 1024;

const PUBLIC_PEM_LABEL: &str = "PUBLIC KEY";
const LOCKED_PEM_LABEL: &str = "TALLY LOCKED KEY";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyBits {
    /// The size that production nodes require.
    Production = 4096,
    /// Ten times faster to generate. Only development nodes accept it.
    Development = 2048,
}

/// Decrypts data that was encrypted to one recovery key.
pub trait Decryptor {
    fn id(&self) -> Digest;

    /// Decrypts one RSA ciphertext.
    ///
    /// # Errors
    /// [`RecoveryError::DecryptionFailed`], or an error that prevented the attempt.
    fn decrypt(&self, ciphertext: &[u8]) -> Result<SecretBytes, RecoveryError>;
}

/// A recovery key's public half. If custodians hold the key, this also contains the private half, encrypted so that
/// their recovery shares unlock it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecoveryKey {
    spki: Vec<u8>,
    modulus: Vec<u8>,
    exponent: Vec<u8>,
    pub(crate) locked_key: Option<LockedKey>,
}

impl RecoveryKey {
    /// Reads a PEM file (RFC 7468).
    ///
    /// # Errors
    /// When it has no RSA public key of 2048 to 4096 bits, a damaged lock, or a private key in the clear.
    pub fn parse(file: &[u8]) -> Result<Self, RecoveryError> {
        let text = text(file, KEY_FILE_MAX_BYTES)?;
        if text.contains("PRIVATE KEY-----") {
            return Err(RecoveryError::PrivateInPublic);
        }
        let mut key = Self::from_spki(&read_pem_block(&text, PUBLIC_PEM_LABEL).ok_or(RecoveryError::NotAKey)?)?;
        if text.contains(LOCKED_PEM_LABEL) {
            let locked_key =
                read_pem_block(&text, LOCKED_PEM_LABEL).and_then(|bytes| LockedKey::from_bytes(&bytes, key.id()));
            key.locked_key = Some(locked_key.ok_or(RecoveryError::LockDamaged)?);
        }
        Ok(key)
    }

    /// Builds the key from a big-endian modulus and public exponent, as an HSM returns them.
    ///
    /// # Errors
    /// [`RecoveryError::NotAKey`].
    pub fn from_components(modulus: &[u8], exponent: &[u8]) -> Result<Self, RecoveryError> {
        let key = rsa::RsaPublicKey::new(rsa::BigUint::from_bytes_be(modulus), rsa::BigUint::from_bytes_be(exponent));
        let der = key.ok().and_then(|key| key.to_public_key_der().ok()).ok_or(RecoveryError::NotAKey)?;
        Self::from_spki(der.as_bytes())
    }

    pub(crate) fn from_spki(spki: &[u8]) -> Result<Self, RecoveryError> {
        PublicEncryptingKey::from_der(spki).map_err(|_| RecoveryError::NotAKey)?;
        let key = rsa::RsaPublicKey::from_public_key_der(spki).map_err(|_| RecoveryError::NotAKey)?;
        Ok(Self {
            spki: spki.to_vec(),
            modulus: key.n().to_bytes_be(),
            exponent: key.e().to_bytes_be(),
            locked_key: None,
        })
    }

    /// Returns the file that [`Self::parse`] reads. It can decrypt nothing without the recovery shares or the HSM.
    pub fn to_pem(&self) -> String {
        let locked_key =
            self.locked_key.as_ref().map(|locked_key| pem(LOCKED_PEM_LABEL, &locked_key.to_bytes(self.id())));
        pem(PUBLIC_PEM_LABEL, &self.spki) + &locked_key.unwrap_or_default()
    }

    /// The file name of the key's copy in a backup directory.
    pub fn file_name(id: Digest) -> String {
        format!("recovery-key.{:08x}.pem", short_id(id))
    }

    /// SHA-256 of [`Self::spki`].
    pub fn id(&self) -> Digest {
        Digest::of(&self.spki)
    }

    /// SubjectPublicKeyInfo, DER.
    pub fn spki(&self) -> &[u8] {
        &self.spki
    }

    /// The modulus, big-endian.
    pub fn modulus(&self) -> &[u8] {
        &self.modulus
    }

    /// The public exponent, big-endian.
    pub fn exponent(&self) -> &[u8] {
        &self.exponent
    }

    /// The size of the modulus, rounded up to whole bytes.
    pub fn bits(&self) -> usize {
        self.modulus.len() * 8
    }

    /// The number of recovery shares that unlock the private half; `None` if it is not split.
    pub fn shares_needed(&self) -> Option<u8> {
        self.locked_key.as_ref().map(|locked_key| locked_key.threshold)
    }

    /// Encrypts a symmetric key with this RSA public key.
    ///
    /// # Errors
    /// [`RecoveryError::Library`] when it does not fit under the modulus.
    pub fn encrypt(&self, plaintext: &[u8]) -> Result<Vec<u8>, RecoveryError> {
        let key = PublicEncryptingKey::from_der(&self.spki).map_err(|_| RecoveryError::NotAKey)?;
        let key = OaepPublicEncryptingKey::new(key)?;
        Ok(key.encrypt(&OAEP_SHA1_MGF1SHA1, plaintext, &mut vec![0; key.ciphertext_size()], None)?.to_vec())
    }
}

/// The private half, in memory. AWS-LC wipes it when it is dropped.
pub struct PrivateKey {
    key: PrivateDecryptingKey,
    public: RecoveryKey,
}

impl PrivateKey {
    /// A new key.
    ///
    /// # Errors
    /// [`RecoveryError::Library`].
    pub fn generate(bits: KeyBits) -> Result<Self, RecoveryError> {
        Self::new(PrivateDecryptingKey::generate(match bits {
            KeyBits::Production => KeySize::Rsa4096,
            KeyBits::Development => KeySize::Rsa2048,
        })?)
    }

    /// Reads PKCS#8, DER.
    ///
    /// # Errors
    /// [`RecoveryError::NotAKey`].
    pub fn from_pkcs8(der: &SecretBytes) -> Result<Self, RecoveryError> {
        Self::new(PrivateDecryptingKey::from_pkcs8(der.expose()).map_err(|_| RecoveryError::NotAKey)?)
    }

    fn new(key: PrivateDecryptingKey) -> Result<Self, RecoveryError> {
        Ok(Self { public: RecoveryKey::from_spki(key.public_key().as_der()?.as_ref())?, key })
    }

    /// PKCS#8, DER.
    ///
    /// # Errors
    /// [`RecoveryError::Library`].
    pub fn to_pkcs8(&self) -> Result<SecretBytes, RecoveryError> {
        Ok(SecretBytes::new(self.key.as_der()?.as_ref().to_vec()))
    }

    pub fn public(&self) -> &RecoveryKey {
        &self.public
    }
}

impl Decryptor for PrivateKey {
    fn id(&self) -> Digest {
        self.public.id()
    }

    fn decrypt(&self, ciphertext: &[u8]) -> Result<SecretBytes, RecoveryError> {
        let key = OaepPrivateDecryptingKey::new(self.key.clone())?;
        let mut buffer = Zeroizing::new(vec![0; key.min_output_size()]);
        let plaintext = key.decrypt(&OAEP_SHA1_MGF1SHA1, ciphertext, &mut buffer, None);
        Ok(SecretBytes::new(plaintext.map_err(|_| RecoveryError::DecryptionFailed)?.to_vec()))
    }
}

/// Returns the first four bytes of a recovery key's ID, which identify the key on paper and in file names.
pub(crate) fn short_id(Digest([a, b, c, d, ..]): Digest) -> u32 {
    u32::from_be_bytes([a, b, c, d])
}

fn read_pem_block(text: &str, label: &str) -> Option<Vec<u8>> {
    let (_, rest) = text.split_once(&format!("-----BEGIN {label}-----"))?;
    let (body, _) = rest.split_once(&format!("-----END {label}-----"))?;
    BASE64_STANDARD.decode(body.split_whitespace().collect::<String>()).ok()
}

fn pem(label: &str, bytes: &[u8]) -> String {
    let lines: Vec<_> = bytes.chunks(48).map(|line| BASE64_STANDARD.encode(line)).collect();
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", lines.join("\n"))
}
