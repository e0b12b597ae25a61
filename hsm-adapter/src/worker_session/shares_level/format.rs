//! Format 5 of sealed data (docs/adr/0064). With lengths in bytes, the layout is `5 (1) || hash (1) || RSA key's
//! fingerprint (32) || encrypted data key (as the modulus) || ciphertext || tag (16) || signature (64)`.
//!
//! Anybody can encrypt to the RSA key. Only the signature shows that this node sealed the data.

use crate::fault::Fault;
use crate::worker_session::seal::large::{decrypt_body, encrypt_body};
use aws_lc_rs::rsa::{OAEP_SHA1_MGF1SHA1, OAEP_SHA256_MGF1SHA256, OaepPublicEncryptingKey, PublicKeyComponents};
use cryptoki::mechanism::rsa::{PkcsMgfType, PkcsOaepParams, PkcsOaepSource};
use cryptoki::mechanism::{Mechanism, MechanismType};
use tally_domain::SecretBytes;
use tally_domain::digest::TaggedHash;
use tally_domain::dsse::VerifyingKey;
use tally_ports::hsm::{HsmError, SealingKeyId};

const FORMAT: u8 = 5;

/// ECDSA on P-256: r and s.
const SIGNATURE_BYTES: usize = 64;

/// Starts the signed message. The identity key signs nothing else with this prefix. No text contains its last byte.
pub const SIGNED_PREFIX: &str = "tally/v1/sealed-format-5\0";

/// The hash of OAEP and of its MGF1, with its number in the format.
#[derive(Debug, Clone, Copy)]
pub enum OaepHash {
    Sha1 = 1,
    Sha256 = 2,
}

impl OaepHash {
    pub fn mechanism(self) -> Mechanism<'static> {
        let (hash, mask) = match self {
            Self::Sha1 => (MechanismType::SHA1, PkcsMgfType::MGF1_SHA1),
            Self::Sha256 => (MechanismType::SHA256, PkcsMgfType::MGF1_SHA256),
        };
        Mechanism::RsaPkcsOaep(PkcsOaepParams::new(hash, mask, PkcsOaepSource::empty()))
    }
}

/// What sealed data is bound to, but does not contain.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    pub id: SealingKeyId,
    pub aad: &'a [u8],
}

impl Context<'_> {
    fn to_sign(self, unsigned: &[u8]) -> Vec<u8> {
        let digest = TaggedHash::new(SIGNED_PREFIX).field(&self.id.0).field(self.aad).field(unsigned).finish();
        [SIGNED_PREFIX.as_bytes(), digest.0.as_slice()].concat()
    }
}

/// The public halves of the two keys.
pub struct PublicKeys {
    pub identity: VerifyingKey,
    rsa: OaepPublicEncryptingKey,
    pub fingerprint: [u8; 32],
}

impl PublicKeys {
    /// Returns `None` unless the RSA key has 2,048 to 8,192 bits.
    pub fn new(identity: VerifyingKey, modulus: &[u8], exponent: &[u8]) -> Option<Self> {
        // The fingerprint must not depend on how a module pads numbers.
        let trimmed = |number: &[u8]| -> Vec<u8> { number.iter().copied().skip_while(|byte| *byte == 0).collect() };
        let key = PublicKeyComponents { n: trimmed(modulus), e: trimmed(exponent) };
        let fingerprint = TaggedHash::new("tally/v1/sealing-rsa-key").field(&key.n).field(&key.e).finish().0;
        let rsa = OaepPublicEncryptingKey::new(key.try_into().ok()?).ok()?;
        Some(Self { identity, rsa, fingerprint })
    }

    /// Encrypts under a fresh data key. `sign` uses the private identity key.
    pub fn seal(
        &self,
        hash: OaepHash,
        context: Context<'_>,
        plaintext: &[u8],
        sign: impl FnOnce(&[u8]) -> Result<Vec<u8>, Fault>,
    ) -> Result<Vec<u8>, Fault> {
        let (data_key, body) = encrypt_body(context.aad, plaintext)?;

        let algorithm = match hash {
            OaepHash::Sha1 => &OAEP_SHA1_MGF1SHA1,
            OaepHash::Sha256 => &OAEP_SHA256_MGF1SHA256,
        };
        let mut encrypted_key = vec![0; self.rsa.ciphertext_size()];
        self.rsa
            .encrypt(algorithm, data_key.expose(), &mut encrypted_key, None)
            .map_err(|_| Fault::bad_result("sealing", "a fault of RSA-OAEP in software"))?;

        let unsigned = [[FORMAT, hash as u8].as_slice(), &self.fingerprint, &encrypted_key, &body].concat();
        let signature = sign(&context.to_sign(&unsigned))?;
        Ok([unsigned, signature].concat())
    }

    /// Decrypts the output of [`Self::seal`]. `decrypt` uses the private RSA key. It sees only verified data, so the
    /// HSM is no padding oracle, and damaged data cannot leave a TPM's session stuck.
    pub fn open(
        &self,
        context: Context<'_>,
        sealed: &[u8],
        decrypt: impl FnOnce(OaepHash, &[u8]) -> Result<SecretBytes, Fault>,
    ) -> Result<SecretBytes, Fault> {
        let (unsigned, signature) = sealed.split_last_chunk::<SIGNATURE_BYTES>().ok_or(HsmError::Integrity)?;
        self.identity.verify(&context.to_sign(unsigned), signature).map_err(|_| HsmError::Integrity)?;

        let [FORMAT, number, rest @ ..] = unsigned else { return Err(HsmError::Integrity.into()) };
        let hash = [OaepHash::Sha1, OaepHash::Sha256].into_iter().find(|hash| *hash as u8 == *number);
        let hash = hash.ok_or(HsmError::Integrity)?;
        let Some(rest) = rest.strip_prefix(self.fingerprint.as_slice()) else {
            return Err(HsmError::KeyNotFound { detail: "`sealing_key` that sealed this data".into() }.into());
        };
        let (encrypted_key, body) = rest.split_at_checked(self.rsa.ciphertext_size()).ok_or(HsmError::Integrity)?;

        let data_key = decrypt(hash, encrypted_key)?;
        decrypt_body(&data_key, context.aad, body).ok_or_else(|| Fault::bad_result("C_Decrypt", "a wrong data key"))
    }
}

#[cfg(test)]
mod tests;
