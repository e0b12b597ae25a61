//! Finds the one signing key in a PEM, DER or PKCS#12 file.

mod decrypt;
mod error;
mod pem;
mod pkcs12;
mod private;

pub use error::SigningKeyError;

use crate::KEY_FILE_MAX_BYTES;
use decrypt::Decryptor;
use der::asn1::AnyRef;
use der::{Decode as _, Tag, Tagged as _};
use zeroize::Zeroizing;

type Result<T> = std::result::Result<T, SigningKeyError>;

/// The first bytes of Java's own formats, JKS and JCEKS.
const JAVA_MAGICS: [[u8; 4]; 2] = [[0xfe, 0xed, 0xfe, 0xed], [0xce; 4]];

/// A private key that an HSM can import.
pub struct SigningKeyFile {
    /// The key as PKCS#8 of version 1 without attributes, whichever form the file had.
    pub pkcs8: Zeroizing<Vec<u8>>,
    /// The SubjectPublicKeyInfo in DER.
    pub spki: Vec<u8>,
}

impl SigningKeyFile {
    /// Reads PKCS#8, PKCS#1 and SEC1, each as PEM or DER, and PKCS#12. Each may be encrypted.
    ///
    /// # Errors
    /// Unless the file has exactly one key, of a supported type. After [`SigningKeyError::NeedsPassword`], call again
    /// with the password.
    pub fn parse(bytes: &[u8], password: Option<&str>) -> Result<Self> {
        if bytes.len() > KEY_FILE_MAX_BYTES {
            return Err(SigningKeyError::TooLarge);
        }
        let decryptor = Decryptor::new(password.unwrap_or_default());
        let mut contents = Contents { decryptor, keys: Vec::new() };
        match contents.read_file(bytes) {
            Err(SigningKeyError::WrongPassword) if password.is_none() => return Err(SigningKeyError::NeedsPassword),
            other => other?,
        }
        match contents.keys.as_slice() {
            [] => Err(SigningKeyError::NoKey),
            [key] => private::read(key),
            keys => Err(SigningKeyError::SeveralKeys(keys.len())),
        }
    }
}

/// The keys that have been found so far, decrypted and in DER.
struct Contents<'a> {
    decryptor: Decryptor<'a>,
    keys: Vec<Zeroizing<Vec<u8>>>,
}

impl Contents<'_> {
    fn read_file(&mut self, bytes: &[u8]) -> Result<()> {
        match bytes {
            [] => Err(SigningKeyError::Empty),
            _ if JAVA_MAGICS.iter().any(|magic| bytes.starts_with(magic)) => Err(SigningKeyError::JavaKeystore),
            // A sequence of indefinite length, which is BER. Firefox and Bouncy Castle write PKCS#12 in this way.
            [0x30, 0x80, ..] => Err(SigningKeyError::UnsupportedProtection),
            // A long sequence, or a short one that starts with a version. No text starts like this.
            [0x30, 0x81..=0x84, ..] | [0x30, _, 0x02, ..] => self.read_der(bytes),
            _ => self.read_pem(bytes),
        }
    }

    /// The structure tells the format, so a key under the PEM label of another format is read too.
    fn read_der(&mut self, der: &[u8]) -> Result<()> {
        let value = AnyRef::from_der(der)?;
        let tags: Vec<Tag> = fields(value)?.iter().map(|field| field.tag()).collect();
        match tags.as_slice() {
            [Tag::Integer, Tag::Sequence] | [Tag::Integer, Tag::Sequence, Tag::Sequence] => self.read_pkcs12(value)?,
            [Tag::Integer, _, _, ..] => self.keys.push(Zeroizing::new(der.to_vec())),
            [Tag::Sequence, Tag::OctetString] => {
                let [algorithm, encrypted] = first_fields(value)?;
                self.keys.push(self.decryptor.decrypt(algorithm, encrypted.value())?);
            }
            // A certificate or a public key.
            [Tag::Sequence, .., Tag::BitString] => {}
            _ => return Err(SigningKeyError::UnknownFormat),
        }
        Ok(())
    }
}

/// The fields borrow from the input, so they leave no copy of a secret.
fn fields(sequence: AnyRef<'_>) -> Result<Vec<AnyRef<'_>>> {
    Ok(sequence.decode_as()?)
}

fn first_fields<const N: usize>(sequence: AnyRef<'_>) -> Result<[AnyRef<'_>; N]> {
    fields(sequence)?.first_chunk().copied().ok_or(SigningKeyError::Damaged)
}

/// The value that is encoded within an explicit tag or an octet string.
fn inner(outer: AnyRef<'_>) -> Result<AnyRef<'_>> {
    Ok(AnyRef::from_der(outer.value())?)
}
