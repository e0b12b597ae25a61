//! Password-based encryption and integrity: PBES2 and PBMAC1 (RFC 8018), and the methods of PKCS#12 (RFC 7292).

use super::{Result, SigningKeyError, fields, first_fields};
use aws_lc_rs::{digest, hmac, pbkdf2};
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt as _, KeyInit, KeyIvInit as _};
use der::Decode as _;
use der::asn1::{AnyRef, ObjectIdentifier as Oid};
use pkcs5::pbes2::{self, Pbkdf2Prf};
use zeroize::Zeroizing;

/// For all parts of a file together. Tools use up to 600,000 for each of three parts. This many take a few seconds.
pub const ITERATIONS_MAX: u32 = 10_000_000;

/// RFC 9579 asks for the length of the hash. A shorter key would let a wrong password pass by chance.
const MAC_KEY_BYTES: std::ops::RangeInclusive<u16> = 20..=64;

const PBMAC1: Oid = Oid::new_unwrap("1.2.840.113549.1.5.14");
const TRIPLE_DES: Oid = Oid::new_unwrap("1.2.840.113549.1.12.1.3");
const RC2_40: Oid = Oid::new_unwrap("1.2.840.113549.1.12.1.6");
const SHA1: Oid = Oid::new_unwrap("1.3.14.3.2.26");
const SHA256: Oid = Oid::new_unwrap("2.16.840.1.101.3.4.2.1");
const SHA384: Oid = Oid::new_unwrap("2.16.840.1.101.3.4.2.2");
const SHA512: Oid = Oid::new_unwrap("2.16.840.1.101.3.4.2.3");
const HMAC_WITH_SHA384: Oid = Oid::new_unwrap("1.2.840.113549.2.10");
const HMAC_WITH_SHA512: Oid = Oid::new_unwrap("1.2.840.113549.2.11");

pub struct Decryptor<'a> {
    pub password: &'a str,
    /// The password as the methods of PKCS#12 take it: UTF-16 with a final zero.
    wide_password: Zeroizing<Vec<u8>>,
    iterations_left: u32,
}

impl<'a> Decryptor<'a> {
    pub fn new(password: &'a str) -> Self {
        Self { password, wide_password: widen(password.encode_utf16()), iterations_left: ITERATIONS_MAX }
    }

    pub fn check_mac(&mut self, mac_data: AnyRef<'_>, content: &[u8]) -> Result<()> {
        let [mac, salt] = first_fields(mac_data)?;
        let [algorithm, tag] = first_fields(mac)?;
        let [hash] = first_fields(algorithm)?;
        let algorithm = match hash.decode_as::<Oid>()? {
            PBMAC1 => return self.check_pbmac1(algorithm, content, tag.value()),
            SHA1 => hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
            SHA256 => hmac::HMAC_SHA256,
            SHA384 => hmac::HMAC_SHA384,
            SHA512 => hmac::HMAC_SHA512,
            _ => return Err(SigningKeyError::UnsupportedProtection),
        };

        let iterations = fields(mac_data)?.get(2).map_or(Ok(1), |count| count.decode_as())?;
        self.spend(iterations)?;
        let kdf = Kdf { hash: algorithm.digest_algorithm(), salt: salt.value(), iterations };
        let fits = |password: &[u8]| {
            let key = kdf.derive(password, Output::MacKey, kdf.hash.output_len());
            hmac::verify(&hmac::Key::new(algorithm, &key), content, tag.value()).is_ok()
        };
        if fits(&self.wide_password) {
            return Ok(());
        }

        self.wide_password = match self.password {
            // Some programs leave out the final zero if there is no password.
            "" => Zeroizing::default(),
            password if password.is_ascii() => return Err(SigningKeyError::WrongPassword),
            // OpenSSL before 1.1 made a character of each byte.
            password => widen(password.bytes().map(u16::from)),
        };
        if fits(&self.wide_password) { Ok(()) } else { Err(SigningKeyError::WrongPassword) }
    }

