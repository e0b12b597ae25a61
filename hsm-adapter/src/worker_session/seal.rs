//! AES-256-GCM in the HSM. In the layouts below, the first byte identifies the format, and the numbers in parentheses
//! are lengths in bytes. A blob under a sealing key is `2 (1) || IV (12) || ciphertext || tag (16)`.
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

pub mod large;

use crate::fault::{Fault, FaultClass};
use crate::gcm::{PROBE, TAG_BYTES, decrypt, encrypt, overhead_bytes};
use crate::iv::IV_BYTES;
use crate::keys::Key;
use crate::profile::GcmIv;
use crate::worker_session::WorkerSession;
use crate::worker_session::shares_level::format::Context;
use cryptoki::object::ObjectHandle;
use cryptoki::session::Session;
use tally_domain::SecretBytes;
use tally_domain::digest::TaggedHash;
use tally_domain::wrap::PLAINTEXT_MAX_BYTES;
use tally_ports::hsm::{HsmError, KeyCheckValue};

/// Maximum plaintext passed to the HSM in one call, equal to the most that a client may wrap. AWS CloudHSM accepts 16
/// KB, while an ECDSA share takes 50 KB for each other party.
pub const IN_HSM_MAX_BYTES: usize = PLAINTEXT_MAX_BYTES;

/// The placeholder key check value for an HSM that generates its own IVs, and so cannot compute one (docs/adr/0006).
pub const NO_CHECK_VALUE: KeyCheckValue = KeyCheckValue([0; 3]);

/// Format byte of a blob encrypted under a sealing key.
const SEALING_KEY_FORMAT: u8 = 2;

/// Format byte of a blob encrypted under a KEK.
const KEK_FORMAT: u8 = 3;

pub const DIGEST_BYTES: usize = 32;

/// AAD of a check value (docs/adr/0006).
const CHECK_VALUE_AAD: &[u8] = b"tally/v1/kcv";

/// Encrypts under a fresh IV (S-4.3), and checks that the result decrypts before returning it.
pub fn seal(worker: &WorkerSession, key: Key, aad: &[u8], plaintext: &[u8]) -> Result<Vec<u8>, Fault> {
    match (key, worker.shared.operator_keys.get()) {
        (Key::Sealing(id), Some(keys)) => keys.seal(worker, Context { id, aad }, plaintext),
        (Key::Sealing(_), None) if plaintext.len() > IN_HSM_MAX_BYTES => large::seal(worker, key, aad, plaintext),
        _ => seal_in_hsm(worker, key, aad, plaintext),
    }
}

fn seal_in_hsm(worker: &WorkerSession, key: Key, aad: &[u8], plaintext: &[u8]) -> Result<Vec<u8>, Fault> {
    worker.with_key(key, |session, handle| {
        let sealed = sealed(worker, session, handle, key, aad, plaintext)?;
        match decrypt_blob(session, handle, key, aad, &sealed) {
            Ok(decrypted) if decrypted.expose() == plaintext => Ok(sealed),
            Ok(_) => Err(Fault::bad_result("C_Encrypt", "a ciphertext that decrypts to the wrong plaintext")),
            Err(e) if e.class == FaultClass::Input => {
                Err(Fault::bad_result("C_Encrypt", "a ciphertext that does not decrypt"))
            }
            Err(e) => Err(e),
        }
    })
}

/// Decrypts the output of [`seal`].
pub fn open(worker: &WorkerSession, key: Key, aad: &[u8], sealed: &[u8]) -> Result<SecretBytes, Fault> {
    match (key, worker.shared.operator_keys.get(), sealed) {
        (Key::Sealing(id), Some(keys), _) => keys.open(worker, Context { id, aad }, sealed),
        (Key::Sealing(_), None, [large::FORMAT, rest @ ..]) => large::open(worker, key, aad, rest),
        _ => open_in_hsm(worker, key, aad, sealed),
    }
}

fn open_in_hsm(worker: &WorkerSession, key: Key, aad: &[u8], sealed: &[u8]) -> Result<SecretBytes, Fault> {
    let is_ambiguous =
        |outcome: &Result<_, Fault>| outcome.as_ref().is_err_and(|e: &Fault| e.class == FaultClass::DataOrDevice);
    worker.with_key(key, |session, handle| {
        let first = decrypt_blob(session, handle, key, aad, sealed);
        // Either the data or the HSM is at fault. A probe with the same key determines which (S-4.2). Bad data fails
        // again after the probe, while a transient HSM fault does not.
        if !is_ambiguous(&first) || !probe(worker, session, handle, key)? {
            return first;
        }
        let second = decrypt_blob(session, handle, key, aad, sealed);
        if is_ambiguous(&second) { Err(HsmError::Integrity.into()) } else { second }
    })
}

