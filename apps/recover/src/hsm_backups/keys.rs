//! Uses a backup's keys in software as an HSM would, and compares the results with the node's records.
//!
//! An image is the backed-up form of a key, domain or card. Each HSM key in it is wrapped by a single-use AES key, the
//! carrier, which is encrypted to the recovery key. In a token domain, a KEK wraps the data keys, which encrypt the
//! card numbers. An index key computes each card's fingerprint, an HMAC of its number. A page is one file of cards.

use anyhow::{Context as _, ensure};
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hmac;
use aws_lc_rs::key_wrap::{AES_256, AesKek, KeyWrap as _, KeyWrapPadded as _};
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED_SIGNING, ECDSA_P256K1_SHA256_FIXED_SIGNING, ECDSA_P384_SHA384_FIXED_SIGNING, EcdsaKeyPair,
    Ed25519KeyPair, RSA_PKCS1_SHA256, RSA_PSS_SHA256, RsaKeyPair,
};
use std::collections::BTreeMap;
use tally_backup_format::hsm_backup::{KeyFile, Reader};
use tally_domain::algorithm::{Algorithm, Curve, Padding};
use tally_domain::token::{CardToken, DataKeyNumber, TokenDomain};
use tally_domain::{Digest, HsmPublicKey, Material, SecretBytes};
use tally_ports::store::hsm_backup::{CardImage, DomainImage};
use tally_tokenization::DomainSpec;
use tally_tokenization::bind::{data_key_aad, index_input, row_aad};
use tally_tokenization::card::CardRecord;
use zeroize::Zeroizing;

/// The AAD for a KEK's check value, which is a short fingerprint of the key (docs/adr/0006).
const CHECK_VALUE_AAD: &[u8] = b"tally/v1/kcv";

/// A blob encrypted by a KEK starts with a version and the KEK's ID, and its plaintext starts with a digest
/// (`hsm-adapter/src/worker_session/seal.rs`).
const BLOB_HEADER_BYTES: usize = 17;
const BLOB_DIGEST_BYTES: usize = 32;

/// The test message that an HSM key signs. No client message starts like this.
const PROBE_MESSAGE: &[u8] = b"tally/v1/backup-probe";

/// Decrypted keys, by their object IDs in the HSM.
type Keys = BTreeMap<Vec<u8>, SecretBytes>;

/// Unwraps and uses every key copy in a key's file. Returns a description of the result.
pub fn verify_keys(reader: &Reader<'_>, file: &KeyFile) -> anyhow::Result<String> {
    let mut keys = Keys::new();
    for copy in file.live_keys.iter().filter_map(|key| file.image.wrapped_copy(*key)) {
        let decrypted = unwrap(&reader.decryptor.decrypt(&copy.carrier)?, &copy.wrapped);
        keys.insert(copy.object.clone(), decrypted.context("a key cannot be unwrapped")?);
    }
    match (&file.record.material, &file.image.domain) {
        _ if file.live_keys.is_empty() => {
            Ok("the key is retired or destroyed, and the backup holds no key material".into())
        }
        (Material::Signing(public), _) => {
            let Some(private) = keys.values().next() else { return Ok("the key record is readable".into()) };
            check_key_pair(private, public)
                .context("the private key does not produce valid signatures for the recorded public key")?;
            Ok("the private key signs for the recorded public key".into())
        }
        (Material::Kek { .. }, _) => {
            // An HSM that generates its own IVs cannot compute a check value, and records zeros.
            for version in file.image.versions.iter().filter(|version| version.check_value != [0; 3]) {
                let matches_check_value =
                    |key| check_value(key).is_some_and(|tag| tag.starts_with(&version.check_value));
                ensure!(
                    keys.get(&version.object).is_none_or(matches_check_value),
                    "version {} of the KEK does not match its recorded check value",
                    version.number
                );
            }
            Ok(format!("versions that decrypt and match their check values: {}", keys.len()))
        }
        (Material::Tokens { spec }, domain) => {
            let domain = domain.as_ref().filter(|domain| Digest::of(&domain.record) == *spec);
            verify_cards(
                reader,
                file,
                &DomainKeys::open(
                    domain
                        .context("the token domain's specification is missing or does not match the recorded digest")?,
                    &keys,
                )?,
            )
        }
    }
}