    /// RFC 9579. As in its examples and in OpenSSL, the password is UTF-8.
    fn check_pbmac1(&mut self, algorithm: AnyRef<'_>, content: &[u8], tag: &[u8]) -> Result<()> {
        const UNSUPPORTED: SigningKeyError = SigningKeyError::UnsupportedProtection;
        let [_method, parameters] = first_fields(algorithm)?;
        let [kdf, mac] = first_fields(parameters)?;
        let [kdf_method, kdf] = first_fields(kdf)?;
        let pbes2::PBKDF2_OID = kdf_method.decode_as::<Oid>()? else { return Err(UNSUPPORTED) };
        let kdf = pbes2::Pbkdf2Params::try_from(kdf).map_err(|_| UNSUPPORTED)?;
        let key_length = kdf.key_length.filter(|length| MAC_KEY_BYTES.contains(length)).ok_or(UNSUPPORTED)?;

        let derivation = match kdf.prf {
            Pbkdf2Prf::HmacWithSha1 => pbkdf2::PBKDF2_HMAC_SHA1,
            Pbkdf2Prf::HmacWithSha256 => pbkdf2::PBKDF2_HMAC_SHA256,
            Pbkdf2Prf::HmacWithSha384 => pbkdf2::PBKDF2_HMAC_SHA384,
            Pbkdf2Prf::HmacWithSha512 => pbkdf2::PBKDF2_HMAC_SHA512,
            _ => return Err(UNSUPPORTED),
        };
        let [mac] = first_fields(mac)?;
        let mac = match mac.decode_as::<Oid>()? {
            pbes2::HMAC_WITH_SHA1_OID => hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
            pbes2::HMAC_WITH_SHA256_OID => hmac::HMAC_SHA256,
            HMAC_WITH_SHA384 => hmac::HMAC_SHA384,
            HMAC_WITH_SHA512 => hmac::HMAC_SHA512,
            _ => return Err(UNSUPPORTED),
        };

        self.spend(kdf.iteration_count)?;
        let iterations = kdf.iteration_count.try_into().map_err(|_| SigningKeyError::Damaged)?;
        let mut key = Zeroizing::new(vec![0; key_length.into()]);
        pbkdf2::derive(derivation, iterations, kdf.salt.as_bytes(), self.password.as_bytes(), &mut key);
        hmac::verify(&hmac::Key::new(mac, &key), content, tag).map_err(|_| SigningKeyError::WrongPassword)
    }

    /// Decrypts a DER sequence.
    pub fn decrypt(&mut self, algorithm: AnyRef<'_>, encrypted: &[u8]) -> Result<Zeroizing<Vec<u8>>> {
        let [method, parameters] = first_fields(algorithm)?;
        let mut buffer = Zeroizing::new(encrypted.to_vec());
        let plain = match method.decode_as::<Oid>()? {
            pbes2::PBES2_OID => self.pbes2(parameters, &mut buffer)?,
            TRIPLE_DES => self.legacy::<des::TdesEde3>(parameters, 24, &mut buffer)?,
            RC2_40 => self.legacy::<rc2::Rc2>(parameters, 5, &mut buffer)?,
            _ => return Err(SigningKeyError::UnsupportedProtection),
        };
        decrypted_sequence(plain)
    }

    fn pbes2<'b>(&mut self, parameters: AnyRef<'_>, buffer: &'b mut [u8]) -> Result<&'b [u8]> {
        let parameters = pbes2::Parameters::try_from(parameters).map_err(|_| SigningKeyError::UnsupportedProtection)?;
        // With scrypt, the file would also choose how much memory is used.
        self.spend(parameters.kdf.pbkdf2().ok_or(SigningKeyError::UnsupportedProtection)?.iteration_count)?;
        parameters.decrypt_in_place(self.password, buffer).map_err(|_| SigningKeyError::WrongPassword)
    }

