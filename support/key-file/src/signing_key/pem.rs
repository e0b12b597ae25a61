//! Finds the keys in PEM text, and decrypts those with OpenSSL's traditional encryption (RFC 1421, section 4.6).

use super::decrypt::{decrypt_cbc, decrypted_sequence};
use super::{Contents, Result, SigningKeyError};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use cbc::cipher::{BlockCipherDecrypt, KeyInit};
use md5::{Digest as _, Md5};
use zeroize::Zeroizing;

const BEGIN: &str = "-----BEGIN ";

/// OpenSSL takes this much of the IV as the salt.
const SALT_BYTES: usize = 8;

impl Contents<'_> {
    pub(super) fn read_pem(&mut self, file: &[u8]) -> Result<()> {
        let text = ascii_part(file);
        if !text.contains(BEGIN) {
            return Err(SigningKeyError::UnknownFormat);
        }

        for block in text.split(BEGIN).skip(1) {
            let (label, rest) = block.split_once("-----").ok_or(SigningKeyError::Damaged)?;
            let (body, _) = rest.split_once("-----END ").ok_or(SigningKeyError::Damaged)?;
            match label {
                "OPENSSH PRIVATE KEY" => return Err(SigningKeyError::OpenSsh),
                "PRIVATE KEY" | "ENCRYPTED PRIVATE KEY" | "RSA PRIVATE KEY" | "EC PRIVATE KEY" => {
                    let der = decode_body(body, self.decryptor.password)?;
                    self.read_der(&der)?;
                }
                "DSA PRIVATE KEY" => return Err(SigningKeyError::Algorithm),
                _ if label.contains("PRIVATE KEY") => return Err(SigningKeyError::UnknownFormat),
                // Such as certificates, and EC PARAMETERS, which the key repeats.
                _ => {}
            }
        }
        Ok(())
    }
}

/// PEM is ASCII, so the encoding need not be known: each one only adds zeros, or bytes above 127.
fn ascii_part(file: &[u8]) -> Zeroizing<String> {
    let keep = |character: char| match character {
        '!'..='~' => Some(character),
        _ => character.is_whitespace().then_some(' '),
    };
    let mut ascii = Zeroizing::new(String::with_capacity(file.len()));
    match tally_domain::text::read(file) {
        Ok(text) => ascii.extend(Zeroizing::new(text.into_owned()).chars().filter_map(keep)),
        Err(_) => ascii.extend(file.iter().copied().map(char::from).filter_map(keep)),
    }
    ascii
}

fn decode_body(body: &str, password: &str) -> Result<Zeroizing<Vec<u8>>> {
    let Some((_, rest)) = body.split_once("DEK-Info:") else { return decode_base64(body) };
    let (cipher, rest) = rest.split_once(',').ok_or(SigningKeyError::Damaged)?;
    let (iv, lines) = rest.trim_start().split_once(' ').ok_or(SigningKeyError::Damaged)?;
    let iv = hex::decode(iv).map_err(|_| SigningKeyError::Damaged)?;

    let decrypt = match cipher.trim().to_ascii_uppercase().as_str() {
        "AES-128-CBC" => decrypt::<aes::Aes128>,
        "AES-192-CBC" => decrypt::<aes::Aes192>,
        "AES-256-CBC" => decrypt::<aes::Aes256>,
        "DES-EDE3-CBC" => decrypt::<des::TdesEde3>,
        "DES-CBC" => decrypt::<des::Des>,
        _ => return Err(SigningKeyError::UnsupportedProtection),
    };
    decrypt(password, &iv, &mut decode_base64(lines)?)
}

/// The key comes from OpenSSL's `EVP_BytesToKey`, with MD5 and one round.
fn decrypt<Cipher: BlockCipherDecrypt + KeyInit>(
    password: &str,
    iv: &[u8],
    buffer: &mut [u8],
) -> Result<Zeroizing<Vec<u8>>> {
    let salt = iv.get(..SALT_BYTES).ok_or(SigningKeyError::Damaged)?;
    let hash = |previous: &[u8]| Md5::new_with_prefix(previous).chain_update(password).chain_update(salt).finalize();
    let first = hash(&[]);
    let mut key = Zeroizing::new([first.as_slice(), hash(&first).as_slice()].concat());
    key.truncate(Cipher::key_size());

    decrypted_sequence(decrypt_cbc::<Cipher>(&key, iv, buffer)?)
}

/// Both buffers have their final size from the start, because growing would leave a copy behind.
fn decode_base64(lines: &str) -> Result<Zeroizing<Vec<u8>>> {
    let mut joined = Zeroizing::new(String::with_capacity(lines.len()));
    joined.extend(lines.split_whitespace());
    let mut der = Zeroizing::new(Vec::with_capacity(lines.len()));
    BASE64_STANDARD.decode_vec(joined.as_bytes(), &mut der).map_err(|_| SigningKeyError::Damaged)?;
    Ok(der)
}
