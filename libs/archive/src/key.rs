//! The archive key, from which all names and object keys are derived.

use crate::ArchiveError;
use aws_lc_rs::hmac;
use tally_domain::SecretBytes;

/// The key size of AES-256.
const KEY_BYTES: usize = 32;

/// The secret of one archive. A node generates one for its store, and keeps it encrypted by its HSM.
pub struct ArchiveKey(SecretBytes);

impl ArchiveKey {
    /// Generates a random key.
    ///
    /// # Errors
    /// When the random number generator fails.
    pub fn generate() -> Result<Self, ArchiveError> {
        let mut bytes = vec![0; KEY_BYTES];
        aws_lc_rs::rand::fill(&mut bytes)?;
        Ok(Self(SecretBytes::new(bytes)))
    }

    /// Reads [`Self::secret`]. Returns `None` if the length is wrong.
    pub fn from_secret(secret: SecretBytes) -> Option<Self> {
        (secret.len() == KEY_BYTES).then_some(Self(secret))
    }

    pub fn secret(&self) -> &SecretBytes {
        &self.0
    }

    /// The public ID of the key and its archive: 16 hexadecimal digits.
    pub fn id(&self) -> String {
        hex::encode(self.short::<8>("id", b""))
    }

    /// HMAC-SHA-256 over the purpose and the input.
    pub(crate) fn derive(&self, purpose: &str, input: &[u8]) -> hmac::Tag {
        let mut mac = hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, self.0.expose()));
        mac.update(format!("tally-archive/1/{purpose}\n").as_bytes());
        mac.update(input);
        mac.sign()
    }

    /// The first `N` bytes of [`Self::derive`]. Names are keyed so that the storage provider cannot use them to confirm
    /// a guess about an entry.
    pub(crate) fn short<const N: usize>(&self, purpose: &str, input: &[u8]) -> [u8; N] {
        let mut short = [0; N];
        short.iter_mut().zip(self.derive(purpose, input).as_ref()).for_each(|(to, from)| *to = *from);
        short
    }
}