    fn legacy<'b, Cipher: BlockCipherDecrypt + KeyInit>(
        &mut self,
        parameters: AnyRef<'_>,
        key_length: usize,
        buffer: &'b mut [u8],
    ) -> Result<&'b [u8]> {
        let [salt, iterations] = first_fields(parameters)?;
        let iterations = iterations.decode_as()?;
        self.spend(iterations)?;
        let kdf = Kdf { hash: &digest::SHA1_FOR_LEGACY_USE_ONLY, salt: salt.value(), iterations };
        let key = kdf.derive(&self.wide_password, Output::CipherKey, key_length);
        let iv = kdf.derive(&self.wide_password, Output::Iv, Cipher::block_size());
        decrypt_cbc::<Cipher>(&key, &iv, buffer)
    }

    fn spend(&mut self, iterations: u32) -> Result<()> {
        self.iterations_left =
            self.iterations_left.checked_sub(iterations).ok_or(SigningKeyError::TooManyIterations)?;
        Ok(())
    }
}

pub fn decrypt_cbc<'b, Cipher: BlockCipherDecrypt + KeyInit>(
    key: &[u8],
    iv: &[u8],
    buffer: &'b mut [u8],
) -> Result<&'b [u8]> {
    let cipher = cbc::Decryptor::<Cipher>::new_from_slices(key, iv).map_err(|_| SigningKeyError::Damaged)?;
    cipher.decrypt_padded::<Pkcs7>(buffer).map_err(|_| SigningKeyError::WrongPassword)
}

/// Checks the structure, because one wrong password in 256 leaves a valid padding.
pub fn decrypted_sequence(plain: &[u8]) -> Result<Zeroizing<Vec<u8>>> {
    Vec::<AnyRef>::from_der(plain).map_err(|_| SigningKeyError::WrongPassword)?;
    Ok(Zeroizing::new(plain.to_vec()))
}

fn widen(password: impl Iterator<Item = u16> + Clone) -> Zeroizing<Vec<u8>> {
    let mut wide = Zeroizing::new(Vec::with_capacity(2 * password.clone().count() + 2));
    wide.extend(password.chain([0]).flat_map(u16::to_be_bytes));
    wide
}

/// The key derivation of RFC 7292, appendix B.2.
struct Kdf<'a> {
    hash: &'static digest::Algorithm,
    salt: &'a [u8],
    iterations: u32,
}

#[derive(Clone, Copy)]
enum Output {
    CipherKey = 1,
    Iv = 2,
    MacKey = 3,
}

impl Kdf<'_> {
    fn derive(&self, password: &[u8], output: Output, length: usize) -> Zeroizing<Vec<u8>> {
        let block_length = self.hash.block_len();
        let mut input = Zeroizing::new(Vec::<u8>::with_capacity(3 * block_length + self.salt.len() + password.len()));
        for part in [&[output as u8], self.salt, password] {
            input.extend(part.iter().cycle().take(part.len().next_multiple_of(block_length)));
        }
        let mut derived = Zeroizing::new(Vec::with_capacity(length + self.hash.output_len()));
        while derived.len() < length {
            let first = digest::digest(self.hash, &input);
            let last = (1..self.iterations).fold(first, |previous, _| digest::digest(self.hash, previous.as_ref()));
            derived.extend_from_slice(last.as_ref());
            let addend = Zeroizing::new(last.as_ref().repeat(block_length.div_ceil(self.hash.output_len())));
            // Adds the repeated hash, plus one, to each block of the salt and the password.
            for block in input.chunks_mut(block_length).skip(1) {
                let mut carry = true;
                for (byte, added) in block.iter_mut().zip(addend.iter()).rev() {
                    (*byte, carry) = byte.carrying_add(*added, carry);
                }
            }
        }
        derived.truncate(length);
        derived
    }
}
