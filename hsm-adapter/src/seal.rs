//! AES-256-GCM in the HSM. A blob under a sealing key is `2 (1) || IV (12) || ciphertext || tag (16)`.
//!
//! A blob under a KEK is `3 (1) || KEK id (16) || IV (12) || ciphertext || tag (16)`. In both, the encrypted data is
//! `digest (32) || plaintext`.
//!
//! The HSM verifies the tag. The adapter verifies the digest, which detects corruption between the HSM and this
//! process. Without it, only the user of the plaintext would notice.
//!
//! If the HSM appends a 16-byte IV, that IV stays after the tag, and the IV field repeats its first 12 bytes. The blob
//! is therefore self-describing on any HSM and in any mode. The chance that an ordinary tag starts with its own IV is 1
//! in 2^96.

mod large;

use crate::fault::{Class, Fault};
use crate::iv::IV_BYTES;
use crate::keys::Key;
use crate::profile::GcmIv;
use crate::worker_session::WorkerSession;
use cryptoki::mechanism::Mechanism;
use cryptoki::mechanism::aead::GcmParams;
use cryptoki::object::ObjectHandle;
use cryptoki::session::Session;
use tally_domain::SecretBytes;
use tally_domain::digest::TaggedHash;
use tally_domain::ports::hsm::{HsmError, KeyCheckValue};
use tally_domain::wrap::PLAINTEXT_MAX_BYTES;

/// Maximum plaintext passed to the HSM in one call, equal to the most that a client may wrap. AWS CloudHSM accepts 16
/// KB, while an ECDSA share takes 50 KB for each other party.
pub const IN_TOKEN_MAX_BYTES: usize = PLAINTEXT_MAX_BYTES;

/// The placeholder key check value for an HSM that generates its own IVs, and so cannot compute one (docs/adr/0006).
pub const NO_CHECK_VALUE: KeyCheckValue = KeyCheckValue([0; 3]);

/// The IV that a Thales Luna 7 makes in FIPS mode (its SDK reference, `CKM_AES_GCM`).
const APPENDED_IV_BYTES: usize = 16;

/// Format byte of a blob encrypted under a sealing key.
const SEALED: u8 = 2;

/// Format byte of a blob encrypted under a KEK.
const WRAPPED: u8 = 3;

const TAG_BYTES: usize = 16;
const TAG_BITS: u64 = 128;
pub const DIGEST_BYTES: usize = 32;

/// AAD of a check value (docs/adr/0006).
const CHECK_VALUE: &[u8] = b"tally/v1/kcv";

/// Test input that is encrypted and decrypted to check that the HSM works. It is not secret.
const PROBE: &[u8] = b"tally/v1/sealing-probe";

/// Encrypts under a fresh IV (S-4.3), and checks that the result decrypts before returning it.
pub fn seal(worker: &WorkerSession, key: Key, aad: &[u8], plaintext: &[u8]) -> Result<Vec<u8>, Fault> {
    match key {
        Key::Sealing(_) if plaintext.len() > IN_TOKEN_MAX_BYTES => large::seal(worker, key, aad, plaintext),
        _ => seal_in_token(worker, key, aad, plaintext),
    }
}

fn seal_in_token(worker: &WorkerSession, key: Key, aad: &[u8], plaintext: &[u8]) -> Result<Vec<u8>, Fault> {
    worker.with_key(key, |session, handle| {
        let sealed = sealed(worker, session, handle, key, aad, plaintext)?;
        match opened(session, handle, key, aad, &sealed) {
            Ok(back) if back.expose() == plaintext => Ok(sealed),
            Ok(_) => Err(Fault::broken("C_Encrypt", "a ciphertext that decrypts to the wrong plaintext")),
            Err(e) if e.class == Class::Input => Err(Fault::broken("C_Encrypt", "a ciphertext that does not decrypt")),
            Err(e) => Err(e),
        }
    })
}

/// Decrypts the output of [`seal`].
pub fn open(worker: &WorkerSession, key: Key, aad: &[u8], sealed: &[u8]) -> Result<SecretBytes, Fault> {
    match (key, sealed) {
        (Key::Sealing(_), [large::FORMAT, rest @ ..]) => large::open(worker, key, aad, rest),
        _ => open_in_token(worker, key, aad, sealed),
    }
}

