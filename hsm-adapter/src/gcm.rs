//! Single AES-GCM calls to an HSM, for each way in which HSMs choose the IV.

use crate::fault::{Fault, FaultClass};
use crate::iv::IV_BYTES;
use crate::profile::GcmIv;
use cryptoki::mechanism::Mechanism;
use cryptoki::mechanism::aead::GcmParams;
use cryptoki::object::ObjectHandle;
use cryptoki::session::Session;
use tally_domain::SecretBytes;

/// The IV that a Thales Luna 7 makes in FIPS mode (its SDK reference, `CKM_AES_GCM`).
const APPENDED_IV_BYTES: usize = 16;

pub const TAG_BYTES: usize = 16;
const TAG_BITS: u64 = 128;

/// Test input that is encrypted and decrypted to check that the HSM works. It is not secret.
pub const PROBE: &[u8] = b"tally/v1/sealing-probe";

/// How much longer than its plaintext the output of [`encrypt`] is.
pub fn overhead_bytes(iv_mode: GcmIv) -> usize {
    match iv_mode {
        GcmIv::Caller | GcmIv::Token => TAG_BYTES,
        GcmIv::Appended => TAG_BYTES + APPENDED_IV_BYTES,
    }
}

/// Detects which side generates the IV and where it is placed, by encrypting with `key`. The key must have no other
/// use.
pub fn detect_iv_mode(session: &Session, key: ObjectHandle) -> Result<GcmIv, Fault> {
    let mut iv = [0; IV_BYTES];
    let first_fault = match encrypt(session, key, GcmIv::Caller, &mut iv, PROBE, PROBE) {
        Ok(sealed) if sealed.len() == PROBE.len() + TAG_BYTES => {
            return Ok(if iv == [0; IV_BYTES] { GcmIv::Caller } else { GcmIv::Token });
        }
        Ok(_) => Fault::bad_result("C_Encrypt", "an unexpected output length"),
        Err(fault) if matches!(fault.class, FaultClass::Refused | FaultClass::Unknown) => fault,
        Err(fault) => return Err(fault),
    };
    encrypt(session, key, GcmIv::Appended, &mut iv, PROBE, PROBE).map(|_| GcmIv::Appended).map_err(|_| first_fault)
}

/// Encrypts `plaintext`. If the HSM generates its own IVs, `iv` is overwritten. In every mode, `iv` afterwards holds
/// the value to pass to [`decrypt`].
pub fn encrypt(
    session: &Session,
    key: ObjectHandle,
    iv_mode: GcmIv,
    iv: &mut [u8; IV_BYTES],
    aad: &[u8],
    plaintext: &[u8],
) -> Result<Vec<u8>, Fault> {
    let iv_param: &mut [u8] = match iv_mode {
        GcmIv::Caller => iv,
        GcmIv::Token => {
            // AWS CloudHSM refuses a buffer that is not zeroed.
            iv.fill(0);
            iv
        }
        // An empty IV makes a Luna generate a 128-bit one.
        GcmIv::Appended => &mut [],
    };
    let params = GcmParams::new(iv_param, aad, TAG_BITS.into())?;
    let encrypted = session.encrypt(&Mechanism::AesGcm(params), key, plaintext)?;
    if iv_mode == GcmIv::Appended {
        let appended = encrypted.get(plaintext.len() + TAG_BYTES..).filter(|rest| rest.len() == APPENDED_IV_BYTES);
        *iv = appended.and_then(<[u8]>::first_chunk).copied().unwrap_or_default();
    }
    // An HSM whose mode was changed may have encrypted with the all-zero or empty IV.
    if iv_mode != GcmIv::Caller && *iv == [0; IV_BYTES] {
        return Err(Fault::bad_result("C_Encrypt", "no HSM-generated IV"));
    }
    Ok(encrypted)
}

/// Returns the IV and the ciphertext with its tag, in the form that the HSM needs for decryption.
pub fn split_iv(iv: [u8; IV_BYTES], encrypted: &[u8]) -> (Vec<u8>, &[u8]) {
    match encrypted.split_last_chunk::<APPENDED_IV_BYTES>() {
        Some((rest, appended)) if appended.starts_with(&iv) && rest.len() >= TAG_BYTES => (appended.to_vec(), rest),
        _ => (iv.to_vec(), encrypted),
    }
}

/// Decrypts the output of [`encrypt`]. Fails if the authentication tag does not verify.
pub fn decrypt(
    session: &Session,
    key: ObjectHandle,
    iv: [u8; IV_BYTES],
    aad: &[u8],
    encrypted: &[u8],
) -> Result<SecretBytes, Fault> {
    let (mut iv, encrypted) = split_iv(iv, encrypted);
    let params = GcmParams::new(&mut iv, aad, TAG_BITS.into())?;
    Ok(session.decrypt(&Mechanism::AesGcm(params), key, encrypted).map(SecretBytes::new)?)
}