fn verify_cards(reader: &Reader<'_>, file: &KeyFile, domain: &DomainKeys) -> anyhow::Result<String> {
    let mut rows = 0_u64;
    let mut decrypted = 0_u64;
    for page in reader.pages(file) {
        for card in page?.cards {
            let decrypts = domain
                .decrypts(&card)
                .with_context(|| format!("the record for card token {:?} fails verification", card.token))?;
            rows += 1;
            decrypted += u64::from(decrypts);
        }
    }
    Ok(format!(
        "card token records (including deleted cards): {rows}, card numbers decrypted and verified: {decrypted}"
    ))
}

/// The keys of a token domain, by version.
struct DomainKeys {
    name: TokenDomain,
    data_keys: BTreeMap<u32, LessSafeKey>,
    index_keys: BTreeMap<u32, hmac::Key>,
}

impl DomainKeys {
    fn open(image: &DomainImage, keys: &Keys) -> anyhow::Result<Self> {
        let name = DomainSpec::from_bytes(&image.record)?.domain;
        let mut data_keys = BTreeMap::new();
        for key in &image.data_keys {
            let kek = image.keks.iter().find(|kek| Some(kek.number) == key.kek_version);
            let kek = kek.and_then(|kek| Some((kek.strict, keys.get(&kek.object)?)));
            let (Some((strict, kek)), Some(wrapped)) = (kek, &key.wrapped) else { continue };
            let decrypted = if strict {
                unwrap(kek, wrapped).and_then(|key| cipher(key.expose()))
            } else {
                let blob = wrapped.get(BLOB_HEADER_BYTES..).and_then(|blob| blob.split_at_checked(NONCE_LEN));
                let (iv, sealed) = blob.context("a data key is truncated")?;
                if has_long_iv(iv, sealed) {
                    continue;
                }
                let aad = data_key_aad(&name, DataKeyNumber(key.number));
                let framed = cipher(kek.expose()).and_then(|kek| decrypt(&kek, iv, aad, sealed));
                framed.and_then(|framed| cipher(framed.expose().get(BLOB_DIGEST_BYTES..)?))
            };
            data_keys
                .insert(key.number, decrypted.with_context(|| format!("data key {} cannot be decrypted", key.number))?);
        }
        let index_keys = image.index_keys.iter().filter_map(|key| Some((key.number, keys.get(&key.object)?)));
        let index_keys = index_keys.map(|(number, key)| (number, hmac::Key::new(hmac::HMAC_SHA256, key.expose())));
        Ok(Self { name, data_keys, index_keys: index_keys.collect() })
    }

    /// Returns `Some(true)` if the card number decrypts and matches its fingerprints, and `None` if it does not.
    /// Returns `Some(false)` if it cannot be checked: the record has no ciphertext, its data key is unavailable, or its
    /// IV has 16 bytes.
    fn decrypts(&self, card: &CardImage) -> Option<bool> {
        let (Some(number), Some(iv), Some(sealed)) = (card.data_key, &card.iv, &card.sealed) else {
            return Some(false);
        };
        let Some(key) = self.data_keys.get(&number).filter(|_| !has_long_iv(iv, sealed)) else { return Some(false) };
        let aad = row_aad(&self.name, &CardToken::parse(&card.token).ok()?, DataKeyNumber(number));
        let input = index_input(&self.name, &CardRecord::from_bytes(decrypt(key, iv, aad, sealed)?.expose())?.pan);
        let mut fingerprints = card.fingerprints.iter().filter_map(|p| Some((self.index_keys.get(&p.index_key)?, p)));
        fingerprints.all(|(key, stored)| hmac::verify(key, input.expose(), &stored.fingerprint).is_ok()).then_some(true)
    }
}