/// Whether an encryption round trip with this key currently succeeds.
pub fn probe(worker: &WorkerSession, session: &Session, handle: ObjectHandle, key: Key) -> Result<bool, Fault> {
    let sealed = sealed(worker, session, handle, key, PROBE, PROBE)?;
    match decrypt_blob(session, handle, key, PROBE, &sealed) {
        Ok(decrypted) => Ok(decrypted.expose() == PROBE),
        // The HSM has just produced this data, so the fault is not in the data.
        Err(e) if e.class == FaultClass::Input => Ok(false),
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
        let tag = encrypt(session, handle, GcmIv::Caller, &mut [0; IV_BYTES], CHECK_VALUE_AAD, &[])?;
        // The check value is stored for the lifetime of the key, so the HSM verifies the tag first.
        decrypt(session, handle, [0; IV_BYTES], CHECK_VALUE_AAD, &tag).map_err(|fault| match fault.class {
            FaultClass::Input | FaultClass::DataOrDevice => {
                Fault::bad_result("C_Encrypt", "a tag that does not verify")
            }
            _ => fault,
        })?;
        match (tag.len(), tag.first_chunk()) {
            (TAG_BYTES, Some(first)) => Ok(KeyCheckValue(*first)),
            _ => Err(Fault::bad_result("C_Encrypt", "an unexpected output length")),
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
    let iv_mode = worker.gcm_iv();
    let iv = if iv_mode == GcmIv::Caller { worker.fresh_iv(session)? } else { [0; IV_BYTES] };
    let mut actual_iv = iv;
    let digest = digest(key, aad, plaintext);
    let digest_and_plaintext = SecretBytes::new([&digest, plaintext].concat());
    let encrypted = encrypt(session, handle, iv_mode, &mut actual_iv, aad, digest_and_plaintext.expose())?;
    // An HSM that generates the IV must have overwritten ours. Any other HSM must leave ours unchanged.
    let iv_as_expected = (actual_iv == iv) == (iv_mode == GcmIv::Caller);
    if !iv_as_expected || encrypted.len() != digest_and_plaintext.len() + overhead_bytes(iv_mode) {
        return Err(Fault::bad_result("C_Encrypt", "an unexpected IV or output length"));
    }
    Ok([header(key).as_slice(), &actual_iv, &encrypted].concat())
}

/// Decrypts a blob. Its layout is checked first, because SoftHSM accepts an IV of any length.
fn decrypt_blob(
    session: &Session,
    handle: ObjectHandle,
    key: Key,
    aad: &[u8],
    sealed: &[u8],
) -> Result<SecretBytes, Fault> {
    let Some(rest) = sealed.strip_prefix(header(key).as_slice()) else { return Err(HsmError::Integrity.into()) };
    let Some((&iv, encrypted)) = rest.split_first_chunk::<IV_BYTES>() else { return Err(HsmError::Integrity.into()) };
    if encrypted.len() < DIGEST_BYTES + TAG_BYTES {
        return Err(HsmError::Integrity.into());
    }
    let digest_and_plaintext = decrypt(session, handle, iv, aad, encrypted)?;
    match digest_and_plaintext.expose().split_first_chunk::<DIGEST_BYTES>() {
        Some((stored_digest, plaintext)) if *stored_digest == digest(key, aad, plaintext) => {
            Ok(SecretBytes::new(plaintext.to_vec()))
        }
        _ => Err(Fault::bad_result("C_Decrypt", "a plaintext that does not match its digest")),
    }
}

/// The header of blobs encrypted under `key`.
fn header(key: Key) -> Vec<u8> {
    match key {
        Key::Kek(id) => [&[KEK_FORMAT], id.0.as_slice()].concat(),
        Key::Sealing(_) | Key::Identity | Key::Transfer | Key::Signing(..) | Key::Vault(_) | Key::OneTime(_) => {
            vec![SEALING_KEY_FORMAT]
        }
    }
}

fn digest(key: Key, aad: &[u8], plaintext: &[u8]) -> [u8; DIGEST_BYTES] {
    let tagged = match key {
        Key::Kek(id) => TaggedHash::new("tally/v1/wrapped").field(&id.0),
        Key::Sealing(_) | Key::Identity | Key::Transfer | Key::Signing(..) | Key::Vault(_) | Key::OneTime(_) => {
            TaggedHash::new("tally/v1/sealed")
        }
    };
    tagged.field(aad).field(plaintext).finish().0
}