fn open_in_token(worker: &WorkerSession, key: Key, aad: &[u8], sealed: &[u8]) -> Result<SecretBytes, Fault> {
    let in_doubt = |outcome: &Result<_, Fault>| outcome.as_ref().is_err_and(|e: &Fault| e.class == Class::Doubt);
    worker.with_key(key, |session, handle| {
        let first = opened(session, handle, key, aad, sealed);
        // Either the data or the HSM is at fault. A probe with the same key determines which (S-4.2). Bad data fails
        // again after the probe, while a transient HSM fault does not.
        if !in_doubt(&first) || !probe(worker, session, handle, key)? {
            return first;
        }
        let second = opened(session, handle, key, aad, sealed);
        if in_doubt(&second) { Err(HsmError::Integrity.into()) } else { second }
    })
}

/// Whether an encryption round trip with this key currently succeeds.
pub fn probe(worker: &WorkerSession, session: &Session, handle: ObjectHandle, key: Key) -> Result<bool, Fault> {
    let sealed = sealed(worker, session, handle, key, PROBE, PROBE)?;
    match opened(session, handle, key, PROBE, &sealed) {
        Ok(back) => Ok(back.expose() == PROBE),
        // The HSM has just produced this data, so the fault is not in the data.
        Err(e) if e.class == Class::Input => Ok(false),
        Err(e) => Err(e),
    }
}

/// Computes a key check value: the first bytes of the tag of an empty plaintext, under an IV that is never used for
/// data (docs/adr/0006).
pub fn check_value(worker: &WorkerSession, key: Key) -> Result<KeyCheckValue, Fault> {
    if worker.gcm_iv() != GcmIv::Caller {
        return worker.with_key(key, |_, _| Ok(NO_CHECK_VALUE));
    }
    worker.with_key(key, |session, handle| {
        let tag = encrypt(session, handle, GcmIv::Caller, &mut [0; IV_BYTES], CHECK_VALUE, &[])?;
        // The check value is stored for the lifetime of the key, so the HSM verifies the tag first.
        decrypt(session, handle, [0; IV_BYTES], CHECK_VALUE, &tag).map_err(|fault| match fault.class {
            Class::Input | Class::Doubt => Fault::broken("C_Encrypt", "a tag that does not verify"),
            _ => fault,
        })?;
        match (tag.len(), tag.first_chunk()) {
            (TAG_BYTES, Some(first)) => Ok(KeyCheckValue(*first)),
            _ => Err(Fault::broken("C_Encrypt", "an unexpected output length")),
        }
    })
}

fn sealed(
    worker: &WorkerSession,
    session: &Session,
    handle: ObjectHandle,
    key: Key,
    aad: &[u8],
    plaintext: &[u8],
) -> Result<Vec<u8>, Fault> {
    let who = worker.gcm_iv();
    let iv = if who == GcmIv::Caller { worker.fresh_iv(session)? } else { [0; IV_BYTES] };
    let (mut used, digest) = (iv, digest(key, aad, plaintext));
    let framed = SecretBytes::new([&digest, plaintext].concat());
    let encrypted = encrypt(session, handle, who, &mut used, aad, framed.expose())?;
    // An HSM that generates the IV must have overwritten ours. Any other HSM must leave ours unchanged.
    let as_asked = (used == iv) == (who == GcmIv::Caller);
    if !as_asked || encrypted.len() != framed.len() + added_bytes(who) {
        return Err(Fault::broken("C_Encrypt", "an unexpected IV or output length"));
    }
    Ok([header(key).as_slice(), &used, &encrypted].concat())
}

/// Decrypts a blob. Its layout is checked first, because SoftHSM accepts an IV of any length.
fn opened(session: &Session, handle: ObjectHandle, key: Key, aad: &[u8], sealed: &[u8]) -> Result<SecretBytes, Fault> {
    let Some(rest) = sealed.strip_prefix(header(key).as_slice()) else { return Err(HsmError::Integrity.into()) };
    let Some((&iv, encrypted)) = rest.split_first_chunk::<IV_BYTES>() else { return Err(HsmError::Integrity.into()) };
    if encrypted.len() < DIGEST_BYTES + TAG_BYTES {
        return Err(HsmError::Integrity.into());
    }
    let framed = decrypt(session, handle, iv, aad, encrypted)?;
    match framed.expose().split_first_chunk::<DIGEST_BYTES>() {
        Some((said, plaintext)) if *said == digest(key, aad, plaintext) => Ok(SecretBytes::new(plaintext.to_vec())),
        _ => Err(Fault::broken("C_Decrypt", "a plaintext that does not match its digest")),
    }
}

