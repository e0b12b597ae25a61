//! Walks the containers of a PKCS#12 file (RFC 7292).
//!
//! The crates `pkcs12` and `p12-keystore` would turn on BER in the DER parser that `tallyd` links, and the second does
//! not erase the keys that it decrypts.

use super::{Contents, Result, SigningKeyError, fields, first_fields, inner};
use der::Decode as _;
use der::asn1::{AnyRef, ObjectIdentifier as Oid};
use zeroize::Zeroizing;

const DATA: Oid = Oid::new_unwrap("1.2.840.113549.1.7.1");
const ENCRYPTED_DATA: Oid = Oid::new_unwrap("1.2.840.113549.1.7.6");
const KEY_BAG: Oid = Oid::new_unwrap("1.2.840.113549.1.12.10.1.1");
const ENCRYPTED_KEY_BAG: Oid = Oid::new_unwrap("1.2.840.113549.1.12.10.1.2");
const NESTED_BAGS: Oid = Oid::new_unwrap("1.2.840.113549.1.12.10.1.6");

impl Contents<'_> {
    pub(super) fn read_pkcs12(&mut self, file: AnyRef<'_>) -> Result<()> {
        let [_version, content] = first_fields(file)?;
        let (DATA, safes) = typed(content)? else { return Err(SigningKeyError::UnsupportedProtection) };
        if let Some(mac) = fields(file)?.get(2) {
            self.decryptor.check_mac(*mac, safes.value())?;
        }
        for safe in fields(inner(safes)?)? {
            match typed(safe)? {
                (DATA, bags) => self.read_bags(bags.value())?,
                (ENCRYPTED_DATA, data) => {
                    let [_version, content] = first_fields(data)?;
                    let [_type, algorithm, encrypted] = first_fields(content)?;
                    let bags = self.decryptor.decrypt(algorithm, encrypted.value())?;
                    self.read_bags(&bags)?;
                }
                _ => return Err(SigningKeyError::UnsupportedProtection),
            }
        }
        Ok(())
    }

    fn read_bags(&mut self, der: &[u8]) -> Result<()> {
        for bag in fields(AnyRef::from_der(der)?)? {
            let [kind, content] = first_fields(bag)?;
            match kind.decode_as::<Oid>()? {
                KEY_BAG => self.keys.push(Zeroizing::new(content.value().to_vec())),
                ENCRYPTED_KEY_BAG => {
                    let [algorithm, encrypted] = first_fields(inner(content)?)?;
                    self.keys.push(self.decryptor.decrypt(algorithm, encrypted.value())?);
                }
                // Skipping these could hide a second key.
                NESTED_BAGS => return Err(SigningKeyError::UnsupportedProtection),
                // Certificates, revocation lists and symmetric keys.
                _ => {}
            }
        }
        Ok(())
    }
}

/// Splits a sequence of a type and an explicitly tagged value.
fn typed(sequence: AnyRef<'_>) -> Result<(Oid, AnyRef<'_>)> {
    let [kind, content] = first_fields(sequence)?;
    Ok((kind.decode_as()?, inner(content)?))
}