/// Whether the HSM appended a 16-byte IV, which AWS-LC does not support.
fn has_long_iv(iv: &[u8], sealed: &[u8]) -> bool {
    sealed.last_chunk::<16>().is_some_and(|last| last.starts_with(iv))
}

/// Unwraps with AES-KWP or AES-KW, whichever the HSM used. Their integrity check values differ, so only the right one
/// succeeds (RFC 5649, 3).
fn unwrap(kek: &SecretBytes, wrapped: &[u8]) -> Option<SecretBytes> {
    let kek = || AesKek::new(&AES_256, kek.expose()).ok();
    let mut buffer = Zeroizing::new(vec![0; wrapped.len()]);
    // RFC 3394, 2: at least two blocks and the check value.
    wrapped.get(..24)?;
    if let Ok(key) = kek()?.unwrap_with_padding(wrapped, &mut buffer) {
        return Some(SecretBytes::new(key.to_vec()));
    }
    Some(SecretBytes::new(kek()?.unwrap(wrapped, &mut buffer).ok()?.to_vec()))
}

fn cipher(key: &[u8]) -> Option<LessSafeKey> {
    UnboundKey::new(&AES_256_GCM, key).ok().map(LessSafeKey::new)
}

fn decrypt(key: &LessSafeKey, iv: &[u8], aad: Digest, sealed: &[u8]) -> Option<SecretBytes> {
    let nonce = Nonce::try_assume_unique_for_key(iv).ok()?;
    let mut bytes = Zeroizing::new(sealed.to_vec());
    Some(SecretBytes::new(key.open_in_place(nonce, Aad::from(aad.0), &mut bytes).ok()?.to_vec()))
}

fn check_value(key: &SecretBytes) -> Option<Vec<u8>> {
    let nonce = Nonce::assume_unique_for_key([0; NONCE_LEN]);
    let mut tag = Vec::new();
    cipher(key.expose())?.seal_in_place_append_tag(nonce, Aad::from(CHECK_VALUE_AAD), &mut tag).ok().map(|()| tag)
}

fn check_key_pair(pkcs8: &SecretBytes, public: &HsmPublicKey) -> Option<()> {
    let der = pkcs8.expose();
    let scheme = public.scheme();
    let rng = aws_lc_rs::rand::SystemRandom::new();
    let ecdsa = |curve| {
        let signature = EcdsaKeyPair::from_pkcs8(curve, der).ok()?.sign(&rng, PROBE_MESSAGE).ok()?;
        scheme.normalize(signature.as_ref()).ok()
    };
    let signature = match scheme.algorithm() {
        Algorithm::Ecdsa(Curve::P256) => ecdsa(&ECDSA_P256_SHA256_FIXED_SIGNING)?,
        Algorithm::Ecdsa(Curve::P384) => ecdsa(&ECDSA_P384_SHA384_FIXED_SIGNING)?,
        Algorithm::Ecdsa(Curve::Secp256k1) => ecdsa(&ECDSA_P256K1_SHA256_FIXED_SIGNING)?,
        Algorithm::Ed25519 => {
            Ed25519KeyPair::from_pkcs8_maybe_unchecked(der).ok()?.sign(PROBE_MESSAGE).as_ref().to_vec()
        }
        Algorithm::Rsa(_, padding) => {
            let key = RsaKeyPair::from_pkcs8(der).ok()?;
            let mut signature = vec![0; key.public_modulus_len()];
            let padding = match padding {
                Padding::Pss => &RSA_PSS_SHA256,
                Padding::Pkcs1 => &RSA_PKCS1_SHA256,
            };
            key.sign(padding, &rng, PROBE_MESSAGE, &mut signature).ok().map(|()| signature)?
        }
    };
    public.verify_message(PROBE_MESSAGE, &signature).ok()
}