/// The header of blobs encrypted under `key`.
fn header(key: Key) -> Vec<u8> {
    match key {
        Key::Kek(id) => [&[WRAPPED], id.0.as_slice()].concat(),
        Key::Sealing(_) | Key::Identity | Key::Transfer | Key::Signing(..) | Key::Vault(_) => vec![SEALED],
    }
}

fn digest(key: Key, aad: &[u8], plaintext: &[u8]) -> [u8; DIGEST_BYTES] {
    let tagged = match key {
        Key::Kek(id) => TaggedHash::new("tally/v1/wrapped").field(&id.0),
        Key::Sealing(_) | Key::Identity | Key::Transfer | Key::Signing(..) | Key::Vault(_) => {
            TaggedHash::new("tally/v1/sealed")
        }
    };
    tagged.field(aad).field(plaintext).finish().0
}

/// How much longer than its plaintext the output of [`encrypt`] is.
fn added_bytes(who: GcmIv) -> usize {
    match who {
        GcmIv::Caller | GcmIv::Token => TAG_BYTES,
        GcmIv::Appended => TAG_BYTES + APPENDED_IV_BYTES,
    }
}

/// Detects which side generates the IV and where it is placed, by encrypting with `key`. The key must have no other
/// use.
pub fn who_makes_the_iv(session: &Session, key: ObjectHandle) -> Result<GcmIv, Fault> {
    let mut iv = [0; IV_BYTES];
    let unusual = match encrypt(session, key, GcmIv::Caller, &mut iv, PROBE, PROBE) {
        Ok(sealed) if sealed.len() == PROBE.len() + TAG_BYTES => {
            return Ok(if iv == [0; IV_BYTES] { GcmIv::Caller } else { GcmIv::Token });
        }
        Ok(_) => Fault::broken("C_Encrypt", "an unexpected output length"),
        Err(fault) if matches!(fault.class, Class::Refused | Class::Unknown) => fault,
        Err(fault) => return Err(fault),
    };
    encrypt(session, key, GcmIv::Appended, &mut iv, PROBE, PROBE).map(|_| GcmIv::Appended).map_err(|_| unusual)
}

/// Encrypts, under `iv` if the caller makes IVs. Afterwards `iv` is what [`decrypt`] needs.
pub fn encrypt(
    session: &Session,
    key: ObjectHandle,
    who: GcmIv,
    iv: &mut [u8; IV_BYTES],
    aad: &[u8],
    plaintext: &[u8],
) -> Result<Vec<u8>, Fault> {
    let given: &mut [u8] = match who {
        GcmIv::Caller => iv,
        GcmIv::Token => {
            // AWS CloudHSM refuses a buffer that is not zeroed.
            iv.fill(0);
            iv
        }
        // An empty IV makes a Luna generate a 128-bit one.
        GcmIv::Appended => &mut [],
    };
    let params = GcmParams::new(given, aad, TAG_BITS.into())?;
    let encrypted = session.encrypt(&Mechanism::AesGcm(params), key, plaintext)?;
    if who == GcmIv::Appended {
        let appended = encrypted.get(plaintext.len() + TAG_BYTES..).filter(|rest| rest.len() == APPENDED_IV_BYTES);
        *iv = appended.and_then(<[u8]>::first_chunk).copied().unwrap_or_default();
    }
    // An HSM whose mode was changed may have encrypted with the all-zero or empty IV.
    if who != GcmIv::Caller && *iv == [0; IV_BYTES] {
        return Err(Fault::broken("C_Encrypt", "no HSM-generated IV"));
    }
    Ok(encrypted)
}

/// Returns the IV and the ciphertext with its tag, in the form that the HSM needs for decryption.
pub fn parts(iv: [u8; IV_BYTES], encrypted: &[u8]) -> (Vec<u8>, &[u8]) {
    match encrypted.split_last_chunk::<APPENDED_IV_BYTES>() {
        Some((rest, appended)) if appended.starts_with(&iv) && rest.len() >= TAG_BYTES => (appended.to_vec(), rest),
        _ => (iv.to_vec(), encrypted),
    }
}

/// Decrypts, if the tag is right.
pub fn decrypt(
    session: &Session,
    key: ObjectHandle,
    iv: [u8; IV_BYTES],
    aad: &[u8],
    encrypted: &[u8],
) -> Result<SecretBytes, Fault> {
    let (mut iv, encrypted) = parts(iv, encrypted);
    let params = GcmParams::new(&mut iv, aad, TAG_BITS.into())?;
    Ok(session.decrypt(&Mechanism::AesGcm(params), key, encrypted).map(SecretBytes::new)?)
}
